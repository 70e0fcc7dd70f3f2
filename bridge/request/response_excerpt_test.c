/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/request/response_excerpt.h"
#include "test.h"

#include <stdio.h>
#include <string.h>

#define URL "https://h.example/services/T024/xoxb9f31?key=sesame"

static void check_typed(const char *type, const char *body, const char *text)
{
        cel_http_header headers[] = {{"X-Tenant", "shop"}, {"Subscription-Key", "k3y-of-ours"}};
        const bridge_target_config to = {.url = URL, .headers = headers, .headers_n = 2};
        char told[BRIDGE_ANSWER_TEXT_BYTES];

        bridge_answer_text(&to, "Bearer t0ken", type, body, strlen(body), told);
        CHECK_STR(told, text);
}

static void check_text(const char *body, const char *text)
{
        check_typed(NULL, body, text);
}

static void check_html(const char *body, const char *text)
{
        check_typed("Text/HTML; charset=utf-8", body, text);
}

TEST(an_answer_is_told_on_one_line)
{
        check_text("{\"error\":\"field email is missing\"}", "{\"error\":\"field email is missing\"}");
        check_text("{\n  \"detail\": \"zu groß\"\r\n}\n", "{ \"detail\": \"zu groß\" }");
        check_text("<html>\r\n<head><title>404 Not Found</title></head>\r\n<body>\r\n<hr>nginx</body>",
                   "404 Not Found nginx");
        check_text("a < b", "a < b");
        check_text("", "");
}

TEST(style_sheets_and_scripts_are_left_out)
{
        check_html(
                "<title>HTTP Status 400</title><style type=\"text/css\">h1 {color:white;}</style><p>no sku</p>",
                "HTTP Status 400 no sku");
        check_html("<STYLE>a > b {}</STYLE ><script>if (a < b) go()</script>no sku", "no sku");
        check_html("<title>400</title><style>truncated {</sty", "400");
        check_html("<styles>bold</styles>", "bold");
        check_text("unknown tag <style> in line 1", "unknown tag <style> in line 1");
}

TEST(only_html_loses_its_tags)
{
        check_typed("text/plain", "<name> &amp; <b>", "<name> &amp; <b>");
        check_typed("text/plain; note=xml", "<html> is required", "<html> is required");
        check_text("<name> is required", "<name> is required");
        check_text(" <!DOCTYPE html><p>no sku", "no sku");
        check_html("Error: <b>no sku</b>, and 1 < 2 <", "Error: no sku , and 1 < 2");
        check_html("<customer_id> is required", "<customer_id> is required");
}

TEST(the_character_references_of_html_are_decoded_once)
{
        check_html("<p>&lt;name&gt; &amp;lt; &quot;&#39;&#x1F600;", "<name> &lt; \"'\xf0\x9f\x98\x80");
        check_html("gr&ouml;&szlig;er&nbsp;&yuml;&euro;", "größer ÿ€");
        check_html("a&b &; &unknown; &#0; &#xd800; &#x110000; &#1x; &lt",
                   "a&b &; &unknown; &#0; &#xd800; &#x110000; &#1x; &lt");
        check_html("a&#27;[2J&#10;b", "a [2J b");
        check_html("t&#48;ken {&quot;password&quot;: &quot;x1&quot;}", "*** {\"password\": ***}");
}

TEST(xml_keeps_its_tags_if_it_fits)
{
        char fault[400];

        check_typed("application/xml", "<missing field=\"vat\"/>", "<missing field=\"vat\"/>");
        snprintf(fault, sizeof(fault), "<s:Envelope xmlns:s=\"%0200d\"><fault_text>no sku</fault_text>", 0);
        check_typed("application/soap+xml;charset=utf-8", fault, "no sku");
}

TEST(bytes_that_are_no_text_are_not_told)
{
        char told[BRIDGE_ANSWER_TEXT_BYTES];

        check_text("\x1f\x8b\x08 gzip", "");
        bridge_answer_text(&(bridge_target_config){.url = URL}, NULL, NULL, "a\0b", 3, told);
        CHECK_STR(told, "");
}

TEST(two_hundred_characters_are_told)
{
        char body[3 * BRIDGE_ANSWER_TEXT_BYTES] = "", text[BRIDGE_ANSWER_TEXT_BYTES] = "";

        for (int i = 0; i < 200; i++)
                strcat(text, "ö");
        for (int i = 0; i < 3; i++) /* so that the truncation splits a character */
                strcat(body, text);
        check_text(body, text);
}

TEST(secrets_are_not_told)
{
        check_text("{\"api_key\": \"x1\", \"auth\":{\"a\":[1]}, \"why\": \"expired\"}",
                   "{\"api_key\": ***, \"auth\":***, \"why\": \"expired\"}");
        check_text("no such key: t0ken, k3y-of-ours", "no such key: ***, ***");
        check_text("Cannot POST /services/T024/xoxb9f31?key=sesame", "Cannot POST ***");
        check_text("no hook xoxb9f31 of shop, nor sesame", "no hook *** of shop, nor ***");
        check_text("Authorization: Bearer abc.def is bad, access_token=12345&a=b",
                   "Authorization: Bearer *** is bad, access_token=***&a=b");
}

static void check_hidden(const char *credentials, const char *body, bool is_cut, const char *expected)
{
        bridge_sent_secret hook = {.text = "https://h.example/hooks/T024B7xy91?code=abcd"};
        bridge_sent_secret key = {.text = "k/y+1=", .next = &hook};
        const bridge_target_config to = {.url = "https://h.example/orders?format=json&key=sesame",
                                         .secrets = &key};
        char text[256];

        snprintf(text, sizeof(text), "%s", body);
        text[bridge_hide_secrets(&to, credentials, text, strlen(text), is_cut)] = '\0';
        CHECK_STR(text, expected);
}

TEST(credentials_are_hidden_however_the_api_escapes_them)
{
        check_hidden(NULL, "k/y+1= k%2Fy%2B1%3D k\\/y\\u002b1= k&#x2F;y&#43;1=", false, "*** *** *** ***");
        check_hidden(NULL, "https://new.example/hooks/T024B7xy91?code=abcd", false,
                     "https://new.example/***");
        check_hidden(NULL, "no hook T024B7xy91 with abcd", false, "no hook *** with ***");
        check_hidden(NULL, "/orders takes no json with sesame", false, "/orders takes no json with ***");
        check_hidden("Basic bWU6c3dvcmRmaXNo", "Basic bWU6c3dvcmRmaXNo is me:swordfish", false,
                     "Basic *** is me:***");
        check_hidden("Basic c2tfbGl2ZTo=", "no key sk_live", false, "no key ***");
}

TEST(every_word_of_a_passphrase_is_hidden)
{
        check_hidden("Bearer correct horse battery", "Bearer correct horse battery, correct horse battery",
                     false, "Bearer ***, ***");
        check_hidden("correct horsebattery", "not correct horsebattery", false, "not ***");
        check_hidden("Token swordfish", "not swordfish", false, "not ***");
        check_hidden("Bearer abc", "Bearer abc, abc", false, "***, abc");
}

TEST(a_password_that_resembles_a_path_is_hidden)
{
        bridge_sent_secret password = {.text = "/ab#sword{fish"};
        const bridge_target_config to = {.url = URL, .secrets = &password};
        char text[] = "not /ab#sword{fish";

        text[bridge_hide_secrets(&to, NULL, text, strlen(text), false)] = '\0';
        CHECK_STR(text, "not /***");
}

TEST(the_mask_of_one_secret_does_not_break_up_another_secret)
{
        bridge_sent_secret key = {.text = "Tq7mZx2KpW9vRb;second"};
        const bridge_target_config to = {.url = URL, .secrets = &key};
        char text[] = "Tq7mZx2KpW9vRb\\/first:Tq7mZx2KpW9vRb;second, Tq7mZx2KpW9v";

        text[bridge_hide_secrets(&to, "Bearer Tq7mZx2KpW9vRb/first", text, strlen(text), false)] = '\0';
        CHECK_STR(text, "***:***, ***");
}

TEST(a_truncated_or_replaced_token_is_hidden)
{
        check_hidden("Bearer t0ken-of-today", "invalid: t0ken-of", true, "invalid: ***");
        check_hidden("Bearer t0ken-of-today", "invalid: t0ken-of", false, "invalid: t0ken-of");
        check_hidden("Bearer t0ken-of-today", "Bearer t0ken-of-yesterday: Bearer required", false,
                     "Bearer ***: Bearer required");
}

TEST(echoed_text_is_found_in_a_gzip_body_as_in_a_plain_body)
{
        static const char plain[] = "{\"note\": \"Rate limit, rate limit, rate limit\"}";
        static const char packed[] = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x02\x03\xab\x56\xca\xcb\x2f\x49"
                                     "\x55\xb2\x52\x50\x0a\x4a\x2c\x49\x55\xc8\xc9\xcc\xcd\x2c\xd1\x51"
                                     "\x28\xc2\xca\x56\xaa\x05\x00\x76\x9b\x8c\xf7\x2e\x00\x00\x00";
        const cel_http_request requests[] = {{.url = URL, .body = plain, .body_bytes = sizeof(plain) - 1},
                                             {.url = URL, .body = packed, .body_bytes = sizeof(packed) - 1}};

        for (size_t i = 0; i < sizeof(requests) / sizeof(requests[0]); i++) {
                CHECK(bridge_request_mentions(&requests[i], "RATE LIMIT"));
                CHECK(!bridge_request_mentions(&requests[i], "quota"));
        }
}

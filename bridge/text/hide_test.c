/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/text/hide.h"
#include "test.h"

#include <celadon/base.h>
#include <stdio.h>
#include <string.h>

static void check_hidden(const char *secret, const char *response, bool is_cut, const char *expected)
{
        cel_auto_free char *text = strdup(response);
        bridge_excerpt e = {.text = text, .n = strlen(response), .is_cut = is_cut};

        bridge_hide_secret(&e, secret, strlen(secret));
        text[e.n] = '\0';
        CHECK_STR(text, expected);
}

TEST(a_secret_that_contains_escapes_is_hidden_in_each_encoding)
{
        const char *secret = "a%41\"&lt;\\";

        check_hidden(secret, "a%41\"&lt;\\ is wrong", false, "*** is wrong");
        check_hidden(secret, "[\"a%41\\\"&lt;\\\\\"]", false, "[\"***\"]");
        check_hidden(secret, "<p>a%41&quot;&amp;lt;\\</p>", false, "<p>***</p>");
        check_hidden(secret, "/a%2541%22&lt;%5c/", false, "/***/");
        check_hidden("open sesame\tnow", "open+sesame%09now, open sesame\\tnow", false, "***, ***");
        check_hidden("Zk9+qP/x7Lw2Tt==", "Zk9%20qP%2Fx7Lw2Tt%3D%3D, Zk9 qP/x7Lw2Tt==", false, "***, ***");
}

TEST(a_secret_outside_ascii_is_hidden_in_each_encoding)
{
        static const char *const echoes[] = {"äb€🔑", "%C3%A4b%E2%82%AC%F0%9F%94%91",
                                             "\\u00e4b\\u20AC\\ud83d\\udd11", "&auml;b&#8364;&#x1F511;",
                                             "??b???????"};

        for (size_t i = 0; i < sizeof(echoes) / sizeof(echoes[0]); i++)
                check_hidden("äb€🔑", echoes[i], false, "***");
        check_hidden("bär1", "bÃ¤r1 b\\u00c3\\u00a4r1", false, "*** ***");
        check_hidden("b\xe4r1", "b\xe4r1 bär1 b%E4r1 b\\ufffdr1", false, "*** *** *** ***");
        check_hidden("Ãbc", "%C3%83bc", false, "***");
}

TEST(other_text_stays_readable)
{
        check_hidden("да", "\\u043d\\u0435\\u0442\\u0443 нет", false, "\\u043d\\u0435\\u0442\\u0443 нет");
        check_hidden("abcd", "ab&amp;d ab?d ab+d abc", true, "ab&amp;d ab?d ab+d abc");
        check_hidden("swordfish", "a swordsman", true, "a swordsman");
        check_hidden("abc", "abc", false, "abc");
        check_hidden("production-europe-west", "production-europe-east product...", false,
                     "production-europe-east product...");
}

TEST(the_start_of_a_shortened_secret_is_hidden)
{
        check_hidden("swordfish-pie", "swordfis... swordfis… swordfis\\u2026 swordfis***", false,
                     "***... ***… ***\\u2026 ******");
        check_hidden("Tq7mZx2KpW9vRb4N", "no key Tq7mZx2KpW9v here", false, "no key *** here");
}

TEST(another_token_with_the_same_start_is_hidden_to_its_end)
{
        check_hidden("Tq7mZx2KpW9v.first", "[\"Tq7mZx2KpW9v.sec\\/ond%3D\", Tq7mZx2KpW9v.third]", false,
                     "[\"***\", ***]");
}

TEST(a_secret_is_hidden_wherever_the_excerpt_ends)
{
        static const char echo[] = "open%20\\ud83d\\udd11&quot;€sesame";

        for (size_t n = strlen("open"); n <= strlen(echo); n++) {
                cel_auto_free char *text = strndup(echo, n);
                bridge_excerpt e = {.text = text, .n = n, .is_cut = true};

                bridge_hide_secret(&e, "open 🔑\"€sesame", strlen("open 🔑\"€sesame"));
                CHECK(strncmp(text, "***", 3) == 0 && e.n < strlen("***\\ud83d\\udd11"));
        }
}

TEST(a_secret_is_hidden_without_its_surrounding_spaces)
{
        check_hidden(" sesame\t ", "\"sesame\"", false, "\"***\"");
        check_hidden("     ", "a     b", false, "a     b");
}

static void check_login(const char *password, const char *error, const char *expected)
{
        cel_auto_free char *text = strdup(error);

        bridge_hide_login(text, password, "c2hvcDpzZXNhbWU=");
        CHECK_STR(text, expected);
}

TEST(a_login_is_hidden_unless_the_mask_would_reveal_the_password)
{
        check_login("HTTP", "HTTP 400: HTTP in Basic c2hvcDpzZXNhbWU=", "HTTP 400: *** in Basic ***");
        check_login("swordfish", "HTTP 400: not swordfish", "HTTP 400: not ***");
        check_login("password", "HTTP 401: Invalid password", "HTTP 401: Invalid password");
        check_login("client-1", "HTTP 401: invalid_client", "HTTP 401: invalid_client");
}

TEST(a_truncated_password_is_hidden_after_another_echo)
{
        char error[128], expected[128];

        snprintf(error, sizeof(error), "HTTP 400: %100s", "c2hvcDpzZXNhbWU= sword");
        snprintf(expected, sizeof(expected), "HTTP 400: %85s", "*** ***");
        check_login("swordfish", error, expected);
}

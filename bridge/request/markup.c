/* SPDX-License-Identifier: Apache-2.0 */
#include "bridge/request/markup.h"

#include "base/json.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

enum { REFERENCE_BYTES_MAX = 12, LATIN_1_FIRST = 0xa0 };

/* The names of the characters from LATIN_1_FIRST on. */
static const char latin_1_names[] =
        "nbsp;iexcl;cent;pound;curren;yen;brvbar;sect;uml;copy;ordf;laquo;not;shy;reg;macr;"
        "deg;plusmn;sup2;sup3;acute;micro;para;middot;cedil;sup1;ordm;raquo;frac14;frac12;frac34;iquest;"
        "Agrave;Aacute;Acirc;Atilde;Auml;Aring;AElig;Ccedil;Egrave;Eacute;Ecirc;Euml;Igrave;Iacute;Icirc;Iuml;"
        "ETH;Ntilde;Ograve;Oacute;Ocirc;Otilde;Ouml;times;Oslash;Ugrave;Uacute;Ucirc;Uuml;Yacute;THORN;szlig;"
        "agrave;aacute;acirc;atilde;auml;aring;aelig;ccedil;egrave;eacute;ecirc;euml;igrave;iacute;icirc;iuml;"
        "eth;ntilde;ograve;oacute;ocirc;otilde;ouml;divide;oslash;ugrave;uacute;ucirc;uuml;yacute;thorn;yuml;";

static const struct {
        const char *name;
        uint32_t character;
} other_names[] = {
        {"lt;", '<'},       {"gt;", '>'},       {"amp;", '&'},       {"quot;", '"'},     {"apos;", '\''},
        {"ndash;", 0x2013}, {"mdash;", 0x2014}, {"lsquo;", 0x2018},  {"rsquo;", 0x2019}, {"ldquo;", 0x201c},
        {"rdquo;", 0x201d}, {"bull;", 0x2022},  {"hellip;", 0x2026}, {"euro;", 0x20ac},
};

/* --- Tags -------------------------------------------------------------------------------------- */

static bool begins_with_tag(const char *at, const char *end, const char *tag)
{
        size_t n = strlen(tag);

        return (size_t)(end - at) > n && strncasecmp(at, tag, n) == 0 &&
               (at[n] == '>' || isspace((unsigned char)at[n]));
}

/* In an error page such as Tomcat's, a style sheet precedes the reason. Returns the closing tag of such an element, or `end` if the element
 * is truncated, or `at` for any other text. */
static const char *skip_style_or_script(const char *at, const char *end)
{
        const char *closing = begins_with_tag(at, end, "<style")    ? "</style"
                              : begins_with_tag(at, end, "<script") ? "</script"
                                                                    : NULL;

        while (closing && at < end && !begins_with_tag(at, end, closing))
                at++;
        return at;
}

/* Flask and Express label any string as HTML. No HTML element has an underscore, so <customer_id> is text there. */
static bool is_tag(bridge_markup markup, const char *at, const char *end)
{
        if (++at == end || *at == '/' || *at == '!' || *at == '?')
                return true;
        if (!isalpha((unsigned char)*at))
                return false;
        while (at < end && isalnum((unsigned char)*at))
                at++;
        return markup == BRIDGE_MARKUP_XML || at == end || *at != '_';
}

static size_t measure_tag(const char *at, const char *end)
{
        const char *last_tag = skip_style_or_script(at, end);
        const char *bracket = memchr(last_tag, '>', (size_t)(end - last_tag));

        return (size_t)((bracket ? bracket + 1 : end) - at);
}

/* --- Character references ---------------------------------------------------------------------- */

/* `name` ends with its semicolon. Returns 0 for an unknown name. */
static uint32_t find_named_character(const char *name)
{
        uint32_t character = LATIN_1_FIRST;

        for (size_t i = 0; i < sizeof(other_names) / sizeof(other_names[0]); i++)
                if (strcmp(name, other_names[i].name) == 0)
                        return other_names[i].character;
        for (const char *known = latin_1_names; *known; known = strchr(known, ';') + 1, character++)
                if (strncmp(known, name, strlen(name)) == 0)
                        return character;
        return 0;
}

/* `digits` ends with its semicolon. Returns 0 for an invalid number. */
static uint32_t parse_code_point(const char *digits)
{
        const bool is_hex = *digits == 'x' || *digits == 'X';
        char *end;
        const unsigned long code = strtoul(digits + is_hex, &end, is_hex ? 16 : 10);
        const bool is_surrogate = code >= 0xd800 && code <= 0xdfff;

        return *end == ';' && code <= 0x10ffff && !is_surrogate ? (uint32_t)code : 0;
}

static size_t read_reference(const char *at, const char *end, uint32_t *ret_character)
{
        const char *semicolon = memchr(at, ';', MIN((size_t)(end - at), REFERENCE_BYTES_MAX));
        char name[REFERENCE_BYTES_MAX] = "";

        if (!semicolon || memchr(at, '\0', (size_t)(semicolon - at)))
                return 0;
        memcpy(name, at + 1, (size_t)(semicolon - at));
        *ret_character = *name == '#' ? parse_code_point(name + 1) : find_named_character(name);
        return *ret_character > 0 ? (size_t)(semicolon + 1 - at) : 0;
}

/* --- A document -------------------------------------------------------------------------------- */

bridge_markup bridge_markup_of(const char *content_type, const char *body, size_t n)
{
        if (!content_type) {
                const char *end = body + n, *start = cel__json_skip_space(body, end);

                return begins_with_tag(start, end, "<!doctype") || begins_with_tag(start, end, "<html")
                               ? BRIDGE_MARKUP_HTML
                               : BRIDGE_MARKUP_NONE;
        }
        const size_t type_n = strcspn(content_type, "; \t");

        if (strncasecmp(content_type, "text/html", strlen("text/html")) == 0 ||
            strncasecmp(content_type, "application/xhtml", strlen("application/xhtml")) == 0)
                return BRIDGE_MARKUP_HTML;
        return type_n > 3 && strncasecmp(content_type + type_n - 3, "xml", 3) == 0 ? BRIDGE_MARKUP_XML
                                                                                   : BRIDGE_MARKUP_NONE;
}

size_t bridge_markup_read(bridge_markup markup, const char *at, const char *end, uint32_t *ret_character)
{
        if (markup == BRIDGE_MARKUP_NONE)
                return 0;
        if (*at == '&')
                return read_reference(at, end, ret_character);
        if (*at != '<' || !is_tag(markup, at, end))
                return 0;
        *ret_character = ' ';
        return measure_tag(at, end);
}

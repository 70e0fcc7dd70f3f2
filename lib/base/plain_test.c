/* SPDX-License-Identifier: Apache-2.0 */
#include "base/plain.h"
#include "test.h"

enum { TEXT_BYTES_MAX = 40 }; /* some chunks, a word and some bytes */

static void check_text(const uint8_t *text, size_t n, size_t plain)
{
        uint8_t copy[TEXT_BYTES_MAX + 1] = {0};

        CHECK_INT(cel__copy_plain(NULL, text, text + n), plain);
        CHECK_INT(cel__copy_plain(copy, text, text + n), plain);
        CHECK_BYTES(copy, text, plain);
        CHECK_INT(copy[n], 0);
}

TEST(the_first_byte_that_is_not_plain_is_found_wherever_it_is)
{
        uint8_t text[TEXT_BYTES_MAX];

        for (size_t n = 0; n <= TEXT_BYTES_MAX; n++) {
                memset(text, 'x', sizeof(text));
                check_text(text, n, n);
                for (size_t at = 0; at < n; at++) {
                        for (unsigned byte = 0; byte <= 0xff; byte += at == n - 1 ? 1 : 17) {
                                text[at] = (uint8_t)byte;
                                check_text(text, n, cel__is_plain(text[at]) ? n : at);
                        }
                        text[at] = '~';
                }
        }
}

#include <criterion/criterion.h>
#include <jansson.h>

#include "base/utf8.h"

Test(utf8, agrees_with_jansson_on_all_leading_byte_pairs)
{
    unsigned differences = 0;

    for (unsigned pair = 0; pair <= UINT16_MAX; pair++) {
        uint8_t bytes[] = {(uint8_t)(pair >> 8), (uint8_t)pair, 0x80, 0xbf, 0x80};

        for (size_t len = 0; len <= sizeof(bytes); len++) {
            json_t *text = json_stringn((const char *)bytes, len);

            differences += utf8_is_valid(slice_of(bytes, len)) != (text != NULL);
            json_decref(text);
        }
    }
    cr_assert_eq(differences, 0);
}

Test(utf8, every_continuation_byte_is_checked)
{
    cr_assert_eq(utf8_char_len(SLICE_LIT("\xf0\x9f\x98\x80z")), 4);
    cr_assert_eq(utf8_char_len(SLICE_LIT("\xf0\x9f\x98z")), 0);
    cr_assert_eq(utf8_char_len(SLICE_LIT("\xe2\x82z")), 0);
}

/* Text as editors save it gives the same result, or an error that names the cause. */
#include <criterion/criterion.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/user_text.h"

/* `expected` is the text, or the start of the error. */
static void check(struct slice bytes, unsigned flags, const char *expected)
{
    struct buf why = {0};
    char *text = NULL;

    if (user_text_decode("f", bytes, flags, &text, &why) == 0)
        cr_assert_str_eq(text, expected);
    else
        cr_assert(expected[0] == 'f' && slice_begins_with(buf_slice(&why), slice_str(expected)), "%s",
                  expected);
    mem_free(text);
    buf_fini(&why);
}

Test(user_text, encodings_and_line_ends_give_one_result)
{
    const struct slice files[] = {
        SLICE_LIT("é\n\nz\n"),
        SLICE_LIT("é\r\n\r\nz\r\n"),
        SLICE_LIT("é\r\rz\r"),
        SLICE_LIT("\ufeff\ufeffé\n\n\ufeffz\n"),
        SLICE_LIT("\xff\xfe\xe9\0\r\0\n\0\n\0z\0\n\0"),
        SLICE_LIT("\xfe\xff\0\xe9\0\n\0\n\0z\0\n"),
    };

    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        check(files[i], 0, "é\n\nz\n");
        check(files[i], TEXT_TRIM_END, "é\n\nz");
    }
    check(SLICE_NONE, TEXT_TRIM_END, "");
    check(SLICE_LIT("\xff\xfe"), 0, "");
    check(SLICE_LIT(" z "), TEXT_TRIM_END, " z ");
}

Test(user_text, a_secret_keeps_its_inner_bytes)
{
    check(SLICE_LIT("\ufeffa\rb\r\n\ufeffc\r\n"), TEXT_SECRET | TEXT_TRIM_END, "a\rb\r\n\ufeffc");
}

Test(user_text, an_error_names_the_line_and_the_cause)
{
    check(SLICE_LIT("z\r\nk\xf6ln"), 0, "f:2: the line is not UTF-8 text");
    check(SLICE_LIT("z\r\nk\xf6ln"), TEXT_ANY_BYTES, "z\nk\xf6ln");
    check(SLICE_LIT("z\0\n\0"), TEXT_ANY_BYTES, "f:1: the line contains a NUL byte");
    check(SLICE_LIT("\xff\xfez\0z"), 0, "f: is neither UTF-8 nor valid UTF-16");
    check(SLICE_LIT("\xff\xfe\0\0z\0\0\0"), 0, "f: is neither UTF-8 nor valid UTF-16");
}

Test(user_text, a_file_that_cannot_be_read_is_explained)
{
    struct buf why = {0};
    char *text = NULL;

    cr_assert_lt(user_text_read("/", 10, 0, &text, &why), 0);
    cr_assert(slice_begins_with(buf_slice(&why), SLICE_LIT("/: this is a folder")));
    cr_assert_eq(user_text_read("/dev/zero", 10, 0, &text, &why), ERR_TOO_LARGE);
    cr_assert_null(text);
    buf_fini(&why);
}

Test(user_text, invisible_mistakes_are_named)
{
    static const char *const rows[][2] = {{"  ```ini", "fence"},
                                          {"z\u00a0z", "no-break"},
                                          {"z\u200b", "zero-width"},
                                          {"\u3000z", "full-width space"},
                                          {"z\uff1az", "full-width colon"}};

    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        cr_assert_not_null(strstr(user_text_find_mistake(slice_str(rows[i][0])), rows[i][1]));
    cr_assert_null(user_text_find_mistake(SLICE_LIT("é: z\uff1a")));
    cr_assert_null(user_text_find_mistake(SLICE_NONE));
}

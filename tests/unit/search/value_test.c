#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "search/value.h"

static void expect_as_printf(double number)
{
    char space[SEARCH_NUMBER_TEXT], expected[SEARCH_NUMBER_TEXT];

    snprintf(expected, sizeof(expected), "%.12g", number);
    if (!slice_eq(search_value_text(search_number(number), space), slice_str(expected)))
        cr_assert_fail("%a is %s, not %s", number, expected, space);
}

Test(value, numbers_have_twelve_significant_digits)
{
    unsigned short seed[3] = {1, 2, 3};

    for (int exponent = -6; exponent <= 11; exponent++) {
        double power = pow(10, exponent);

        for (int i = -2000; i < 2000; i++) {
            expect_as_printf(power * (1 + i * 1e-14));
            expect_as_printf(power * erand48(seed));
            expect_as_printf((float)(power * erand48(seed)));
            expect_as_printf(power * i / 8192);
        }
    }
}

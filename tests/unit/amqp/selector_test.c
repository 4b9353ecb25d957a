/* Selectors of x-jms-topic: their values, their bounds, and damaged ones. */
#include <criterion/criterion.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/rand.h"
#include "protocols/amqp/exchanges/jms_selector.h"
#include "protocols/amqp/table.h"

#define STR(s) "<<\"" s "\">>"
#define ID(s) "{'ident'," STR(s) "}"

static const struct {
    char value; /* true, false, unknown */
    const char *term;
} cases[] = {
    {'t', " { 'and' , true , 'true' } "},
    {'f', "{'and',false," ID("none") "}"},
    {'u', "{'and',true," ID("none") "}"},
    {'t', "{'or',true," ID("none") "}"},
    {'u', "{'or',false," ID("none") "}"},
    {'t', "{is_null," ID("none") "}"},
    {'u', "{'<>',1," ID("none") "}"},
    {'t', "{'=',{'/'," ID("n") ",2},0.35E1}"},
    {'t', "{'>',9007199254740993,9007199254740992}"},
    {'t', "{'>',{'-',-9223372036854775808},0}"},
    {'t', "{'<',{'/',-1,0},-1.0e300}"},
    {'f', "{'>=',{'/',0,0},0}"},
    {'u', "{'=',{'+',1," ID("s") "},1}"},
    {'f', "{not_between," ID("n") ",7,7}"},
    {'f', "{in,<<>>,[]}"},
    {'t', "{in," STR("\\\"\\n") ",[" STR("\\\\") "," STR("\\\"\n") "]}"},
    {'t', "{like," ID("s") "," STR("%r_n%%") ",no_escape}"},
    {'t', "{like," ID("s") "," STR("%!%") "," STR("!") "}"},
    {'f', "{like," ID("s") "," STR("%!_") "," STR("!") "}"},
    {'u', "{like," ID("n") "," STR("%") ",no_escape}"},
};

static struct buf text, headers, why;

static void set_up(void)
{
    amqp_table_put_i32(&headers, "n", 7);
    amqp_table_put_str(&headers, "s", SLICE_LIT("gr\xc3\xbcn\n5%"));
}

TestSuite(amqp_selector, .init = set_up);

/* Uses `text` up. The copy has no spare room, so that a sanitizer sees a read past the end. */
static bool matches(void)
{
    void *copy = memcpy(mem_alloc(MAX_OF(text.len, 1)), text.data, text.len);
    bool matched = amqp_selector_matches(slice_of(copy, text.len), buf_slice(&headers), &(int64_t){0});

    buf_clear(&why);
    cr_assert(amqp_selector_check(slice_of(copy, text.len), &why) || !matched);
    mem_free(copy);
    buf_clear(&text);
    return matched;
}

static void repeat(const char *piece, size_t times)
{
    while (times-- > 0)
        buf_put_str(&text, piece);
}

Test(amqp_selector, logic_has_three_values)
{
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        buf_printf(&text, "%s.", cases[i].term);
        cr_assert(matches() == (cases[i].value == 't') && why.len == 0, "%s", cases[i].term);
        buf_printf(&text, "{'not',%s}.", cases[i].term);
        cr_assert(matches() == (cases[i].value == 'f'), "not %s", cases[i].term);
    }
}

Test(amqp_selector, depth_and_size_are_bounded)
{
    for (size_t over = 0; over < 2; over++) {
        repeat("{'or',true,", AMQP_SELECTOR_DEPTH_MAX + over);
        repeat("true", 1);
        repeat("}", AMQP_SELECTOR_DEPTH_MAX + over);
        repeat(".", 1);
        cr_assert_eq(matches(), !over);
        repeat("true.", 1);
        repeat(" ", AMQP_SELECTOR_BYTES_MAX - text.len + over);
        cr_assert_eq(matches(), !over);
    }
}

Test(amqp_selector, many_wildcards_are_cheap_and_steps_are_bounded)
{
    static const char *const pieces[] = {"a%", "a", "a_"};

    repeat("a", 100000);
    amqp_table_put_str(&headers, "long", buf_slice(&text));
    buf_clear(&text);
    for (size_t i = 0; i < ARRAY_LEN(pieces); i++) {
        repeat("{not_like," ID("long") ",<<\"%", 1);
        repeat(pieces[i], 1000);
        repeat("b\">>,no_escape}.", 1);
        cr_assert(matches() == (strchr(pieces[i], '_') == NULL) && why.len == 0);
    }
}

Test(amqp_selector, every_truncation_is_refused)
{
    buf_reserve(&text, 1);
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        for (size_t len = 0; len <= strlen(cases[i].term); len++) {
            buf_put(&text, cases[i].term, len);
            cr_assert(!matches() && why.len != 0);
        }
    }
}

Test(amqp_selector, random_damage_is_refused_or_evaluated)
{
    static const uint8_t signs[] = "{}[]<>,.'\"\\%_-09e ";
    struct rand r;

    rand_seed(&r, 1);
    for (int i = 0; i < 100000; i++) {
        buf_printf(&text, "%s.", cases[rand_below(&r, ARRAY_LEN(cases))].term);
        for (int n = 0; n <= i % 3; n++) {
            uint8_t c = i % 2 ? (uint8_t)rand_u64(&r) : signs[rand_below(&r, sizeof(signs))];

            text.data[rand_below(&r, text.len)] = c;
        }
        (void)matches();
    }
}

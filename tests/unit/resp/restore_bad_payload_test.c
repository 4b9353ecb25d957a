/* RESTORE of what no Redis would send; what one sends is exchanged in resp/rdb_test.py. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "base/memory_budget.h"
#include "base/buf.h"
#include "rdb/rdb.h"
#include "rig.h"

enum { MIB = 1 << 20 };

static void expect(const struct rig *r, const char *line, const char *reply)
{
    const char *heard;

    rig_say(r, line);
    heard = rig_hear(r, 10000);
    cr_assert_str_eq(heard, reply, "%.40s: %s", line, heard);
}

/* RESTORE k 0 … REPLACE, of a type byte and what stands behind it. */
static void restore(const struct rig *r, struct buf *value, const char *reply)
{
    struct buf line = {0};

    rdb_payload_end(value, 0);
    buf_put_str(&line, "RESTORE k 0 \"");
    for (size_t i = 0; i < value->len; i++)
        buf_printf(&line, "\\x%02x", value->data[i]);
    buf_put(&line, "\" REPLACE\r\n", sizeof("\" REPLACE\r\n"));
    expect(r, (const char *)line.data, reply);
    buf_fini(&line);
    buf_clear(value);
}

Test(dump, a_value_that_cannot_be_read_leaves_the_key_as_it_was)
{
    struct buf value = {0};
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    expect(&r, "SET k old\r\n", "+OK\r\n");
    buf_put(&value, "\1\2\1a", 4); /* a list of two, and only one is there */
    restore(&r, &value, "-ERR Bad data format\r\n");
    buf_put(&value, "\4\0", 2); /* an empty hash */
    restore(&r, &value, "-ERR Bad data format\r\n");
    buf_put(&value, "\7\0\0", 3);
    restore(&r, &value, "-ERR Bad data format: RESTORE does not take the value of a module\r\n");
    buf_put(&value, "\17\0\0\0\0\1", 6); /* a stream with a group, which is not there */
    restore(&r, &value, "-ERR Bad data format\r\n");
    buf_put(&value, "\143\0", 2);
    restore(&r, &value, "-ERR Bad data format\r\n");
    expect(&r, "GET k\r\n", "$3\r\nold\r\n");
    buf_put(&value, "\1\2\1a\1b", 6);
    restore(&r, &value, "+OK\r\n");
    expect(&r, "LRANGE k 0 -1\r\n", "*2\r\n$1\r\na\r\n$1\r\nb\r\n");
    rig_stop(&r);
    buf_fini(&value);
}

/* Compressed, it is 88 times as long as what was sent. */
Test(dump, what_a_value_expands_to_is_claimed_first)
{
    enum { REPETITIONS = 4000, EACH = 264 };
    struct buf value = {0};
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    expect(&r, "SET k old\r\n", "+OK\r\n");
    for (int short_of_memory = 1; short_of_memory >= 0; short_of_memory--) {
        budget_set(short_of_memory ? budget_used() + MIB / 2 : 0);
        buf_put(&value, "\0\303", 2);
        rdb_put_count(&value, 2 + 3 * REPETITIONS);
        rdb_put_count(&value, 1 + EACH * REPETITIONS);
        buf_put(&value, "\0a", 2);
        for (int i = 0; i < REPETITIONS; i++)
            buf_put(&value, "\340\377\0", 3);
        restore(&r, &value,
                short_of_memory ? "-OOM command not allowed when used memory > 'maxmemory'.\r\n" : "+OK\r\n");
        expect(&r, "STRLEN k\r\n", short_of_memory ? ":3\r\n" : ":1056001\r\n");
    }
    rig_stop(&r);
    buf_fini(&value);
}

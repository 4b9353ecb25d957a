/* CLIENT TRACKING: what a connection has read is told to it when it changes, once, and behind the answer. */
#include <criterion/criterion.h>
#include <string.h>

#include "rig.h"

static uint32_t heeded;

static void changed(void *arg, uint32_t db, struct slice key, bool lapsed)
{
    resp_front_changed(((struct rig *)arg)->front, db, key, lapsed);
}

static void start(struct rig *r)
{
    rig_init(r);
    r->po.kv.changed = changed;
    r->po.kv.changed_arg = r;
    r->po.kv.heeded = r->ro.heeded = &heeded;
    rig_start(r);
}

/* The answers come in these bytes, however many reads they take. */
static void expect(const struct rig *r, const char *line, const char *answer)
{
    char got[512] = "";

    rig_say(r, line);
    while (strlen(got) < strlen(answer)) {
        const char *more = rig_hear(r, 5000);

        if (more[0] == '\0')
            break;
        strncat(got, more, sizeof(got) - strlen(got) - 1);
    }
    cr_assert_str_eq(got, answer, "%s%s", line, got);
}

#define TOLD(key) ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\n" key "\r\n"

Test(tracking, what_was_read_is_told_once_behind_the_answer)
{
    struct rig r;

    start(&r);
    expect(&r, "MSET a 1 b 2\r\n", "+OK\r\n");
    cr_assert_eq(heeded, 0);
    rig_say(&r, "HELLO 3\r\n");
    cr_assert_eq(rig_hear(&r, 5000)[0], '%');
    expect(&r, "CLIENT TRACKING ON\r\n", "+OK\r\n");
    cr_assert_eq(heeded, 1);
    expect(&r, "MGET a b\r\n", "*2\r\n$1\r\n1\r\n$1\r\n2\r\n");
    expect(&r, "SET a 3\r\n", "+OK\r\n" TOLD("a"));
    expect(&r, "SET a 4\r\n", "+OK\r\n");
    expect(&r, "EVAL \"redis.call('del', 'b') return 1\" 0\r\n", ":1\r\n" TOLD("b"));
    expect(&r, "FLUSHALL\r\n", "+OK\r\n>2\r\n$10\r\ninvalidate\r\n_\r\n");
    expect(&r, "GET a\r\n", "_\r\n"); /* that there is none is worth knowing, too */
    expect(&r, "SET a 5\r\n", "+OK\r\n" TOLD("a"));
    expect(&r, "RESET\r\n", "+RESET\r\n");
    cr_assert_eq(heeded, 0);
    rig_stop(&r);
}

Test(tracking, options_choose_what_is_told)
{
    struct rig r;

    start(&r);
    rig_say(&r, "HELLO 3\r\n");
    cr_assert_eq(rig_hear(&r, 5000)[0], '%');
    expect(&r, "CLIENT TRACKING ON OPTIN\r\n", "+OK\r\n");
    expect(&r, "GET a\r\n", "_\r\n");
    expect(&r, "SET a 1\r\n", "+OK\r\n");
    expect(&r, "CLIENT CACHING YES\r\n", "+OK\r\n");
    expect(&r, "GET a\r\n", "$1\r\n1\r\n");
    expect(&r, "GET b\r\n", "_\r\n");
    expect(&r, "MSET b 1 a 2\r\n", "+OK\r\n" TOLD("a"));
    expect(&r, "CLIENT TRACKING OFF\r\n", "+OK\r\n");
    expect(&r, "CLIENT TRACKING ON NOLOOP\r\n", "+OK\r\n");
    expect(&r, "GET a\r\n", "$1\r\n2\r\n");
    expect(&r, "SET a 3\r\n", "+OK\r\n");
    expect(&r, "CLIENT TRACKING OFF\r\n", "+OK\r\n");
    expect(&r, "CLIENT TRACKING ON BCAST PREFIX u\r\n", "+OK\r\n");
    expect(&r, "MSET z 1 u 1 a 1\r\n", "+OK\r\n" TOLD("u"));
    expect(&r, "PING\r\n", "+PONG\r\n");
    rig_stop(&r);
}

/* Commands that make much out of few bytes: what they need is claimed before it is taken. */
#include <criterion/criterion.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/engine_budget.h"
#include "base/memory_budget.h"
#include "base/mem.h"
#include "rig.h"

enum { MIB = 1 << 20 };

static void expect(const struct rig *r, const char *line, const char *reply)
{
    rig_say(r, line);
    cr_assert_str_eq(rig_hear(r, 60000), reply, "%s", line);
}

Test(growth, what_finds_no_memory_is_refused_and_changes_nothing)
{
    static const char refused[] = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    static const char *const greedy[] = {
        "SETBIT k 4294967295 1\r\n", "SETRANGE k 536870000 x\r\n", "BITFIELD k SET u8 4294967000 1\r\n",
        "BITOP NOT k bits\r\n",      "LCS bits bits LEN\r\n",      "COPY long k\r\n"};
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    expect(&r, "SETBIT bits 79999 1\r\n", ":0\r\n");
    expect(&r, "SETBIT long 335544319 1\r\n", ":0\r\n");
    budget_set(budget_used() + 64 * MIB);
    for (unsigned i = 0; i < 3; i++)
        expect(&r, greedy[i], refused);
    expect(&r, greedy[4], refused);
    expect(&r, greedy[5], refused);
    expect(&r, "EXISTS k\r\n", ":0\r\n");
    budget_set(0);
    expect(&r, greedy[3], ":10000\r\n");
    rig_stop(&r);
}

Test(growth, a_field_beyond_the_longest_string_is_refused)
{
    static const char refused[] = "-ERR bit offset is not an integer or out of range\r\n";
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    expect(&r, "BITFIELD k SET i64 4294967295 1\r\n", refused);
    expect(&r, "BITFIELD k INCRBY u2 4294967295 1\r\n", refused);
    expect(&r, "BITFIELD k GET i64 4294967295\r\n", "*1\r\n:0\r\n");
    expect(&r, "EXISTS k\r\n", ":0\r\n");
    rig_stop(&r);
}

Test(growth, bits_are_combined_and_found_beyond_whole_words)
{
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    expect(&r, "SETBIT a 84 1\r\n", ":0\r\n");
    expect(&r, "SETBIT b 170 1\r\n", ":0\r\n");
    expect(&r, "BITOP OR c a b\r\n", ":22\r\n");
    expect(&r, "BITCOUNT c\r\n", ":2\r\n");
    expect(&r, "BITPOS c 1 11\r\n", ":170\r\n");
    expect(&r, "BITOP AND c a b\r\n", ":22\r\n");
    expect(&r, "BITPOS c 1\r\n", ":-1\r\n");
    expect(&r, "BITOP XOR c b a\r\n", ":22\r\n");
    expect(&r, "BITCOUNT c\r\n", ":2\r\n");
    expect(&r, "BITOP NOT c a\r\n", ":11\r\n");
    expect(&r, "BITPOS c 0\r\n", ":84\r\n");
    rig_stop(&r);
}

Test(growth, a_result_that_the_log_does_not_take_is_refused)
{
    struct rig r;

    rig_init(&r);
    r.po.batch_max = 2 * MIB;
    rig_start(&r);
    expect(&r, "SETRANGE k 3000000 x\r\n", ":3000001\r\n");
    expect(&r, "BITOP NOT l k\r\n", "-ERR the command is larger than the limit for one write\r\n");
    expect(&r, "EXISTS l\r\n", ":0\r\n");
    rig_stop(&r);
}

static void skip_if_sanitized(void)
{
#ifdef GM_SANITIZE
    cr_skip("sanitized build: freed memory stays resident");
#endif
}

/* A script's strings are memory as others are, and go with it: whoever writes next finds room. */
/* tier: slow */
Test(growth, a_script_takes_no_more_than_there_is_and_leaves_nothing)
{
    static const char *const greedy[] = {
        "EVAL \"return #string.rep(string.rep('x', 1000), 60000)\" 0\r\n",
        "EVAL \"local t = {} for i = 1, 4000000 do t[i] = 'x' .. i end return #t\" 0\r\n"};
    const char *reply = "";
    struct rig r;

    skip_if_sanitized();
    rig_init(&r);
    rig_start(&r);
    expect(&r, greedy[0], ":60000000\r\n");
    budget_sample();
    cr_assert_lt(budget_used(), 60 * (uint64_t)MIB, "%" PRIu64, budget_used());
    budget_set(budget_used() + 64 * MIB);
    for (size_t i = 0; i < sizeof(greedy) / sizeof(greedy[0]); i++) {
        rig_say(&r, greedy[i]);
        cr_assert_not_null(strstr(rig_hear(&r, 60000), "not enough memory"), "%s", greedy[i]);
        for (int ms = 0; ms < 10000; ms += 100) { /* it is seen at the next look */
            budget_sample();
            rig_say(&r, "SET k v\r\n");
            reply = rig_hear(&r, 10000);
            if (strcmp(reply, "+OK\r\n") == 0)
                break;
            usleep(100000);
        }
        cr_assert_str_eq(reply, "+OK\r\n");
    }
    budget_set(0);
    rig_stop(&r);
}

/* Not only what a command is given or finds in one string: also what it puts together. */
Test(growth, many_small_elements_are_looked_at_too)
{
    static const char refused[] = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    static const char *const greedy[] = {
        "SORT s ALPHA LIMIT 0 1\r\n", "ZUNION 2 s z\r\n",
        "ZINTERSTORE k 1 s\r\n",      "SUNIONSTORE k s s\r\n",
        "ZRANGESTORE k z 0 -1\r\n",   "GEOSEARCHSTORE k z FROMLONLAT 0 0 BYRADIUS 30000 km\r\n",
        "SRANDMEMBER s -500000\r\n"};
    enum { MEMBERS = 60000, AT_ONCE = 500 };
    struct rig r;

    skip_if_sanitized();
    rig_init(&r);
    rig_start(&r);
    for (int i = 0; i < MEMBERS; i += AT_ONCE) {
        static char set[AT_ONCE * 80 + 20], zset[AT_ONCE * 80 + 20];
        char *s = set + sprintf(set, "SADD s"), *z = zset + sprintf(zset, "ZADD z");

        for (int k = i; k < i + AT_ONCE; k++) {
            s += sprintf(s, " %060d", k);
            z += sprintf(z, " %d0000000000 %040d", k, k);
        }
        strcpy(s, "\r\n");
        strcpy(z, "\r\n");
        expect(&r, set, ":500\r\n");
        expect(&r, zset, ":500\r\n");
    }
    expect(&r, greedy[2], ":60000\r\n");
    expect(&r, greedy[4], ":60000\r\n");
    expect(&r, "DEL k\r\n", ":1\r\n");
    mem_give_back(); /* or it is found when the first one asks */
    budget_sample();
    budget_set(budget_used() / 7 * 8 + MIB); /* an eighth is not for data */
    for (size_t i = 0; i < sizeof(greedy) / sizeof(greedy[0]); i++)
        expect(&r, greedy[i], refused);
    expect(&r, "EXISTS k\r\n", ":0\r\n");
    budget_set(0);
    rig_stop(&r);
}

/* What takes elements away cannot take its reply back: it asks for memory before. */
Test(growth, what_is_taken_away_is_there_until_it_can_be_answered)
{
    static const char refused[] = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    static const char *const rows[][2] = {{"LPOP l 100\r\n", "LLEN l\r\n"},
                                          {"LMPOP 1 l LEFT COUNT 100\r\n", "LLEN l\r\n"},
                                          {"SPOP s 100\r\n", "SCARD s\r\n"},
                                          {"ZPOPMIN z 100\r\n", "ZCARD z\r\n"},
                                          {"ZMPOP 1 z MIN COUNT 100\r\n", "ZCARD z\r\n"},
                                          {"HGETDEL h FIELDS 3 0 1 2\r\n", "HLEN h\r\n"},
                                          {"XREADGROUP GROUP g c STREAMS x >\r\n", "XLEN x\r\n"},
                                          {"XREADGROUP GROUP all c STREAMS x 0\r\n", "XLEN x\r\n"},
                                          {"XAUTOCLAIM x all d 0 0\r\n", "XLEN x\r\n"},
                                          {"XCLAIM x all d 0 1-1 2-1 3-1\r\n", "XLEN x\r\n"}};
    struct rig r;

    skip_if_sanitized();
    rig_init(&r);
    rig_start(&r);
    expect(
        &r,
        "EVAL \"local v = string.rep(string.rep('x', 1024), 1024) for i = 0, 2 do redis.call('rpush', 'l', "
        "v) "
        "redis.call('sadd', 's', i .. v) redis.call('zadd', 'z', i, i .. v) redis.call('hset', 'h', i, v) "
        "redis.call('xadd', 'x', (i + 1) .. '-1', 'f', v) end redis.call('xgroup', 'create', 'x', 'g', '0') "
        "redis.call('xgroup', 'create', 'x', 'all', '0') "
        "return #redis.call('xreadgroup', 'group', 'all', 'c', 'streams', 'x', '>')\" 0\r\n",
        ":1\r\n");
    mem_give_back();
    budget_sample();
    budget_set(budget_used() + 5 * MIB);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        expect(&r, rows[i][0], refused);
        expect(&r, rows[i][1], ":3\r\n");
    }
    expect(&r, "XPENDING x g\r\n", "*4\r\n:0\r\n$-1\r\n$-1\r\n*-1\r\n");
    expect(&r, "RPUSH small a b c\r\n", ":3\r\n");
    expect(&r, "LPOP small 3\r\n", "*3\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n");
    budget_set(0);
    rig_stop(&r);
}

static const char OOM[] = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";

static void await_shortage(const struct rig *r)
{
    do
        rig_say(r, "SET probe 1\r\n");
    while (strcmp(rig_hear(r, 60000), OOM) != 0);
}

static void send_set(const struct rig *r, const char *key, unsigned bytes)
{
    struct buf b = {0};

    buf_printf(&b, "*3\r\n$3\r\nSET\r\n$%zu\r\n%s\r\n$%u\r\n", strlen(key), key, bytes);
    memset(buf_reserve(&b, bytes), 'v', bytes);
    buf_advance(&b, bytes);
    buf_put_str(&b, "\r\n");
    rig_send(r, buf_slice(&b));
    buf_fini(&b);
}

Test(freed, a_write_succeeds_as_soon_as_a_shortage_has_ended, .timeout = 120)
{
    static const char *const writes[] = {"SET k v\r\n", "EVAL \"return redis.call('set', 'k', 'v')\" 0\r\n"};
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    for (size_t i = 0; i < ARRAY_LEN(writes); i++) {
        budget_set(MIB);
        await_shortage(&r);
        budget_set(0);
        expect(&r, writes[i], "+OK\r\n");
    }
    rig_stop(&r);
}

Test(freed, a_write_counts_what_the_same_pipeline_deleted)
{
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    expect(&r, "SETRANGE k 4000000 x\r\n", ":4000001\r\n");
    engine_budget_set(ENGINE_KEYS, ENGINE_MEMORY, MIB);
    expect(&r, "SET k v\r\n", OOM);
    /* Inline commands would not share the partition lock. */
    expect(&r, "*3\r\n$6\r\nEXPIRE\r\n$1\r\nk\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n",
           ":1\r\n+OK\r\n");
    rig_stop(&r);
}

static bool may_free; /* atomic */

static void delay_freeing(struct bg_job *job)
{
    (void)job;
    while (!__atomic_load_n(&may_free, __ATOMIC_ACQUIRE))
        usleep(1000);
}

/* Returns once 48 MiB of values are deleted but not yet freed. The memory limit is `headroom` above the usage
 * that included them. */
static void flush_without_freeing(struct rig *r, int64_t headroom)
{
    static struct bg_job delays[2]; /* one per background thread */
    char key[16];

    skip_if_sanitized();
    rig_init(r);
    rig_start(r);
    for (unsigned i = 0; i < 48; i++) {
        snprintf(key, sizeof(key), "k%u", i);
        send_set(r, key, MIB);
        expect(r, "", "+OK\r\n");
    }
    for (size_t i = 0; i < ARRAY_LEN(delays); i++) {
        delays[i].run = delay_freeing;
        bg_submit(r->po.workers, BG_FREE, &delays[i]);
    }
    mem_give_back();
    budget_sample();
    budget_set((uint64_t)((int64_t)budget_used() + headroom) / 7 * 8);
    if (headroom < 0)
        await_shortage(r);
    expect(r, "FLUSHALL\r\n", "+OK\r\n");
}

static void expect_success_after_freeing(struct rig *r)
{
    cr_assert_str_eq(rig_hear(r, 50), "");
    __atomic_store_n(&may_free, true, __ATOMIC_RELEASE);
    expect(r, "", "+OK\r\n");
    rig_stop(r);
}

Test(freed, a_write_waits_for_background_freeing, .timeout = 120)
{
    struct rig r;

    flush_without_freeing(&r, -8 * MIB);
    rig_say(&r, "SET k v\r\n");
    expect_success_after_freeing(&r);
}

Test(freed, a_large_write_waits_for_background_freeing, .timeout = 120)
{
    struct rig r;

    flush_without_freeing(&r, 8 * MIB);
    send_set(&r, "k", 4 * MIB); /* needs the request, the value and its copy for the log */
    expect_success_after_freeing(&r);
}

/* If each waited for its second, the test would time out. */
Test(freed, a_script_that_needs_no_memory_does_not_wait, .timeout = 120)
{
    static const char *const scripts[] = {"EVAL_RO \"return 1\" 0\r\n",
                                          "EVAL \"#!lua flags=no-writes\\nreturn 1\" 0\r\n",
                                          "EVAL \"#!lua flags=allow-oom\\nreturn 1\" 0\r\n"};
    struct rig r;

    flush_without_freeing(&r, -8 * MIB);
    for (size_t i = 0; i < 150 * ARRAY_LEN(scripts); i++)
        expect(&r, scripts[i % ARRAY_LEN(scripts)], ":1\r\n");
    __atomic_store_n(&may_free, true, __ATOMIC_RELEASE);
    rig_stop(&r);
}

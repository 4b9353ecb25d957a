/* Long commands on background threads. */
#include <criterion/criterion.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "protocols/resp/admin/pause.h"
#include "rig.h"

enum { THREADS = 8, PATIENCE_US = 10000000 }; /* the threads of BG_COMMAND */

/* Jobs that end when all of them run at the same time: each has a thread. */
static _Atomic int running;
static _Atomic bool may_end, all_ran;

static void meet(struct bg_job *job)
{
    (void)job;
    if (++running == THREADS)
        all_ran = true;
    for (int us = 0; us < PATIENCE_US && !(all_ran && may_end); us += 100)
        usleep(100);
    running--;
}

static void give_back(void)
{
    may_end = true;
    while (running != 0)
        usleep(100);
}

static void take_threads(const struct rig *r, struct bg_job jobs[THREADS])
{
    all_ran = may_end = false;
    for (int i = 0; i < THREADS; i++) {
        jobs[i] = (struct bg_job){.run = meet};
        bg_submit(r->po.workers, BG_COMMAND, &jobs[i]);
    }
    for (int us = 0; us < PATIENCE_US && !all_ran; us += 100)
        usleep(100);
}

Test(aside, a_command_that_meets_a_handover_leaves_the_threads_to_it)
{
    struct bg_job first[THREADS], second[THREADS];
    struct partition *p;
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    p = partitions_get(r.ro.partitions, 0);
    rig_say(&r, "SETRANGE k 3000000 x\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), ":3000001\r\n");
    take_threads(&r, first);
    cr_assert(all_ran);
    rig_say(&r, "PING\r\nGET k\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), "+PONG\r\n");
    partition_set_role(p, PARTITION_PARKED, partition_epoch(p));
    give_back();
    take_threads(&r, second);
    cr_assert(all_ran, "a thread waits for the partition");
    give_back();
    partition_set_role(p, PARTITION_LEADER, partition_epoch(p));
    cr_assert_eq(strncmp(rig_hear(&r, 10000), "$3000001\r\n", 10), 0);
    rig_stop(&r);
}

/* The words of `line`, and behind them so many bytes as one more. */
static void say_long(const struct rig *r, const char *line, size_t len)
{
    char words[128], *next = words;
    struct buf b = {0};
    int n = 1;

    for (const char *c = line; *c != '\0'; c++)
        n += *c == ' ';
    buf_printf(&b, "*%d\r\n", n + 1);
    snprintf(words, sizeof(words), "%s", line);
    for (char *word; (word = strsep(&next, " ")) != NULL;)
        buf_printf(&b, "$%zu\r\n%s\r\n", strlen(word), word);
    buf_printf(&b, "$%zu\r\n", len);
    memset(buf_reserve(&b, len), 'x', len);
    b.len += len;
    buf_put_str(&b, "\r\n");
    for (size_t at = 0; at < b.len;) {
        struct pollfd p = {.fd = r->fd, .events = POLLOUT};
        ssize_t sent;

        cr_assert_eq(poll(&p, 1, PATIENCE_US / 1000), 1);
        sent = write(r->fd, b.data + at, b.len - at);
        cr_assert_gt(sent, 0);
        at += (size_t)sent;
    }
    buf_fini(&b);
}

/* With every thread taken, a command that runs aside is answered later; one that holds up the worker, at
 * once. */
Test(aside, whatever_adds_much_to_a_key_leaves_the_worker_to_others)
{
    static const struct {
        const char *line, *reply;
    } rows[] = {{"SET k", "+OK\r\n"},           {"APPEND k", ":6000000\r\n"},
                {"SETNX n", ":1\r\n"},          {"RPUSH l", ":1\r\n"},
                {"LPUSHX l", ":2\r\n"},         {"RPUSHX l", ":3\r\n"},
                {"LSET l 0", "+OK\r\n"},        {"LINSERT l AFTER a", ":-1\r\n"},
                {"SADD s", ":1\r\n"},           {"HSET h f", ":1\r\n"},
                {"HSETNX h g", ":1\r\n"},       {"ZADD z 1", ":1\r\n"},
                {"ZINCRBY z 1", "$1\r\n2\r\n"}, {"XADD x 1-1 f", "$3\r\n1-1\r\n"},
                {"GETSET g", "$-1\r\n"},        {"MSET k 1 a 2 b", "+OK\r\n"},
                {"MSETNX a 1 c", ":0\r\n"},     {"MSETEX 3 c 1 d 2 e", ":1\r\n"}};
    struct bg_job jobs[THREADS];
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        take_threads(&r, jobs);
        cr_assert(all_ran);
        say_long(&r, rows[i].line, 3000000);
        cr_expect_str_empty(rig_hear(&r, 100), "%s held up the worker", rows[i].line);
        give_back();
        cr_assert_str_eq(rig_hear(&r, 10000), rows[i].reply, "%s", rows[i].line);
    }
    rig_stop(&r);
}

/* Between the steps of a command that holds all others, nothing is written by one that began before it. */
Test(aside, a_command_that_had_not_begun_waits_for_who_holds_all)
{
    struct bg_job jobs[THREADS];
    struct rig r;

    rig_init(&r);
    rig_start(&r);
    take_threads(&r, jobs);
    cr_assert(all_ran);
    say_long(&r, "SET k", 3000000);
    cr_assert_str_empty(rig_hear(&r, 100));
    cr_assert(pause_hold(r.front));
    give_back();
    cr_assert_str_empty(rig_hear(&r, 100), "it was written meanwhile");
    pause_release(r.front);
    cr_assert_str_eq(rig_hear(&r, 10000), "+OK\r\n");
    rig_stop(&r);
}

Test(aside, swapdb_swaps_the_database_of_a_command_that_had_not_begun)
{
    struct bg_job jobs[THREADS];
    struct rig r, other;

    rig_init(&r);
    r.has_users = true;
    rig_start(&r);
    other = r;
    rig_connect(&other);
    take_threads(&r, jobs);
    cr_assert(all_ran);
    say_long(&r, "SET k", 3000000);
    cr_assert_str_empty(rig_hear(&r, 100));
    rig_say(&other, "SWAPDB 0 1\r\n");
    cr_assert_str_eq(rig_hear(&other, 10000), "+OK\r\n");
    give_back();
    cr_assert_str_eq(rig_hear(&r, 10000), "+OK\r\n");
    rig_say(&r, "STRLEN k\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), ":3000000\r\n", "it went to the former database");
    /* what it watches is in another database now: nothing of it runs */
    rig_say(&r, "WATCH k\r\nMULTI\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), "+OK\r\n+OK\r\n");
    say_long(&r, "APPEND k", 3000000);
    cr_assert_str_eq(rig_hear(&r, 10000), "+QUEUED\r\n");
    take_threads(&r, jobs);
    cr_assert(all_ran);
    rig_say(&r, "EXEC\r\n");
    cr_assert_str_empty(rig_hear(&r, 100));
    rig_say(&other, "SWAPDB 0 1\r\n");
    cr_assert_str_eq(rig_hear(&other, 10000), "+OK\r\n");
    give_back();
    cr_assert_str_eq(rig_hear(&r, 10000), "*-1\r\n");
    rig_say(&r, "EXISTS k\r\n");
    cr_assert_str_eq(rig_hear(&r, 10000), ":0\r\n");
    close(other.fd);
    rig_stop(&r);
}

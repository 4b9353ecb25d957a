/* The work that commands do, in copies and partition entries. */
#include <criterion/criterion.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/mem.h"
#include "kv/entry.h"
#include "metrics/metrics.h"
#include "partition/usage.h"
#include "rig.h"

enum { PATIENCE_MS = 30000 };

static const char *call(const struct rig *r, const char *line)
{
    rig_say(r, line);
    return rig_hear(r, PATIENCE_MS);
}

static void await_reply(const struct rig *r)
{
    cr_assert_eq(poll(&(struct pollfd){.fd = r->fd, .events = POLLIN}, 1, PATIENCE_MS), 1);
}

static void expect(const struct rig *r, struct slice bytes)
{
    uint8_t part[4096];

    for (size_t at = 0; at < bytes.len;) {
        ssize_t n;

        await_reply(r);
        n = read(r->fd, part, MIN_OF(sizeof(part), bytes.len - at));
        cr_assert(n > 0 && memcmp(part, bytes.data + at, (size_t)n) == 0, "at %zu", at);
        at += (size_t)n;
    }
}

static uint32_t references(const struct rig *r, struct slice key)
{
    struct partition_guard g;
    struct slice value;
    uint32_t refs;

    partition_enter_background(partitions_get(r->ro.partitions, 0), 0, &g);
    cr_assert_eq(kv_string_get(&g.kv, key, &value), 0);
    refs = __atomic_load_n(&((const struct blob *)(const void *)value.data - 1)->refs, __ATOMIC_RELAXED);
    cr_assert_eq(partition_leave(&g), 0);
    return refs;
}

Test(cost, an_unsent_reply_refers_to_the_value_and_keeps_its_old_bytes)
{
    enum { LEN = 1500000 }; /* more than the socket takes */
    uint8_t *zeros = mem_zalloc(LEN);
    struct rig r, writer;

    rig_init(&r);
    rig_start(&r);
    writer = r;
    rig_connect(&writer);
    cr_assert_str_eq(call(&writer, "SETRANGE k 1500000 a\r\n"), ":1500001\r\n");
    rig_say(&r,
            "*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n*2\r\n$3\r\nGET\r\n$1\r\nk\r\n*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n");
    expect(&r, SLICE_LIT(":1\r\n$1500001\r\n"));
    cr_assert_eq(references(&r, SLICE_LIT("k")), 2);
    cr_assert_str_eq(call(&writer, "GET n\r\n"), "$1\r\n1\r\n", "the full output pauses the pipeline");
    cr_assert_str_eq(call(&writer, "SETRANGE k 1500000 b\r\n"), ":1500001\r\n");
    expect(&r, slice_of(zeros, LEN));
    expect(&r, SLICE_LIT("a\r\n:2\r\n"));
    mem_free(zeros);
    close(writer.fd);
    rig_stop(&r);
}

static uint64_t entries(const struct rig *r)
{
    uint64_t n = 0;

    for (uint32_t i = 0; i < r->po.count; i++)
        n += partition_entries(partitions_get(r->ro.partitions, i));
    return n;
}

Test(cost, dbsize_and_randomkey_do_not_enter_every_partition)
{
    enum { ROUNDS = 300 };
    unsigned seen = 0;
    uint64_t before;
    struct rig r;

    rig_init(&r);
    r.po.count = 16;
    rig_start(&r);
    cr_assert_str_eq(call(&r, "MSET a 1 b 1 c 1 d 1\r\n"), "+OK\r\n");
    before = entries(&r);
    for (int i = 0; i < ROUNDS; i++) {
        cr_assert_str_eq(call(&r, "DBSIZE\r\n"), ":4\r\n");
        seen |= 1u << (call(&r, "RANDOMKEY\r\n")[4] - 'a');
    }
    cr_assert_eq(seen, 0xf);
    cr_assert_lt(entries(&r) - before, 8 * ROUNDS); /* background threads enter too */
    cr_assert_str_eq(call(&r, "SELECT 1\r\n"), "+OK\r\n");
    cr_assert_str_eq(call(&r, "DBSIZE\r\n"), ":0\r\n");
    cr_assert_str_eq(call(&r, "RANDOMKEY\r\n"), "$-1\r\n");
    rig_stop(&r);
}

/* The first inline command with a key is retried later, because its session has no slot map yet. */
static void read_slot_map(const struct rig *r)
{
    cr_assert_str_eq(call(r, "EXISTS n\r\n"), ":0\r\n");
}

enum { SCRIPT_CLIENTS = 4, SCRIPTS = 10 };

/* Runs on the worker, which therefore finds all requests at once. */
static void send_scripts(struct worker *w, void *arg)
{
    const struct rig *clients = arg;

    (void)w;
    for (int i = 0; i < SCRIPT_CLIENTS * SCRIPTS; i++)
        rig_say(&clients[i / SCRIPTS], "EVAL \"for i = 1, 400000 do end return 1\" 0\r\n");
}

Test(cost, clients_stay_queued_during_a_pipeline_of_long_scripts)
{
    struct rig r[SCRIPT_CLIENTS];
    uint64_t before;

    rig_init(&r[0]);
    rig_start(&r[0]);
    for (int i = 1; i < SCRIPT_CLIENTS; i++) {
        r[i] = r[0];
        rig_connect(&r[i]);
    }
    for (int i = 0; i < SCRIPT_CLIENTS; i++)
        read_slot_map(&r[i]);
    before = metrics_read(METRIC_COMMANDS_PARKED);
    worker_run(workers_get(r[0].po.workers, 0), send_scripts, r);
    for (int i = 0; i < SCRIPT_CLIENTS * SCRIPTS; i++)
        expect(&r[i / SCRIPTS], SLICE_LIT(":1\r\n"));
    cr_assert_gt(metrics_read(METRIC_COMMANDS_PARKED) - before, 0);
    cr_assert_lt(metrics_read(METRIC_COMMANDS_PARKED) - before, SCRIPT_CLIENTS * SCRIPT_CLIENTS);
    for (int i = 1; i < SCRIPT_CLIENTS; i++)
        close(r[i].fd);
    rig_stop(&r[0]);
}

/* Each client sends its next script when it has a reply. The counter gives the order of execution. */
Test(cost, new_requests_do_not_overtake_those_that_waited_for_a_script)
{
    enum { CLIENTS = 16, REQUESTS = 500 };
    const char *script = "EVAL \"for i = 1, 10000 do end return redis.call('INCR', KEYS[1])\" 1 n\r\n";
    struct rig r[CLIENTS];
    struct pollfd fds[CLIENTS];
    long sent = 0, sent_as[CLIENTS];
    struct partition_info info;
    uint64_t overtaken = 0;

    rig_init(&r[0]);
    rig_start(&r[0]);
    for (int i = 0; i < CLIENTS; i++) {
        if (i != 0) {
            r[i] = r[0];
            rig_connect(&r[i]);
        }
        fds[i] = (struct pollfd){.fd = r[i].fd, .events = POLLIN};
        read_slot_map(&r[i]);
    }
    for (int i = 0; i < CLIENTS; i++) {
        rig_say(&r[i], script);
        sent_as[i] = ++sent;
    }
    for (int answered = 0; answered < REQUESTS;) {
        cr_assert_gt(poll(fds, CLIENTS, PATIENCE_MS), 0);
        for (int i = 0; i < CLIENTS; i++) {
            long ran_as;

            if (fds[i].revents == 0)
                continue;
            ran_as = strtol(rig_hear(&r[i], PATIENCE_MS) + 1, NULL, 10);
            cr_assert_gt(ran_as, 0);
            overtaken += ran_as >= sent_as[i] + CLIENTS; /* requests of one poll run in any order */
            answered++;
            if (sent < REQUESTS)
                rig_say(&r[i], script);
            sent_as[i] = ++sent;
        }
    }
    /* A request also loses its place if a background thread holds the partition lock. */
    partition_info(partitions_get(r[0].ro.partitions, 0), &info);
    cr_assert_leq(overtaken, info.parked_total);
    for (int i = 1; i < CLIENTS; i++)
        close(r[i].fd);
    rig_stop(&r[0]);
}

/* CLIENT TRACKING: what a connection has read is told to it when it changes, once, and behind the answer. */
#include <criterion/criterion.h>
#include <pthread.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "protocols/resp/large_command_offload.h"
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
        const char *more = rig_hear(r, 60000);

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

static void do_nothing(struct worker *w, void *arg)
{
    (void)w;
    (void)arg;
}

static void *deliver_mail(void *worker)
{
    worker_run(worker, do_nothing, NULL);
    return NULL;
}

/* Lets worker 1 handle its mail after every change. A worker would wake it only at the end of its turn. */
static void changed_then_delivered(void *arg, uint32_t db, struct slice key, bool lapsed)
{
    struct rig *r = arg;
    pthread_t waker;

    changed(arg, db, key, lapsed);
    pthread_create(&waker, NULL, deliver_mail, workers_get(r->po.workers, 1));
    pthread_join(waker, NULL);
}

/* `writer` is on worker 0. */
static void start_with_bcast_client(struct rig *writer, struct rig *client, unsigned client_worker)
{
    rig_init(writer);
    writer->worker_count = 2;
    writer->po.kv.changed = changed_then_delivered;
    writer->po.kv.changed_arg = writer;
    writer->po.kv.heeded = writer->ro.heeded = &heeded;
    rig_start(writer);
    *client = *writer;
    client->worker = client_worker;
    rig_connect(client);
    rig_say(client, "HELLO 3\r\n");
    cr_assert_eq(rig_hear(client, 5000)[0], '%');
    expect(client, "CLIENT TRACKING ON BCAST PREFIX u PREFIX v\r\n", "+OK\r\n");
}

#define U1_AND_U2 ">2\r\n$10\r\ninvalidate\r\n*2\r\n$2\r\nu1\r\n$2\r\nu2\r\n"

static void write_large_mset(const struct rig *r)
{
    struct buf b = {0};

    buf_printf(&b, "*5\r\n$4\r\nMSET\r\n$2\r\nu2\r\n$1\r\n1\r\n$2\r\nu1\r\n$%u\r\n", (unsigned)OFFLOAD_BYTES);
    memset(buf_reserve(&b, OFFLOAD_BYTES), 'v', OFFLOAD_BYTES);
    buf_advance(&b, OFFLOAD_BYTES);
    buf_put_str(&b, "\r\n");
    rig_send(r, buf_slice(&b));
    buf_fini(&b);
}

Test(tracking, a_command_sends_one_message_per_prefix_to_another_worker)
{
    static const char *const writes[][2] = {
        {"MSET u2 1 v 1 w 1 u1 1\r\n", "+OK\r\n"},
        {"MULTI\r\nSET u2 2\r\nSET v 2\r\nSET u1 2\r\nSET u2 3\r\nEXEC\r\n",
         "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n*4\r\n+OK\r\n+OK\r\n+OK\r\n+OK\r\n"},
        {"EVAL \"for _, k in ipairs(KEYS) do redis.call('incr', k) end return 1\" 3 u2 v u1\r\n", ":1\r\n"},
        {"DEL u2 v u1\r\n", ":3\r\n"},
    };
    struct rig writer, client;

    start_with_bcast_client(&writer, &client, 1);
    for (size_t i = 0; i < ARRAY_LEN(writes); i++) {
        expect(&writer, writes[i][0], writes[i][1]);
        expect(&client, "PING\r\n", U1_AND_U2 TOLD("v") "+PONG\r\n");
    }
    write_large_mset(&writer); /* runs on a background thread */
    expect(&writer, "", "+OK\r\n");
    expect(&client, "PING\r\n", U1_AND_U2 "+PONG\r\n");
    close(client.fd);
    rig_stop(&writer);
}

/* The worker handles its mail while a long script runs. */
Test(tracking, a_long_script_sends_one_message_to_its_own_worker)
{
    struct rig writer, client;

    start_with_bcast_client(&writer, &client, 0);
    expect(
        &writer,
        "EVAL \"redis.call('set', 'u2', 1) for i = 1, 5e6 do end return redis.call('set', 'u1', 1)\" 0\r\n",
        "+OK\r\n");
    expect(&client, "PING\r\n", U1_AND_U2 "+PONG\r\n");
    close(client.fd);
    rig_stop(&writer);
}

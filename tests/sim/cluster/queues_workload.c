/* Queues: a publisher with confirms and a consumer that acknowledges by hand a queue. Bodies are
 * unique. What was confirmed comes; what was settled for good does not come again; what comes again
 * says so; first deliveries are in the order of publishing (AMQP 0-9-1, 4.7). */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "amqp_client.h"
#include "base/mem.h"
#include "clients.h"
#include "resp_client.h"
#include "world.h"

enum { QUEUES = 2, TIMEOUT_MS = 700, MESSAGES_MAX = 200000, BATCH_MAX = 5, TAKE_MAX = 10 };

struct message {
    bool confirmed, delivered, settled;
    uint32_t connection; /* of its publisher */
};

static struct queue {
    char name[16];
    struct message *messages; /* owned; by number, from 1 */
    unsigned sent;
    unsigned last, last_connection; /* of the first deliveries of the consumer's connection */
    pthread_t publisher, consumer;
} queues[QUEUES];

static unsigned any_host(void)
{
    return 1 + (unsigned)sched_below(world.machines);
}

void queues_add_user(void)
{
    static bool added;

    for (unsigned tries = 0; !added; tries++) {
        char *text = resp_verb(world.machine[any_host()].name, "GOMSG user add rig rig administrator");
        bool made = text != NULL;

        mem_free(text);
        if (made)
            break;
        if (tries == 50)
            world_fail("no user can be added");
        world_sleep_ms(100);
    }
    added = true;
}

void queues_make(void)
{
    queues_add_user();
    for (unsigned i = 0; i < QUEUES; i++) {
        struct queue *q = &queues[i];

        snprintf(q->name, sizeof(q->name), "queue%u", i);
        q->messages = mem_calloc(MESSAGES_MAX, sizeof(q->messages[0]));
        for (unsigned tries = 0;; tries++) {
            struct amqp *c = amqp_open(any_host(), 5000);
            bool made = c != NULL && amqp_declare(c, q->name, true);

            amqp_close(c);
            if (made)
                break;
            if (tries == 50)
                world_fail("%s cannot be declared", q->name);
            world_sleep_ms(100);
        }
    }
}

/* The server's word when it closes a connection or channel: a node that stops, or has no leader to ask. */
static void check_reason(const struct queue *q, const struct amqp *c)
{
    int code = amqp_reason_code(c);

    if (code != 0 && world.sync_failed && strstr(amqp_reason(c), "input/output error") != NULL)
        return;
    if (code != 0 && code != 320 && code != 541)
        world_fail("%s: the server closes with %s", q->name, amqp_reason(c));
}

/* ---- publishing ---- */

/* A few messages, and waits until each is confirmed. False: the connection is of no use. */
static bool publish_some(struct queue *q, struct amqp *c, uint32_t connection, uint64_t *tag)
{
    unsigned first = q->sent + 1, n = 1 + (unsigned)sched_below(BATCH_MAX), open = n;
    uint64_t first_tag = *tag + 1;
    bool answered[BATCH_MAX] = {false};

    for (unsigned i = 0; i < n; i++) {
        char body[24];

        CHECK(++q->sent < MESSAGES_MAX);
        q->messages[q->sent].connection = connection;
        snprintf(body, sizeof(body), "%u", q->sent);
        amqp_publish(c, q->name, body);
    }
    *tag += n;
    if (!amqp_flush(c))
        return false;
    while (open > 0) {
        struct amqp_event e;

        if (amqp_next(c, TIMEOUT_MS, &e) != 1)
            return false;
        CHECK(e.kind == AMQP_CONFIRM);
        for (unsigned i = 0; i < n; i++) {
            if (answered[i] || !(first_tag + i == e.tag || (e.multiple && first_tag + i <= e.tag)))
                continue;
            answered[i] = true;
            open--;
            q->messages[first + i].confirmed = e.positive;
            if (e.positive)
                clients_note_done();
            sched_note("%s: %u is %s", q->name, first + i, e.positive ? "confirmed" : "refused");
        }
    }
    return true;
}

static void *publish(void *arg)
{
    struct queue *q = arg;
    struct amqp *c = NULL;
    uint32_t connection = 0;
    uint64_t tag = 0;

    pthread_setname_np(pthread_self(), "publish");
    while (!clients_over()) {
        if (c == NULL) {
            c = amqp_open(any_host(), TIMEOUT_MS);
            connection++;
            tag = 0;
            if (c == NULL || !amqp_confirm_select(c)) {
                amqp_close(c);
                c = NULL;
                world_sleep_ms(30);
                continue;
            }
        }
        if (!publish_some(q, c, connection, &tag)) {
            check_reason(q, c);
            amqp_close(c);
            c = NULL;
        }
        world_sleep_ms(1 + sched_below(world.pace_ms));
    }
    amqp_close(c);
    return NULL;
}

/* ---- consuming ---- */

static unsigned take(struct queue *q, const struct amqp_event *e)
{
    unsigned number = (unsigned)strtoul(e->body, NULL, 10);
    struct message *m = &q->messages[number];

    CHECK(e->kind == AMQP_DELIVERY);
    sched_note("%s: %u is delivered%s", q->name, number, e->redelivered ? " again" : "");
    if (number == 0 || number > q->sent)
        world_fail("%s delivers \"%s\", which nobody published", q->name, e->body);
    if (m->settled)
        world_fail("%s delivers %u again, which was acknowledged for good", q->name, number);
    if (m->delivered && !e->redelivered)
        world_fail("%s delivers %u again and does not say so", q->name, number);
    if (!e->redelivered) {
        if (m->connection == q->last_connection && number < q->last)
            world_fail("%s delivers %u behind %u", q->name, number, q->last);
        q->last = number;
        q->last_connection = m->connection;
    }
    m->delivered = true;
    return number;
}

/* Takes some, gives them back or acknowledges them, and makes sure of that now and then. */
static bool consume_some(struct queue *q, struct amqp *c, unsigned held[], unsigned *count)
{
    unsigned want = 1 + (unsigned)sched_below(TAKE_MAX), got = 0;
    unsigned taken[TAKE_MAX];
    struct amqp_event e;
    uint64_t tag = 0;
    int more = 1;

    while (got < want && (more = amqp_next(c, got == 0 ? 200 : 1, &e)) == 1) {
        taken[got++] = take(q, &e);
        tag = e.tag;
    }
    if (got == 0)
        return more == 0;
    if (sched_below(20) == 0)
        return amqp_requeue(c, tag, true);
    if (!amqp_ack(c, tag, true))
        return false;
    for (unsigned i = 0; i < got; i++)
        held[(*count)++] = taken[i];
    if (*count < 20 && sched_below(2) == 0)
        return true;
    if (!amqp_sync(c))
        return false;
    for (unsigned i = 0; i < *count; i++)
        q->messages[held[i]].settled = true;
    sched_note("%s: %u acknowledgements are final, the last of %u", q->name, *count, held[*count - 1]);
    *count = 0;
    return true;
}

static void *consume(void *arg)
{
    struct queue *q = arg;
    struct amqp *c = NULL;
    unsigned held[64], count = 0;

    pthread_setname_np(pthread_self(), "consume");
    while (!clients_over()) {
        if (c == NULL) {
            c = amqp_open(any_host(), TIMEOUT_MS);
            count = q->last = 0;
            if (c == NULL || !amqp_qos(c, 20) || !amqp_consume(c, q->name)) {
                amqp_close(c);
                c = NULL;
                world_sleep_ms(30);
                continue;
            }
        }
        if (!consume_some(q, c, held, &count)) {
            check_reason(q, c);
            amqp_close(c);
            c = NULL;
        }
    }
    amqp_close(c);
    return NULL;
}

void queues_start(void)
{
    for (unsigned i = 0; i < QUEUES; i++) {
        CHECK(pthread_create(&queues[i].publisher, NULL, publish, &queues[i]) == 0);
        CHECK(pthread_create(&queues[i].consumer, NULL, consume, &queues[i]) == 0);
    }
}

void queues_join(void)
{
    for (unsigned i = 0; i < QUEUES; i++) {
        CHECK(pthread_join(queues[i].publisher, NULL) == 0);
        CHECK(pthread_join(queues[i].consumer, NULL) == 0);
    }
}

/* Takes all that is left: a queue that is silent for two seconds is empty. */
static void empty(struct queue *q, uint64_t until)
{
    for (;;) {
        struct amqp *c = amqp_open(any_host(), 5000);
        struct amqp_event e;
        int got = -1;

        q->last = 0;
        if (c != NULL && amqp_consume(c, q->name)) {
            while ((got = amqp_next(c, 2000, &e)) == 1) {
                take(q, &e);
                if (!amqp_ack(c, e.tag, false))
                    break;
            }
        }
        amqp_close(c);
        if (got == 0)
            return;
        if (sched_now_ns() > until)
            world_fail("%s cannot be emptied", q->name);
        world_sleep_ms(100);
    }
}

void queues_judge(uint64_t until)
{
    for (unsigned i = 0; i < QUEUES; i++) {
        struct queue *q = &queues[i];
        unsigned lost = 0, first = 0;

        empty(q, until);
        for (unsigned k = q->sent; k > 0; k--) {
            if (q->messages[k].confirmed && !q->messages[k].delivered) {
                lost++;
                first = k;
            }
        }
        if (lost > 0)
            world_fail("%s: %u confirmed messages never came, the first is %u", q->name, lost, first);
        mem_free(q->messages);
    }
}

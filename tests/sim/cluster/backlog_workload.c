/* Backlogs of long messages, published before the faults begin and consumed during them.
 *
 * Of a durable queue every HOLD-th message is never acknowledged, so that its log is compacted on all
 * replicas: those come in the end, and what was settled for good does not. A non-durable queue is longer
 * than its node keeps in memory: before the faults it loses nothing, and it never changes a body. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "amqp_client.h"
#include "base/crc32c.h"
#include "clients.h"
#include "world.h"

enum { BODY_BYTES = 100000, MESSAGES_MAX = 720, HOLD = 25, CALM_MESSAGES = 20, PATIENCE_MS = 20000 };

static struct backlog {
    const char *name;
    bool durable;
    unsigned count;
    bool acked[MESSAGES_MAX], settled[MESSAGES_MAX];
    pthread_t consumer;
} backlogs[] = {{.name = "compacted", .durable = true, .count = 250},
                {.name = "paged", .count = MESSAGES_MAX}};

static struct amqp *connect_any(uint64_t timeout_ms)
{
    return amqp_open(1 + (unsigned)sched_below(world.machines), timeout_ms);
}

/* Valid until the next call. */
static const char *body_of(unsigned number)
{
    static char body[BODY_BYTES + 1];

    memset(body, 'a' + (int)(number % 26), BODY_BYTES);
    body[snprintf(body, sizeof(body), "%u", number)] = ' ';
    return body;
}

static unsigned check_delivery(const struct backlog *b, const struct amqp_event *e)
{
    unsigned number = (unsigned)strtoul(e->body, NULL, 10);

    if (number >= b->count || e->crc != crc32c(0, body_of(number), BODY_BYTES))
        world_fail("%s delivers \"%s\", which nobody published", b->name, e->body);
    if (b->durable && b->settled[number])
        world_fail("%s delivers %u again, which was acknowledged for good", b->name, number);
    return number;
}

static void fill(const struct backlog *b)
{
    struct amqp *c = connect_any(PATIENCE_MS);
    struct amqp_event e;

    if (c == NULL || !amqp_declare(c, b->name, b->durable) || !amqp_confirm_select(c))
        world_fail("%s cannot be declared", b->name);
    for (unsigned i = 0; i < b->count; i++) {
        amqp_publish(c, b->name, body_of(i));
        if (!amqp_flush(c) || amqp_next(c, PATIENCE_MS, &e) != 1 || !e.positive)
            world_fail("%s does not take message %u", b->name, i);
    }
    if (!amqp_qos(c, CALM_MESSAGES) || !amqp_consume(c, b->name))
        world_fail("%s cannot be consumed", b->name);
    for (unsigned i = 0; i < CALM_MESSAGES; i++) {
        if (amqp_next(c, PATIENCE_MS, &e) != 1 || check_delivery(b, &e) != i)
            world_fail("%s does not deliver %u in its turn", b->name, i);
    }
    amqp_close(c);
}

void backlogs_make(void)
{
    queues_add_user();
    for (unsigned i = 0; i < ARRAY_LEN(backlogs); i++)
        fill(&backlogs[i]);
}

/* Over one connection. True: the queue has fallen silent. */
static bool consume_some(struct backlog *b, bool holds)
{
    struct amqp *c = connect_any(5000);
    struct amqp_event e;
    int got = c != NULL && amqp_qos(c, 20) && amqp_consume(c, b->name) ? 1 : -1;

    while (got == 1 && (got = amqp_next(c, 3000, &e)) == 1) {
        unsigned number = check_delivery(b, &e);

        if (holds && number % HOLD == 0)
            continue;
        b->acked[number] = true;
        if (!amqp_ack(c, e.tag, false) || !amqp_sync(c))
            break;
        b->settled[number] = true;
        clients_note_done();
    }
    amqp_close(c);
    return got == 0;
}

static void *consume(void *arg)
{
    struct backlog *b = arg;

    pthread_setname_np(pthread_self(), b->name);
    while (!clients_over()) {
        (void)consume_some(b, b->durable);
        world_sleep_ms(30);
    }
    return NULL;
}

void backlogs_start(void)
{
    for (unsigned i = 0; i < ARRAY_LEN(backlogs); i++)
        CHECK(pthread_create(&backlogs[i].consumer, NULL, consume, &backlogs[i]) == 0);
}

void backlogs_join(void)
{
    for (unsigned i = 0; i < ARRAY_LEN(backlogs); i++)
        CHECK(pthread_join(backlogs[i].consumer, NULL) == 0);
}

void backlogs_judge(uint64_t until)
{
    struct backlog *b = &backlogs[0];

    while (!consume_some(b, false)) {
        if (sched_now_ns() > until)
            world_fail("%s cannot be emptied", b->name);
        world_sleep_ms(100);
    }
    for (unsigned i = 0; i < b->count; i++) {
        if (!b->acked[i])
            world_fail("%s has lost message %u", b->name, i);
    }
}

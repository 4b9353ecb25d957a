/* Topics: one idempotent producer a topic partition, which repeats a batch until it is answered
 * (KIP-98), and one consumer. Values count up from 0, so every record must hold its own offset. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "clients.h"
#include "kafka_client.h"
#include "log/batch.h"
#include "world.h"

#define TOPIC "events"
enum { STREAMS = 3, TIMEOUT_MS = 700, OFFSET_OUT_OF_RANGE = 1, DUPLICATE_SEQUENCE = 46, TOPIC_EXISTS = 36 };

static struct stream {
    unsigned partition;
    int64_t sent, acked; /* values below were */
    int64_t read;        /* the consumer's next offset */
    pthread_t producer, consumer;
} streams[STREAMS];

static unsigned any_host(void)
{
    return 1 + (unsigned)sched_below(world.machines);
}

void topics_make(void)
{
    struct kafka *k = kafka_new(5000);

    for (unsigned tries = 0;; tries++) {
        int error = kafka_create_topic(k, any_host(), TOPIC, STREAMS);

        if (error == 0 || error == TOPIC_EXISTS)
            break;
        if (tries == 50)
            world_fail("the topic cannot be created: error %d", error);
        world_sleep_ms(100);
    }
    kafka_free(k);
}

/* ---- producing ---- */

static void *produce(void *arg)
{
    struct stream *s = arg;
    struct kafka *k = kafka_new(TIMEOUT_MS);
    struct batch_builder b = {0};
    unsigned host = any_host();
    int64_t id = -1;
    int16_t epoch = 0;
    char name[16];

    snprintf(name, sizeof(name), "produce-%u", s->partition);
    pthread_setname_np(pthread_self(), name);
    while (!clients_over() && (kafka_producer_id(k, any_host(), &id, &epoch) != 0 || id < 0))
        world_sleep_ms(50);
    while (!clients_over()) {
        int64_t first = s->sent, offset, now = (int64_t)time(NULL) * 1000;
        unsigned n = 1 + (unsigned)sched_below(4);
        struct slice batch;

        batch_begin(&b, now);
        batch_set_producer(&b, id, epoch, (int32_t)first);
        for (unsigned i = 0; i < n; i++) {
            char value[24];

            snprintf(value, sizeof(value), "%lld", (long long)s->sent++);
            batch_add(&b, now, SLICE_NONE, slice_str(value));
        }
        batch = batch_finish(&b);
        while (!clients_over()) {
            int error = kafka_produce(k, host, TOPIC, s->partition, batch, &offset);

            sched_note("produce %u: %lld to %lld at n%u: error %d, offset %lld", s->partition,
                       (long long)first, (long long)s->sent - 1, host, error,
                       error == 0 ? (long long)offset : -1ll);
            if (error == 0 && offset >= 0 && offset != first)
                world_fail("topic partition %u: the batch with value %lld is said to be at offset %lld",
                           s->partition, (long long)first, (long long)offset);
            if (error == 0 || error == DUPLICATE_SEQUENCE) {
                s->acked = s->sent;
                clients_note_done();
                break;
            }
            if (!kafka_retriable(error))
                world_fail("topic partition %u: value %lld is answered with error %d", s->partition,
                           (long long)first, error);
            host = any_host();
            world_sleep_ms(20);
        }
        world_sleep_ms(1 + sched_below(world.pace_ms));
    }
    batch_builder_fini(&b);
    kafka_free(k);
    return NULL;
}

/* ---- consuming ---- */

static void check_record(void *arg, const struct record *record)
{
    int64_t offset = record->offset;
    struct slice value = record->value;
    struct stream *s = arg;
    char text[24];

    snprintf(text, sizeof(text), "%.*s", (int)MIN_OF(value.len, sizeof(text) - 1), (const char *)value.data);
    if (offset != s->read || strtoll(text, NULL, 10) != offset)
        world_fail("topic partition %u has value %s at offset %lld; %lld was to come, %lld are acknowledged",
                   s->partition, text, (long long)offset, (long long)s->read, (long long)s->acked);
    s->read = offset + 1;
}

/* Consumers read below the high watermark, which needs no disk: where all copies may lose power at
 * once (with synced commits), or there is one only, what was not acknowledged yet goes again. */
static bool may_vanish(void)
{
    return world_syncs_commits() || world.seeds < 3;
}

static void *consume(void *arg)
{
    struct stream *s = arg;
    struct kafka *k = kafka_new(TIMEOUT_MS);
    unsigned host = any_host();
    char name[16];

    snprintf(name, sizeof(name), "consume-%u", s->partition);
    pthread_setname_np(pthread_self(), name);
    while (!clients_over()) {
        int64_t hw;
        int error = kafka_fetch(k, host, TOPIC, s->partition, s->read, &hw, check_record, s);

        if (error == 0)
            continue;
        if (error == OFFSET_OUT_OF_RANGE && may_vanish() && s->read > s->acked)
            s->read = s->acked;
        else if (!kafka_retriable(error))
            world_fail("topic partition %u: a fetch at %lld is answered with error %d", s->partition,
                       (long long)s->read, error);
        host = any_host();
        world_sleep_ms(30);
    }
    kafka_free(k);
    return NULL;
}

void topics_start(void)
{
    for (unsigned i = 0; i < STREAMS; i++) {
        streams[i].partition = i;
        CHECK(pthread_create(&streams[i].producer, NULL, produce, &streams[i]) == 0);
        CHECK(pthread_create(&streams[i].consumer, NULL, consume, &streams[i]) == 0);
    }
}

void topics_join(void)
{
    for (unsigned i = 0; i < STREAMS; i++) {
        CHECK(pthread_join(streams[i].producer, NULL) == 0);
        CHECK(pthread_join(streams[i].consumer, NULL) == 0);
    }
}

void topics_judge(uint64_t until)
{
    struct kafka *k = kafka_new(5000);

    for (unsigned i = 0; i < STREAMS; i++) {
        struct stream *s = &streams[i];
        int64_t consumed = s->read, hw = 0, least = may_vanish() ? s->acked : MAX_OF(s->acked, consumed);
        int error;

        s->read = 0;
        /* A new leader's high watermark may be behind what its predecessor answered, for a moment. */
        while ((error = kafka_fetch(k, any_host(), TOPIC, i, s->read, &hw, check_record, s)) != 0 ||
               s->read < hw || s->read < least) {
            if (sched_now_ns() > until && error != 0)
                world_fail("topic partition %u cannot be read to its end: at %lld of %lld, error %d", i,
                           (long long)s->read, (long long)hw, error);
            if (sched_now_ns() > until)
                break;
            world_sleep_ms(20);
        }
        sched_note("topic partition %u: %lld records, %lld acknowledged, %lld sent", i, (long long)s->read,
                   (long long)s->acked, (long long)s->sent);
        if (s->read < s->acked)
            world_fail("topic partition %u: %lld records were acknowledged, %lld are there", i,
                       (long long)s->acked, (long long)s->read);
        if (s->read < consumed && !may_vanish())
            world_fail("topic partition %u: a consumer read up to %lld, and it ends at %lld", i,
                       (long long)consumed, (long long)s->read);
    }
    kafka_free(k);
}

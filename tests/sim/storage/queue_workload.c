/* A durable queue: its log, its checkpoints, and what a client was told of its messages.
 *
 * A message that was confirmed comes back until its acknowledgement is durable; one whose
 * acknowledgement is durable never does; one that was delivered says so when it comes again. */
#include <sched.h>
#include <string.h>
#include <unistd.h>

#include "fake_workers.h"
#include "log/journal.h"
#include "queue/erase.h"
#include "queue/queue.h"
#include "storage.h"

#define MESSAGES_MAX 30000
#define HELD_MAX 256

enum { NO, BEGUN, WRITTEN, SYNCED }; /* how far publishing and settling have come */

struct known_message {
    uint8_t published, settled;
    bool delivered;
    bool taken; /* by a power cut, which is not durable yet */
};

struct queue_model {
    struct log_store_options store;
    struct queue_table_options table;
    int64_t now_ms;
    uint32_t next; /* message to publish */
    unsigned big;
    struct known_message message[MESSAGES_MAX];
};

/* Of this life. */
static struct log_store *store;
static struct queue_table *table;
static struct queue *queue;
static struct log_commit commit;
static bool committed;
static struct {
    struct queue_handle handle;
    uint32_t number;
} held[HELD_MAX];
static unsigned held_n;
static bool last_redelivered;
static bool comparing; /* what the last process began is not known yet */

static void begin(struct run *r)
{
    struct queue_model *m = r->model;

    m->store = (struct log_store_options){
        .fsync = LOG_FSYNC_INTERVAL,
        .sync_interval_ms = chance(r, 50) ? 3600000 : 1 + (uint32_t)draw(r, 200),
        .segment_bytes = 64 << 10,
        .fd_max = 8,
        .ledger_ahead = 512u << draw(r, 6),
    };
    m->table = (struct queue_table_options){
        .partition = 7,
        .segment_bytes = 4096u << draw(r, 4),
        .checkpoint_bytes = 2048u << draw(r, 5),
    };
    m->now_ms = 1000000;
    m->big = (unsigned)draw(r, 30);
}

/* ---- what was done, and what that means
 * ---------------------------------------------------------- */

/* All that was published or settled is in the log; or, with `level` SYNCED, durable. */
static void note_all(struct queue_model *m, uint8_t level)
{
    for (uint32_t i = 0; i < m->next && !comparing; i++) {
        if (m->message[i].published >= level - 1 && m->message[i].published != NO)
            m->message[i].published = MAX_OF(m->message[i].published, level);
        if (m->message[i].settled >= level - 1 && m->message[i].settled != NO)
            m->message[i].settled = MAX_OF(m->message[i].settled, level);
    }
}

static void taken_for_good(struct queue_model *m)
{
    for (uint32_t i = 0; i < m->next; i++)
        m->message[i].taken = false;
}

static int64_t flushed; /* the log's end then */

/* What was settled waits in memory while the disk is full, and nobody is told. */
static int flush(struct run *r, struct queue_model *m)
{
    int err = queue_table_flush(table, NULL);
    int64_t end = log_end(queue_log(queue));

    if (err == 0) {
        if (!r->small || end != flushed)
            note_all(m, WRITTEN);
        flushed = end;
    } else if (err == ERR_NOSPACE && r->small) {
        for (uint32_t i = 0; i < m->next; i++) /* refused: gone. What was settled is written later */
            m->message[i].published = m->message[i].published == BEGUN ? NO : m->message[i].published;
    } else {
        failed(r, err, "queue");
    }
    return err;
}

static void on_commit(struct log_commit *c, int err)
{
    (void)c;
    (void)err; /* the store has failed then */
    committed = true;
}

static void wait_commit(struct run *r)
{
    committed = log_commit_arm(&commit);
    while (!committed) {
        sched_yield();
        fake_deliver();
    }
    if (log_store_health(store) != 0)
        failed(r, log_store_health(store), "queue");
}

static bool deliver(void *arg, const struct queue_delivery *d)
{
    uint32_t number;

    (void)arg;
    CHECK(d->body.len >= sizeof(number) && held_n < HELD_MAX);
    memcpy(&number, d->body.data, sizeof(number));
    held[held_n].handle = d->handle;
    held[held_n++].number = number;
    last_redelivered = d->redelivered;
    return true;
}

/* One message, held from now on. False: the queue is empty. */
static bool get(struct run *r, struct queue_model *m)
{
    for (;;) {
        struct queue_take take = {.max = 1, .read_cold = true, .deliver = deliver, .commit = &commit};
        unsigned before = held_n;
        int err = queue_get(queue, false, &take, m->now_ms);

        if (err == ERR_NOSPACE && r->small)
            _exit(DISK_DIED);
        if (err != 0)
            failed(r, err, "queue");
        flush(r, m);
        if (take.commit_added)
            wait_commit(r);
        else if (take.stalled)
            _exit(DISK_DIED); /* no room for a reservation */
        if (held_n > before) {
            m->message[held[before].number].delivered = true;
            return true;
        }
        if (!take.stalled)
            return false;
    }
}

static void settle(struct run *r, struct queue_model *m, unsigned i, bool ack)
{
    if (ack)
        m->message[held[i].number].settled = BEGUN;
    queue_settle(queue, NULL, ack ? QUEUE_ACK : QUEUE_REQUEUE, &held[i].handle, 1);
    held[i] = held[--held_n];
    (void)r;
}

/* ---- what is found
 * ------------------------------------------------------------------------------- */

static const char *wrong(const struct run *r, const struct known_message *m, bool found)
{
    uint8_t sure = r->before == END_POWER ? SYNCED : WRITTEN;

    /* Without a ledger, what a power cut took may be back. */
    if (found && m->taken && r->damaged && strncmp(r->damaged_path, "ledger", 6) == 0)
        return NULL;
    if (found && m->published == NO)
        return "is there and was never published";
    if (found && m->settled >= sure)
        return "is back though its acknowledgement was final";
    if (!found && m->published >= sure && m->settled == NO)
        return "was confirmed and is gone";
    return NULL;
}

/* Takes all there is, a part at a time, since what is held is bounded. */
static void check(struct run *r, struct queue_model *m)
{
    static struct known_message was[MESSAGES_MAX]; /* looking writes, too */
    static bool found[MESSAGES_MAX];
    uint64_t ready = queue_ready(queue);
    uint32_t last = 0, number, n = 0;

    comparing = true;
    if (r->before == END_CLEAN)
        taken_for_good(m);
    memset(found, 0, sizeof(found));
    memcpy(was, m->message, m->next * sizeof(was[0]));
    note(r, "queue: %llu ready of %u published", (unsigned long long)ready, m->next);
    while (n < ready) {
        if (held_n == HELD_MAX)
            settle(r, m, 0, true); /* it was compared */
        if (!get(r, m))
            violation(r, "queue: %llu messages are ready, and the %u. is not there",
                      (unsigned long long)ready, n + 1);
        number = held[held_n - 1].number;
        if (number >= m->next || found[number])
            violation(r, "queue: message %u comes twice, or from nowhere", number);
        if (n > 0 && number < last)
            violation(r, "queue: message %u comes behind %u", number, last);
        if (was[number].delivered && !last_redelivered)
            violation(r, "queue: message %u was delivered before, and does not say so", number);
        found[number] = true;
        m->message[number].settled = NO; /* what it was is lost */
        last = number;
        n++;
    }
    for (uint32_t i = 0; i < m->next; i++) {
        const char *why = wrong(r, &was[i], found[i]);

        if (why != NULL)
            violation(r, "queue: message %u %s", i, why);
    }
    comparing = false;
    flushed = log_end(queue_log(queue));
    /* What is found is the truth from now on, though not durable yet. */
    for (uint32_t i = 0; i < m->next; i++) {
        if (found[i])
            m->message[i].published = MAX_OF(m->message[i].published, WRITTEN);
        else if (was[i].settled == NO) {
            m->message[i].taken |= was[i].published != NO;
            m->message[i].published = NO;
        } else
            m->message[i].settled = MAX_OF(m->message[i].settled, WRITTEN);
    }
}

/* ---- what is done
 * -------------------------------------------------------------------------------- */

static void do_publish(struct run *r, struct queue_model *m)
{
    unsigned n = 1 + (unsigned)draw(r, 20);

    for (; n > 0 && m->next < MESSAGES_MAX; n--) {
        uint32_t number = m->next;
        size_t size = chance(r, m->big) ? draw(r, 20000) : draw(r, 200);
        struct slice body[2] = {slice_of(&number, sizeof(number)), slice_of(filler + draw(r, 64), size)};
        struct queue_message msg = {.routing_key = SLICE_LIT("key"),
                                    .body = body,
                                    .body_count = 2,
                                    .persistent = true,
                                    .expiration_ms = -1};
        int err;

        m->message[m->next++].published = BEGUN;
        err = queue_publish(queue, &msg, m->now_ms, NULL);
        r->totals.records++;
        if (err == ERR_NOSPACE && r->small)
            m->message[number].published = NO;
        else if (err != 0)
            failed(r, err, "queue");
    }
    flush(r, m);
}

static void do_get(struct run *r, struct queue_model *m)
{
    for (unsigned n = 1 + (unsigned)draw(r, 30); n > 0 && held_n < HELD_MAX && get(r, m); n--)
        ;
}

static void do_settle(struct run *r, struct queue_model *m)
{
    for (unsigned n = (unsigned)draw(r, held_n + 1); n > 0; n--)
        settle(r, m, (unsigned)draw(r, held_n), chance(r, 85));
    flush(r, m);
}

static void do_sync(struct run *r, struct queue_model *m)
{
    int err = log_store_sync(store);

    if (err == ERR_NOSPACE && r->small)
        return;
    if (err != 0)
        failed(r, err, "sync");
    r->totals.syncs++;
    note_all(m, SYNCED);
    taken_for_good(m);
}

static void do_tick(struct run *r, struct queue_model *m)
{
    m->now_ms += 1000 + (int64_t)draw(r, 20000);
    queue_table_tick(table, m->now_ms);
    flush(r, m);
}

/* Errors are ignored, as in the cleaner: one that matters has failed the log. */
static void do_erase(struct run *r, struct queue_model *m)
{
    int64_t from = 0;

    journal_erase(store);
    queue_request_checkpoint(queue);
    do_sync(r, m);
    do_tick(r, m);
    for (unsigned steps = (unsigned)draw(r, 10); steps > 0 && from != INT64_MAX; steps--) {
        int err = queue_erase_settled(table, queue_id(queue), queue_log(queue), INT64_MAX, &from);

        note(r, "erased: %s, up to %lld", err_name(err), (long long)from);
        if (err == ERR_BUSY)
            usleep(1000);
    }
}

static void live(struct run *r)
{
    struct queue_model *m = r->model;
    unsigned steps = 5 + (unsigned)draw(r, 80);
    struct queue_spec spec;
    int err;

    m->store.data_dir = m->table.data_dir = disk_root(r->disk);
    err = log_store_open(&m->store, fake_workers(), &store);
    if (err != 0)
        failed(r, err, "ledger");
    log_commit_init(&commit, fake_worker(), on_commit);
    m->table.store = store;
    table = queue_table_new(&m->table);
    queue_spec_init(&spec, 0xc1);
    spec.durable = true;
    err = queue_open(table, &spec, m->now_ms, &queue);
    if (err != 0)
        failed(r, err, "queue");
    check(r, m);
    r->opened = true;
    while (steps-- > 0) {
        uint64_t what = draw(r, 100);

        if (r->subject == &erase_messages_subject && chance(r, 12))
            do_erase(r, m);
        else if (what < 40)
            do_publish(r, m);
        else if (what < 55)
            do_get(r, m);
        else if (what < 75)
            do_settle(r, m);
        else if (what < 90)
            do_sync(r, m);
        else
            do_tick(r, m);
        fake_deliver();
    }
    flush(r, m);
    log_commit_cancel(&commit);
    queue_table_free(table);
    log_store_close(store);
}

const struct subject queue_subject = {
    .name = "queue", .model_bytes = sizeof(struct queue_model), .begin = begin, .live = live};
/* The same with erasure of settled messages and of the journal. */
const struct subject erase_messages_subject = {
    .name = "erase-messages", .model_bytes = sizeof(struct queue_model), .begin = begin, .live = live};

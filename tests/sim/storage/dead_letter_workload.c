/* Two durable queues, and the steps of rule 15 (intents) between them. Every message of the source
 * dies, by its time or by the length. One that was confirmed reaches the target; none does twice. */
#include <string.h>
#include <unistd.h>

#include "fake_workers.h"
#include "queue/dead_letters.h"
#include "storage.h"

enum { SOURCE = 0xc1, TARGET = 0xc2, MESSAGES_MAX = 30000 };

struct letters_model {
    struct log_store_options store;
    struct queue_table_options table;
    int64_t now_ms, max_length;
    uint32_t next; /* message to publish */
    bool confirmed[MESSAGES_MAX];
};

/* Of this life. */
static struct log_store *store;
static struct queue_table *table;
static struct queue *source, *target;
static uint32_t unsynced; /* the first that this life has published and not synced */
static bool lane;         /* it is adopted */

static void begin(struct run *r)
{
    struct letters_model *m = r->model;

    m->store = (struct log_store_options){
        .fsync = LOG_FSYNC_INTERVAL,
        .sync_interval_ms = chance(r, 50) ? 3600000 : 1 + (uint32_t)draw(r, 200),
        .segment_bytes = 64 << 10,
        .fd_max = 8,
    };
    m->table = (struct queue_table_options){
        .segment_bytes = 4096u << draw(r, 4),
        .checkpoint_bytes = 2048u << draw(r, 5),
    };
    m->now_ms = 1000000;
    m->max_length = (int64_t)draw(r, 60);
}

static void must(struct run *r, int err)
{
    if (err != 0)
        failed(r, err, "queue");
}

static void commit(struct run *r, struct letters_model *m)
{
    must(r, queue_table_flush(table, NULL));
    must(r, log_store_sync(store));
    r->totals.syncs++;
    while (unsynced < m->next)
        m->confirmed[unsynced++] = true;
}

static void do_publish(struct run *r, struct letters_model *m)
{
    for (uint64_t n = 1 + draw(r, 20); n > 0 && m->next < MESSAGES_MAX; n--) {
        uint32_t number = m->next++;
        struct slice body[2] = {slice_of(&number, sizeof(number)), slice_of(filler, draw(r, 400))};
        struct queue_message message = {.properties = SLICE_LIT("\0\0"),
                                        .body = body,
                                        .body_count = 2,
                                        .expiration_ms = 1 + (int64_t)draw(r, 40000)};

        must(r, queue_publish(source, &message, m->now_ms, NULL));
        r->totals.records++;
    }
}

static bool to_target(struct queue_routing *r, const struct queue_message_view *m, enum queue_death reason)
{
    struct queue_message letter = queue_message_of(m);

    (void)reason;
    letter.expiration_ms = -1;
    queue_routing_add(r, &(uint64_t){TARGET}, 1, 0, &letter);
    return true;
}

static void do_route(struct run *r, struct letters_model *m)
{
    struct queue_routing routing = {.route = to_target, .read_cold = true};
    int err = queue_route_dead(source, &routing, m->now_ms);

    if (err == ERR_AGAIN)
        log_span_release(&routing.cold);
    else
        must(r, err);
}

static void do_carry(struct run *r, struct letters_model *m, size_t max_bytes, bool answered)
{
    struct buf letters = {0};
    struct queue_message_batch message_batch = {.max_bytes = max_bytes, .read_cold = true, .out = &letters};
    struct queue_receipt receipt = {.source = SOURCE};
    int err;

    lane = lane || queue_backlog_adopt(source) != 0;
    err = lane ? queue_message_batch_read(source, TARGET, &message_batch) : ERR_NOT_FOUND;
    lane = err != ERR_NOT_FOUND;
    if (!lane)
        return;
    must(r, err);
    commit(r, m);
    receipt.letters = buf_slice(&letters);
    must(r, queue_message_batch_take(target, &receipt, m->now_ms));
    buf_fini(&letters);
    if (!answered)
        return;
    commit(r, m);
    queue_message_batch_done(source, TARGET, receipt.end);
}

static void do_tick(struct letters_model *m, int64_t ms)
{
    m->now_ms += ms;
    queue_table_tick(table, m->now_ms);
}

static bool count(const struct queue_message_view *m, void *seen)
{
    uint32_t number;

    memcpy(&number, m->body.data, sizeof(number));
    CHECK(number < MESSAGES_MAX);
    ((uint8_t *)seen)[number]++;
    return true;
}

/* Lets all die and arrive. */
static void check(struct run *r, struct letters_model *m)
{
    static uint8_t seen[MESSAGES_MAX];
    struct log_span cold;

    for (unsigned i = 0; queue_ready(source) != 0 || queue_has_dead_letters(source); i++) {
        if (i == MESSAGES_MAX)
            violation(r, "letters: some never leave");
        do_tick(m, 40000);
        must(r, queue_failed(source)); /* expiry may have met damage */
        do_route(r, m);
        do_carry(r, m, 1 << 20, true);
    }
    memset(seen, 0, sizeof(seen));
    must(r, queue_peek(target, true, &cold, count, seen));
    for (uint32_t i = 0; i < m->next; i++) {
        if (seen[i] > 1 || (seen[i] == 0 && m->confirmed[i]))
            violation(r, "letters: message %u has arrived %u times", i, seen[i]);
    }
}

static struct queue *open_queue(struct run *r, struct letters_model *m, uint64_t id)
{
    struct queue_spec spec;
    struct queue *q = NULL;

    queue_spec_init(&spec, id);
    spec.durable = true;
    spec.dead_letters = id == SOURCE;
    spec.max_length = id == SOURCE ? m->max_length : -1;
    must(r, queue_open(table, &spec, m->now_ms, &q));
    return q;
}

static void live(struct run *r)
{
    struct letters_model *m = r->model;
    int err;

    m->store.data_dir = m->table.data_dir = disk_root(r->disk);
    err = log_store_open(&m->store, fake_workers(), &store);
    if (err != 0)
        failed(r, err, "ledger");
    m->table.store = store;
    table = queue_table_new(&m->table);
    source = open_queue(r, m, SOURCE);
    target = open_queue(r, m, TARGET);
    unsynced = m->next;
    check(r, m);
    r->opened = true;
    for (uint64_t steps = 5 + draw(r, 80); steps > 0; steps--) {
        uint64_t what = draw(r, 100);

        if (what < 35)
            do_publish(r, m);
        else if (what < 55)
            do_route(r, m);
        else if (what < 75)
            do_carry(r, m, 1 + draw(r, 8000), chance(r, 70));
        else if (what < 85)
            commit(r, m);
        else
            do_tick(m, 1000 + (int64_t)draw(r, 10000));
        must(r, queue_table_flush(table, NULL));
        fake_deliver();
    }
    queue_table_free(table);
    log_store_close(store);
}

const struct subject letters_subject = {
    .name = "letters", .model_bytes = sizeof(struct letters_model), .begin = begin, .live = live};

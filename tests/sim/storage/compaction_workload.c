/* A compacted log: keys, tombstones, producers and transactions, with the cleaner and a reader at work beside
 * appends, cuts and retention.
 *
 * The model is all that was ever written. Whatever the log has must be in it, and whatever it lacks must have
 * had a reason to go, in what the log still has after any crash. */
#include <pthread.h>
#include <unistd.h>

#include "log/journal.h"
#include "log/topic_compaction.h"
#include "sched.h"
#include "storage.h"

#define DIR "p-0007/topic/table-3"
#define OFFSETS_MAX 1024
#define PRODUCERS 4 /* the first is none, the second has no transactions */
#define RETENTION_MS 100
#define IDLE_MS 300

enum sort { VALUE, TOMBSTONE, ABORT, COMMIT };

struct entry {
    uint8_t sort, key, producer;
    bool first; /* of its batch */
    int32_t epoch;
    uint32_t from, size; /* its value, of `filler` */
    int64_t time;
    int64_t since; /* no pass that sees it goes by an earlier time */
};

struct table {
    struct log_store_options opt;
    unsigned keys, codecs;
    size_t memory_bytes;
    int32_t epoch;
    int64_t now;
    int64_t n, done, synced; /* begun, acknowledged, sure */
    int64_t hw, start;       /* the highest that the log was told */
    bool cut;                /* since the last sync: the ledger alone knows that the files are past */
    struct entry e[OFFSETS_MAX];
};

/* What a reading found at each offset. */
struct found {
    bool record[OFFSETS_MAX], batch[OFFSETS_MAX];
};

static const struct log_options log_options = {.kind = LOG_TOPIC, .dir = DIR, .log_id = 1};

/* Of this life. */
static struct log_store *store;
static struct log *the_log;
static struct batch_builder builder;
static pthread_t cleaner, reader;
static bool beside;        /* these two run */
static _Atomic bool ended; /* the first has ended */
static struct log_clean_rules rules;

static void begin(struct run *r)
{
    struct table *t = r->model;

    t->opt = (struct log_store_options){
        .sync_interval_ms = chance(r, 60) ? 3600000 : 1 + (uint32_t)draw(r, 200),
        .segment_bytes = 1024u << draw(r, 9),
        .fd_max = 8,
        .ledger_ahead = 512u << draw(r, 6),
    };
    t->keys = 2u << draw(r, 5);
    t->codecs = chance(r, 70) ? 1 : BATCH_ZSTD + 1;
    t->memory_bytes = chance(r, 30) ? 0 : 1u << 20;
    t->now = 1000;
}

static void must(struct run *r, int err)
{
    if (err != 0)
        failed(r, err, DIR);
}

/* ---- what the model says ---- */

static bool is_marker(const struct entry *e)
{
    return e->sort >= ABORT;
}

/* Of the transaction of a record; -1: it is in none, t->n: that is open. */
static int64_t marker_of(const struct table *t, int64_t at)
{
    int64_t m = at;

    if (t->e[at].producer < 2)
        return -1;
    while (m < t->n && !(is_marker(&t->e[m]) && t->e[m].producer == t->e[at].producer))
        m++;
    return m;
}

static bool is_aborted(const struct table *t, int64_t at)
{
    int64_t m = marker_of(t, at);

    return m >= 0 && m < t->n && t->e[m].sort == ABORT;
}

static int64_t last_stable(const struct table *t)
{
    int64_t at = t->start;

    while (at < t->hw && marker_of(t, at) < t->hw)
        at++;
    return at;
}

static bool has_successor(const struct table *t, int64_t at, int64_t below)
{
    for (int64_t o = at + 1; o < below; o++)
        if (!is_marker(&t->e[o]) && t->e[o].key == t->e[at].key && !is_aborted(t, o))
            return true;
    return false;
}

/* NULL: it may be missing. */
static const char *why_needed(const struct table *t, const struct found *f, int64_t at, int64_t stable)
{
    const struct entry *e = &t->e[at];

    if (at >= stable)
        return "it is not stable";
    if (!is_marker(e) && (is_aborted(t, at) || has_successor(t, at, stable)))
        return NULL;
    if (e->sort == VALUE)
        return "it is the last of its key";
    if (t->now < e->since + RETENTION_MS)
        return "its time is not over";
    for (int64_t o = t->start; o < at; o++) {
        if (e->sort == TOMBSTONE && f->record[o] && !is_marker(&t->e[o]) && t->e[o].key == e->key)
            return "what it deleted is there";
        if (is_marker(e) && f->batch[o] && marker_of(t, o) == at)
            return "a batch of its transaction is there";
    }
    return NULL;
}

static void check_producer(struct run *r, const struct found *f, unsigned producer)
{
    const struct table *t = r->model;
    int64_t last = -1;
    bool earlier = false;

    for (int64_t at = t->start; at < t->n; at++) {
        if (t->e[at].producer != producer || is_marker(&t->e[at]) || !t->e[at].first)
            continue;
        earlier = earlier || (last >= 0 && f->batch[last]);
        last = at;
    }
    if (last >= 0 && !f->batch[last] && (earlier || t->now < t->e[last].since + IDLE_MS))
        violation(r, "the last batch of producer %u, at %lld, is gone", producer, (long long)last);
}

/* ---- reading ---- */

static void check_records(struct run *r, const struct batch_header *h, struct slice batch, struct found *f)
{
    const struct table *t = r->model;
    struct buf plain = {0};
    struct record_iter it;
    struct record rec;
    int rc = batch_decompress((enum batch_codec)(h->attributes & BATCH_ATTR_CODEC),
                              slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE),
                              1u << 24, &plain);

    record_iter_init(&it, h, buf_slice(&plain));
    while (rc >= 0 && (rc = record_iter_next(&it, &rec)) == 1) {
        const struct entry *e = &t->e[rec.offset];
        bool same = is_marker(e) ? rec.key.len == 4 && rec.key.data[3] == e->sort - ABORT
                                 : rec.key.len == 1 && rec.key.data[0] == e->key;

        if (!same || rec.timestamp != e->time || (rec.value.data == NULL) != (e->sort == TOMBSTONE) ||
            (e->sort == VALUE && !slice_eq(rec.value, slice_of(filler + e->from, e->size))))
            violation(r, "the record at %lld is not the one that was written", (long long)rec.offset);
        f->record[rec.offset] = true;
    }
    if (rc != 0)
        violation(r, "the batch at %lld does not parse", (long long)h->base_offset);
    buf_fini(&plain);
}

/* False: retention overtook it. */
static bool read_log(struct run *r, int64_t from, int64_t to, struct found *f)
{
    const struct table *t = r->model;
    struct batch_header h;
    struct log_cursor c;
    struct slice batch;
    int rc = 1;

    log_cursor_init(&c, the_log, from, 1u << draw(r, 18));
    for (int64_t next = from; next < to && (rc = log_cursor_next(&c, &h, &batch)) == 1; next = c.offset) {
        const struct entry *first = &t->e[h.base_offset], *last = &t->e[c.offset - 1];

        if (h.base_offset > next && next >= log_start(the_log))
            violation(r, "nothing stands for offset %lld", (long long)next);
        if (!r->damaged && (h.leader_epoch != first->epoch || h.leader_epoch != last->epoch))
            violation(r, "the batch at %lld has another epoch", (long long)h.base_offset);
        if (h.producer_id >= 0 && (h.producer_id != first->producer || h.base_sequence != h.base_offset))
            violation(r, "the batch at %lld has another producer or sequence", (long long)h.base_offset);
        f->batch[h.base_offset] = h.producer_id >= 0;
        check_records(r, &h, batch, f);
    }
    log_cursor_fini(&c);
    if ((rc == 0 || rc == ERR_OFFSET_RANGE) && c.offset < log_start(the_log))
        return false;
    if (rc == 0)
        violation(r, "the log cannot be read up to %lld", (long long)to);
    must(r, rc == 1 ? 0 : rc);
    return rc == 1;
}

static void check_time(struct run *r, const struct found *f)
{
    const struct table *t = r->model;
    int64_t time = 1000 + (int64_t)draw(r, (uint64_t)t->now - 999), want = t->start, got = t->n, at_time;
    int err = log_find_timestamp(the_log, time, &got, &at_time);

    while (want < t->n && !(f->record[want] && t->e[want].time >= time))
        want++;
    must(r, err == ERR_NOT_FOUND ? 0 : err);
    if (got != want)
        violation(r, "time %lld is found at %lld, and not at %lld", (long long)time, (long long)got,
                  (long long)want);
}

/* While no cleaner runs. */
static void check_log(struct run *r)
{
    const struct table *t = r->model;
    int64_t stable = last_stable(t), cleaned = log_cleaned(the_log);
    struct found f = {0};

    CHECK(read_log(r, t->start, t->n, &f));
    for (int64_t at = t->start; at < t->n; at++) {
        const char *why = f.record[at] ? NULL : why_needed(t, &f, at, stable);

        if (why != NULL)
            violation(r, "the record at %lld is gone, though %s", (long long)at, why);
        if (f.record[at] && at < cleaned && !is_marker(&t->e[at]) &&
            (is_aborted(t, at) || has_successor(t, at, cleaned)))
            violation(r, "the record at %lld is there, though all below %lld was cleaned", (long long)at,
                      (long long)cleaned);
    }
    for (unsigned p = 1; p < PRODUCERS; p++)
        check_producer(r, &f, p);
    check_time(r, &f);
}

/* ---- the cleaner ---- */

static void *clean_once(void *arg)
{
    struct run *r = arg;
    struct log_clean_result done;
    int err = log_clean(the_log, &rules, &done);

    note(r, "cleaned to %lld: %s, %llu records removed", (long long)log_cleaned(the_log), err_name(err),
         (unsigned long long)done.records_removed);
    if (err == 0 && r->subject == &erase_records_subject) {
        journal_erase(store);
        err = log_erase_deleted(the_log, &rules, &done);
        note(r, "erased: %s, %llu records", err_name(err), (unsigned long long)done.records_removed);
    }
    if (err != ERR_AGAIN && err != ERR_BUSY && !(err == ERR_NOSPACE && r->small) &&
        !(err == ERR_IO && r->failing && log_failed(the_log) == 0))
        must(r, err);
    ended = true;
    return NULL;
}

/* Long enough for a segment to be replaced meanwhile. */
static void dawdle(void)
{
    usleep((useconds_t)sched_below(12000));
}

/* What is committed is not cut while it runs. */
static void *read_often(void *arg)
{
    struct run *r = arg;
    const struct table *t = r->model;

    disk_set_open_pause(dawdle);
    for (unsigned n = 0; n < 12 && !ended; n++) {
        struct found f;

        usleep((useconds_t)draw(r, n == 0 ? 1 : 2000)); /* about as long as a sync takes */
        if (t->start >= t->hw)
            break;
        (void)read_log(r, t->start + (int64_t)draw(r, (uint64_t)(t->hw - t->start)), t->hw, &f);
    }
    return NULL;
}

static void do_join(struct run *r, struct table *t)
{
    (void)t;
    if (beside) {
        pthread_join(cleaner, NULL);
        pthread_join(reader, NULL);
        beside = false;
        check_log(r);
    }
}

static void do_clean(struct run *r, struct table *t)
{
    do_join(r, t);
    t->now += (int64_t)draw(r, 2 * RETENTION_MS);
    rules = (struct log_clean_rules){
        .now_ms = t->now,
        .delete_retention_ms = RETENTION_MS,
        .producer_idle_ms = IDLE_MS,
        .max_lag_ms = INT64_MAX,
        .segment_ms = chance(r, 50) ? 1 : INT64_MAX,
        .erase_interval_ms = r->subject == &erase_records_subject,
        .dirty_ratio = chance(r, 80) ? 0 : 0.5,
        .segment_bytes = t->opt.segment_bytes,
        .memory_bytes = t->memory_bytes,
    };
    if (chance(r, 50)) { /* which closes its files */
        log_close(the_log);
        must(r, log_open(store, &log_options, &the_log));
    }
    ended = false;
    CHECK(pthread_create(&cleaner, NULL, clean_once, r) == 0 &&
          pthread_create(&reader, NULL, read_often, r) == 0);
    beside = true;
    if (chance(r, 40))
        do_join(r, t);
}

/* ---- what else happens ---- */

static void append_built(struct run *r, struct table *t, enum batch_codec codec)
{
    struct slice batch = batch_finish(&builder);
    struct batch_header h;
    struct buf bytes = {0};
    int64_t base;
    int err;

    CHECK(batch_header_read(batch.data, batch.len, &h) == 0);
    CHECK(batch_recode(batch.data, &h, codec, BATCH_LEVEL_DEFAULT, batch.len, &bytes) == 0);
    for (int32_t i = 0; i < h.record_count; i++)
        t->e[t->n++].since = beside ? rules.now_ms : t->now;
    r->totals.records += (uint64_t)h.record_count;
    err = log_append_encoded(the_log, bytes.data, bytes.len, &base);
    buf_fini(&bytes);
    must(r, err == ERR_NOSPACE && r->small ? 0 : err);
    t->n = t->done = log_end(the_log);
}

static void begin_batch(struct table *t, unsigned producer)
{
    batch_begin(&builder, t->now);
    if (producer != 0)
        batch_set_producer(&builder, producer, 0, (int32_t)t->n);
    builder.attributes = producer >= 2 ? BATCH_ATTR_TRANSACTIONAL : 0;
}

static void end_transaction(struct run *r, struct table *t, unsigned producer)
{
    uint8_t key[4] = {0, 0, 0, chance(r, 60)};

    if (t->n == OFFSETS_MAX)
        return;
    begin_batch(t, producer);
    builder.attributes |= BATCH_ATTR_CONTROL;
    batch_add(&builder, t->now, slice_of(key, 4), slice_of(filler, 6));
    t->e[t->n] = (struct entry){
        .sort = ABORT + key[3], .producer = (uint8_t)producer, .epoch = t->epoch, .time = t->now};
    append_built(r, t, BATCH_NONE);
}

static void do_append(struct run *r, struct table *t)
{
    unsigned producer = (unsigned)draw(r, PRODUCERS), count = 1 + (unsigned)draw(r, 5);

    if (t->n + count > OFFSETS_MAX)
        return;
    begin_batch(t, producer);
    for (unsigned i = 0; i < count; i++) {
        struct entry *e = &t->e[t->n + i];

        *e = (struct entry){
            .producer = (uint8_t)producer, .first = i == 0, .epoch = t->epoch, .time = t->now++};
        e->sort = chance(r, 30) ? TOMBSTONE : VALUE;
        e->key = (uint8_t)draw(r, t->keys);
        e->from = (uint32_t)draw(r, 1000);
        e->size = (uint32_t)draw(r, chance(r, 5) ? 60000 : 100);
        batch_add(&builder, e->time, slice_of(&e->key, 1),
                  e->sort == VALUE ? slice_of(filler + e->from, e->size) : SLICE_NONE);
    }
    append_built(r, t, (enum batch_codec)draw(r, t->codecs));
    if (producer >= 2 && chance(r, 60))
        end_transaction(r, t, producer);
}

static void do_end(struct run *r, struct table *t)
{
    end_transaction(r, t, 2 + (unsigned)draw(r, PRODUCERS - 2));
}

/* Where a batch began, in [from, to]. */
static int64_t draw_boundary(struct run *r, const struct table *t, int64_t from, int64_t to)
{
    int64_t at = from + (int64_t)draw(r, (uint64_t)(to - from) + 1);

    while (at < to && !t->e[at].first && !is_marker(&t->e[at]))
        at++;
    return at;
}

static void do_commit(struct run *r, struct table *t)
{
    t->hw = chance(r, 70) ? t->n : draw_boundary(r, t, t->hw, t->n);
    log_set_hw(the_log, t->hw);
}

static void do_sync(struct run *r, struct table *t)
{
    int err = log_store_sync(store);

    must(r, err == ERR_NOSPACE && r->small ? 0 : err);
    r->totals.syncs++;
    if (err == 0) {
        t->synced = t->done;
        t->cut = false;
    }
}

static void do_seal(struct run *r, struct table *t)
{
    int err = log_seal(the_log);

    (void)t;
    must(r, err == ERR_NOSPACE && r->small ? 0 : err);
}

static void do_lead(struct run *r, struct table *t)
{
    t->epoch += 1 + (int32_t)draw(r, 2);
    log_set_epoch(the_log, t->epoch);
}

static void do_start(struct run *r, struct table *t)
{
    t->start = draw_boundary(r, t, t->start, t->hw);
    must(r, log_advance_start(the_log, t->start));
}

static void cut(struct run *r, struct table *t, int64_t end)
{
    t->cut = true;
    must(r, log_truncate(the_log, end));
    t->n = t->done = log_end(the_log);
    t->hw = MIN_OF(t->hw, t->n);
    t->start = MIN_OF(t->start, t->n);
}

static void do_cut(struct run *r, struct table *t)
{
    t->done = draw_boundary(r, t, t->hw, t->n);
    t->synced = MIN_OF(t->synced, t->done);
    cut(r, t, t->done);
}

/* As a follower that missed a purge; a part that a crash leaves is as good as passed by retention. */
static void do_cut_all(struct run *r, struct table *t)
{
    int64_t start = t->start;

    do_join(r, t);
    t->done = t->synced = 0;
    t->start = t->n;
    cut(r, t, start);
}

static const struct {
    const char *name;
    unsigned weight;
    void (*fn)(struct run *r, struct table *t);
} actions[] = {
    {"append", 70, do_append}, {"end", 12, do_end},        {"commit", 30, do_commit}, {"sync", 8, do_sync},
    {"seal", 24, do_seal},     {"clean", 30, do_clean},    {"lead", 4, do_lead},      {"start", 2, do_start},
    {"cut", 4, do_cut},        {"cut all", 1, do_cut_all},
};

static void act(struct run *r, struct table *t)
{
    unsigned all = 0, k = 0;
    uint64_t at;

    for (size_t a = 0; a < ARRAY_LEN(actions); a++)
        all += actions[a].weight;
    for (at = draw(r, all); at >= actions[k].weight; k++)
        at -= actions[k].weight;
    note(r, "%s [%lld, %lld, %lld)", actions[k].name, (long long)t->start, (long long)t->hw, (long long)t->n);
    actions[k].fn(r, t);
    if (r->subject == &erase_records_subject && chance(r, 10))
        do_start(r, t);
}

/* Without a ledger the files are read as they lie there, and what was cut may be back. But what was sure
 * is there, and the loss of the ledger was named. The model cannot go on from that. */
static void check_salvaged(struct run *r, const struct table *t)
{
    struct found f;

    if (t->start < t->synced && !read_log(r, t->start, t->synced, &f))
        violation(r, "the beginning of the log went with the ledger");
    failed(r, ERR_CORRUPT, "the ledger file is corrupt");
}

static void open_log(struct run *r, struct table *t)
{
    int64_t end;

    must(r, log_open(store, &log_options, &the_log));
    must(r, log_recover(the_log));
    if (t->cut && r->damaged && strcmp(r->damaged_path, "ledger") == 0 && log_store_salvaged(store))
        check_salvaged(r, t);
    end = log_end(the_log);
    if (end > t->n || end < (r->before == END_POWER ? t->synced : t->done) || log_start(the_log) > t->start)
        violation(r, "the log is [%lld, %lld); written was to %lld, acknowledged to %lld, synced to %lld",
                  (long long)log_start(the_log), (long long)end, (long long)t->n, (long long)t->done,
                  (long long)t->synced);
    t->cut = t->cut || end < t->n;
    t->n = t->done = end;
    t->hw = MIN_OF(MAX_OF(t->hw, t->start), end);
    t->start = MIN_OF(t->start, end);
    log_set_replicated(the_log, true, t->hw);
    log_set_epoch(the_log, t->epoch);
    must(r, log_advance_start(the_log, t->start));
}

static void live(struct run *r)
{
    struct table *t = r->model;
    int err;

    t->opt.data_dir = disk_root(r->disk);
    err = log_store_open(&t->opt, NULL, &store);
    if (err != 0)
        failed(r, err, "ledger");
    open_log(r, t);
    check_log(r);
    r->opened = true;
    for (unsigned steps = 10 + (unsigned)draw(r, 70); steps > 0; steps--)
        act(r, t);
    do_join(r, t);
    log_close(the_log);
    log_store_close(store);
}

const struct subject clean_subject = {
    .name = "clean", .model_bytes = sizeof(struct table), .begin = begin, .live = live};
/* The same with a start that moves often, and with erasure of what is below it and of the journal. */
const struct subject erase_records_subject = {
    .name = "erase-records", .model_bytes = sizeof(struct table), .begin = begin, .live = live};

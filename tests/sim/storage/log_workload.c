/* Logs: what a process does with a store of a few small logs of all kinds. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "log/private.h"
#include "log_model.h"

#define LOGS 3
#define ACTIONS 19
#define SMALL_APPENDS 64 /* within a second make a log hot */

struct one {
    enum log_kind kind;
    char dir[40];
    uint64_t id;
    int32_t epoch;
    bool made; /* it was opened once */
    struct log_model m;
};

struct logs {
    struct log_store_options opt;
    struct one log[LOGS];
    unsigned n;
    uint64_t next_id, next_record;
    /* one batch in many, drawn once a seed */
    unsigned big, burst;
    unsigned weight[ACTIONS]; /* how often this seed does what */
    unsigned brief;           /* its lives have so many steps at most; 0: they are long */
    bool flushes;             /* they may end with the ledger told of all */
};

/* Of this life. */
static struct log_store *store;
static struct log *open_logs[LOGS];
static struct batch_builder builder;

static void draw_store(struct run *r)
{
    static const char *const dirs[] = {"p-0007/main", "p-0007/queue/of-", "p-0007/topic/orders-3"};
    struct logs *s = r->model;

    s->opt = (struct log_store_options){
        .fsync = chance(r, 20) ? LOG_FSYNC_ALWAYS : LOG_FSYNC_INTERVAL,
        .sync_interval_ms = chance(r, 50) ? 3600000 : 1 + (uint32_t)draw(r, 200),
        .segment_bytes = 4096u << draw(r, 6),
        .hot_max = (uint32_t)draw(r, 4) + 1,
        .fd_max = 8,
        .ledger_ahead = 512u << draw(r, 6),
    };
    s->n = 1 + (unsigned)draw(r, LOGS);
    s->next_id = 1;
    s->big = (unsigned)draw(r, 20);
    s->burst = (unsigned)draw(r, 10);
    for (unsigned i = 0; i < s->n; i++) {
        struct one *o = &s->log[i];

        o->kind = (enum log_kind)draw(r, 3);
        snprintf(o->dir, sizeof(o->dir), "%s%u", dirs[o->kind], i);
        o->id = s->next_id++;
    }
}

/* ---- what is written
 * ----------------------------------------------------------------------------- */

static size_t draw_size(struct run *r, const struct logs *s)
{
    if (chance(r, s->big))
        return draw(r, 3 * s->opt.segment_bytes / 2);
    return chance(r, 20) ? draw(r, 5000) : draw(r, 100);
}

/* A batch like no other. */
static struct slice make_batch(struct run *r, struct logs *s, size_t size, unsigned records)
{
    batch_begin(&builder, 1000 + (int64_t)s->next_record);
    for (unsigned i = 0; i < records; i++) {
        uint64_t key = ++s->next_record;

        batch_add(&builder, 1000 + (int64_t)key, slice_of(&key, sizeof(key)),
                  slice_of(filler + draw(r, 64), MIN_OF(size, sizeof(filler) - 64)));
    }
    r->totals.records += records;
    return batch_finish(&builder);
}

/* The model hears of a batch before the log does. */
static void will_append(struct log_model *m, struct slice bytes, int64_t base, int32_t epoch)
{
    struct batch_header h;

    CHECK(batch_header_read(bytes.data, bytes.len, &h) == 0);
    h.base_offset = base;
    h.leader_epoch = epoch;
    model_begin(m, &h);
}

/* 0 or ERR_NOSPACE, behind which nothing of it is visible. */
static int append(struct run *r, struct logs *s, unsigned i, size_t size, unsigned records)
{
    struct one *o = &s->log[i];
    struct log *l = open_logs[i];
    int64_t end = log_end(l), base = -1;
    int err;

    if (o->m.now.n + 8 > BATCHES_MAX)
        return 0;
    will_append(&o->m, make_batch(r, s, size, records), end, log_epoch(l));
    err = log_append(l, &builder, &base);
    if (err != 0 && err != ERR_NOSPACE)
        failed(r, err, o->dir);
    if (err == ERR_NOSPACE && !r->small)
        failed(r, err, o->dir);
    if (err == 0 && (base != end || log_end(l) != end + records))
        violation(r, "%s: appended at %lld, and not at %lld", o->dir, (long long)base, (long long)end);
    if (err != 0 && log_end(l) != end)
        violation(r, "%s: an append failed and moved the end", o->dir);
    model_done(&o->m, log_end(l));
    return err;
}

static void do_append(struct run *r, struct logs *s, unsigned i)
{
    (void)append(r, s, i, draw_size(r, s), 1 + (unsigned)draw(r, 4));
}

/* So many small ones that the log becomes hot. */
static void do_burst(struct run *r, struct logs *s, unsigned i)
{
    unsigned n = SMALL_APPENDS + (unsigned)draw(r, 100);

    while (n-- > 0 && append(r, s, i, draw(r, 60), 1) == 0)
        ;
}

static void do_prepare(struct run *r, struct logs *s, unsigned i)
{
    size_t size = draw(r, 20000);
    int err = log_append_prepare(open_logs[i], size + 1000);

    if (err != 0 && !(r->small && err == ERR_NOSPACE))
        failed(r, err, s->log[i].dir);
    if (err == 0 && !r->failing && r->small == false && append(r, s, i, size, 1) != 0)
        violation(r, "%s: no room behind log_append_prepare", s->log[i].dir);
}

/* As a leader sends them: several batches, whose epochs may rise, in a queue with holes between. */
static void do_replica(struct run *r, struct logs *s, unsigned i)
{
    struct one *o = &s->log[i];
    int64_t next = log_end(open_logs[i]), end;
    int32_t epoch = o->epoch;
    struct buf run = {0};
    int err;

    if (o->m.now.n + 8 > BATCHES_MAX)
        return;
    for (unsigned n = 1 + (unsigned)draw(r, 5); n > 0; n--) {
        unsigned records = 1 + (unsigned)draw(r, 3);
        struct slice b = make_batch(r, s, draw(r, 2000), records);
        size_t at = run.len;

        epoch += chance(r, 20) ? 1 + (int32_t)draw(r, 2) : 0;
        if (o->kind == LOG_QUEUE && chance(r, 20))
            next += 1 + (int64_t)draw(r, 50);
        buf_put_slice(&run, b);
        batch_assign(run.data + at, next, epoch);
        will_append(&o->m, slice_of(run.data + at, b.len), next, epoch);
        next += records;
    }
    o->epoch = epoch;
    err = log_append_replica(open_logs[i], run.data, run.len, &end);
    buf_fini(&run);
    if (err != 0 && !(r->small && err == ERR_NOSPACE))
        failed(r, err, o->dir);
    if (err == 0 && end != next)
        violation(r, "%s: a run of batches ends at %lld, and not at %lld", o->dir, (long long)end,
                  (long long)next);
    model_done(&o->m, end);
    log_set_epoch(open_logs[i], epoch);
}

/* A batch that comes in pieces and is a segment when it is whole. */
static void do_arrive(struct run *r, struct logs *s, unsigned i)
{
    struct one *o = &s->log[i];
    unsigned records = 1 + (unsigned)draw(r, 3);
    struct slice b = make_batch(r, s, draw(r, 60000), records);
    int64_t next = log_end(open_logs[i]) +
                   (o->kind == LOG_QUEUE && chance(r, 20) ? 1 + (int64_t)draw(r, 50) : 0),
            end;
    struct log_arrival *a;
    int err;

    if (o->m.now.n + 8 > BATCHES_MAX)
        return;
    batch_assign((uint8_t *)b.data, next, o->epoch);
    err = log_arrival_begin(open_logs[i], b.data, &a);
    for (size_t at = 0, n; err == 0 && at < b.len; at += n) {
        n = 1 + (size_t)draw(r, 40000);
        n = MIN_OF(b.len - at, n);
        err = log_arrival_write(a, b.data + at, n);
    }
    if (err == 0) {
        will_append(&o->m, b, next, o->epoch);
        err = log_arrival_append(a, &end);
        if (err == 0 && end != next + records)
            violation(r, "%s: a batch that came in pieces ends at %lld, and not at %lld", o->dir,
                      (long long)end, (long long)next + records);
        log_arrival_free(a);
    }
    if (err != 0 && !(r->small && err == ERR_NOSPACE))
        failed(r, err, o->dir);
    model_done(&o->m, log_end(open_logs[i]));
}

static void do_lead(struct run *r, struct logs *s, unsigned i)
{
    s->log[i].epoch += 1 + (int32_t)draw(r, 3);
    log_set_epoch(open_logs[i], s->log[i].epoch);
}

/* ---- what is made durable
 * ------------------------------------------------------------------------ */

static void do_sync(struct run *r, struct logs *s, unsigned i)
{
    int err = log_store_sync(store);

    (void)i;
    if (err == ERR_NOSPACE && r->small)
        return;
    if (err != 0)
        failed(r, err, "sync");
    r->totals.syncs++;
    for (unsigned k = 0; k < s->n; k++) {
        struct log_model *m = &s->log[k].m;

        if (open_logs[k] == NULL)
            continue;
        if (log_durable(open_logs[k]) < m->now.done)
            violation(r,
                      "%s: a sync round ended and left out an append: durable to %lld, "
                      "acknowledged to %lld before",
                      s->log[k].dir, (long long)log_durable(open_logs[k]), (long long)m->now.done);
        model_synced(m);
    }
}

/* Every record that a log reports as durable must survive a power failure. */
static void note_durable_offsets(struct logs *s)
{
    for (unsigned k = 0; k < s->n; k++) {
        struct content *c = &s->log[k].m.now;

        if (open_logs[k] != NULL && log_durable(open_logs[k]) > log_start(open_logs[k]))
            c->synced = MAX_OF(c->synced, MIN_OF(log_durable(open_logs[k]), c->done));
    }
}

/* Appends to the first log, a replicated queue, and requests a round that may defer the others. */
static void do_commit(struct run *r, struct logs *s, unsigned i)
{
    (void)i;
    if (open_logs[0] == NULL)
        return;
    log_set_replicated(open_logs[0], true, 0);
    (void)append(r, s, 0, draw(r, 100), 1);
    log_request_sync(open_logs[0]);
    usleep((useconds_t)draw(r, 5000));
    note_durable_offsets(s);
}

static void do_wait(struct run *r, struct logs *s, unsigned i)
{
    (void)i;
    usleep((useconds_t)draw(r, 500 * (uint64_t)s->opt.sync_interval_ms));
    note_durable_offsets(s);
}

/* ---- what goes
 * ------------------------------------------------------------------------------------- */

static void do_seal(struct run *r, struct logs *s, unsigned i)
{
    int err = log_seal(open_logs[i]);

    if (err != 0 && !(r->small && err == ERR_NOSPACE))
        failed(r, err, s->log[i].dir);
}

static void do_segment(struct run *r, struct logs *s, unsigned i)
{
    (void)append(r, s, i, draw(r, 100), 1 + (unsigned)draw(r, 4));
    do_seal(r, s, i);
}

/* As the cut of any other log does: the ledger gets what waits for it, and no round has run. */
static void do_ledger(struct run *r, struct logs *s, unsigned i)
{
    int err;

    (void)s, (void)i;
    mutex_lock(&store->round_mutex);
    err = ledger_now(store, &(struct buf){0});
    mutex_unlock(&store->round_mutex);
    if (err != 0 && !(r->small && err == ERR_NOSPACE))
        failed(r, err, "ledger");
}

static int64_t draw_offset(struct run *r, const struct log *l)
{
    int64_t start = log_start(l), end = log_end(l);

    return chance(r, 15) ? end : start + (int64_t)draw(r, (uint64_t)(end - start) + 1);
}

static void do_start(struct run *r, struct logs *s, unsigned i)
{
    int64_t start = draw_offset(r, open_logs[i]);
    int err;

    model_start(&s->log[i].m, start);
    err = log_advance_start(open_logs[i], start);
    if (err != 0)
        failed(r, err, s->log[i].dir);
}

static void do_drop(struct run *r, struct logs *s, unsigned i)
{
    struct log_segment_info seg[64];
    size_t n = MIN_OF(log_segments(open_logs[i], seg, 64), (size_t)64), k;
    int err;

    if (n < 2 || s->log[i].kind == LOG_TOPIC)
        return;
    k = draw(r, n - 1);
    model_drop(&s->log[i].m, seg[k].base, seg[k].next);
    if (k == 0)
        model_start(&s->log[i].m, seg[1].base);
    err = log_drop_segment(open_logs[i], seg[k].base);
    if (err != 0)
        failed(r, err, s->log[i].dir);
    s->log[i].m.now.start = log_start(open_logs[i]);
}

/* Where a replica can be told to cut: what was dropped was committed, so never within a hole. */
static int64_t draw_cut(struct run *r, const struct one *o, const struct log *l)
{
    int64_t end = draw_offset(r, l);

    for (uint32_t i = 0; i < o->m.now.n; i++) {
        const struct model_batch *b = &o->m.now.b[i];

        if (!b->dropped && b->next > end)
            return MAX_OF(b->base, end);
    }
    return log_end(l);
}

static void do_truncate(struct run *r, struct logs *s, unsigned i)
{
    struct one *o = &s->log[i];
    int64_t end = draw_cut(r, o, open_logs[i]);
    int err;

    model_cut_begin(&o->m, end);
    err = log_truncate(open_logs[i], end);
    if (err != 0 && !(r->small && err == ERR_NOSPACE))
        failed(r, err, o->dir);
    if (err == 0 && log_end(open_logs[i]) > end)
        violation(r, "%s: cut at %lld, it ends at %lld", o->dir, (long long)end,
                  (long long)log_end(open_logs[i]));
    model_cut_end(&o->m, err == 0);
}

static void restart(struct run *r, struct logs *s, unsigned i, int64_t start)
{
    struct one *o = &s->log[i];
    int err;

    model_restart_begin(&o->m, start);
    err = log_restart_at(open_logs[i], start);
    if (err != 0 && !(r->small && err == ERR_NOSPACE))
        failed(r, err, o->dir);
    model_cut_end(&o->m, err == 0);
}

static void do_restart(struct run *r, struct logs *s, unsigned i)
{
    restart(r, s, i, log_end(open_logs[i]) + (int64_t)draw(r, 1000));
}

/* Below its end. Not where a file begins: the model does not know what a kill may leave of that. */
static void do_rewind(struct run *r, struct logs *s, unsigned i)
{
    int64_t start = (int64_t)draw(r, (uint64_t)log_end(open_logs[i]) + 1);
    char path[512];

    segment_path(open_logs[i], start, path, sizeof(path));
    if (faccessat(store->dirfd, path, F_OK, 0) < 0 && errno == ENOENT)
        restart(r, s, i, start);
}

/* ---- opening
 * --------------------------------------------------------------------------------------- */

static void open_one(struct run *r, struct logs *s, unsigned i)
{
    struct one *o = &s->log[i];
    struct log_options opt = {.kind = o->kind, .dir = o->dir, .log_id = o->id};
    int err = log_open(store, &opt, &open_logs[i]);

    if (err == 0)
        err = log_recover(open_logs[i]);
    if (err != 0)
        failed(r, err, o->dir);
}

static void do_delete(struct run *r, struct logs *s, unsigned i)
{
    struct one *o = &s->log[i];

    o->id = s->next_id++; /* whatever is left of the old one is not this one's */
    o->epoch = 0;
    model_reset(&o->m, 0);
    log_delete(open_logs[i]);
    open_one(r, s, i);
    if (log_end(open_logs[i]) != 0)
        violation(r, "%s: a new log has what its predecessor had", o->dir);
}

static void do_reopen(struct run *r, struct logs *s, unsigned i)
{
    int64_t end = log_end(open_logs[i]);

    log_close(open_logs[i]);
    open_one(r, s, i);
    if (log_end(open_logs[i]) != end)
        violation(r, "%s: closed at %lld, opened at %lld", s->log[i].dir, (long long)end,
                  (long long)log_end(open_logs[i]));
}

static const struct {
    const char *name;
    unsigned usual, holes; /* weights, by the subject */
    void (*fn)(struct run *r, struct logs *s, unsigned i);
} actions[ACTIONS] = {
    {"append", 30, 2, do_append},    {"burst", 3, 0, do_burst},     {"prepare", 3, 0, do_prepare},
    {"replica", 10, 2, do_replica},  {"lead", 3, 1, do_lead},       {"sync", 15, 2, do_sync},
    {"seal", 4, 2, do_seal},         {"start", 4, 3, do_start},     {"drop", 4, 5, do_drop},
    {"truncate", 4, 2, do_truncate}, {"restart", 1, 1, do_restart}, {"delete", 1, 0, do_delete},
    {"reopen", 3, 0, do_reopen},     {"arrive", 3, 1, do_arrive},   {"segment", 0, 5, do_segment},
    {"rewind", 0, 1, do_rewind},     {"ledger", 0, 3, do_ledger},   {"commit", 0, 0, do_commit},
    {"wait", 0, 0, do_wait},
};

static void act(struct run *r, struct logs *s)
{
    unsigned all = 0, i = (unsigned)draw(r, s->n), k = 0;
    uint64_t at;

    if (open_logs[i] == NULL)
        return;

    for (size_t a = 0; a < ARRAY_LEN(actions); a++)
        all += s->weight[a];
    at = draw(r, all);
    while (at >= s->weight[k])
        at -= s->weight[k++];
    note(r, "%s %s [%lld, %lld)", actions[k].name, s->log[i].dir, (long long)log_start(open_logs[i]),
         (long long)log_end(open_logs[i]));
    actions[k].fn(r, s, i);
}

static void live(struct run *r)
{
    struct logs *s = r->model;
    unsigned steps = s->brief != 0 ? 1 + (unsigned)draw(r, s->brief) : 5 + (unsigned)draw(r, 60);
    bool all = chance(r, 80);
    int err;

    for (unsigned i = 0; i < s->n; i++)
        model_life(r, &s->log[i].m);
    s->opt.data_dir = disk_root(r->disk);
    err = log_store_open(&s->opt, NULL, &store);
    if (err != 0)
        failed(r, err, "ledger");
    if (s->opt.witness != NULL && !r->damaged && log_store_incomplete(store))
        violation(r, "the current manifest counts as an old copy");
    for (unsigned i = 0; i < s->n; i++) {
        if (!all && chance(r, 50))
            continue; /* it is not touched in this life */
        open_one(r, s, i);
        if (s->log[i].made)
            model_check(r, &s->log[i].m, open_logs[i]);
        if (r->damaged && s->log[i].m.now.synced < log_end(open_logs[i])) /* no ledger knows that epoch */
            s->log[i].epoch = MAX_OF(s->log[i].epoch, log_epoch(open_logs[i]));
        s->log[i].made = s->log[i].m.open = true;
        log_set_epoch(open_logs[i], MAX_OF(s->log[i].epoch, log_epoch(open_logs[i])));
    }
    r->opened = true;
    while (steps-- > 0)
        act(r, s);
    if (s->flushes && chance(r, 50))
        do_ledger(r, s, 0);
    if (s->brief != 0 && chance(r, 85)) /* so short a life seldom reaches the call at which it was to die */
        _exit(DISK_DIED);
    for (unsigned i = 0; i < s->n; i++) {
        if (open_logs[i] != NULL)
            log_close(open_logs[i]);
    }
    log_store_close(store);
}

static void begin(struct run *r)
{
    struct logs *s = r->model;

    draw_store(r);
    for (size_t a = 0; a < ACTIONS; a++)
        s->weight[a] = actions[a].usual;
}

const struct subject log_subject = {
    .name = "log", .model_bytes = sizeof(struct logs), .begin = begin, .live = live};

/* Swarm testing (Groce et al., 2012): a few kinds of actions and short lives, so that rare ones meet
 * before a round has cleared up behind them. */
static void begin_swarm(struct run *r)
{
    struct logs *s = r->model;

    draw_store(r);
    s->brief = 14;
    for (size_t a = 0; a < ACTIONS && actions[a].usual != 0; a++)
        s->weight[a] = actions[a].fn == do_append || chance(r, actions[a].fn == do_burst ? 5 : 45);
}

const struct subject swarm_subject = {
    .name = "swarm", .model_bytes = sizeof(struct logs), .begin = begin_swarm, .live = live};

/* One log of many small segments, whose start, mark and holes fall in every order, and a ledger that
 * hears of them between rounds. */
static void begin_holes(struct run *r)
{
    struct logs *s = r->model;

    draw_store(r);
    s->n = 1;
    if (chance(r, 70))
        s->log[0] = (struct one){.kind = LOG_QUEUE, .dir = "p-0007/queue/of-0", .id = s->log[0].id};
    if (chance(r, 80))
        s->opt.sync_interval_ms = 3600000;
    s->opt.without_journal = chance(r, 20);
    s->flushes = chance(r, 75);
    s->brief = 10u << draw(r, 3);
    for (size_t a = 0; a < ACTIONS; a++) {
        if (actions[a].usual + actions[a].holes == 0)
            continue;
        if (actions[a].fn == do_drop && s->log[0].kind != LOG_QUEUE) /* the others have no holes */
            continue;
        s->weight[a] = actions[a].holes * (unsigned)(draw(r, 4) + (actions[a].fn == do_segment));
    }
}

static void live_holes(struct run *r)
{
    if (chance(r, 60)) /* it takes many calls to get anywhere */
        disk_die_at(r->disk, 0);
    live(r);
}

const struct subject holes_subject = {
    .name = "holes", .model_bytes = sizeof(struct logs), .begin = begin_holes, .live = live_holes};

/* Commits of a replicated queue beside a main log and a topic, which periodic rounds make durable. */
static void begin_deferred(struct run *r)
{
    struct logs *s = r->model;

    draw_store(r);
    s->n = LOGS;
    s->log[0] = (struct one){.kind = LOG_QUEUE, .dir = "p-0007/queue/of-0", .id = s->next_id++};
    s->log[1] = (struct one){.kind = LOG_MAIN, .dir = "p-0007/main1", .id = s->next_id++};
    s->log[2] = (struct one){.kind = LOG_TOPIC, .dir = "p-0007/topic/orders-32", .id = s->next_id++};
    s->big = 0;
    s->opt.segment_bytes = 128 * 1024;
    s->opt.sync_interval_ms = 20 + (uint32_t)draw(r, 300);
    s->opt.ledger_ahead = 2048u << draw(r, 2);
    s->brief = 100;
    for (size_t a = 0; a < ACTIONS; a++) {
        if (actions[a].fn == do_append || actions[a].fn == do_commit || actions[a].fn == do_wait)
            s->weight[a] = 30;
        else if (actions[a].fn == do_truncate || actions[a].fn == do_burst)
            s->weight[a] = (unsigned)draw(r, 6);
        else
            s->weight[a] = actions[a].usual != 0 && chance(r, 30);
    }
}

const struct subject deferred_subject = {
    .name = "deferred", .model_bytes = sizeof(struct logs), .begin = begin_deferred, .live = live_holes};

/* No kill or power cut leaves a manifest that ends before the point in its witness (log/ledger_witness.h). */
static void begin_witness(struct run *r)
{
    struct logs *s = r->model;

    if (chance(r, 50))
        begin_swarm(r);
    else
        begin(r);
    s->opt.witness = "witness";
    s->opt.without_journal = chance(r, 30);
}

const struct subject witness_subject = {
    .name = "witness", .model_bytes = sizeof(struct logs), .begin = begin_witness, .live = live};

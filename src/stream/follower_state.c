/* See follower_state.h. */
#include "stream/follower_state.h"

#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "stream/stream_priv.h"

/* ---- opening: one stream at a time, so that other background work is not delayed ---- */

struct open_request {
    struct list node;
    struct stream_place place;
    char *topic; /* owned */
};

struct open_state {
    struct map_slot slot;
    bool requested;
};

static struct open_state *state_of(struct follower_opener *o, const struct stream_place *place)
{
    return map_insert(&o->states, place->topic_id << 20 | place->index, sizeof(struct open_state));
}

static bool is_requested(const void *entry, const void *arg)
{
    (void)arg;
    return ((const struct open_state *)entry)->requested;
}

static void open_requested(struct bg_job *job)
{
    struct follower_opener *o = CONTAINER_OF(job, struct follower_opener, job);

    mutex_lock(&o->mu);
    for (struct list *n; (n = list_pop_front(&o->requests)) != NULL;) {
        struct open_request *r = LIST_ENTRY(n, struct open_request, node);
        int err;

        mutex_unlock(&o->mu);
        err = stream_open_followed(o->table, &r->place);
        if (err == ERR_CORRUPT)
            DIAG_EVERY(DIAG_WARN, "a follower cannot load producer state", "topic=%s index=%u error=%s",
                       r->topic, r->place.index, err_name(err));
        mutex_lock(&o->mu);
        /* Otherwise every append would have a corrupt log read again. */
        state_of(o, &r->place)->requested = err == ERR_CORRUPT;
        mem_free(r->topic);
        mem_free(r);
    }
    map_rebuild(&o->states, is_requested, NULL);
    o->running = false;
    mutex_unlock(&o->mu);
}

void stream_follow(struct stream_table *t, const struct stream_place *place)
{
    struct follower_opener *o = stream_table_opener(t);
    struct open_state *state;
    bool start = false;

    mutex_lock(&o->mu);
    state = state_of(o, place);
    if (!state->requested) {
        struct open_request *r = mem_zalloc(sizeof(*r));

        r->topic = mem_strdup_slice(place->topic);
        r->place = *place;
        r->place.topic = slice_str(r->topic);
        list_push_back(&o->requests, &r->node);
        start = !o->running;
        if (start)
            o->job.run = open_requested;
        state->requested = o->running = true;
    }
    mutex_unlock(&o->mu);
    if (start)
        bg_submit(o->workers, BG_OPEN, &o->job);
}

/* ---- applying batches ---- */

struct catch_up {
    struct bg_job job;
    struct stream *stream; /* counted */
};

static void run_catch_up(struct bg_job *job)
{
    struct catch_up *c = CONTAINER_OF(job, struct catch_up, job);

    stream_catch_up(c->stream);
    stream_unref(c->stream);
    mem_free(c);
}

static void catch_up_later(struct stream *s)
{
    struct catch_up *c;

    if (atomic_exchange(&s->catching_up, true))
        return;
    c = mem_zalloc(sizeof(*c));
    c->job.run = run_catch_up;
    c->stream = s;
    stream_ref(s);
    bg_submit(stream_table_opener(s->table)->workers, BG_REPLICATE, &c->job);
}

/* Returns whether the state now covers the whole log. */
static bool apply_batches(struct stream *s, struct slice batches) REQUIRES(s->mu) NO_THREAD_SAFETY_ANALYSIS
{
    uint64_t news = log_txn_news(s->log);
    int64_t hw = log_hw(s->log);
    struct batch_header h;

    if (stream_must_reload(s))
        return false;
    for (size_t at = 0; at < batches.len; at += h.length) {
        if (batch_header_read(batches.data + at, batches.len - at, &h) != 0)
            return false;
        if (h.base_offset == s->producers_end)
            stream_replay_batch(s, &s->txns, &h, slice_of(batches.data + at, h.length), hw);
    }
    if (s->producers_end != log_end(s->log))
        return false;
    s->known_hw = hw;
    s->news_seen = news;
    return true;
}

void stream_follow_batches(struct stream *s, struct slice batches)
{
    bool current = false;

    s->followed = true;
    if (mutex_trylock(&s->mu)) {
        current = apply_batches(s, batches);
        mutex_unlock(&s->mu);
    }
    if (!current)
        catch_up_later(s);
}

/* ---- becoming the leader ---- */

static void prepare_to_lead(struct stream *s, void *partition)
{
    bool usable;

    if (s->partition != *(const uint32_t *)partition)
        return;
    mutex_lock(&s->mu);
    usable = s->followed && !stream_must_reload(s);
    mutex_unlock(&s->mu);
    s->promoted = usable && stream_read_new_batches(s) == 0;
    s->followed = false;
    if (!s->promoted)
        return;
    mutex_lock(&s->mu);
    stream_recall_outboxes(s); /* the previous leader sent the state of trimmed batches */
    mutex_unlock(&s->mu);
    stream_notify(s);
}

void stream_table_promote(struct stream_table *t, uint32_t partition)
{
    stream_table_each(t, prepare_to_lead, &partition);
    stream_table_close_unpromoted(t, partition);
}

static void raise_epoch(struct stream *s, void *arg)
{
    const struct stream_place *place = arg;

    if (s->partition == place->partition)
        log_raise_epoch(s->log, place->epoch);
}

void stream_table_raise_epoch(struct stream_table *t, uint32_t partition, int32_t epoch)
{
    stream_table_each(t, raise_epoch, &(struct stream_place){.partition = partition, .epoch = epoch});
}

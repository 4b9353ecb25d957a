/* Loads the topic entries that a handler needs. The worker tries first. A read that would block becomes a
 * background job, during which the connection's input is paused. */
#include <stdlib.h>

#include "base/hash.h"
#include "base/mem.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/topic_segment_size.h"
#include "protocols/resp/streams/topic_key_private.h"

enum { GROUP_WINDOWS = 16, WINDOW_KEPT = 4 << 20 };

/* A group's consumers read in turn, so they share one read-ahead window. */
struct group_window {
    uint64_t topic_id, group; /* hash of its name; collisions are harmless */
    struct entries entries;
};

struct topic_job {
    struct bg_job bg;
    struct topic_use *use; /* used only by the job until it is done */
    struct stream_table *streams;
    struct stream_place place; /* to open */
    char topic[TOPO_STREAM_NAME_MAX];
    struct entries_query wish; /* to read, with `ids` */
    int64_t end;
    struct buf ids;
};

/* ---- in the background ---- */

static void job_done(struct bg_job *bg)
{
    struct topic_job *j = CONTAINER_OF(bg, struct topic_job, bg);
    struct topic_keys *all = j->use->all;

    buf_fini(&j->ids);
    mem_free(j);
    all->job = NULL;
    if (all->s != NULL)
        conn_resume_input(all->s->c);
    else
        topic_keys_release(all);
}

static bool park_for(struct exec *x, struct topic_job *j, enum bg_class klass, void (*run)(struct bg_job *bg))
{
    j->bg = (struct bg_job){.reply_to = x->w->worker, .run = run, .done = job_done};
    j->use->all->job = j;
    conn_pause_input(x->s->c);
    x->outcome = EXEC_PARKED;
    bg_submit(x->w->front->o.workers, klass, &j->bg);
    return false;
}

static void open_run(struct bg_job *bg)
{
    struct topic_job *j = CONTAINER_OF(bg, struct topic_job, bg);
    struct stream *s = NULL;

    j->use->failed = stream_open(j->streams, &j->place, &s);
    stream_unref(s);
}

static void read_run(struct bg_job *bg)
{
    struct topic_job *j = CONTAINER_OF(bg, struct topic_job, bg);

    j->use->failed = entries_read(&j->use->entries, j->use->stream, &j->wish, j->end, true);
}

bool topic_use_open(struct exec *x, struct topic_use *u)
{
    const struct resp_front *f = x->w->front;
    const struct topo_topic *t = u->topic;
    uint32_t home = exec_index_of_key(x, t->name);
    int failed = u->failed;
    struct topic_job *j;

    u->failed = 0;
    if (failed != 0)
        return topic_key_fail(x, failed);
    stream_unref(u->stream);
    u->stream = stream_find(f->streams, t->id, 0);
    if (u->stream != NULL)
        return true;
    j = mem_zalloc(sizeof(*j));
    j->use = u;
    j->streams = f->streams;
    j->place =
        (struct stream_place){.topic_id = t->id,
                              .topic = slice_of(memcpy(j->topic, t->name.data, t->name.len), t->name.len),
                              .partition = home,
                              .epoch = partition_epoch(partitions_get(f->o.partitions, home)),
                              .segment_bytes = topo_topic_segment_bytes(t)};
    return park_for(x, j, BG_OPEN, open_run);
}

bool topic_use_fetch(struct exec *x, struct topic_use *u, const struct entries_query *w)
{
    /* An id past the earlier end may be pending by now, and must not be treated as deleted. */
    int64_t end = w->kind == ENTRIES_IDS ? stream_last_stable(u->stream) : (int64_t)u->lent.end;
    struct topic_job *j;
    int err;

    if (entries_have(&u->entries, w, (int64_t)u->lent.start, end))
        return true;
    err = entries_read(&u->entries, u->stream, w, end, false);
    if (err != ERR_AGAIN)
        return err == 0 || topic_key_fail(x, err);
    j = mem_zalloc(sizeof(*j));
    j->use = u;
    j->wish = *w;
    j->end = end;
    if (w->n != 0)
        buf_put(&j->ids, w->ids, w->n * sizeof(w->ids[0]));
    j->wish.ids = (const void *)j->ids.data;
    return park_for(x, j, BG_DISK, read_run);
}

/* ---- between commands ---- */

void topic_use_drop_window(struct topic_use *u)
{
    u->entries.has = ENTRIES_NONE;
    kv_window_fini(&u->entries.window);
}

static void borrow_window(struct resp_worker *w, struct topic_use *u, struct slice group)
{
    struct group_window *g;

    if (w->group_windows == NULL)
        w->group_windows = mem_calloc(GROUP_WINDOWS, sizeof(*g));
    u->group = (hash_bytes(group.data, group.len) + u->topic_id) | UINT64_C(1) << 63;
    g = &w->group_windows[u->group % GROUP_WINDOWS];
    if (g->topic_id != u->topic_id || g->group != u->group)
        return;
    kv_window_fini(&u->entries.window);
    u->entries = g->entries;
    *g = (struct group_window){0};
}

void topic_use_keep_window(struct resp_worker *w, struct topic_use *u)
{
    struct group_window *g;

    if (u->entries.has != ENTRIES_FORWARD || u->entries.window.items.cap > WINDOW_KEPT)
        topic_use_drop_window(u);
    if (u->group == 0)
        return;
    g = &w->group_windows[u->group % GROUP_WINDOWS];
    kv_window_fini(&g->entries.window);
    *g = (struct group_window){u->topic_id, u->group, u->entries};
    u->entries = (struct entries){.hint = u->entries.hint};
    u->group = 0;
}

void topic_key_free_windows(struct resp_worker *w)
{
    for (unsigned i = 0; w->group_windows != NULL && i < GROUP_WINDOWS; i++)
        kv_window_fini(&w->group_windows[i].entries.window);
    mem_free(w->group_windows);
}

/* ---- loading entries for handlers ---- */

static bool load_entries(struct exec *x, struct topic_use *u, const struct entries_query *w)
{
    if (u->requested)
        return topic_key_refuse(x, u->lent.key, "naming it twice");
    u->requested = true;
    if (w->kind == ENTRIES_IDS ? w->n == 0 : w->count == 0 || kv_stream_id_cmp(w->from, w->to) > 0)
        return true;
    if (!topic_use_fetch(x, u, w))
        return false;
    u->lent.window = &u->entries.window;
    return true;
}

bool topic_key_for_range(struct exec *x, struct slice key, struct kv_stream_id from, struct kv_stream_id to,
                         uint64_t count, bool back)
{
    struct entries_query w = {.kind = ENTRIES_RANGE, .from = from, .to = to, .count = count, .back = back};

    return load_entries(x, topic_use_of(x, key), &w);
}

static int compare_ids(const void *a, const void *b)
{
    return kv_stream_id_cmp(*(const struct kv_stream_id *)a, *(const struct kv_stream_id *)b);
}

bool topic_key_for_claim(struct exec *x, struct slice key, const struct kv_stream_id *ids, size_t n)
{
    struct kv_stream_id *sorted = mem_calloc(n + 1, sizeof(*sorted));
    struct entries_query w = {.kind = ENTRIES_IDS, .ids = sorted};
    bool ok;

    for (size_t i = 0; i < n; i++)
        sorted[i] = ids[i];
    qsort(sorted, n, sizeof(*sorted), compare_ids);
    for (size_t i = 0; i < n; i++)
        if (w.n == 0 || kv_stream_id_cmp(sorted[w.n - 1], sorted[i]) != 0)
            sorted[w.n++] = sorted[i];
    ok = load_entries(x, topic_use_of(x, key), &w);
    mem_free(sorted);
    return ok;
}

struct kv_stream_id topic_key_last_generated(struct exec *x, struct slice key, struct kv_stream_id last)
{
    (void)stream_last_trimmed_id(topic_use_of(x, key)->stream, &last);
    return last;
}

bool topic_key_for_ends(struct exec *x, struct slice key)
{
    const struct entries *e = &topic_use_of(x, key)->entries;

    return topic_key_for_claim(x, key, (struct kv_stream_id[]){e->first, e->last}, 2);
}

struct id_scan {
    struct buf ids;
    uint64_t count, attempts;
    int64_t now_ms, idle_ms;
};

static bool collect(const struct kv_pending_info *p, void *arg)
{
    struct id_scan *g = arg;

    if (g->idle_ms == 0 || kv_ms_since(p->delivered_ms, g->now_ms) >= g->idle_ms) {
        buf_put(&g->ids, &p->id, sizeof(p->id));
        g->count--;
    }
    return g->count != 0 && --g->attempts != 0;
}

static bool load_pending(struct exec *x, struct slice key, struct slice group, struct slice consumer,
                         struct kv_stream_id from, struct id_scan *g)
{
    bool ok;

    kv_pending_each(exec_kv(x, key), key, group, consumer, from, KV_STREAM_ID_MAX, collect, g);
    ok = topic_key_for_claim(x, key, (const void *)g->ids.data, g->ids.len / sizeof(from));
    buf_fini(&g->ids);
    return ok;
}

bool topic_key_for_claim_any(struct exec *x, struct slice key, const struct kv_claim *how,
                             struct kv_stream_id from, uint64_t count)
{
    struct id_scan g = {.count = count,
                        .attempts = count * KV_CLAIM_ATTEMPTS,
                        .now_ms = exec_kv(x, key)->now_ms,
                        .idle_ms = how->idle_ms};

    return load_pending(x, key, how->group, SLICE_NONE, from, &g);
}

bool topic_key_for_read(struct exec *x, struct slice key, const struct kv_deliver *how)
{
    struct entries_query w = {.kind = ENTRIES_RANGE,
                              .from = how->after,
                              .to = KV_STREAM_ID_MAX,
                              .count = how->count,
                              .partial_ok = true};
    struct topic_use *u = topic_use_of(x, key);
    struct kv_group_info group;

    if (u == NULL)
        return true;
    if (how->claim)
        return topic_key_refuse(x, key, "XREADGROUP with CLAIM");
    if (how->group.data != NULL && !how->history) {
        CHECK(kv_group_info(exec_kv(x, key), key, how->group, &group) == 0);
        w.from = group.last_id;
        if (u->group == 0)
            borrow_window(x->w, u, how->group);
    }
    if (!kv_stream_id_next(&w.from))
        w.count = 0;
    if (!how->history || w.count == 0)
        return load_entries(x, u, &w);
    return load_pending(x, key, how->group, how->consumer, w.from,
                        &(struct id_scan){.count = how->count, .attempts = how->count});
}

#include "protocols/resp/client_tracking.h"

#include <stdlib.h>

#include "base/memory_budget.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/vec.h"
#include "partition/memory_accounting.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/push_budget.h"
#include "protocols/resp/strmap.h"
#include "protocols/resp/swapdb.h"

enum {
    STRIPES = 64,
    WORKER_BITS = 10,
    FREE_AT_ONCE_MAX = 1024, /* keys; more are freed in the background */
    SWEEP_CHANGES = 4096,    /* further changes are left to the next BCAST sweep */
    SORT_STEPS = 64,         /* for each change */
};
#define MAX_KEYS 1000000u     /* Redis' default of tracking-table-max-keys */
#define MEMORY_SHARE 16       /* the table uses at most 1/N of the node's memory */
#define INBOX_MAX (16u << 20) /* bytes of pending invalidations per worker */
#define BATCH_MAX (INBOX_MAX / 4)

/* A key and the connections that read it since its last change. Some may have closed. */
struct tracked {
    struct strnode node;
    struct list order; /* in its stripe, oldest first */
    uint32_t count, cap;
    uint64_t *readers; /* owned: connection id and worker, ascending */
    uint8_t key[];
};

struct stripe {
    struct mutex mu;
    struct strmap keys;
    struct list order;
    uint64_t items, key_bytes; /* its share of the totals */
} __attribute__((aligned(64)));

enum inval_kind {
    INVAL_KEY,     /* to the connections that read a key: lslice key, n x be64 connection */
    INVAL_BCAST,   /* to all with BCAST: n x (be64 writing connection, lslice key) */
    INVAL_ALL,     /* to all: everything has changed */
    INVAL_FORWARD, /* to a redirect target: keys, or all */
    INVAL_BROKEN,  /* to one connection: its redirect target closed */
};

struct changed {
    struct slice key;
    uint64_t by; /* the last writer */
    uint32_t seq;
};

struct changes {
    struct changed *all; /* owned */
    uint32_t count, cap;
};

/* A large list of keys, encoded once for consecutive recipients. */
struct shared_keys {
    uint32_t refs;
    struct buf keys, encoded;
};

/* A worker takes all entries of its inbox as one round, and sends them within a budget for each loop iteration.
 * Only that worker uses this. */
struct drain {
    uint64_t begun, ended; /* rounds */
    struct buf entries;
    struct reader rest;
    struct slice key; /* an INVAL_KEY in progress, as an lslice ... */
    uint64_t by;
    struct reader readers; /* ... and its remaining recipients */
    struct changes changes;
    bool sweeps_changes;        /* false: a sweep invalidates everything */
    struct track *next;         /* of the sweep over all tracking sessions; NULL: there is none */
    uint32_t next_prefix;       /* of that session */
    struct buf matching;        /* the keys for one prefix */
    struct shared_keys *shared; /* counted; may be NULL */
    struct list waiting;        /* track.waiting */
    uint64_t turn_us;
    int64_t steps; /* left in the iteration that began at turn_us */
};

/* Entry format: u8 kind, be64 recipient, be64 writing or forwarding connection, be32 that connection's
 * worker, lslice payload. */
struct inbox {
    struct mutex mu;
    struct buf pending;
    bool posted;
    struct mail mail;
    struct tracking *t;
    unsigned worker;
    uint32_t tracks, bcasts; /* atomic: tracking sessions, and those with BCAST */
    struct drain drain;
} __attribute__((aligned(64)));

struct tracking {
    struct resp_front *f;
    struct stripe stripes[STRIPES];
    struct inbox *inboxes;          /* owned: one per worker */
    uint64_t keys, items, prefixes; /* atomic */
    uint64_t key_bytes;             /* atomic */
    uint64_t max;                   /* atomic */
    uint32_t evicts_from;           /* atomic: the next stripe to evict from */
};

static void deliver(struct worker *worker, struct mail *mail);

struct tracking *tracking_new(struct resp_front *f)
{
    struct tracking *t = aligned_alloc(64, sizeof(*t));

    CHECK(t != NULL);
    memset(t, 0, sizeof(*t));
    t->f = f;
    t->max = MAX_KEYS;
    for (int i = 0; i < STRIPES; i++) {
        mutex_init(&t->stripes[i].mu);
        list_init(&t->stripes[i].order);
    }
    t->inboxes = aligned_alloc(64, sizeof(t->inboxes[0]) * f->workers_count);
    CHECK(t->inboxes != NULL);
    memset(t->inboxes, 0, sizeof(t->inboxes[0]) * f->workers_count);
    for (unsigned i = 0; i < f->workers_count; i++) {
        mutex_init(&t->inboxes[i].mu);
        t->inboxes[i].mail.deliver = deliver;
        t->inboxes[i].t = t;
        t->inboxes[i].worker = i;
        list_init(&t->inboxes[i].drain.waiting);
    }
    return t;
}

static void add(uint64_t *counter, int64_t by)
{
    __atomic_add_fetch(counter, (uint64_t)by, __ATOMIC_RELAXED);
}

static uint64_t read_counter(const uint64_t *counter)
{
    return __atomic_load_n(counter, __ATOMIC_RELAXED);
}

/* Removes a key, under its stripe's mutex. The caller frees it. */
static void remove_key(struct tracking *t, struct stripe *st, struct tracked *k)
{
    strmap_remove(&st->keys, &k->node);
    list_remove(&k->order);
    add(&t->keys, -1);
    add(&t->key_bytes, -(int64_t)(sizeof(*k) + k->node.key.len));
    add(&t->items, -(int64_t)k->count);
    st->key_bytes -= sizeof(*k) + k->node.key.len;
    st->items -= k->count;
}

static void tracked_free(struct tracked *k)
{
    mem_free(k->readers);
    mem_free(k);
}

struct forgotten {
    struct bg_job job;
    struct list keys; /* owned */
};

static void free_forgotten(struct bg_job *job)
{
    struct forgotten *gone = CONTAINER_OF(job, struct forgotten, job);

    LIST_FOREACH_SAFE (n, &gone->keys)
        tracked_free(LIST_ENTRY(n, struct tracked, order));
    mem_free(gone);
}

static void forget_all(struct tracking *t, bool may_defer)
{
    struct forgotten *gone = mem_zalloc(sizeof(*gone));
    uint64_t count = 0;

    gone->job.run = free_forgotten;
    list_init(&gone->keys);
    for (int i = 0; i < STRIPES; i++) {
        struct stripe *st = &t->stripes[i];

        mutex_lock(&st->mu);
        count += st->keys.count;
        add(&t->keys, -(int64_t)st->keys.count);
        add(&t->key_bytes, -(int64_t)st->key_bytes);
        add(&t->items, -(int64_t)st->items);
        st->key_bytes = st->items = 0;
        strmap_fini(&st->keys);
        list_splice(&gone->keys, &st->order);
        mutex_unlock(&st->mu);
    }
    if (may_defer && count > FREE_AT_ONCE_MAX)
        bg_submit(t->f->o.workers, BG_FREE, &gone->job);
    else
        free_forgotten(&gone->job);
}

void tracking_free(struct tracking *t)
{
    if (t == NULL)
        return;
    forget_all(t, false);
    for (int i = 0; i < STRIPES; i++)
        mutex_fini(&t->stripes[i].mu);
    for (unsigned i = 0; i < t->f->workers_count; i++) {
        buf_fini(&t->inboxes[i].pending);
        mutex_fini(&t->inboxes[i].mu);
    }
    free(t->inboxes);
    free(t);
}

/* ---- invalidations ---- */

static void enqueue(struct tracking *t, unsigned worker, enum inval_kind kind, uint64_t to, uint64_t by,
                    unsigned by_worker, struct slice what)
{
    struct inbox *b = &t->inboxes[worker];
    bool post, too_long;

    mutex_lock(&b->mu);
    too_long = b->pending.len > INBOX_MAX && kind != INVAL_ALL;
    if (b->pending.len > INBOX_MAX)
        buf_clear(&b->pending);
    if (!too_long) {
        buf_put_u8(&b->pending, (uint8_t)kind);
        buf_put_be64(&b->pending, to);
        buf_put_be64(&b->pending, by);
        buf_put_be32(&b->pending, by_worker);
        buf_put_lslice(&b->pending, what);
    }
    post = !b->posted;
    b->posted = true;
    mutex_unlock(&b->mu);
    if (post)
        worker_post(t->f->workers[worker].worker, &b->mail);
    if (too_long)
        tracking_flushed(t->f);
}

/* Keys as an array, or null: everything. `keys` are lslices. */
static void write_keys(struct reply *r, struct slice keys)
{
    struct reader rd = reader_of(keys);
    size_t at = reply_deferred_begin(r), n = 0;

    if (keys.len == 0) {
        reply_null(r);
        return;
    }
    for (; reader_left(&rd) > 0; n++)
        reply_bulk(r, reader_lslice(&rd));
    reply_deferred_array(r, at, n);
}

static struct inbox *inbox_of(const struct resp_worker *w)
{
    return &w->front->tracking->inboxes[worker_index(w->worker)];
}

static void shared_keys_unref(void *arg)
{
    struct shared_keys *k = arg;

    if (k == NULL || --k->refs != 0)
        return;
    buf_fini(&k->keys);
    buf_fini(&k->encoded);
    mem_free(k);
}

/* Returns a reference. */
static struct shared_keys *share_keys(struct drain *d, struct slice keys)
{
    if (d->shared == NULL || !slice_eq(buf_slice(&d->shared->keys), keys)) {
        shared_keys_unref(d->shared);
        d->shared = mem_zalloc(sizeof(*d->shared));
        d->shared->refs = 1;
        buf_put_slice(&d->shared->keys, keys);
        write_keys(&(struct reply){.out = &d->shared->encoded, .proto = 3}, keys);
    }
    d->shared->refs++;
    return d->shared;
}

/* Returns what precedes the keys, or nothing if the session gets no invalidations. Only a RESP3 connection and a
 * subscribed redirect target get them. */
static struct slice invalidation_head(struct session *s, bool forwarded)
{
    if ((s->proto < 3 && !(forwarded && session_is_subscribed(s))) || !session_may_push(s))
        return SLICE_NONE;
    return s->proto >= 3 ? SLICE_LIT(">2\r\n$10\r\ninvalidate\r\n")
                         : SLICE_LIT("*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n");
}

static void write_copy(struct session *s, struct slice head, struct slice keys)
{
    struct reply r = session_reply(s);

    buf_put_slice(r.out, head);
    write_keys(&r, keys);
}

/* Within a round. */
static void write_invalidation(struct session *s, struct slice keys, bool forwarded)
{
    struct drain *d = &inbox_of(s->w)->drain;
    struct slice head = invalidation_head(s, forwarded);
    struct shared_keys *shared;

    if (head.len == 0)
        return;
    d->steps -= push_steps(keys.len) + (conn_output_pending(s->c) == 0 ? PUSH_SOCKET_STEPS : 0);
    if (keys.len < PUSH_SHARED_MIN) {
        write_copy(s, head, keys);
        return;
    }
    shared = share_keys(d, keys);
    push_shared(s, head, buf_slice(&shared->encoded), shared_keys_unref, shared);
}

static void invalidate(struct track *tr, struct slice keys)
{
    struct session *s = tr->s;

    inbox_of(s->w)->drain.steps -= (int64_t)(keys.len / 16); /* a copy or a comparison */
    if (tr->redirect == 0 && blocked_is_served(s))
        buf_put_lslice(&tr->late, keys);
    else if (tr->redirect == 0)
        write_invalidation(s, keys, false);
    else
        enqueue(s->w->front->tracking, tr->redirect_worker, INVAL_FORWARD, tr->redirect, s->c->id,
                worker_index(s->w->worker), keys);
}

void tracking_unblocked(struct session *s)
{
    struct buf late = s->track->late;
    struct reader r = reader_of(buf_slice(&late));

    s->track->late = (struct buf){0};
    while (reader_left(&r) > 0) {
        struct slice head = invalidation_head(s, false), keys = reader_lslice(&r);

        if (head.len != 0)
            write_copy(s, head, keys);
    }
    buf_fini(&late);
}

static void send_broken(struct session *s)
{
    struct reply r;

    if (s->track == NULL)
        return;
    s->track->broken = true;
    if (s->proto < 3 || !session_may_push(s))
        return;
    r = session_reply(s);
    reply_push(&r, 2);
    reply_bulk(&r, SLICE_LIT("tracking-redir-broken"));
    reply_int(&r, (int64_t)s->track->redirect);
}

/* ---- BCAST: changed keys, sorted and deduplicated ---- */

static void changes_add(struct changes *c, struct slice payload)
{
    struct reader r = reader_of(payload);

    while (reader_left(&r) > 0) {
        uint64_t by = reader_be64(&r);

        VEC_RESERVE(c->all, c->count, c->cap, 16);
        c->all[c->count] = (struct changed){reader_lslice(&r), by, c->count};
        c->count++;
    }
}

static int by_key(const void *a, const void *b)
{
    const struct changed *x = a, *y = b;
    int c = slice_cmp(x->key, y->key);

    return c != 0 ? c : x->seq < y->seq ? 1 : -1;
}

static void changes_sort(struct changes *c)
{
    uint32_t n = 0;

    qsort(c->all, c->count, sizeof(c->all[0]), by_key);
    for (uint32_t i = 0; i < c->count; i++)
        if (n == 0 || !slice_eq(c->all[n - 1].key, c->all[i].key))
            c->all[n++] = c->all[i];
    c->count = n;
}

static uint32_t first_change_from(const struct changes *c, struct slice prefix)
{
    uint32_t low = 0, high = c->count;

    while (low < high) {
        uint32_t mid = low + (high - low) / 2;

        if (slice_cmp(c->all[mid].key, prefix) < 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low;
}

static void send_prefix(struct drain *d, struct track *tr, struct slice prefix)
{
    const struct changes *c = &d->changes;

    buf_clear(&d->matching);
    for (uint32_t i = first_change_from(c, prefix); i < c->count && slice_begins_with(c->all[i].key, prefix);
         i++) {
        d->steps -= PUSH_TARGET_STEPS;
        if (!((tr->options & TRACK_NOLOOP) && c->all[i].by == tr->s->c->id) &&
            acl_shows_key(tr->s, session_database(tr->s), c->all[i].key))
            buf_put_lslice(&d->matching, c->all[i].key);
    }
    if (d->matching.len != 0)
        invalidate(tr, buf_slice(&d->matching));
}

/* ---- draining the inbox ---- */

static void move_sweep(struct resp_worker *w, struct list *to)
{
    struct drain *d = &inbox_of(w)->drain;

    d->next = to == &w->tracks ? NULL : LIST_ENTRY(to, struct track, node);
    d->next_prefix = 0;
    if (d->next == NULL && d->sweeps_changes)
        d->changes.count = 0;
}

static void begin_sweep(struct resp_worker *w, struct drain *d, bool of_changes)
{
    if (of_changes) {
        d->steps -= (int64_t)d->changes.count * SORT_STEPS;
        changes_sort(&d->changes);
    }
    d->sweeps_changes = of_changes;
    move_sweep(w, w->tracks.next);
}

static void continue_sweep(struct resp_worker *w, struct drain *d)
{
    struct track *tr = d->next;

    if (d->sweeps_changes && (tr->options & TRACK_BCAST) && d->next_prefix < tr->prefixes_count) {
        send_prefix(d, tr, tr->prefixes[d->next_prefix++]);
        return;
    }
    if (!d->sweeps_changes)
        invalidate(tr, SLICE_NONE);
    move_sweep(w, tr->node.next);
}

static void send_key(struct resp_worker *w, uint64_t to, uint64_t by, struct slice keys)
{
    struct session *s = session_find(w, to);

    if (s != NULL && s->track != NULL && !(s->track->options & TRACK_BCAST) &&
        !((s->track->options & TRACK_NOLOOP) && by == to))
        invalidate(s->track, keys);
}

static void send_forwarded(struct tracking *t, struct resp_worker *w, uint64_t to, uint64_t from,
                           unsigned from_worker, struct slice keys)
{
    struct session *s = session_find(w, to);

    if (s != NULL && !s->sentinel_port)
        write_invalidation(s, keys, true);
    else
        enqueue(t, from_worker, INVAL_BROKEN, from, 0, 0, SLICE_NONE);
}

static void begin_entry(struct resp_worker *w, struct drain *d)
{
    enum inval_kind kind = reader_u8(&d->rest);
    uint64_t to = reader_be64(&d->rest), by = reader_be64(&d->rest);
    unsigned by_worker = reader_be32(&d->rest);
    struct slice what = reader_lslice(&d->rest);

    CHECK(!d->rest.bad);
    switch (kind) {
    case INVAL_KEY:
        d->readers = reader_of(what);
        (void)reader_lslice(&d->readers);
        d->key = slice_of(what.data, what.len - reader_left(&d->readers));
        d->by = by;
        break;
    case INVAL_BCAST:
        changes_add(&d->changes, what);
        break;
    case INVAL_ALL:
        begin_sweep(w, d, false);
        break;
    case INVAL_FORWARD:
        send_forwarded(w->front->tracking, w, to, by, by_worker, what);
        break;
    case INVAL_BROKEN:
        d->steps -= PUSH_SOCKET_STEPS;
        if (session_find(w, to) != NULL)
            send_broken(session_find(w, to));
        break;
    }
}

/* False if the inbox is empty. */
static bool begin_round(struct inbox *b)
{
    struct drain *d = &b->drain;

    mutex_lock(&b->mu);
    d->entries = b->pending;
    b->pending = (struct buf){0};
    mutex_unlock(&b->mu);
    if (d->entries.len == 0) {
        buf_fini(&d->entries);
        return false;
    }
    d->rest = reader_of(buf_slice(&d->entries));
    d->readers = reader_of(slice_of(d->entries.data, 0));
    d->begun++;
    return true;
}

static void end_round(struct drain *d)
{
    buf_fini(&d->entries);
    buf_fini(&d->matching);
    mem_free(d->changes.all);
    d->changes = (struct changes){0};
    shared_keys_unref(d->shared);
    d->shared = NULL;
    d->ended++;
}

static void drain_inbox(struct inbox *b)
{
    struct resp_worker *w = &b->t->f->workers[b->worker];
    struct drain *d = &b->drain;

    if (d->turn_us != worker_now_us(w->worker)) {
        d->turn_us = worker_now_us(w->worker);
        d->steps = PUSH_TURN_STEPS;
    }
    while (d->steps > 0 && (d->begun != d->ended || begin_round(b))) {
        d->steps -= PUSH_TARGET_STEPS;
        if (d->next != NULL)
            continue_sweep(w, d);
        else if (reader_left(&d->readers) != 0)
            send_key(w, reader_be64(&d->readers), d->by, d->key);
        else if (reader_left(&d->rest) != 0 && d->changes.count < SWEEP_CHANGES)
            begin_entry(w, d);
        else if (d->changes.count != 0)
            begin_sweep(w, d, true);
        else
            end_round(d);
    }
}

static void resume_session(struct track *tr)
{
    list_remove(&tr->waiting);
    conn_resume_input(tr->s->c);
}

static void deliver(struct worker *worker, struct mail *mail)
{
    struct inbox *b = CONTAINER_OF(mail, struct inbox, mail);
    struct drain *d = &b->drain;
    bool has_more;

    d->turn_us = 0; /* progress must not depend on the clock */
    drain_inbox(b);
    LIST_FOREACH_SAFE (n, &d->waiting) {
        struct track *tr = LIST_ENTRY(n, struct track, waiting);

        if (tr->awaited_round > d->ended)
            break;
        resume_session(tr);
    }
    mutex_lock(&b->mu);
    has_more = b->posted = d->begun != d->ended || b->pending.len != 0;
    mutex_unlock(&b->mu);
    if (has_more)
        worker_post(worker, mail);
}

void tracking_note_eviction(struct session *s)
{
    uint64_t request = partitions_take_eviction_request();

    if (request != 0)
        s->track->eviction = request;
}

bool tracking_await_eviction(struct exec *x)
{
    tracking_note_eviction(x->s);
    if (x->s->track->eviction == 0 || x->joined || x->in_exec)
        return false;
    if (cluster_retry_later(x))
        return true;
    x->s->track->eviction = 0;
    return false;
}

bool tracking_catch_up(struct session *s)
{
    struct inbox *b = inbox_of(s->w);
    struct track *tr = s->track;
    bool has_waited = tr->awaited_round != 0 && tr->awaited_input == s->c->bytes_in;
    uint64_t round;

    (void)partitions_take_eviction_request(); /* of another client */
    if (s->track->eviction != 0 &&
        partitions_eviction_has_run(s->w->front->o.partitions, s->track->eviction)) {
        s->track->eviction = 0;
        cluster_retry_end(s);
    }
    tr->awaited_round = 0;
    mutex_lock(&b->mu);
    round = b->drain.begun + (b->pending.len != 0);
    mutex_unlock(&b->mu);
    if (b->drain.ended < round)
        drain_inbox(b);
    if (b->drain.ended >= round || has_waited)
        return true;
    tr->awaited_round = round;
    tr->awaited_input = s->c->bytes_in;
    list_push_back(&b->drain.waiting, &tr->waiting);
    conn_pause_input(s->c);
    return false;
}

/* ---- changes ---- */

static _Thread_local bool on_behalf;

void tracking_on_behalf(bool on)
{
    on_behalf = on;
}

/* The connection whose command this thread runs; 0: none. */
static uint64_t current_writer(const struct resp_front *f)
{
    struct worker *w = worker_current();
    bool serves_clients =
        w != NULL && worker_index(w) < f->workers_count && f->workers[worker_index(w)].worker == w;
    const struct session *s = !serves_clients ? NULL : f->workers[worker_index(w)].current;

    return s == NULL || on_behalf ? 0 : s->c->id;
}

static unsigned worker_of(uint64_t reader)
{
    return reader & ((1u << WORKER_BITS) - 1);
}

static uint64_t reader_of_session(const struct session *s)
{
    return s->c->id << WORKER_BITS | worker_index(s->w->worker);
}

/* Each worker gets one entry, with one copy of the key. */
static void notify_readers(struct tracking *t, struct tracked *k, uint64_t by)
{
    struct buf entry = {0};
    size_t key_end;

    buf_put_lslice(&entry, k->node.key);
    key_end = entry.len;
    while (k->count != 0) {
        unsigned worker = worker_of(k->readers[0]);
        uint32_t others = 0;

        entry.len = key_end;
        for (uint32_t i = 0; i < k->count; i++) {
            if (worker_of(k->readers[i]) == worker)
                buf_put_be64(&entry, k->readers[i] >> WORKER_BITS);
            else
                k->readers[others++] = k->readers[i];
        }
        k->count = others;
        enqueue(t, worker, INVAL_KEY, 0, by, 0, buf_slice(&entry));
    }
    buf_fini(&entry);
    tracked_free(k);
}

static struct stripe *stripe_of(struct tracking *t, struct slice key)
{
    return &t->stripes[hash_bytes(key.data, key.len) >> 58];
}

void tracking_flushed(struct resp_front *f)
{
    struct tracking *t = f->tracking;

    if (read_counter(&t->keys) != 0) /* includes keys of clients that stopped tracking */
        forget_all(t, true);
    for (unsigned i = 0; i < f->workers_count; i++)
        if (__atomic_load_n(&t->inboxes[i].tracks, __ATOMIC_ACQUIRE) != 0)
            enqueue(t, i, INVAL_ALL, 0, 0, 0, SLICE_NONE);
}

static _Thread_local struct tracking_batch *open_batch;

struct tracking_batch *tracking_batch_swap(struct tracking_batch *b)
{
    struct tracking_batch *previous = open_batch;

    open_batch = b;
    return previous;
}

static bool has_bcast_clients(const struct tracking *t, unsigned worker)
{
    return __atomic_load_n(&t->inboxes[worker].bcasts, __ATOMIC_ACQUIRE) != 0;
}

static void send_batch(struct tracking *t, struct tracking_batch *b)
{
    for (unsigned i = 0; i < t->f->workers_count && b->changes.len != 0; i++)
        if (has_bcast_clients(t, i))
            enqueue(t, i, INVAL_BCAST, 0, 0, 0, buf_slice(&b->changes));
    buf_fini(&b->changes);
}

void tracking_batch_begin(struct tracking_batch *b)
{
    *b = (struct tracking_batch){.outer = tracking_batch_swap(b)};
}

void tracking_batch_end(struct resp_front *f, struct tracking_batch *b)
{
    open_batch = b->outer;
    send_batch(f->tracking, b);
}

static void notify_bcast_clients(struct tracking *t, struct slice key, uint64_t by)
{
    struct tracking_batch single = {0}, *b = open_batch != NULL ? open_batch : &single;
    bool any = false;

    for (unsigned i = 0; i < t->f->workers_count && !any; i++)
        any = has_bcast_clients(t, i);
    if (!any)
        return;
    buf_put_be64(&b->changes, by);
    buf_put_lslice(&b->changes, key);
    if (b == &single || b->changes.len > BATCH_MAX)
        send_batch(t, b);
}

void tracking_changed(struct resp_front *f, uint32_t db, struct slice key, bool lapsed)
{
    struct tracking *t = f->tracking;
    struct tracked *k = NULL;
    struct strnode *n;
    struct stripe *st;
    uint64_t by;

    if (db >= KV_DATABASES)
        return;
    if (key.data == NULL) {
        tracking_flushed(f);
        return;
    }
    by = lapsed ? 0 : current_writer(f); /* NOLOOP does not hide an expiry that the client triggered */
    st = stripe_of(t, key);
    mutex_lock(&st->mu);
    n = strmap_find(&st->keys, key);
    if (n != NULL) {
        k = CONTAINER_OF(n, struct tracked, node);
        remove_key(t, st, k);
    }
    mutex_unlock(&st->mu);
    if (k != NULL)
        notify_readers(t, k, by);
    notify_bcast_clients(t, key, by);
}

/* ---- reading ---- */

uint64_t tracking_bytes(const struct resp_front *f)
{
    return read_counter(&f->tracking->key_bytes) + read_counter(&f->tracking->items) * sizeof(uint64_t);
}

/* A key stays until it changes, even if its readers have closed. Without a byte limit the table could fill
 * the memory, and the writes that would empty it would be rejected. */
static bool is_too_large(const struct tracking *t)
{
    uint64_t max = tracking_max(t->f), room = budget_limit() / MEMORY_SHARE;

    return (max != 0 && read_counter(&t->keys) > max) || (room != 0 && tracking_bytes(t->f) > room);
}

/* While over the limit, evicts and invalidates the oldest key of each stripe in turn. */
static void evict_excess(struct tracking *t)
{
    for (int tries = 0; is_too_large(t) && tries < STRIPES; tries++) {
        struct stripe *st = &t->stripes[__atomic_fetch_add(&t->evicts_from, 1, __ATOMIC_RELAXED) % STRIPES];
        struct tracked *k = NULL;

        mutex_lock(&st->mu);
        if (!list_empty(&st->order)) {
            k = LIST_ENTRY(st->order.next, struct tracked, order);
            remove_key(t, st, k);
            tries = -1; /* allow another full round of the stripes */
        }
        mutex_unlock(&st->mu);
        if (k != NULL)
            notify_readers(t, k, 0);
    }
}

/* Returns false if the reader was already listed. */
static bool add_reader(struct tracked *k, uint64_t reader)
{
    uint32_t low = 0, high = k->count;

    while (low < high) {
        uint32_t mid = (low + high) / 2;

        if (k->readers[mid] < reader)
            low = mid + 1;
        else
            high = mid;
    }
    if (low < k->count && k->readers[low] == reader)
        return false;
    VEC_RESERVE(k->readers, k->count, k->cap, 1);
    memmove(k->readers + low + 1, k->readers + low, sizeof(k->readers[0]) * (k->count - low));
    k->readers[low] = reader;
    k->count++;
    return true;
}

static void remember(struct tracking *t, struct slice key, uint64_t reader)
{
    struct stripe *st = stripe_of(t, key);
    struct tracked *k;
    struct strnode *n;

    mutex_lock(&st->mu);
    n = strmap_find(&st->keys, key);
    if (n != NULL) {
        k = CONTAINER_OF(n, struct tracked, node);
    } else {
        k = mem_zalloc(sizeof(*k) + key.len);
        if (key.len != 0)
            memcpy(k->key, key.data, key.len);
        k->node.key = slice_of(k->key, key.len);
        strmap_add(&st->keys, &k->node);
        list_push_back(&st->order, &k->order);
        add(&t->keys, 1);
        add(&t->key_bytes, (int64_t)(sizeof(*k) + key.len));
        st->key_bytes += sizeof(*k) + key.len;
    }
    if (add_reader(k, reader)) {
        add(&t->items, 1);
        st->items++;
    }
    mutex_unlock(&st->mu);
}

/* Records the keys of a read-only command, subject to OPTIN and OPTOUT. */
static void remember_keys(struct exec *x)
{
    const struct track *tr = x->s->track;
    struct tracking *t = x->w->front->tracking;
    uint64_t reader = reader_of_session(x->s);
    struct command_keys keys;

    if (!(x->cmd->flags & CMD_READONLY) || (x->cmd->acl & (ACL_SCRIPTING | ACL_PUBSUB)) ||
        (tr->options & TRACK_BCAST) || ((tr->options & TRACK_OPTIN) && !tr->caching) ||
        ((tr->options & TRACK_OPTOUT) && tr->caching))
        return;
    if (!command_keys(x->cmd, x->argv, x->argc, &keys))
        return;
    EACH_KEY(i, &keys)
    remember(t, x->argv[i], reader);
    evict_excess(t);
}

/* CLIENT CACHING is for one command, or for one transaction (resetClient in networking.c). */
void tracking_end_caching(struct exec *x)
{
    struct session *s = x->s;

    if (s->track != NULL && !x->in_exec && !s->in_multi &&
        (x->cmd == NULL || x->cmd->container != COMMAND_CLIENT))
        s->track->caching = false;
}

void tracking_record(struct exec *x)
{
    if (x->s->track == NULL)
        return;
    remember_keys(x);
    tracking_end_caching(x);
}

/* ---- tracking sessions ---- */

static void count_session(struct session *s, int by, unsigned options)
{
    struct inbox *b = inbox_of(s->w);

    __atomic_add_fetch(&b->tracks, (uint32_t)by, __ATOMIC_SEQ_CST);
    if (options & TRACK_BCAST)
        __atomic_add_fetch(&b->bcasts, (uint32_t)by, __ATOMIC_SEQ_CST);
    __atomic_add_fetch(s->w->front->o.heeded, (uint32_t)by, __ATOMIC_SEQ_CST);
    front_set_look(s->w->front);
}

static void add_prefix(struct session *s, struct slice prefix)
{
    struct track *tr = s->track;
    uint32_t at = 0;
    uint8_t *copy;

    while (at < tr->prefixes_count && slice_cmp(tr->prefixes[at], prefix) < 0)
        at++;
    if (at < tr->prefixes_count && slice_eq(tr->prefixes[at], prefix))
        return;
    copy = mem_alloc(prefix.len + 1);
    if (prefix.len != 0)
        memcpy(copy, prefix.data, prefix.len);
    tr->prefixes = mem_realloc(tr->prefixes, sizeof(tr->prefixes[0]) * (tr->prefixes_count + 1));
    memmove(tr->prefixes + at + 1, tr->prefixes + at, sizeof(tr->prefixes[0]) * (tr->prefixes_count - at));
    tr->prefixes[at] = slice_of(copy, prefix.len);
    tr->prefixes_count++;
    add(&s->w->front->tracking->prefixes, !s->sentinel_port);
}

void tracking_begin(struct session *s, unsigned options, uint64_t redirect, unsigned redirect_worker,
                    const struct slice *prefixes, uint32_t n)
{
    struct track *tr = s->track;

    if (tr == NULL) {
        tr = s->track = mem_zalloc(sizeof(*tr));
        tr->s = s;
        if (!s->sentinel_port) { /* a Sentinel's client may be anonymous, and must learn no key names */
            list_push_back(&s->w->tracks, &tr->node);
            count_session(s, 1, options);
        }
    }
    tr->options = options;
    tr->broken = false;
    tr->redirect = redirect;
    tr->redirect_worker = redirect_worker;
    if ((options & TRACK_BCAST) && n == 0)
        add_prefix(s, SLICE_LIT(""));
    for (uint32_t i = 0; i < n; i++)
        add_prefix(s, prefixes[i]);
}

void tracking_end(struct session *s)
{
    struct track *tr = s->track;

    if (tr == NULL)
        return;
    if (!s->sentinel_port)
        count_session(s, -1, tr->options);
    if (inbox_of(s->w)->drain.next == tr)
        move_sweep(s->w, tr->node.next);
    if (list_linked(&tr->waiting))
        resume_session(tr);
    list_remove(&tr->node);
    for (uint32_t i = 0; i < tr->prefixes_count; i++)
        mem_free((void *)tr->prefixes[i].data);
    add(&s->w->front->tracking->prefixes, s->sentinel_port ? 0 : -(int64_t)tr->prefixes_count);
    mem_free(tr->prefixes);
    buf_fini(&tr->late);
    mem_free(tr);
    s->track = NULL;
}

void tracking_totals(const struct resp_front *f, struct tracking_totals *ret)
{
    const struct tracking *t = f->tracking;

    *ret = (struct tracking_totals){
        .clients = __atomic_load_n(f->o.heeded, __ATOMIC_RELAXED),
        .keys = read_counter(&t->keys),
        .items = read_counter(&t->items),
        .prefixes = read_counter(&t->prefixes),
    };
}

uint64_t tracking_max(const struct resp_front *f)
{
    return read_counter(&f->tracking->max);
}

void tracking_set_max(struct resp_front *f, uint64_t max)
{
    __atomic_store_n(&f->tracking->max, max, __ATOMIC_RELAXED);
    evict_excess(f->tracking);
}

void tracking_invalidate_session(struct session *s)
{
    struct reply r;

    if (s->track == NULL || s->track->redirect != 0 || s->proto != 3)
        return;
    r = session_reply(s);
    reply_push(&r, 2);
    reply_bulk_str(&r, "invalidate");
    reply_null(&r);
}

/* The table of open streams: 64 stripes by (topic id, index), each with a mutex for look-ups and one that
 * makes openers of a stripe take turns, so that a slow recovery delays no request that finds its stream open.
 */
#include "base/engine_budget.h"
#include "stream/location.h"
#include "stream/remote.h"
#include "stream/stream_priv.h"

#include <dirent.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "stream/redis_entries.h"

#define STRIPES 64
#define GONE_MAX 1024
#define PARTITIONS_MAX 16384

struct stripe {
    struct mutex mu;
    struct mutex opening; /* before mu */
    struct stream **buckets;
    uint32_t bucket_count, count;
    struct stream *dying; /* deleted, but referenced */
};

struct stream_table {
    int (*judge)(void *arg, const struct stream_place *place); /* NULL: no stream has ids */
    void *judge_arg;
    struct stream_location (*locate)(void *arg, const struct stream_place *place); /* NULL: none moves */
    void *locate_arg;
    struct remote_tier *remote; /* borrowed; may be NULL */
    struct log_store *store;
    struct workers *workers;
    char *data_dir;
    struct stripe stripes[STRIPES];
    struct follower_opener opener;
    struct mutex gone_mu;    /* after opening */
    uint64_t gone[GONE_MAX]; /* ids of topics deleted of late, a ring: a request with an older view must not
                                bring one back */
    unsigned gone_next;
    atomic_bool shut_for_good;
    _Atomic uint64_t shut[PARTITIONS_MAX / 64]; /* a bit a partition: its streams take no appends */
    _Atomic uint32_t closings; /* raised by stream_table_close_partition: what was being opened then is read anew */
};

static void follower_opener_init(struct follower_opener *o, struct stream_table *t, struct workers *workers)
{
    *o = (struct follower_opener){.table = t, .workers = workers};
    mutex_init(&o->mu);
    list_init(&o->requests);
}

static void follower_opener_retry_failed(struct follower_opener *o)
{
    mutex_lock(&o->mu);
    map_fini(&o->states); /* a pending request may be repeated, which is harmless */
    mutex_unlock(&o->mu);
}

static void follower_opener_fini(struct follower_opener *o)
{
    map_fini(&o->states);
    mutex_fini(&o->mu);
}

struct stream_table *stream_table_new(const struct stream_table_options *options)
{
    struct stream_table *t = mem_zalloc(sizeof(*t));

    t->store = options->store;
    t->workers = options->workers;
    t->data_dir = mem_strdup(options->data_dir);
    mutex_init(&t->gone_mu);
    follower_opener_init(&t->opener, t, t->workers);
    for (unsigned i = 0; i < STRIPES; i++) {
        mutex_init(&t->stripes[i].mu);
        mutex_init(&t->stripes[i].opening);
    }
    return t;
}

static uint64_t hash_of(uint64_t topic_id, uint32_t index)
{
    uint64_t h = (topic_id * 0x9e3779b97f4a7c15u) ^ ((uint64_t)index * 0xc2b2ae3d27d4eb4fu);

    return h ^ (h >> 29);
}

static struct stripe *stripe_of(struct stream_table *t, uint64_t hash)
{
    return &t->stripes[hash & (STRIPES - 1)];
}

static struct stream **slot_of(struct stripe *st, uint64_t hash)
{
    return &st->buckets[(hash >> 6) & (st->bucket_count - 1)];
}

static void stripe_grow(struct stripe *st)
{
    uint32_t was = st->bucket_count;
    struct stream **old = st->buckets;

    st->bucket_count = was == 0 ? 8 : was * 2;
    st->buckets = mem_calloc(st->bucket_count, sizeof(*st->buckets));
    for (uint32_t i = 0; i < was; i++)
        for (struct stream *s = old[i], *next; s != NULL; s = next) {
            struct stream **slot = slot_of(st, hash_of(s->topic_id, s->index));

            next = s->next;
            s->next = *slot;
            *slot = s;
        }
    mem_free(old);
}

static struct stream *stripe_find(struct stripe *st, uint64_t hash, uint64_t topic_id, uint32_t index)
{
    if (st->count == 0)
        return NULL;
    for (struct stream *s = *slot_of(st, hash); s != NULL; s = s->next)
        if (s->topic_id == topic_id && s->index == index)
            return s;
    return NULL;
}

struct stream *stream_find(struct stream_table *t, uint64_t topic_id, uint32_t index)
{
    uint64_t hash = hash_of(topic_id, index);
    struct stripe *st = stripe_of(t, hash);
    struct stream *s;

    mutex_lock(&st->mu);
    s = stripe_find(st, hash, topic_id, index);
    if (s != NULL)
        stream_ref(s);
    mutex_unlock(&st->mu);
    return s;
}

/* A dying stream of the same directory, whatever its topic id: same topic name, same index. They are few, and
 * of any stripe. */
static bool directory_in_use(struct stream_table *t, const struct stream_place *place)
{
    bool found = false;

    for (unsigned i = 0; i < STRIPES && !found; i++) {
        struct stripe *st = &t->stripes[i];

        mutex_lock(&st->mu);
        for (struct stream *s = st->dying; s != NULL && !found; s = s->next)
            found = s->index == place->index && slice_eq(slice_str(s->topic), place->topic);
        mutex_unlock(&st->mu);
    }
    return found;
}

static void stream_destroy(struct stream *s)
{
    MAGIC_FINI(s, STREAM_MAGIC);
    producers_fini(&s->producers);
    buf_fini(&s->arrivals);
    buf_fini(&s->unsaved.bytes);
    txn_index_fini(&s->txns);
    mutex_fini(&s->save_mu);
    mutex_fini(&s->txn_mu);
    mutex_fini(&s->mu);
    mutex_fini(&s->wait_mu);
    mem_free(s->topic);
    engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, -(int64_t)sizeof(*s));
    mem_free(s);
}

void stream_notify(struct stream *s)
{
    mutex_lock(&s->wait_mu);
    LIST_FOREACH_SAFE (n, &s->waiters) {
        struct stream_waiter *w = LIST_ENTRY(n, struct stream_waiter, node);

        w->notify(w);
    }
    mutex_unlock(&s->wait_mu);
}

static void hw_moved(struct log_watch *w, struct log *l)
{
    (void)l;
    stream_notify(CONTAINER_OF(w, struct stream, hw_watch));
}

/* Its log goes on without it. */
static void let_go(struct stream *s)
{
    log_unset_hw_watch(s->log, &s->hw_watch);
    log_close(s->log);
    stream_destroy(s);
}

void stream_table_set_locator(struct stream_table *t, struct stream_location (*locate)(void *arg, const struct stream_place *place), void *arg)
{
    t->locate = locate;
    t->locate_arg = arg;
}

void stream_table_set_remote_tier(struct stream_table *t, struct remote_tier *tier)
{
    t->remote = tier;
}

struct remote_tier *stream_table_remote_tier(const struct stream_table *t)
{
    return t->remote;
}

static struct stream_location location_of(const struct stream_table *t, const struct stream_place *place)
{
    return t->locate != NULL ? t->locate(t->locate_arg, place) : (struct stream_location){place->partition, true};
}

static char *dir_of(const struct stream_table *t, const struct stream_place *place)
{
    return mem_printf("p-%04u/topic/%.*s-%u", location_of(t, place).directory, (int)place->topic.len,
                      (const char *)place->topic.data, place->index);
}

uint64_t stream_bytes(struct stream_table *t, const struct stream_place *place)
{
    struct stream *s = stream_find(t, place->topic_id, place->index);
    uint64_t bytes = 0;
    char *dir, *path;
    DIR *files;

    if (s != NULL) {
        bytes = log_bytes(s->log);
        stream_unref(s);
        return bytes;
    }
    dir = dir_of(t, place);
    path = mem_printf("%s/%s", t->data_dir, dir);
    files = opendir(path);
    for (struct dirent *e; files != NULL && (e = readdir(files)) != NULL;) {
        const char *dot = strrchr(e->d_name, '.');
        struct stat st;

        if (dot != NULL && strcmp(dot, ".log") == 0 && fstatat(dirfd(files), e->d_name, &st, 0) == 0)
            bytes += (uint64_t)st.st_size;
    }
    if (files != NULL)
        closedir(files);
    mem_free(path);
    mem_free(dir);
    return bytes;
}

static int open_log(struct stream_table *t, const struct stream_place *place, bool to_delete, struct log **ret)
{
    char *dir = dir_of(t, place);
    struct log_options lo = {
        .kind = LOG_TOPIC,
        .dir = dir,
        .log_id = place->topic_id << 20 | place->index,
        .segment_bytes = place->segment_bytes,
        .to_delete = to_delete,
    };
    int err;

    *ret = NULL;
    err = log_open(t->store, &lo, ret);
    mem_free(dir);
    return err;
}

void stream_table_set_classifier(struct stream_table *t, int (*judge)(void *arg, const struct stream_place *place), void *arg)
{
    t->judge = judge;
    t->judge_arg = arg;
}

static int make_stream(struct stream_table *t, const struct stream_place *place, bool load, struct stream **ret)
{
    struct stream *s = mem_zalloc(sizeof(*s));
    int err;

    MAGIC_INIT(s, STREAM_MAGIC);
    mutex_init(&s->mu);
    mutex_init(&s->save_mu);
    mutex_init(&s->txn_mu);
    mutex_init(&s->wait_mu);
    s->refs = 1;
    s->table = t;
    s->topic_id = place->topic_id;
    s->index = place->index;
    s->partition = place->partition;
    s->topic = mem_strdup_slice(place->topic);
    engine_usage_add(ENGINE_TOPICS, ENGINE_MEMORY, sizeof(*s));
    list_init(&s->waiters);
    err = t->judge == NULL ? 0 : t->judge(t->judge_arg, place);
    s->has_ids = err > 0;
    if (err >= 0)
        err = open_log(t, place, false, &s->log);
    if (err == 0)
        err = log_recover(s->log);
    if (err == 0 && load) {
        log_raise_epoch(s->log, place->epoch);
        err = stream_load_producers(s);
    }
    if (err != 0) {
        if (s->log != NULL)
            log_close(s->log);
        stream_destroy(s);
        return err;
    }
    s->hw_watch.changed = hw_moved;
    *ret = s;
    return 0;
}

static bool topic_is_gone(struct stream_table *t, uint64_t topic_id)
{
    bool gone = false;

    mutex_lock(&t->gone_mu);
    for (unsigned i = 0; i < GONE_MAX && !gone; i++)
        gone = t->gone[i] == topic_id;
    mutex_unlock(&t->gone_mu);
    return gone;
}

static void note_topic_gone(struct stream_table *t, uint64_t topic_id)
{
    if (topic_is_gone(t, topic_id))
        return;
    mutex_lock(&t->gone_mu);
    t->gone[t->gone_next++ % GONE_MAX] = topic_id;
    mutex_unlock(&t->gone_mu);
}

void stream_table_reuse_id(struct stream_table *t, uint64_t topic_id)
{
    mutex_lock(&t->gone_mu);
    for (unsigned i = 0; i < GONE_MAX; i++)
        if (t->gone[i] == topic_id)
            t->gone[i] = 0;
    mutex_unlock(&t->gone_mu);
}

/* Puts a stream that was read into the table, unless the partition's role changed meanwhile: what was read may not be so any more. */
static bool publish(struct stream_table *t, struct stripe *st, uint64_t hash, struct stream *s, uint32_t closings)
{
    struct stream **slot;
    bool current;

    mutex_lock(&st->mu);
    current = t->closings == closings;
    if (current) {
        if (st->count >= st->bucket_count)
            stripe_grow(st);
        slot = slot_of(st, hash);
        s->next = *slot;
        *slot = s;
        st->count++;
        stream_ref(s); /* the table's */
        log_set_hw_watch(s->log, &s->hw_watch);
    }
    mutex_unlock(&st->mu);
    return current;
}

int stream_open(struct stream_table *t, const struct stream_place *place, struct stream **ret)
{
    uint64_t hash = hash_of(place->topic_id, place->index);
    struct stripe *st = stripe_of(t, hash);
    struct stream *s;
    int err = 0;

    mutex_lock(&st->opening);
    s = stream_find(t, place->topic_id, place->index);
    while (s == NULL && err == 0) {
        uint32_t closings = t->closings;

        if (topic_is_gone(t, place->topic_id))
            err = ERR_NOT_FOUND;
        else if (directory_in_use(t, place) || !location_of(t, place).may_open)
            err = ERR_BUSY;
        else
            err = make_stream(t, place, true, &s);
        if (err == 0 && !publish(t, st, hash, s, closings)) {
            let_go(s);
            s = NULL;
        }
    }
    mutex_unlock(&st->opening);
    if (err == 0)
        *ret = s;
    return err;
}

/* Under `opening`. A leader's streams are left to stream_open. */
static bool needs_following(struct stream_table *t, const struct stream_place *place)
{
    struct stream *s = stream_find(t, place->topic_id, place->index);

    stream_unref(s);
    return s == NULL && !stream_table_admits(t, place->partition) && !stream_table_is_stopping(t) &&
           !topic_is_gone(t, place->topic_id) && !directory_in_use(t, place) && location_of(t, place).may_open;
}

int stream_open_followed(struct stream_table *t, const struct stream_place *place)
{
    uint64_t hash = hash_of(place->topic_id, place->index);
    struct stripe *st = stripe_of(t, hash);
    struct stream *s = NULL;
    bool published = false;
    int err = 0;

    mutex_lock(&st->opening);
    if (needs_following(t, place))
        err = make_stream(t, place, false, &s);
    mutex_unlock(&st->opening);
    if (s == NULL)
        return err;
    s->followed = true;
    err = stream_load_producers(s);
    mutex_lock(&st->opening);
    for (uint32_t closings = t->closings; err == 0 && !published && needs_following(t, place); closings = t->closings) {
        err = stream_read_new_batches(s);
        published = err == 0 && publish(t, st, hash, s, closings);
    }
    mutex_unlock(&st->opening);
    if (published)
        stream_unref(s);
    else
        let_go(s);
    return err;
}

struct follower_opener *stream_table_opener(struct stream_table *t)
{
    return &t->opener;
}

bool stream_table_is_stopping(const struct stream_table *t)
{
    return atomic_load(&t->shut_for_good);
}

int stream_open_log(struct stream_table *t, const struct stream_place *place, struct log **ret)
{
    struct stripe *st = stripe_of(t, hash_of(place->topic_id, place->index));
    struct log *l = NULL;
    int err;

    mutex_lock(&st->opening);
    if (topic_is_gone(t, place->topic_id))
        err = ERR_NOT_FOUND;
    else
        err = directory_in_use(t, place) ? ERR_BUSY : open_log(t, place, false, &l);
    mutex_unlock(&st->opening);
    if (err == 0)
        *ret = l;
    else if (l != NULL)
        log_close(l);
    return err;
}

struct stream_place stream_place(const struct stream *s)
{
    return (struct stream_place){.topic_id = s->topic_id,
                                 .topic = slice_str(s->topic),
                                 .index = s->index,
                                 .partition = s->partition};
}

void stream_set_segment_bytes(struct stream *s, uint64_t bytes)
{
    log_set_segment_bytes(s->log, bytes);
}

void stream_ref(struct stream *s)
{
    MAGIC_CHECK(s, STREAM_MAGIC);
    atomic_fetch_add_explicit(&s->refs, 1, memory_order_relaxed);
}

void stream_unref(struct stream *s)
{
    struct stripe *st;

    if (s == NULL)
        return;
    MAGIC_CHECK(s, STREAM_MAGIC);
    if (atomic_fetch_sub_explicit(&s->refs, 1, memory_order_acq_rel) != 1)
        return;
    /* Only a stream that left the table gets here. A deleted one's directory goes before the name is free again. */
    CHECK((s->deleted || s->closed) && list_empty(&s->waiters));
    if (!s->deleted) {
        let_go(s);
        return;
    }
    log_unset_hw_watch(s->log, &s->hw_watch);
    st = stripe_of(s->table, hash_of(s->topic_id, s->index));
    log_delete(s->log);
    mutex_lock(&st->mu);
    for (struct stream **at = &st->dying; *at != NULL; at = &(*at)->next)
        if (*at == s) {
            *at = s->next;
            break;
        }
    mutex_unlock(&st->mu);
    stream_destroy(s);
}

/* Takes an open stream out of the table; its directory goes with the last reference. A concurrent
 * close_streams may have taken it out already, together with the table's reference. */
static void bury(struct stripe *st, uint64_t hash, struct stream *s)
{
    bool in_table = false;

    mutex_lock(&st->mu);
    for (struct stream **at = slot_of(st, hash); *at != NULL; at = &(*at)->next)
        if (*at == s) {
            *at = s->next;
            st->count--;
            in_table = true;
            break;
        }
    s->next = st->dying;
    st->dying = s;
    mutex_unlock(&st->mu);
    mutex_lock(&s->mu);
    s->deleted = true;
    mutex_unlock(&s->mu);
    stream_notify(s);
    if (in_table)
        stream_unref(s); /* the table's */
}

typedef bool stream_selector(const struct stream *s, uint32_t partition);

/* Takes the selected streams out of one stripe; their references pass to `ret`. */
static uint32_t take_out(struct stripe *st, uint32_t partition, stream_selector *selects, struct stream ***ret)
{
    struct stream **all;
    uint32_t n = 0;

    mutex_lock(&st->mu);
    all = mem_calloc(st->count + 1, sizeof(*all));
    for (uint32_t b = 0; b < st->bucket_count; b++)
        for (struct stream **at = &st->buckets[b]; *at != NULL;) {
            struct stream *s = *at;

            if (!selects(s, partition)) {
                at = &s->next;
                continue;
            }
            *at = s->next;
            st->count--;
            all[n++] = s;
        }
    mutex_unlock(&st->mu);
    *ret = all;
    return n;
}

bool stream_table_admits(const struct stream_table *t, uint32_t partition)
{
    return !(atomic_load(&t->shut[partition / 64]) >> partition % 64 & 1) && !atomic_load(&t->shut_for_good);
}

void stream_table_admit_none(struct stream_table *t)
{
    atomic_store(&t->shut_for_good, true);
}

static void wait_for_append(struct stream *s, void *arg)
{
    if (s->partition != *(const uint32_t *)arg)
        return;
    mutex_lock(&s->mu);
    mutex_unlock(&s->mu);
}

/* A stream that is put into the table behind the walk takes its stripe's mutex after it, and sees the bit. */
void stream_table_admit(struct stream_table *t, uint32_t partition, bool appends)
{
    uint64_t bit = (uint64_t)1 << partition % 64;

    CHECK(partition < PARTITIONS_MAX);
    if (appends) {
        atomic_fetch_and(&t->shut[partition / 64], ~bit);
        return;
    }
    if (!(atomic_fetch_or(&t->shut[partition / 64], bit) & bit))
        stream_table_each(t, wait_for_append, &partition);
}

static void close_streams(struct stream_table *t, uint32_t partition, stream_selector *selects)
{
    follower_opener_retry_failed(&t->opener);
    atomic_fetch_add(&t->closings, 1);
    for (unsigned i = 0; i < STRIPES; i++) {
        struct stream **all;
        uint32_t n = take_out(&t->stripes[i], partition, selects, &all);

        for (uint32_t k = 0; k < n; k++) {
            struct stream *s = all[k];

            mutex_lock(&s->mu); /* an append is over, or finds it closed */
            s->closed = true;
            mutex_unlock(&s->mu);
            log_fail_commits(s->log, ERR_NOT_LEADER); /* the replication may not know this log yet */
            stream_notify(s);
            stream_unref(s);
        }
        mem_free(all);
    }
}

static bool is_in(const struct stream *s, uint32_t partition)
{
    return s->partition == partition;
}

static bool is_unpromoted_in(const struct stream *s, uint32_t partition)
{
    return s->partition == partition && !s->promoted;
}

static bool has_moved(const struct stream *s, uint32_t any)
{
    struct stream_place place = stream_place(s);

    (void)any;
    return !location_of(s->table, &place).may_open;
}

void stream_table_close_moved(struct stream_table *t)
{
    close_streams(t, 0, has_moved);
}

void stream_table_close_partition(struct stream_table *t, uint32_t partition)
{
    close_streams(t, partition, is_in);
}

void stream_table_close_unpromoted(struct stream_table *t, uint32_t partition)
{
    close_streams(t, partition, is_unpromoted_in);
}

void stream_delete(struct stream_table *t, const struct stream_place *place)
{
    uint64_t hash = hash_of(place->topic_id, place->index);
    struct stripe *st = stripe_of(t, hash);
    struct stream *s;
    struct log *l;

    note_topic_gone(t, place->topic_id);
    mutex_lock(&st->opening); /* nobody opens it meanwhile, nor after: the id is noted */
    s = stream_find(t, place->topic_id, place->index);
    if (s != NULL) {
        bury(st, hash, s);
    } else if (!directory_in_use(t, place)) {
        (void)open_log(t, place, true, &l); /* a damaged log can be deleted as well */
        if (l != NULL)
            log_delete(l);
    }
    mutex_unlock(&st->opening);
    stream_unref(s);
}

void stream_table_each(struct stream_table *t, void (*fn)(struct stream *s, void *arg), void *arg)
{
    for (unsigned i = 0; i < STRIPES; i++) {
        struct stripe *st = &t->stripes[i];
        struct stream **all;
        uint32_t n = 0;

        mutex_lock(&st->mu);
        all = mem_calloc(st->count + 1, sizeof(*all));
        for (uint32_t b = 0; b < st->bucket_count; b++)
            for (struct stream *s = st->buckets[b]; s != NULL; s = s->next) {
                stream_ref(s);
                all[n++] = s;
            }
        mutex_unlock(&st->mu);
        for (uint32_t k = 0; k < n; k++) {
            fn(all[k], arg);
            stream_unref(all[k]);
        }
        mem_free(all);
    }
}

uint64_t stream_table_count(struct stream_table *t)
{
    uint64_t n = 0;

    for (unsigned i = 0; i < STRIPES; i++) {
        mutex_lock(&t->stripes[i].mu);
        n += t->stripes[i].count;
        mutex_unlock(&t->stripes[i].mu);
    }
    return n;
}

void stream_table_free(struct stream_table *t)
{
    if (t == NULL)
        return;
    for (unsigned i = 0; i < STRIPES; i++) {
        struct stripe *st = &t->stripes[i];

        CHECK(st->dying == NULL);
        for (uint32_t b = 0; b < st->bucket_count; b++)
            for (struct stream *s = st->buckets[b], *next; s != NULL; s = next) {
                next = s->next;
                CHECK(s->refs == 1 && list_empty(&s->waiters));
                if (!s->followed || stream_snapshot_is_due(s)) /* thousands of fsyncs would delay the stop */
                    (void)stream_save_producers(s); /* without it the next start reads the headers */
                let_go(s);
            }
        mem_free(st->buckets);
        mutex_fini(&st->mu);
        mutex_fini(&st->opening);
    }
    mutex_fini(&t->gone_mu);
    follower_opener_fini(&t->opener);
    mem_free(t->data_dir);
    mem_free(t);
}

/* ---- one stream --------------------------------------------------------------------------------------- */

struct slice stream_topic(const struct stream *s)
{
    return slice_str(s->topic);
}
uint32_t stream_partition(const struct stream *s)
{
    return s->partition;
}
struct log *stream_log(const struct stream *s)
{
    return s->log;
}
bool stream_is_deleted(const struct stream *s)
{
    return s->deleted;
}
bool stream_is_closed(const struct stream *s)
{
    return s->closed;
}
int64_t stream_high_watermark(const struct stream *s)
{
    return log_hw(s->log);
}
void stream_wait(struct stream *s, struct stream_waiter *w)
{
    CHECK(w->stream == NULL);
    stream_ref(s);
    w->stream = s;
    mutex_lock(&s->wait_mu);
    list_push_back(&s->waiters, &w->node);
    mutex_unlock(&s->wait_mu);
}

void stream_unwait(struct stream_waiter *w)
{
    struct stream *s = w->stream;

    if (s == NULL)
        return;
    mutex_lock(&s->wait_mu);
    list_remove(&w->node);
    mutex_unlock(&s->wait_mu);
    w->stream = NULL;
    stream_unref(s);
}

uint32_t stream_table_level(const struct stream_table *t)
{
    return log_store_level(t->store);
}

const char *stream_table_data_dir(const struct stream_table *t)
{
    return t->data_dir;
}

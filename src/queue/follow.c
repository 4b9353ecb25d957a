/* What a follower keeps of a queue: exactly what a checkpoint holds (live offsets, the last reservation, the numbers of forwarding nodes), replayed from the log as it comes. Nothing is ready, delivered or
 * counted here: that is the leader's.
 *
 * Replayed is only what lies below the high watermark, so a cut that follows an election takes nothing of it away; who cuts below all the same lets go of it and of the checkpoints (queue_unfollow,
 * queue_checkpoint_cut). A checkpoint is encoded at S <= HW and written when the log is durable up to there (rule 7): what a power cut may take is not in one, or its offsets would be taken for others' later. It is written without
 * syncing, as at a clean stop: nothing is dropped on its strength. When a segment can go or be compacted, the checkpoint that says so is synced first.
 *
 * A queue that this node comes to lead opens with what is kept here and replays only what arrived since the last call: a mebibyte, not a backlog. */
#include "queue/internal.h"
#include "queue/replica_size.h"

#define SLICE_BYTES (1u << 20)

struct queue_frozen {
    struct buf bytes;
    int64_t end;
    int64_t *dead; /* bases of segments that nothing was live in at `end` */
    size_t dead_count;
    bool sparse;
    bool durable;
};

void queue_frozen_free(struct queue_frozen *f)
{
    if (f == NULL)
        return;
    buf_fini(&f->bytes);
    mem_free(f->dead);
    mem_free(f);
}

/* Under follow_mutex. */
static struct queue *find(struct queue_table *t, uint64_t id)
{
    LIST_FOREACH (n, &t->followed) {
        struct queue *q = LIST_ENTRY(n, struct queue, follow_node);

        if (q->spec.id == id)
            return q;
    }
    return NULL;
}

struct queue *queue_followed_take(struct queue_table *t, uint64_t id)
{
    struct queue *q;

    mutex_lock(&t->follow_mutex);
    q = find(t, id);
    if (q != NULL)
        list_remove(&q->follow_node);
    mutex_unlock(&t->follow_mutex);
    return q;
}

static void keep(struct queue *q)
{
    q->log = NULL; /* borrowed for a call */
    mutex_lock(&q->table->follow_mutex);
    list_push_back(&q->table->followed, &q->follow_node);
    mutex_unlock(&q->table->follow_mutex);
}

void queue_await_writers(struct queue_table *t)
{
    mutex_lock(&t->files_mutex);
    mutex_unlock(&t->files_mutex);
}

void queue_unfollow(struct queue_table *t, uint64_t id)
{
    struct queue *q;

    for (;;) {
        mutex_lock(&t->follow_mutex);
        q = id != 0 ? find(t, id) : list_empty(&t->followed) ? NULL : LIST_ENTRY(t->followed.next, struct queue, follow_node);
        if (q != NULL)
            list_remove(&q->follow_node);
        mutex_unlock(&t->follow_mutex);
        if (q == NULL)
            return;
        queue_free(q);
    }
}

/* May set *ret also on failure, as log_open does. */
static int open_log(const struct queue_table *t, uint64_t id, struct log **ret)
{
    char dir[64];
    struct log_options lo = {.dir = dir, .kind = LOG_QUEUE, .log_id = id, .segment_bytes = t->options.segment_bytes};

    queue_dir(t, id, dir, sizeof(dir));
    return log_open(t->options.store, &lo, ret);
}

bool queue_is_committed(const struct queue_table *t, uint64_t id, int32_t epoch, int64_t end)
{
    struct log *l = NULL;
    int32_t known;
    int64_t epoch_end;
    bool is;

    /* A leader that was deposed has its records cut where its successor's epoch begins; before that they lie above the high watermark. */
    is = open_log(t, id, &l) == 0 && end <= log_hw(l) && log_epoch_end(l, epoch, &known, &epoch_end) == 0 && known == epoch && end <= epoch_end;
    if (l != NULL)
        log_close(l);
    return is;
}

static struct queue *followed_new(struct queue_table *t, uint64_t id, struct log *log)
{
    struct queue_spec spec;
    struct queue *q;

    queue_spec_init(&spec, id);
    spec.durable = true;
    q = queue_new(t, &spec);
    q->apart = q->followed = q->just_loaded = true;
    q->log = log;
    return q;
}

static int begin(struct queue_table *t, uint64_t id, struct log *log, struct queue **ret)
{
    struct queue *q = followed_new(t, id, log);
    bool found;
    int err = queue_load_state(q, &found);

    q->bytes_inexact = true; /* replaying does not count them, and its checkpoints must not say so */
    if (err != 0)
        queue_free(q);
    else
        *ret = q;
    return err;
}

static void freeze(struct queue *q, bool durable)
{
    struct queue_frozen *f = mem_zalloc(sizeof(*f));

    queue_frozen_free(q->frozen); /* one that waits in vain while a synced one is wanted */
    q->frozen = f;
    f->end = q->acks.end;
    f->dead = queue_checkpoint_dead(q, &f->dead_count);
    f->sparse = queue_is_sparse(q);
    f->durable = durable || f->dead_count != 0 || f->sparse;
    queue_checkpoint_encode(q, &f->bytes);
    q->bytes_since = q->settled_since = 0;
}

static bool is_due(const struct queue *q)
{
    uint64_t limit = q->table->options.checkpoint_bytes;

    return q->bytes_since >= limit || queue_has_settled(q, limit);
}

static int write_checkpoint(struct queue *q, bool durable, struct queue_followed *ret)
{
    struct queue_frozen *f = q->frozen;
    int err;

    if (q->just_loaded && q->acks.end <= log_hw(q->log)) { /* after a start, or from its leader */
        q->just_loaded = false;
        durable |= queue_is_sparse(q);
    }
    if (f == NULL || (durable && !f->durable)) {
        /* An empty log has no directory; a checkpoint of a leader may lie ahead of this log for a while. */
        if (q->acks.end == 0 || q->acks.end > log_hw(q->log) || (!durable && !is_due(q)))
            return 0;
        freeze(q, durable);
        f = q->frozen;
    }
    if (log_durable(q->log) < f->end) {
        ret->waits = true;
        return 0;
    }
    err = queue_checkpoint_put(q, buf_slice(&f->bytes), f->end, f->durable);
    if (err != 0)
        return err;
    if (f->durable) {
        ret->covers = f->end;
        for (size_t i = 0; i < f->dead_count; i++)
            ret->dropped += log_drop_segment(q->log, f->dead[i]) == 0;
    }
    if (f->sparse)
        queue_compact_later(q);
    queue_frozen_free(f);
    q->frozen = NULL;
    ret->waits = is_due(q); /* by what came while this one waited */
    return 0;
}

int queue_follow(struct queue_table *t, uint64_t id, struct log *log, bool durable, struct queue_followed *ret)
{
    struct queue *q = queue_followed_take(t, id);
    bool active;
    int err = 0;

    queue_await_writers(t);
    *ret = (struct queue_followed){.covers = -1};
    if (q == NULL)
        err = begin(t, id, log, &q);
    if (err != 0)
        return err;
    q->log = log;
    queue_follow_start(q);
    active = q->acks.end < log_hw(log) || q->frozen != NULL;
    if (q->acks.end < log_hw(log))
        err = queue_replay(q, log_hw(log), SLICE_BYTES, &ret->more);
    if (!active && queue_may_shrink(q))
        durable |= queue_is_sparse(q);
    ret->end = q->acks.end;
    if (err == 0)
        err = write_checkpoint(q, durable && !ret->more, ret);
    ret->waits |= active && queue_may_shrink(q); /* it may be idle by the next call */
    if (err == 0)
        keep(q);
    else
        queue_free(q);
    return err;
}

/* ---- replica_size.h ---- */

/* Copies the followed state, or else loads the durable checkpoint. Unlike queue_load_state, it changes no file. */
static int copy_state(struct queue *copy)
{
    struct buf bytes = {0};
    struct queue *q;
    int err;

    mutex_lock(&copy->table->follow_mutex);
    q = find(copy->table, copy->spec.id);
    if (q != NULL)
        queue_checkpoint_encode(q, &bytes);
    mutex_unlock(&copy->table->follow_mutex);
    ackmap_init(&copy->acks, log_start(copy->log));
    err = bytes.len != 0 ? queue_checkpoint_decode(copy, buf_slice(&bytes)) : queue_checkpoint_load_durable(copy);
    buf_fini(&bytes);
    return err == ERR_NOT_FOUND ? 0 : err;
}

static int count_live(struct queue_table *t, uint64_t id, struct log *log, uint64_t *ret)
{
    struct queue *copy = followed_new(t, id, log);
    bool more = false;
    int err = copy_state(copy);

    if (err == 0)
        queue_follow_start(copy);
    if (err == 0 && copy->acks.end < log_hw(log))
        err = queue_replay(copy, log_hw(log), 4 * SLICE_BYTES, &more);
    if (err == 0 && !more)
        *ret = copy->acks.live;
    queue_free(copy);
    return more ? ERR_AGAIN : err;
}

int queue_replica_messages(struct queue_table *t, uint64_t id, uint64_t *ret)
{
    struct log *log = NULL;
    int err = open_log(t, id, &log);

    if (err == 0)
        err = count_live(t, id, log, ret);
    if (log != NULL)
        log_close(log);
    return err;
}

uint64_t queue_replica_bytes(const struct queue_table *t, uint64_t id)
{
    struct log *log = NULL;
    uint64_t bytes = open_log(t, id, &log) == 0 ? log_bytes(log) : 0;

    if (log != NULL)
        log_close(log);
    return bytes;
}

/* KEYS and SCAN.
 *
 * KEYS answers with the whole database, and neither its partitions nor the other clients of its worker wait for it: it goes in
 * slices of at most 200 us and 2,048 keys, one a turn, each with a lock hold of its own. What one slice answers is answered at once; else the
 * session is blocked and a job, owned by the session, goes on by mail to its own worker. Each key that is there throughout comes once, and none
 * twice (kv_walk_keys); what comes or goes meanwhile may be there or not. Inside EXEC, whose partitions are held anyway, it is one piece.
 *
 * A job is in one of three places: on the stack, in its worker's mailbox (`posted`), or in a partition's parking (`parked`). A session that
 * goes takes it out of the parking, or leaves it to the mail that is on the way. */
#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/slots.h"
#include "partition/slot_split.h"
#include "partition/standby.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keys.h"
#include "protocols/resp/leader_query.h"
#include "protocols/resp/remote_scan.h"
#include "protocols/resp/scan_tracker.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/replica_address.h"
#include "protocols/resp/slow_command.h"
#include "protocols/resp/slowlog.h"
#include "protocols/resp/swapdb.h"

enum { SLICE_US = 200, SLICE_KEYS = 2048, STEP_KEYS = 64, COPY_MAX = 16384, PIECE_BYTES = 256 << 10 };
enum { SCAN_COUNT_MAX = 100000 }; /* COUNT is a hint, and a call runs on the worker */

struct keys_walk {
    const struct session *s; /* borrowed */
    struct reply *r;
    struct slice pattern; /* NULL data: all */
    enum kv_type type;    /* KV_NONE: all */
    bool no_type;         /* TYPE named none there is */
    uint64_t replied, visited;
    const struct partition *partition; /* NULL: another node lists the keys */
    bool *listed; /* owned, by slot: its keys are in the reply; NULL until slots move during a KEYS */
};

static void keys_visit(struct slice key, enum kv_type type, void *arg)
{
    struct keys_walk *walk = arg;

    walk->visited++;
    if ((walk->partition != NULL && partition_key_is_foreign(walk->partition, key)) || (walk->listed != NULL && walk->listed[placement_slot(key)]))
        return;
    if (walk->no_type || (walk->type != KV_NONE && walk->type != type))
        return;
    if (walk->pattern.data != NULL && !slice_glob(walk->pattern, key, false))
        return;
    if (walk->s->acl != NULL && !acl_shows_key(walk->s, session_database(walk->s), key))
        return;
    reply_bulk(walk->r, key);
    walk->replied++;
}

static struct slice pattern_of(struct slice s)
{
    return s.len == 1 && s.data[0] == '*' ? SLICE_NONE : s;
}

/* ---- KEYS ---- */

struct keys_job {
    bool follows_swaps; /* `db` is an original number of resp_front.swaps */
    struct mail mail;
    struct partition_park park;
    struct resp_worker *w;
    struct session *s; /* NULL: it has gone */
    bool posted;
    bool silent;       /* CLIENT REPLY OFF or SKIP */
    uint32_t db;
    uint32_t index;    /* the partition to go on with */
    struct kv_walk at; /* where in it */
    size_t mark;       /* of `out`, where this partition's keys begin */
    uint64_t mark_replied;
    struct buf *full;  /* owned array: the keys, encoded, in pieces; one buffer for all would be copied whole as it grows */
    uint32_t full_count;
    struct buf out;    /* the last piece */
    struct reply r;    /* into `out` */
    struct keys_walk walk;
    uint64_t us;       /* all slices */
    int error;
    uint32_t master; /* at the replica address: whose keys it lists */
    uint32_t slot_version, partitions; /* when the walk of this partition began */
    struct keys_end *ends; /* owned, one a partition; NULL when replies wait for nothing */
    uint8_t pattern[];
};

/* What the reply tells of one partition is in its log up to here. */
struct keys_end {
    struct log *log;
    int64_t end;
};

static void job_free(struct keys_job *j)
{
    for (uint32_t i = 0; i < j->full_count; i++)
        buf_fini(&j->full[i]);
    mem_free(j->full);
    buf_fini(&j->out);
    mem_free(j->ends);
    mem_free(j->walk.listed);
    mem_free(j);
}

/* Forgets what was gathered in the partition it is in. */
static void forget_partition(struct keys_job *j)
{
    j->out.len = j->mark;
    j->walk.replied = j->mark_replied;
}

static void next_partition(struct keys_job *j)
{
    if (j->out.len >= PIECE_BYTES) {
        if ((j->full_count & (j->full_count - 1)) == 0)
            j->full = mem_realloc(j->full, sizeof(j->full[0]) * MAX_OF(2 * j->full_count, 1u));
        j->full[j->full_count++] = j->out;
        j->out = (struct buf){0};
    }
    j->index++;
    j->at = (struct kv_walk){0};
    j->mark = j->out.len;
    j->mark_replied = j->walk.replied;
}

/* Keys only move to later partitions, where they would be listed again. So the first split restarts the whole walk,
 * which then tracks the listed slots. Further splits restart only the current partition. */
static void follow_slots(struct keys_job *j)
{
    const struct partitions *ps = j->w->front->o.partitions;
    uint32_t before = j->partitions;

    j->slot_version = partitions_slot_version(ps);
    j->partitions = MAX_OF(partitions_key_count(ps), before);
    if (j->ends != NULL) {
        j->ends = mem_realloc(j->ends, j->partitions * sizeof(j->ends[0]));
        memset(j->ends + before, 0, (j->partitions - before) * sizeof(j->ends[0]));
    }
    if (j->walk.listed == NULL) {
        j->walk.listed = mem_calloc(SLOT_COUNT, sizeof(j->walk.listed[0]));
        while (j->full_count != 0)
            buf_fini(&j->full[--j->full_count]);
        j->index = 0;
        j->mark = j->mark_replied = 0;
    }
    j->at = (struct kv_walk){0};
    forget_partition(j);
}

static void mark_listed(struct keys_job *j)
{
    for (uint32_t slot = 0; j->walk.listed != NULL && slot < SLOT_COUNT; slot++)
        j->walk.listed[slot] |= partitions_index_of_slot(j->w->front->o.partitions, slot) == j->index;
}

/* Walks on in one partition. 0, ERR_MORE when the slice is over, ERR_PARKED, or why it cannot go on. */
static int walk_partition(struct keys_job *j, uint64_t until_us, uint64_t visited_max)
{
    struct partition *p = partitions_get(j->w->front->o.partitions, j->index);
    enum kv_walk_step step = KV_WALK_MORE;
    struct partition_guard g;
    int err = partition_enter_for_read(p, j->db, &j->park, &g);

    if (err == ERR_NOT_LEADER && (primary_is_follower(j->w->front) || at_replica_address(j->s)))
        err = partition_enter_stale(p, j->db, &j->park, &g);
    if (err != 0)
        return err;
    if (j->slot_version != partitions_slot_version(j->w->front->o.partitions)) {
        (void)partition_leave(&g);
        follow_slots(j);
        return ERR_MORE;
    }
    if (!j->follows_swaps)
        j->db = permutation_original(&j->w->front->swaps, j->db);
    j->follows_swaps = true;
    g.kv.db = permutation_current(&j->w->front->swaps, j->db);
    j->walk.partition = p;
    while (step != KV_WALK_END && clock_mono_us() < until_us && j->walk.visited < visited_max) {
        step = kv_walk_keys(&g.kv, &j->at, STEP_KEYS, keys_visit, &j->walk);
        if (step == KV_WALK_RESTARTED)
            forget_partition(j);
    }
    if (step == KV_WALK_END)
        mark_listed(j);
    err = partition_leave(&g);
    if (err != 0)
        return err;
    if (j->ends != NULL)
        j->ends[j->index] = (struct keys_end){g.main, partition_guard_end(&g)};
    return step == KV_WALK_END ? 0 : ERR_MORE;
}

/* After ERR_NOT_LEADER. A standby's leader and a replica address get that error too, while their copy cannot be read. */
static bool is_listed_elsewhere(const struct session *s, uint32_t index)
{
    const struct resp_front *f = s->w->front;

    return cluster_has_slots(f) &&
           !((partitions_are_standby(f->o.partitions) || at_replica_address(s)) && cluster_session_covers(s, index));
}

/* One slice. 0: all is gathered, or j->error set. ERR_MORE, ERR_PARKED: not yet. */
static int walk_slice(struct keys_job *j)
{
    struct resp_front *f = j->w->front;
    uint64_t began = clock_mono_us(), visited_max = j->walk.visited + SLICE_KEYS;
    int err = 0;

    while (err == 0 && j->index < j->partitions) {
        /* In a cluster each node answers for what it leads; clients ask them all. */
        err = cluster_on(f) && !cluster_session_covers(j->s, j->index)
                  ? ERR_NOT_LEADER
                  : walk_partition(j, began + SLICE_US, visited_max);
        if (err == ERR_NOT_LEADER && is_listed_elsewhere(j->s, j->index)) {
            forget_partition(j);
            err = 0;
        }
        if (at_replica_address(j->s) && (j->master == 0 || j->master != replica_own_master(j->s)) && err != ERR_PARKED)
            err = ERR_NOT_LEADER;
        if (err == 0)
            next_partition(j);
    }
    j->us += clock_mono_us() - began;
    if (err == ERR_MORE || err == ERR_PARKED)
        return err;
    j->error = err;
    return 0;
}

static void note_ends(struct keys_job *j)
{
    for (uint32_t i = 0; i < j->partitions; i++)
        if (j->ends[i].log != NULL)
            hold_note(j->w, j->ends[i].log, j->ends[i].end, false);
}

static void free_bytes(void *data)
{
    mem_free(data);
}

static void write_piece(struct conn *c, struct buf *piece)
{
    if (piece->len > COPY_MAX) {
        conn_write_ref(c, piece->data, piece->len, free_bytes, piece->data);
        *piece = (struct buf){0};
    } else {
        buf_put(conn_out(c), piece->data, piece->len);
    }
}

static void answer(struct exec *x, struct keys_job *j)
{
    if (j->error != 0) {
        if (cluster_on(x->w->front))
            cluster_refuse(x, x->slot, j->error, false);
        else
            reply_err(&x->r, j->error);
        return;
    }
    if (j->ends != NULL && x->w->hold != NULL)
        note_ends(j);
    reply_array(&x->r, j->walk.replied);
    for (uint32_t i = 0; i < j->full_count; i++)
        write_piece(x->s->c, &j->full[i]);
    write_piece(x->s->c, &j->out);
}

/* The reply of a blocked session. */
static void answer_later(struct keys_job *j)
{
    struct slice argv[2] = {slice_str("KEYS"), j->walk.pattern.data == NULL ? slice_str("*") : j->walk.pattern};
    struct session *s = j->s;
    struct exec x = {
        .s = s, .w = j->w, .cmd = &command_table[COMMAND_KEYS], .argv = argv, .argc = 2, .slot = CLUSTER_NO_SLOT};

    if (j->us >= __atomic_load_n(&j->w->front->slow_us, __ATOMIC_RELAXED))
        slowlog_add(&x, j->us);
    if (j->silent)
        return;
    if (j->ends != NULL && hold_wanted(j->w->front))
        hold_begin(s);
    x.r = session_reply(s);
    answer(&x, j);
    if (j->w->hold != NULL)
        hold_arm(j->w);
}

static void go_on(struct keys_job *j)
{
    int err;

    if (conn_closing(j->s->c)) { /* nobody reads the reply */
        j->s->keys = NULL;
        job_free(j);
        return;
    }
    err = walk_slice(j);
    if (err == ERR_PARKED)
        return;
    if (err == ERR_MORE) {
        j->posted = true;
        worker_post(j->w->worker, &j->mail);
        return;
    }
    j->s->keys = NULL;
    answer_later(j);
    session_unblock(j->s);
    job_free(j);
}

static void keys_mail(struct worker *worker, struct mail *m)
{
    struct keys_job *j = CONTAINER_OF(m, struct keys_job, mail);

    (void)worker;
    j->posted = false;
    if (j->s == NULL)
        job_free(j);
    else
        go_on(j);
}

static void keys_retry(struct worker *worker, struct partition_park *park)
{
    (void)worker;
    go_on(CONTAINER_OF(park, struct keys_job, park));
}

void keys_abandon(struct session *s)
{
    struct keys_job *j = s->keys;

    if (j == NULL)
        return;
    s->keys = NULL;
    j->s = NULL;
    partition_park_cancel(&j->park);
    if (!j->posted)
        job_free(j);
}

static struct keys_job *job_new(struct exec *x)
{
    struct slice pattern = x->argv[1];
    struct keys_job *j = mem_zalloc(sizeof(*j) + pattern.len);

    j->mail.deliver = keys_mail;
    j->park.worker = x->w->worker;
    j->park.retry = keys_retry;
    j->w = x->w;
    j->s = x->s;
    j->silent = x->s->reply_off || x->s->reply_skip;
    j->db = x->s->db;
    if (pattern.len != 0)
        memcpy(j->pattern, pattern.data, pattern.len);
    j->r = (struct reply){.out = &j->out, .proto = x->r.proto};
    j->walk = (struct keys_walk){.s = x->s, .r = &j->r, .pattern = pattern_of(slice_of(j->pattern, pattern.len))};
    j->slot_version = partitions_slot_version(x->w->front->o.partitions);
    j->partitions = partitions_key_count(x->w->front->o.partitions);
    if (hold_wanted(x->w->front))
        j->ends = mem_calloc(j->partitions, sizeof(j->ends[0]));
    return j;
}

static bool keys_of_partition(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    uint64_t cursor = 0;

    ((struct keys_walk *)arg)->partition = partitions_get(x->w->front->o.partitions, index);
    do {
        cursor = kv_scan(kv, cursor, 1024, keys_visit, arg);
    } while (cursor != 0);
    return true;
}

/* Nothing changes and nobody else enters meanwhile. */
static void keys_in_exec(struct exec *x)
{
    struct keys_walk walk = {.s = x->s, .r = &x->r, .pattern = pattern_of(x->argv[1])};
    uint64_t keys = 0;
    size_t at;

    for (uint32_t i = 0; i < x->guards_count; i++)
        keys += kv_db_size(x->guards[i].kv.kv, x->s->db);
    if (x->s->acl == NULL && slow_command_defers(x, keys * 2 * WORK_PER_VISIT)) /* the rules belong to the worker */
        return;
    at = reply_deferred_begin(&x->r);
    if (exec_each_partition(x, 0, keys_of_partition, &walk))
        reply_deferred_array(&x->r, at, walk.replied);
}

void cmd_keys(struct exec *x)
{
    struct keys_job *j;
    int err;

    if (x->in_exec) {
        keys_in_exec(x);
        return;
    }
    if (cluster_await_opening(x))
        return;
    j = job_new(x);
    j->master = at_replica_address(x->s) ? replica_own_master(x->s) : 0;
    err = walk_slice(j);
    if (err == 0) {
        if (!j->silent) /* the executor could not take a reply in pieces back */
            answer(x, j);
        job_free(j);
        return;
    }
    x->s->keys = j;
    session_block(x->s);
    x->outcome = EXEC_BLOCKED;
    if (err == ERR_MORE) {
        j->posted = true;
        worker_post(x->w->worker, &j->mail);
    }
}

/* ---- SCAN ---- */

struct scan_walk {
    struct keys_walk keys;
    uint32_t count, partitions;
    uint64_t inner; /* the cursor inside the partition */
    uint32_t index; /* where the next call goes on */
    bool stopped;   /* before the last partition's end */
    uint32_t limit; /* the next partition that has moved away (scan_tracker.h), or `partitions` */
    uint8_t leader_tag; /* `inner` is a cursor of another node; 0: of this one */
};

/* A cursor is inner * P + partition: 0 is the beginning, and an inner cursor of 0 begins a partition. It stays valid across a
 * split: P is the number of partitions at formation, or PARTITION_COUNT_MAX in the cursor of an added one, which has this flag. */
#define CURSOR_ADDED (UINT64_C(1) << 52)

/* Below that flag, a cluster's cursor has a tag for the process, whose hash function orders the keys, and for the
 * master whose partitions the scan began with. */
enum { CURSOR_MASTER_SHIFT = 44, CURSOR_MASTER_MAX = 255 };
/* With this flag, those bits are a remote_cursor.leader_tag instead. */
#define CURSOR_MOVED (UINT64_C(1) << 43)

static uint64_t cursor_tag(const struct exec *x)
{
    struct topology_store *t = x->w->front->o.topology;
    uint32_t node = topology_node_id(t), master = at_replica_address(x->s) ? replica_own_master(x->s) : node;

    return (1 + (topology_node_epoch(t) * 101 + node * 16 + master) % CURSOR_MASTER_MAX) << CURSOR_MASTER_SHIFT;
}

/* Removes the tag. False: an error was written. */
static bool check_cursor_tag(struct exec *x, uint64_t *cursor)
{
    uint64_t tag = *cursor & (uint64_t)CURSOR_MASTER_MAX << CURSOR_MASTER_SHIFT;

    *cursor -= tag;
    if (tag == 0 || tag == cursor_tag(x))
        return true;
    reply_error(&x->r, "ERR This cursor is from another node or another master; start again with cursor 0");
    return false;
}

static void decode_cursor(struct scan_walk *walk, uint32_t formed, uint64_t cursor)
{
    bool added = walk->partitions > formed && cursor >= CURSOR_ADDED;
    uint32_t modulus = added ? PARTITION_COUNT_MAX : formed;

    walk->inner = (added ? cursor - CURSOR_ADDED : cursor) / modulus;
    walk->index = (uint32_t)(cursor % modulus);
}

static uint64_t encode_cursor(const struct scan_walk *walk, uint32_t formed)
{
    return walk->index + (walk->index < formed ? walk->inner * formed : CURSOR_ADDED + walk->inner * PARTITION_COUNT_MAX);
}

static bool scan_partition(struct exec *x, struct kv_ctx *kv, uint32_t index, void *arg)
{
    struct scan_walk *walk = arg;

    if (index > walk->limit)
        return false;
    walk->keys.partition = partitions_get(x->w->front->o.partitions, index);
    if (index != walk->index || walk->leader_tag != 0)
        walk->inner = 0; /* the leader of its partition has changed */
    walk->leader_tag = 0;
    walk->inner = kv_scan(kv, walk->inner,
                          (uint32_t)(walk->count - MIN_OF(walk->keys.visited, (uint64_t)walk->count - 1)),
                          keys_visit, &walk->keys);
    walk->index = index;
    walk->stopped = walk->inner != 0;
    if (walk->inner != 0)
        return false;
    walk->index = index + 1;
    walk->stopped = walk->keys.visited >= walk->count && walk->index < walk->partitions;
    return !walk->stopped;
}

/* Lists a page of the partition at walk->limit. False: the command is parked, or an error was written. */
static bool scan_moved_partition(struct exec *x, struct scan_walk *walk)
{
    struct remote_cursor at = {walk->limit == walk->index ? walk->leader_tag : 0, walk->inner};
    int err = remote_scan_page(x, walk->limit, walk->count, &at, keys_visit, &walk->keys);

    if (err != 0) {
        x->error_at = x->r.out->len;
        if (err != ERR_PARKED && !cluster_retry_soon(x))
            reply_error(&x->r, "TRYAGAIN A partition has moved to another node, which does not answer");
        return false;
    }
    walk->inner = at.inner;
    walk->leader_tag = at.inner != 0 ? at.leader_tag : 0;
    walk->index = walk->limit + (at.inner == 0);
    walk->stopped = walk->index < walk->partitions;
    return true;
}

static bool covers_any(const struct resp_front *f, uint32_t from, uint32_t to)
{
    while (from < to && !cluster_covers(f, from))
        from++;
    return from < to;
}

/* A page of a master in cluster mode. It ends before a partition that has moved away, or consists of it.
 * False: the command is parked, or an error was written. */
static bool scan_master(struct exec *x, struct scan_walk *walk)
{
    uint32_t from = walk->index;

    if (walk->inner != 0 && from < walk->partitions && !cluster_covers(x->w->front, from) &&
        leader_queries_are_possible(x->w))
        walk->limit = from; /* it has begun that partition */
    else
        walk->limit = scan_tracker_next_moved(x->s, from, walk->partitions);
    if (walk->limit < walk->partitions && !covers_any(x->w->front, from, walk->limit))
        return scan_moved_partition(x, walk);
    if (!exec_each_partition(x, from, scan_partition, walk))
        return false;
    /* A partition may have moved away while the walk passed it. */
    walk->limit = MIN_OF(walk->limit, scan_tracker_next_moved(x->s, from, walk->partitions));
    if (walk->limit < (walk->stopped ? walk->index : walk->partitions)) {
        walk->index = walk->limit;
        walk->inner = walk->leader_tag = 0;
        walk->stopped = true;
    }
    return true;
}

bool scan_cursor(struct exec *x, struct slice s, uint64_t *ret)
{
    char text[24], *end;

    if (s.len < sizeof(text) && (s.len == 0 || !isspace(s.data[0]))) {
        if (s.len != 0)
            memcpy(text, s.data, s.len);
        text[s.len] = '\0';
        errno = 0;
        *ret = strtoull(text, &end, 10);
        if (*end == '\0' && errno != ERANGE)
            return true;
    }
    reply_error(&x->r, "ERR invalid cursor");
    return false;
}

bool scan_options(struct exec *x, uint32_t at, struct scan_options *ret)
{
    int64_t v;

    *ret = (struct scan_options){.count = 10};
    for (uint32_t i = at; i < x->argc; i += 2) {
        if (i + 1 < x->argc && exec_arg_is(x, i, "count")) {
            if (!exec_arg_int(x, i + 1, &v))
                return false;
            if (v < 1) {
                exec_syntax_error(x);
                return false;
            }
            ret->count = (uint32_t)MIN_OF(v, (int64_t)UINT32_MAX / 2);
        } else if (i + 1 < x->argc && exec_arg_is(x, i, "match")) {
            ret->pattern = pattern_of(x->argv[i + 1]);
        } else if (i + 1 < x->argc && exec_arg_is(x, i, "type") && x->cmd->id == COMMAND_SCAN) {
            ret->type = x->argv[i + 1];
        } else if (exec_arg_is(x, i, "novalues") || exec_arg_is(x, i, "noscores")) {
            bool of_hash = exec_arg_is(x, i, "novalues");

            if (x->cmd->id != (of_hash ? COMMAND_HSCAN : COMMAND_ZSCAN)) {
                reply_error(&x->r, of_hash ? "ERR NOVALUES option can only be used in HSCAN" : "ERR NOSCORES option can only be used in ZSCAN");
                return false;
            }
            ret->names_only = true;
            i--; /* it has no value */
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    return true;
}

/* "*2 $n cursor *count" */
void scan_reply_head(struct reply *r, size_t at, uint64_t cursor, uint64_t count)
{
    uint8_t text[DECIMAL_MAX];
    char head[64];
    size_t n = decimal_put(text, cursor), len;

    len = (size_t)snprintf(head, sizeof(head), "*2\r\n$%zu\r\n%.*s\r\n*%llu\r\n", n, (int)n, (const char *)text,
                           (unsigned long long)count);
    buf_reserve(r->out, len);
    memmove(r->out->data + at + len, r->out->data + at, r->out->len - at);
    memcpy(r->out->data + at, head, len);
    buf_advance(r->out, len);
}

void cmd_scan(struct exec *x)
{
    struct scan_walk walk = {.keys = {.s = x->s, .r = &x->r}, .partitions = partitions_key_count(x->w->front->o.partitions)};
    uint32_t formed = MIN_OF(walk.partitions, partitions_formed_count(x->w->front->o.partitions));
    struct scan_options o;
    size_t at = x->r.out->len;
    uint64_t cursor;
    bool is_master = cluster_has_slots(x->w->front) && !at_replica_address(x->s) && !x->in_exec, is_first, is_done;

    if (!scan_cursor(x, x->argv[1], &cursor) || !scan_options(x, 2, &o))
        return;
    is_first = cursor == 0;
    if (cluster_has_slots(x->w->front) && (cursor & CURSOR_MOVED)) {
        walk.leader_tag = (uint8_t)(cursor >> CURSOR_MASTER_SHIFT);
        cursor &= ~(CURSOR_MOVED | (uint64_t)CURSOR_MASTER_MAX << CURSOR_MASTER_SHIFT);
    }
    if (cluster_on(x->w->front) && !check_cursor_tag(x, &cursor))
        return;
    walk.count = MIN_OF(o.count, (uint32_t)SCAN_COUNT_MAX);
    walk.keys.pattern = o.pattern;
    walk.keys.no_type = o.type.data != NULL;
    for (enum kv_type t = KV_STRING; walk.keys.no_type && t <= KV_BLOOM; t++) {
        if (slice_ieq(o.type, kv_type_name(t))) {
            walk.keys.type = t;
            walk.keys.no_type = false;
        }
    }
    decode_cursor(&walk, formed, cursor);
    walk.limit = walk.partitions;
    if (is_master)
        scan_tracker_note_page(x->s, is_first);
    is_done = is_master ? scan_master(x, &walk) : exec_each_partition(x, walk.index, scan_partition, &walk);
    x->s->repeats_scan = x->outcome == EXEC_PARKED;
    if (x->outcome != EXEC_PARKED)
        remote_scan_end(x->s);
    if (!is_done) {
        if (x->outcome == EXEC_DONE)
            exec_keep_last_error(x, at);
        return;
    }
    cursor = encode_cursor(&walk, formed);
    if (walk.leader_tag != 0 || cursor == 0) /* a cursor of 0 would end the scan */
        cursor += CURSOR_MOVED + ((uint64_t)walk.leader_tag << CURSOR_MASTER_SHIFT);
    else if (cluster_on(x->w->front) && !x->in_script) /* Lua prints only 14 digits */
        cursor += cursor_tag(x);
    if (is_master && !walk.stopped)
        scan_tracker_note_end(x->s);
    scan_reply_head(&x->r, at, walk.stopped ? cursor : 0, walk.keys.replied);
}

/* Before a partition opens that nobody could lead by what its sets said (rule 19): the elected one has the greatest main log, but of other logs another of the last known replicas may have more. It asks them for their ends, and
 * pulls what they are ahead in as a follower would, by divergence and appends. Only then does it open.
 *
 *     asking    LOG_ENDS at each of them
 *     pulling   LOG_READ of one log after the other, until the ends are equal; a log that parts is cut first, as work
 *               a queue gets that replica's checkpoint where a follower would get its leader's
 *     trimming  a topic takes the latest start that any of them has
 *     done      the step that opens the partition runs
 *
 * Who does not answer for PATIENCE is left out, and asked only once for each further log: what only it had is lost, and that is said. But a compacted log
 * that missed a purge is copied from its beginning (log/topic_compaction.h), and what was given up for that is waited for until it is back.
 *
 * Gleaning goes the same way with less at stake: it waits little for the absent, and new_leader_log_recovery.c says whom it asks and what it takes.
 *
 * A standby's leader first fetches the moved logs of its recovery point in the same way, from any node (docs/internals/topic-moves.md). */
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/link_private.h"
#include "cluster/topology/partition.h"
#include "log/topic_compaction.h"
#include "log/trimmed_outbox_dedup.h"

#define CALL_TIMEOUT_MS 5000
#define PATIENCE_US 10000000
#define ABSENT_US 2000000 /* gleaning: from its beginning, for nodes that are not there */
#define AGAIN_US 200000
#define TAIL_RECOVERY_AGAIN_US 20000
#define READ_BYTES (1u << 20)
#define LONG_TRIES 40 /* one a tick */

/* In this order; each runs only if it is needed. */
enum pull_pass { PASS_MOVED_FROM_LIVE, PASS_MOVED_FROM_ALL, PASS_REPLICAS, PASS_NONE };

struct pull {
    struct rpart *part; /* NULL: forgotten; it ends with its call */
    struct repl_shard *r;
    struct list node;   /* r->pulls */
    enum pull_pass pass;
    uint32_t *nodes; /* owned */
    unsigned count, asked;
    struct pull_item *items; /* owned */
    size_t n, cap, at;
    bool recovers_tail, took, trims;
    uint32_t silent;    /* the node that was last left out, until it answers; 0 */
    uint64_t begun_us;
    bool busy;          /* a call is under way */
    struct bus_call call;
    uint64_t since_us, not_before_us; /* of the node that is asked now */
    int64_t long_at;    /* where a long batch was told of last, and how often */
    unsigned long_told;
    const struct pull_item *fresh; /* all that its log holds came from this one ... */
    uint32_t fresh_purges;         /* ... while log_purges said this there; NULL: of none */
};

static void go_on(struct pull *p);

static void end(struct pull *p)
{
    list_remove(&p->node);
    mem_free(p->nodes);
    mem_free(p->items);
    mem_free(p);
}

/* A leader that the sets allowed is not in last_known itself: it has all that was committed. */
static bool is_last_known(const struct rpart *part)
{
    const struct part_record *rec = &part->rec;
    int me = record_member(rec, part->r->node_id);

    return me >= 0 && (rec->last_known >> me & 1) && (rec->last_known & ~(1u << me)) != 0;
}

/* A promotion does not wait for absent nodes, because it has a time limit and can be repeated. */
static enum pull_pass next_pass(const struct rpart *part, enum pull_pass from)
{
    if ((from == PASS_MOVED_FROM_LIVE || (from == PASS_MOVED_FROM_ALL && part->rec.link_role == LINK_STANDBY)) && link_lacks_moved_logs(part))
        return from;
    return from <= PASS_REPLICAS && (tail_recovery_is_due(part) || is_last_known(part)) ? PASS_REPLICAS : PASS_NONE;
}

bool pull_is_due(const struct rpart *part)
{
    const struct part_record *rec = &part->rec;

    return rec->leader == part->r->node_id && part->pulled_epoch != rec->epoch && next_pass(part, PASS_MOVED_FROM_LIVE) != PASS_NONE;
}

static void add_node(struct pull *p, uint32_t node)
{
    if (node == p->r->node_id)
        return;
    p->nodes = mem_realloc(p->nodes, (p->count + 1) * sizeof(p->nodes[0]));
    p->nodes[p->count++] = node;
}

static bool add_cluster_node(const struct topo_node *n, void *pull)
{
    struct pull *p = pull;

    if (p->pass == PASS_MOVED_FROM_ALL || topo_node_alive(n))
        add_node(p, n->id);
    return true;
}

static void begin_pass(struct rpart *part, enum pull_pass pass)
{
    struct repl_shard *r = part->r;
    struct pull *p;

    if (pass == PASS_NONE) {
        part->pulled_epoch = part->rec.epoch;
        part->step_wanted = true;
        work_kick(part);
        return;
    }
    CHECK(part->role == PARTITION_FOLLOWER && part->rec.leader == r->node_id);
    p = mem_zalloc(sizeof(*p));
    p->part = part;
    p->r = r;
    p->pass = pass;
    p->recovers_tail = pass == PASS_REPLICAS && !is_last_known(part);
    if (pass != PASS_REPLICAS)
        topo_each_node(topology_view(r->o.topology), add_cluster_node, p);
    for (unsigned i = 0; pass == PASS_REPLICAS && i < part->rec.count; i++)
        if ((p->recovers_tail ? tail_recovery_sources(part) : part->rec.last_known) >> i & 1)
            add_node(p, part->rec.nodes[i]);
    p->begun_us = p->since_us = replication_now_us();
    part->pull = p;
    list_push_back(&r->pulls, &p->node);
    if (!p->recovers_tail)
        diag_info("fetching missing records from the other replicas", "partition=%u epoch=%d replicas=%u", part->index, part->rec.epoch, p->count);
    go_on(p);
}

void pull_begin(struct rpart *part)
{
    if (part->pull == NULL)
        begin_pass(part, next_pass(part, PASS_MOVED_FROM_LIVE));
}

void pull_forget(struct rpart *part)
{
    struct pull *p = part->pull;

    if (p == NULL)
        return;
    part->pull = NULL;
    p->part = NULL;
    if (!p->busy)
        end(p);
}

/* ---- ends ---------------------------------------------------------------------------------------------------------------------- */

/* A log that was trimmed empty has no epoch, but its offsets are used up. */
static bool is_ahead(struct log *log, int32_t epoch, int64_t end_there)
{
    int32_t mine = log_last_epoch(log);

    return epoch > mine || ((epoch == mine || epoch < 0) && end_there > log_end(log));
}

/* A deletion is answered when the leader alone has synced it (R20). */
static bool starts_later(const struct rlog *l, int64_t start_there)
{
    return l->key.kind == LOG_TOPIC && start_there > log_start(l->log) && start_there <= log_end(l->log);
}

static bool wants_log(const struct pull *p, const struct log_key *key)
{
    return p->pass == PASS_REPLICAS ? key->kind != LOG_MAIN || p->recovers_tail : link_lacks_moved_log(p->part, key);
}

static void add_item(struct pull *p, uint32_t node, const struct log_end_entry *e)
{
    if (p->n == p->cap) {
        p->cap = p->cap == 0 ? 16 : p->cap * 2;
        p->items = mem_realloc(p->items, p->cap * sizeof(p->items[0]));
    }
    p->items[p->n++] = (struct pull_item){.node = node, .key = e->key, .start = e->start, .end = e->end, .epoch = e->epoch};
}

/* True: failed for good, the node is left out. */
static bool try_later(struct pull *p, uint32_t node, int err)
{
    uint64_t now = replication_now_us();

    if (node == p->silent) {
        p->since_us = now;
        return true;
    }
    p->not_before_us = now + (p->recovers_tail ? TAIL_RECOVERY_AGAIN_US : AGAIN_US);
    if (p->recovers_tail && err != ERR_AGAIN && err != ERR_TIMEOUT && now - p->begun_us >= ABSENT_US) {
        DIAG_EVERY(DIAG_INFO, "opening a partition without a response from a replica", "partition=%u node=%u error=%s", p->part->index, node, err_name(err));
        p->not_before_us = 0;
        return true;
    }
    if (now - p->since_us < PATIENCE_US)
        return false;
    diag_warn("cannot query a replica's logs; records that exist only there are lost", "partition=%u node=%u error=%s", p->part->index, node,
              err_name(err));
    p->since_us = now;
    p->silent = node;
    return true;
}

static void got_ends(struct bus_call *c, int err, struct slice payload)
{
    struct pull *p = CONTAINER_OF(c, struct pull, call);
    struct reader rd = reader_of(payload);

    p->busy = false;
    if (p->part == NULL || p->r->stopping) {
        if (p->part == NULL)
            end(p);
        return;
    }
    CHECK(p->asked < p->count);
    if (err == 0)
        (void)reader_varint(&rd);
    while (err == 0 && reader_left(&rd) > 0) {
        struct log_end_entry e;

        err = log_end_get(&rd, p->part->index, &e);
        if (err == 0 && wants_log(p, &e.key) && e.end > 0)
            add_item(p, p->nodes[p->asked], &e);
    }
    if (err == 0 || try_later(p, p->nodes[p->asked], err)) {
        p->asked++;
        p->since_us = replication_now_us();
    }
    if (p->recovers_tail && p->asked == p->count)
        p->n = tail_recovery_keep_latest(p->part, p->items, p->n);
    go_on(p);
}

/* ---- checkpoints --------------------------------------------------------------------------- */

/* Only its checkpoint has the acknowledgements, letters and numbers of forwarded batches that a
 * replica has dropped (rule 7, checkpoints). Logs that part at its start may differ below it. */
static enum pull_checkpoint checkpoint_for(struct rlog *l, const struct fetch_log *a)
{
    if (a->status == FETCH_RANGE && a->start > log_end(l->log))
        return PULL_RESTART;
    if (a->status == FETCH_DIVERGED && a->start > 0 && a->end <= a->start)
        return PULL_RESTART;
    if (a->status != FETCH_DATA && a->status != FETCH_LONG)
        return PULL_NO_CHECKPOINT;
    return l->needs_checkpoint || follower_lacks_checkpoint(l, a->data) ? PULL_BESIDE : PULL_NO_CHECKPOINT;
}

/* Nothing is written there meanwhile, so the same checkpoint would not help a second time. */
static bool awaits_checkpoint(const struct pull_item *it)
{
    return it->wanted > it->tried;
}

void pull_installed(struct rlog *l, int err)
{
    struct pull *p = l->part->pull;
    struct pull_item *it;

    if (p == NULL || p->at >= p->n || rlog_find(p->r, &p->items[p->at].key) != l)
        return;
    it = &p->items[p->at];
    if (err == 0 || err == ERR_BUSY)
        p->since_us = replication_now_us();
    if (err == 0 || try_later(p, it->node, err))
        it->tried = it->wanted;
    go_on(p);
}

/* ---- reading ---------------------------------------------------------------------------------------------------------------------- */

/* Where tombstones or markers were purged from these batches, the own log may hold what they deleted, and would hold it for ever. */
static bool missed_purge(struct pull *p, const struct pull_item *it, const struct rlog *l, struct slice batches, uint32_t purges)
{
    if (log_end(l->log) == log_start(l->log)) {
        p->fresh = it;
        p->fresh_purges = purges;
    }
    return l->key.kind == LOG_TOPIC && !(p->fresh == it && p->fresh_purges == purges) && batches_were_purged(batches);
}

/* To lead without it would take from the others what was answered as synced. */
bool pull_waits_for_room(struct rlog *l)
{
    struct pull *p = l->part->pull;

    if (p == NULL || p->recovers_tail || !synced_is_promised(l))
        return false;
    DIAG_EVERY(DIAG_WARN, "no space for another replica's records; the partition waits", "log=\"%s\"", log_dir(l->log));
    p->long_told = 0;
    p->not_before_us = replication_now_us() + AGAIN_US;
    return true;
}

static int append(struct rlog *l, struct slice batches)
{
    int64_t end_now;

    return l->key.kind == LOG_MAIN ? partition_append_replica(l->part->p, batches.data, batches.len, &end_now) : log_append_replica(l->log, batches.data, batches.len, &end_now);
}

static void take(struct pull *p, struct pull_item *it, struct rlog *l, const struct fetch_log *a, uint32_t purges)
{
    struct batch_header h;
    int err;

    if (p->recovers_tail && !tail_recovery_takes(it, l, a)) {
        p->at++;
        return;
    }
    p->took = true;
    if (l->key.kind == LOG_QUEUE && !p->recovers_tail)
        it->wanted = checkpoint_for(l, a);
    if (awaits_checkpoint(it))
        return;
    follower_take_senders(l, a);
    if ((a->status == FETCH_DATA || a->status == FETCH_LONG) && missed_purge(p, it, l, a->data, purges)) {
        diag_info("this replica missed tombstones that have been purged; it copies the log again", "log=\"%s\" node=%u end=%lld", log_dir(l->log), it->node,
                  (long long)log_end(l->log));
        it->gave_up = MAX_OF(it->gave_up, log_end(l->log));
        pieces_cancel(l);
        work_cut(l, log_start(l->log));
        return;
    }
    switch (a->status) {
    case FETCH_DATA:
        if (a->data.len == 0) {
            p->at++;
            return;
        }
        err = batch_header_read(a->data.data, a->data.len, &h);
        if (err == 0 && follower_begins_within(l, &h) && h.length <= a->data.len) {
            work_restart_with(l, h.base_offset, slice_of(a->data.data, h.length), NULL);
            return;
        }
        if (err == 0)
            err = h.base_offset < log_end(l->log) ? ERR_OUT_OF_ORDER : append(l, a->data);
        if (err == ERR_NOSPACE && pull_waits_for_room(l))
            return;
        if (err != 0) {
            diag_error("cannot fetch a log from a replica", "log=\"%s\" node=%u error=%s", log_dir(l->log), it->node, err_name(err));
            p->at++;
        }
        return;
    case FETCH_LONG:
        p->long_told = p->long_at == log_end(l->log) ? p->long_told + 1 : 1;
        p->long_at = log_end(l->log);
        if (p->long_told > LONG_TRIES) {
            diag_error("cannot fetch a large batch from a replica", "log=\"%s\" node=%u offset=%lld", log_dir(l->log), it->node, (long long)p->long_at);
            p->long_told = 0;
            p->at++;
            return;
        }
        pieces_take(l, it->node, a);
        return;
    case FETCH_DIVERGED:
        if (l->key.kind == LOG_QUEUE && !p->recovers_tail && a->end < log_start(l->log)) {
            work_cut(l, 0); /* R13: no cut reaches the place where they part */
            return;
        }
        follower_cut(l, a->diverged_epoch, a->end);
        if (!l->busy)
            p->at++;
        return;
    case FETCH_RANGE:
        if (a->start > log_end(l->log) && l->key.kind == LOG_TOPIC) {
            work_restart(l, a->start);
            return;
        }
        diag_warn("cannot fetch from a replica's log: offset out of range", "log=\"%s\" node=%u end=%lld start_there=%lld end_there=%lld", log_dir(l->log), it->node,
                  (long long)log_end(l->log), (long long)a->start, (long long)a->end);
        p->at++;
        return;
    case FETCH_POSITION:
        p->at++;
        return;
    }
}

/* The start was told with the ends, but the senders that go in front of it were not. */
static void take_start(struct pull *p, struct rlog *l, const struct fetch_log *a)
{
    if (starts_later(l, a->start)) {
        follower_take_senders(l, a);
        log_advance_start(l->log, a->start);
    }
    p->at++;
}

static void got_read(struct bus_call *c, int err, struct slice payload)
{
    struct pull *p = CONTAINER_OF(c, struct pull, call);
    struct reader rd = reader_of(payload);
    struct fetch_log a;
    struct pull_item *it;
    struct rlog *l;

    p->busy = false;
    if (p->part == NULL || p->r->stopping) {
        if (p->part == NULL)
            end(p);
        return;
    }
    CHECK(p->asked == p->count && p->at < p->n);
    it = &p->items[p->at];
    l = rlog_find(p->r, &it->key);
    if (err == 0)
        err = fetch_log_get(&rd, &a);
    if (err == 0 && it->node == p->silent)
        p->silent = 0;
    if (err != 0 || l == NULL || l->log == NULL) {
        p->fresh = NULL; /* after a restart it counts its purges from 0 */
        if (l == NULL || l->log == NULL || try_later(p, it->node, err))
            p->at++;
    } else if (p->trims) {
        p->since_us = replication_now_us();
        take_start(p, l, &a);
    } else {
        p->since_us = replication_now_us();
        take(p, it, l, &a, reader_left(&rd) >= 4 ? reader_be32(&rd) : 0);
    }
    go_on(p);
}

static void ask_read(struct pull *p, struct pull_item *it, struct rlog *l)
{
    struct fetch_position pos = {.key = it->key, .end = log_end(l->log), .epoch = log_last_epoch(l->log), .durable = 0};
    struct buf b = {0};

    if (it->key.kind == LOG_TOPIC && log_start(l->log) == pos.end)
        pos.epoch = -1; /* it may be that of a tail that was dropped, and there is nothing to cut (R10) */
    fetch_position_put(&b, &pos);
    buf_put_u8(&b, FETCH_PIECES);
    p->busy = true;
    p->call = (struct bus_call){.worker = p->r->w, .done = got_read};
    bus_shard_call(p->r->o.bus, p->r->index, it->node, BUS_LOG_READ, buf_slice(&b), CALL_TIMEOUT_MS, &p->call);
    buf_fini(&b);
}

/* ---- steps ------------------------------------------------------------------------------------------------------------------------ */

/* To lead now would take from the others, too, what this replica had and gave up. Any of them may have it. */
static bool must_go_round_again(struct pull *p)
{
    for (const struct pull_item *it = p->items; !p->trims && it < p->items + p->n; it++) {
        struct rlog *l = it->gave_up == 0 ? NULL : rlog_find(p->r, &it->key);

        if (l == NULL || l->log == NULL || log_failed(l->log) != 0 || log_end(l->log) >= it->gave_up || !is_ahead(l->log, it->epoch, it->end))
            continue;
        DIAG_EVERY(DIAG_WARN, "a log is still being copied again; the partition waits for it", "log=\"%s\" node=%u", log_dir(l->log), it->node);
        p->at = 0;
        p->fresh = NULL;
        p->since_us = replication_now_us();
        p->not_before_us = p->since_us + AGAIN_US;
        return true;
    }
    return false;
}

/* Last of all, since a log cannot be cut below its start. False: no topic is left to ask about. */
static bool ask_start(struct pull *p)
{
    if (!p->trims)
        p->at = 0;
    p->trims = true;
    for (; p->at < p->n; p->at++) {
        struct pull_item *it = &p->items[p->at];
        struct rlog *l = rlog_find(p->r, &it->key);

        if (l != NULL && l->log != NULL && log_failed(l->log) == 0 && starts_later(l, it->start)) {
            ask_read(p, it, l);
            return true;
        }
    }
    return false;
}

static void go_on(struct pull *p)
{
    struct rpart *part = p->part;
    enum pull_pass pass = p->pass;

    if (p->busy || p->r->stopping)
        return;
    if (replication_now_us() < p->not_before_us) {
        replication_arm_soon(p->r); /* which comes back */
        return;
    }
    if (p->asked < p->count) {
        struct buf b = {0};

        buf_put_uvarint(&b, part->index);
        buf_put_varint(&b, part->rec.epoch);
        p->busy = true;
        p->call = (struct bus_call){.worker = p->r->w, .done = got_ends};
        bus_shard_call(p->r->o.bus, p->r->index, p->nodes[p->asked], BUS_LOG_ENDS, buf_slice(&b), p->recovers_tail ? ABSENT_US / 1000 : CALL_TIMEOUT_MS, &p->call);
        buf_fini(&b);
        return;
    }
    for (; !p->trims && p->at < p->n; p->at++) {
        struct pull_item *it = &p->items[p->at];
        struct rlog *l = rlog_get(part, &it->key);

        if (l->busy || pieces_come(l))
            return; /* work comes back */
        if (rlog_open(l) != 0 || !wants_log(p, &it->key) || !is_ahead(l->log, it->epoch, it->end))
            continue;
        if (awaits_checkpoint(it)) {
            pieces_cancel(l);
            install_pull(l, it->node, it->wanted == PULL_RESTART);
        } else {
            ask_read(p, it, l);
        }
        return;
    }
    if (pass == PASS_REPLICAS && must_go_round_again(p))
        return;
    if (!p->recovers_tail && ask_start(p))
        return;
    if (!p->recovers_tail || p->took)
        diag_info("finished fetching missing records from the other replicas", "partition=%u epoch=%d logs=%zu", part->index, part->rec.epoch, p->n);
    CHECK(part->pull == p && !rpart_leads(part));
    part->pull = NULL;
    end(p);
    begin_pass(part, next_pass(part, pass + 1));
}

void pull_continue(struct rpart *part)
{
    if (part->pull != NULL)
        go_on(part->pull);
}

void pulls_tick(struct repl_shard *r)
{
    LIST_FOREACH_SAFE(n, &r->pulls)
    {
        struct pull *p = LIST_ENTRY(n, struct pull, node);

        if (p->part != NULL)
            go_on(p);
    }
}

void pulls_free(struct repl_shard *r)
{
    while (!list_empty(&r->pulls)) {
        struct pull *p = LIST_ENTRY(r->pulls.next, struct pull, node);

        if (p->part != NULL)
            p->part->pull = NULL;
        end(p);
    }
}

/* ---- the other side ---------------------------------------------------------------------------------------------------------------- */

/* LOG_READ: a position, answered by one log of a fetch's answer. Nobody leads the partition, so nothing else is served from here; a read that waits for the disk may hold this worker up. */
void pull_handle_read(void *arg, const struct bus_peer *from, struct bus_request *req, struct slice payload)
{
    struct repl_shard *r = requests_shard(arg);
    struct reader rd = reader_of(payload);
    struct fetch_position pos;
    struct fetch_log a = {0};
    struct log_span span;
    struct buf b = {0}, bytes = {0};
    struct rlog *l = NULL;
    uint32_t purges = 0;
    int err = fetch_position_get(&rd, &pos);

    if (err == 0)
        l = rlog_find(r, &pos.key);
    if (err == 0 && (l == NULL || l->log == NULL || l->part->working == WORK_STEP || record_member(&l->part->rec, from->node_id) < 0))
        err = ERR_NOT_FOUND;
    if (err == 0) {
        log_defer_purges(l->log);
        purges = log_purges(l->log);
        a.key = pos.key;
        a.start = log_start(l->log);
        a.hw = log_hw(l->log);
        a.epoch = MAX_OF(l->part->epoch, 0);
        if (!session_agrees(l->log, pos.end, pos.epoch)) {
            session_tell_where(l->log, pos.end, pos.epoch, &a);
        } else {
            a.status = FETCH_DATA;
            err = log_read(l->log, pos.end, log_end(l->log), READ_BYTES, false, &span);
            if (err == 0 && span.len > LONG_BYTES) {
                a.status = FETCH_LONG;
                a.handle = ship_batch(r, from->node_id, &pos.key, -1, &span, &bytes);
                a.data = buf_slice(&bytes);
                err = a.handle != 0 ? 0 : ERR_IO;
            } else if (err == 0) {
                err = span.len == 0 ? 0 : log_span_copy(&span, &bytes);
                log_span_release(&span);
                batches_begin_at(bytes.data, bytes.len, pos.end);
            }
        }
    }
    if (err == 0 && log_purges(l->log) != purges)
        err = ERR_AGAIN;
    if (err == 0) {
        struct buf senders = {0};

        log_senders_put(l->log, a.start, &senders);
        a.senders = buf_slice(&senders);
        fetch_log_put(&b, &a);
        buf_fini(&senders);
        if (a.status == FETCH_DATA)
            buf_put_lslice(&b, buf_slice(&bytes));
        if (purges != 0)
            buf_put_be32(&b, purges);
    }
    bus_reply(r->o.bus, req, err, buf_slice(&b));
    buf_fini(&bytes);
    buf_fini(&b);
}

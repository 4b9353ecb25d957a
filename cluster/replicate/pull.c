/* Log recovery on a new leader: before it opens, it copies from other replicas the records that extend its logs.
 *
 *     asking    LOG_ENDS at all of them (replica_survey.c)
 *     pulling   LOG_READ of one log after the other, until the ends are equal; a log that diverges is truncated first, as work.
 *               It gets that replica's snapshot or checkpoint where a follower would get its leader's
 *     trimming  a topic takes the latest start that any of them has
 *     done      the step that opens the partition runs
 *
 * The election decides whom it waits for:
 *
 *     with a lag allowance     a recovery quorum, however long that takes (recovery_quorum.c). It asks again if a member of it fails
 *     of a last-known replica  all other last-known replicas, for 10 s each (rule 19). What only an absent one had is lost, and the log says so
 *     after a restart          the other replicas, briefly, for writes at ack level leader (new_leader_log_recovery.c)
 *
 * A compacted log that missed a purge is copied from its beginning (log/topic_compaction.h), and the partition stays closed until that is done.
 *
 * A standby's leader first fetches the moved logs of its recovery point in the same way, from any node (docs/internals/topic-moves.md). */
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/recovery_quorum.h"
#include "cluster/topology/partition.h"
#include "log/topic_compaction.h"
#include "log/trimmed_outbox_dedup.h"
#include "log/trimmed_producers.h"
#include "partition/cache_mode.h"

#define CALL_TIMEOUT_MS 5000
#define PATIENCE_US 10000000
#define ABSENT_US 2000000 /* after a restart: from the beginning, for nodes that are not there */
#define AGAIN_US 200000
#define QUICK_AGAIN_US 20000
#define RESIGN_AGAIN_US 1000000
#define READ_BYTES (1u << 20)
#define LONG_TRIES 40 /* one a tick */

/* In this order; each runs only if it is needed. */
enum pull_pass { PASS_MOVED_FROM_LIVE, PASS_MOVED_FROM_ALL, PASS_REPLICAS, PASS_NONE };

struct pull {
    struct rpart *part; /* NULL: forgotten; it ends with its call */
    struct repl_shard *r;
    struct list node;   /* r->pulls */
    enum pull_pass pass;
    struct replica_survey survey;
    bool asked;        /* the survey is over */
    bool needs_quorum; /* a recovery quorum */
    bool hurries;      /* ... and no other replica is waited for */
    bool asks_again;   /* ... unless one has failed: then all that are alive */
    bool resigns;
    struct topo_partition_change resignation;
    struct pull_item *items; /* owned */
    size_t n, cap, at;
    bool recovers_tail, took, trims;
    uint32_t silent;    /* the node that was last left out, until it answers; 0 */
    bool busy;          /* a call is under way */
    struct bus_call call;
    uint64_t since_us, not_before_us; /* of the node that is asked now */
    int64_t long_at;    /* where a long batch was told of last, and how often */
    unsigned long_told;
    const struct pull_item *fresh; /* all that its log holds came from this one ... */
    uint32_t fresh_purges;         /* ... while log_purges said this there; NULL: of none */
};

static void go_on(struct pull *p);
static void found(struct replica_survey *s, uint32_t node, const struct log_end_entry *e);
static void answered(struct replica_survey *s);

static void end(struct pull *p)
{
    list_remove(&p->node);
    replica_survey_fini(&p->survey);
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

/* A standby's source has the records. */
static bool needs_quorum(const struct rpart *part)
{
    return part->rec.needs_tail && part->rec.link_role <= LINK_DEMOTED;
}

/* A promotion does not wait for absent nodes, because it has a time limit and can be repeated. */
static enum pull_pass next_pass(const struct rpart *part, enum pull_pass from)
{
    if ((from == PASS_MOVED_FROM_LIVE || (from == PASS_MOVED_FROM_ALL && part->rec.link_role == LINK_STANDBY)) && link_lacks_moved_logs(part))
        return from;
    return from <= PASS_REPLICAS && (needs_quorum(part) || tail_recovery_is_due(part) || is_last_known(part)) ? PASS_REPLICAS : PASS_NONE;
}

bool pull_is_due(const struct rpart *part)
{
    const struct part_record *rec = &part->rec;

    return rec->leader == part->r->node_id && part->pulled_epoch != rec->epoch && next_pass(part, PASS_MOVED_FROM_LIVE) != PASS_NONE;
}

static bool add_cluster_node(const struct topo_node *n, void *pull)
{
    struct pull *p = pull;

    if (p->pass == PASS_MOVED_FROM_ALL || topo_node_alive(n))
        replica_survey_add(&p->survey, n->id);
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
    p->survey = (struct replica_survey){.part = part, .is_patient = pass != PASS_REPLICAS || is_last_known(part), .found = found, .answered = answered};
    p->needs_quorum = p->survey.asks_completeness = pass == PASS_REPLICAS && needs_quorum(part);
    p->recovers_tail = !p->survey.is_patient && !p->needs_quorum;
    p->hurries = p->needs_quorum && !p->survey.is_patient && !tail_recovery_is_due(part);
    if (pass != PASS_REPLICAS)
        topo_each_node(topology_view(r->o.topology), add_cluster_node, p);
    for (unsigned i = 0; pass == PASS_REPLICAS && i < part->rec.count; i++)
        if ((p->recovers_tail || p->needs_quorum ? record_election_sets(&part->rec) : part->rec.last_known) >> i & 1)
            replica_survey_add(&p->survey, part->rec.nodes[i]);
    part->pull = p;
    list_push_back(&r->pulls, &p->node);
    if (p->survey.is_patient)
        diag_info("fetching missing records from the other replicas", "partition=%u epoch=%d replicas=%u", part->index, part->rec.epoch, p->survey.count);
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
    replica_survey_stop(&p->survey);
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

/* With a lag allowance, no replica differs from a committed record (rule 12f), so any longer log may continue this one. */
static bool is_worth_reading(const struct pull *p, const struct pull_item *it, struct log *log)
{
    return is_ahead(log, it->epoch, it->end) || (p->needs_quorum && it->end > log_end(log));
}

/* A deletion is answered when the leader alone has synced it (R20). */
static bool starts_later(const struct rlog *l, int64_t start_there)
{
    return l->key.kind == LOG_TOPIC && start_there > log_start(l->log) && start_there <= log_end(l->log);
}

static bool wants_log(const struct pull *p, const struct log_key *key)
{
    return p->pass == PASS_REPLICAS ? key->kind != LOG_MAIN || p->recovers_tail || p->needs_quorum : link_lacks_moved_log(p->part, key);
}

static void add_item(struct pull *p, uint32_t node, const struct log_end_entry *e)
{
    if (p->n == p->cap) {
        p->cap = p->cap == 0 ? 16 : p->cap * 2;
        p->items = mem_realloc(p->items, p->cap * sizeof(p->items[0]));
    }
    p->items[p->n++] = (struct pull_item){.node = node, .key = e->key, .start = e->start, .end = e->end, .epoch = e->epoch};
}

static void found(struct replica_survey *s, uint32_t node, const struct log_end_entry *e)
{
    struct pull *p = CONTAINER_OF(s, struct pull, survey);

    if (wants_log(p, &e->key) && e->end > 0)
        add_item(p, node, e);
}

static void answered(struct replica_survey *s)
{
    go_on(CONTAINER_OF(s, struct pull, survey));
}

static void ask_again(struct pull *p)
{
    DIAG_EVERY(DIAG_WARN, "too few replicas have provided their logs; the partition waits", "partition=%u epoch=%d needed=%u", p->part->index,
               p->part->rec.epoch, p->part->rec.lag_allowance + 1);
    replica_survey_restart(&p->survey);
    p->n = p->at = 0;
    p->asked = p->trims = false;
    p->asks_again = true;
    p->fresh = NULL;
    p->silent = 0;
    p->not_before_us = replication_now_us() + QUICK_AGAIN_US;
    replication_arm_soon(p->r);
}

/* True: the answers are sufficient. */
static bool ask_ends(struct pull *p)
{
    bool done = replica_survey_poll(&p->survey);

    if (p->needs_quorum && !recovery_has_quorum(&p->survey)) {
        p->resigns = recovery_is_hopeless(&p->survey, &p->resignation);
        if (p->resigns)
            replication_arm_soon(p->r);
        else if (done)
            ask_again(p);
        return false;
    }
    if (!done && !(p->hurries && (!p->asks_again || recovery_heard_all_alive(&p->survey))))
        return false;
    replica_survey_stop(&p->survey);
    if (p->recovers_tail)
        p->n = tail_recovery_keep_latest(p->part, p->items, p->n);
    p->since_us = replication_now_us();
    return true;
}

/* What this node has was not copied completely, so it does not count toward the recovery quorum. */
static void discount(struct pull *p, uint32_t node)
{
    if (p->needs_quorum && !p->trims)
        replica_survey_find(&p->survey, node)->state = SURVEY_GIVEN_UP;
}

static void note_local_failure(struct pull *p)
{
    if (p->needs_quorum && !p->resigns)
        p->resigns = recovery_can_yield(p->part, &p->resignation);
}

static void skip_failed(struct pull *p)
{
    discount(p, p->items[p->at++].node);
}

/* True: failed for good, the node is left out. */
static bool try_later(struct pull *p, uint32_t node, int err)
{
    uint64_t now = replication_now_us();

    if (node == p->silent || (p->needs_quorum && !p->survey.is_patient && err != ERR_AGAIN && err != ERR_BUSY)) {
        p->since_us = now;
        p->silent = node;
        return true;
    }
    p->not_before_us = now + (p->survey.is_patient ? AGAIN_US : QUICK_AGAIN_US);
    if (p->recovers_tail && err != ERR_AGAIN && err != ERR_TIMEOUT && now - p->survey.begun_us >= ABSENT_US) {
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

/* ---- checkpoints --------------------------------------------------------------------------- */

/* Only its snapshot or checkpoint has the keys, acknowledgements, letters and numbers of forwarded batches that a
 * replica has dropped (rule 7, checkpoints). Logs that part at its start may differ below it. */
static enum pull_checkpoint checkpoint_for(struct rlog *l, const struct fetch_log *a)
{
    if (a->status == FETCH_RANGE && a->start > log_end(l->log))
        return PULL_RESTART;
    if (l->key.kind == LOG_MAIN)
        return PULL_NO_CHECKPOINT;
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
    if (err == 0 || try_later(p, it->node, err)) {
        it->tried = it->wanted;
        if (err != 0 && p->needs_quorum)
            skip_failed(p);
    }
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

    if (p == NULL || p->recovers_tail || (!p->needs_quorum && !synced_is_promised(l)))
        return false;
    DIAG_EVERY(DIAG_WARN, "no space for another replica's records; the partition waits", "log=\"%s\"", log_dir(l->log));
    note_local_failure(p);
    p->long_told = 0;
    p->not_before_us = replication_now_us() + AGAIN_US;
    return true;
}

static int append(struct rlog *l, struct slice batches)
{
    int64_t end_now;

    return l->key.kind == LOG_MAIN ? partition_append_replica(l->part->p, batches.data, batches.len, &end_now) : log_append_replica(l->log, batches.data, batches.len, &end_now);
}

/* Drops what a leader with a recovery quorum must not copy, because it was not committed. False: nothing is left.
 * A stub without its payload would flush the cache, and is committed only when the whole ISR has it. */
static bool keep_useful(const struct pull *p, const struct pull_item *it, const struct rlog *l, struct fetch_log *a)
{
    if (a->status == FETCH_DIVERGED)
        return it->epoch > log_last_epoch(l->log);
    if (a->status == FETCH_RANGE)
        return a->start > log_end(l->log);
    if (l->key.kind == LOG_MAIN && !p->survey.is_patient && !partition_lacks_keys(l->part->p))
        a->data.len = cache_bytes_before_stub(a->data);
    return a->data.len != 0;
}

/* Counts the attempts to fetch the next batch in chunks, or its shared bodies. False: the log was skipped. */
static bool may_try_again(struct pull *p, const struct pull_item *it, struct rlog *l)
{
    p->long_told = p->long_at == log_end(l->log) ? p->long_told + 1 : 1;
    p->long_at = log_end(l->log);
    if (p->long_told <= LONG_TRIES)
        return true;
    diag_error("cannot fetch a large batch from a replica", "log=\"%s\" node=%u offset=%lld", log_dir(l->log), it->node, (long long)p->long_at);
    p->long_told = 0;
    bodies_cancel(l);
    skip_failed(p);
    return false;
}

static void take(struct pull *p, struct pull_item *it, struct rlog *l, struct fetch_log *a, uint32_t purges)
{
    struct batch_header h;
    int err;

    if (p->needs_quorum && a->epoch > p->part->rec.epoch) { /* deposed */
        skip_failed(p);
        return;
    }
    if ((p->recovers_tail && !tail_recovery_takes(it, l, a)) || (p->needs_quorum && !keep_useful(p, it, l, a))) {
        p->at++;
        return;
    }
    p->took = true;
    if (l->key.kind != LOG_TOPIC && !p->recovers_tail)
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
        a->data.len = bodies_await(l, it->node, a->data);
        if (a->data.len == 0) {
            (void)may_try_again(p, it, l);
            return;
        }
        err = batch_header_read(a->data.data, a->data.len, &h);
        if (err == 0 && follower_begins_within(l, &h) && h.length <= a->data.len) {
            work_restart_with(l, h.base_offset, slice_of(a->data.data, h.length), NULL);
            return;
        }
        if (err == 0)
            err = h.base_offset < log_end(l->log) ? ERR_OUT_OF_ORDER : append(l, a->data);
        bodies_cancel(l);
        if (err == ERR_NOSPACE && pull_waits_for_room(l))
            return;
        if (err != 0) {
            diag_error("cannot fetch a log from a replica", "log=\"%s\" node=%u error=%s", log_dir(l->log), it->node, err_name(err));
            if (log_failed(l->log) != 0)
                note_local_failure(p);
            skip_failed(p);
        }
        return;
    case FETCH_LONG:
        if (may_try_again(p, it, l))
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
        skip_failed(p);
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
    CHECK(p->asked && p->at < p->n);
    it = &p->items[p->at];
    l = rlog_find(p->r, &it->key);
    if (err == 0)
        err = fetch_log_get(&rd, &a);
    if (err == 0 && it->node == p->silent)
        p->silent = 0;
    if (err != 0 || l == NULL || l->log == NULL) {
        p->fresh = NULL; /* after a restart it counts its purges from 0 */
        if (l == NULL || l->log == NULL || (p->needs_quorum && rlog_is_of_deleted_object(l)))
            p->at++;
        else if (try_later(p, it->node, err))
            skip_failed(p);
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

    if ((it->key.kind == LOG_TOPIC || p->needs_quorum) && log_start(l->log) == pos.end)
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
    if (p->resigns) { /* until the record changes, which ends the pull */
        handover_propose_resignation(part, &p->resignation);
        p->not_before_us = replication_now_us() + RESIGN_AGAIN_US;
        return;
    }
    p->asked = p->asked || ask_ends(p);
    if (!p->asked)
        return;
    for (; !p->trims && p->at < p->n; p->at++) {
        struct pull_item *it = &p->items[p->at];
        struct rlog *l = rlog_get(part, &it->key);
        int err;

        if (l->busy || pieces_come(l))
            return; /* work comes back */
        err = rlog_open(l);
        if (err != 0 && err != ERR_NOT_FOUND)
            discount(p, it->node);
        if (err != 0 || !wants_log(p, &it->key) || !is_worth_reading(p, it, l->log))
            continue;
        if (p->needs_quorum && it->node == p->silent && it->gave_up == 0) {
            discount(p, it->node);
            continue;
        }
        if (awaits_checkpoint(it)) {
            pieces_cancel(l);
            install_pull(l, it->node, it->wanted == PULL_RESTART);
        } else {
            ask_read(p, it, l);
        }
        return;
    }
    CHECK(!p->resigns);
    if (pass == PASS_REPLICAS && must_go_round_again(p))
        return;
    if (p->needs_quorum && !recovery_has_quorum(&p->survey)) {
        ask_again(p);
        return;
    }
    if (!p->recovers_tail && ask_start(p))
        return;
    if (p->survey.is_patient || p->took)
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
    if (err == 0 && l->part->rec.needs_tail && log_failed(l->log) == 0 && pos.end >= log_start(l->log) && pos.end < log_end(l->log))
        session_verify(l, pos.end, -1); /* the leader would wait forever for a replica that is corrupt without knowing */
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
        log_producers_put(l->log, 0, a.start, &senders);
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

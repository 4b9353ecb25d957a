/* Who is in sync (R21 to R25, rules 1 and 25): a follower that had not everything of every log for cluster.replica_lag_max leaves the set; one that has reached the high watermark, and where this epoch began, in every log joins it.
 *
 * A change is a compare-and-set on the record's version, one in flight a partition. While it is, members that would join count for the watermark already, members that would leave still do (D3): nothing changes here until the
 * topology says so. */
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/private.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/partition.h"
#include "metrics/metrics.h"

#define AGAIN_US 100000
#define BUSY_LAG_FACTOR 15 /* with the default limit, Kafka's replica.lag.time.max.ms */
#define JOIN_LAG_US 100000 /* a follower that joins may lack what a majority has committed in this time */
#define BOUND_AGAIN_US 2000
#define HEARD_US 1500000 /* an idle session asks about every 600 ms */

struct insync {
    struct topology_proposal proposal;
    struct list node; /* r->proposals */
    struct repl_shard *r;
    struct rpart *part; /* NULL: forgotten */
    uint32_t version;
};

static void free_proposal(struct insync *i)
{
    list_remove(&i->node);
    buf_fini(&i->proposal.command);
    mem_free(i);
}

static void clear_pending(struct rpart *part)
{
    part->pending = 0;
    part->pending_bound = (struct lag_bound){0};
}

static void proposed(struct topology_proposal *p)
{
    struct insync *i = CONTAINER_OF(p, struct insync, proposal);
    struct rpart *part = i->part;

    if (part != NULL) {
        CHECK(part->proposal == i);
        part->proposal = NULL;
        if (p->err == ERR_TIMEOUT || p->err == ERR_IO)
            part->unsure = i->version; /* it may still be applied: who it adds counts until the record has gone on */
        if (p->err != 0) {
            if (part->unsure != i->version)
                clear_pending(part);
            part->proposal_not_before_us = replication_now_us() + AGAIN_US;
            if (p->err != ERR_MISMATCH && p->err != ERR_AGAIN)
                diag_warn("an ISR change was refused", "partition=%u version=%u error=%s", part->index, i->version,
                          err_name(p->err));
            watermark_update_all(part);
        }
    }
    free_proposal(i);
}

/* The start of its node in which a follower told what it has. What it told before it started again may be lost; the topology refuses an epoch that is over (KIP-903). */
static bool heard_in_this_epoch(struct rpart *part, const struct follower *f)
{
    const struct session *s = follower_session(part, f);
    uint64_t epoch = 0;

    (void)record_node_active(part->r, f->node_id, &epoch);
    return s != NULL && (s->node_epoch == 0 || s->node_epoch == epoch);
}

/* Whether a request for this ISR can also set the lag allowance, and so empty the other election sets. */
static bool can_set_allowance(struct rpart *part, uint32_t insync)
{
    const struct part_record *rec = &part->rec;
    struct lag_bound bound = {insync, majority_wanted_allowance(part, insync)};

    return (rec->lag_allowance != 0 || bound.allowance != 0) && (rec->insync & ~insync) == 0 &&
           (unsigned)__builtin_popcount(insync) >= rec->min_insync && majority_bound_holds(part, bound);
}

/* Until the record changes, commits must satisfy every request that may still be applied. */
static void note_pending(struct rpart *part, const struct topo_insync_request *q, uint32_t insync)
{
    const struct part_record *rec = &part->rec;
    struct lag_bound *pending = &part->pending_bound;
    struct lag_bound bound = {record_election_sets(rec) | insync, rec->lag_allowance};

    if (q->sets_allowance)
        bound = (struct lag_bound){insync, q->lag_allowance};
    if (part->unsure != rec->version)
        clear_pending(part);
    part->pending |= insync & ~rec->insync;
    pending->allowance = pending->members != 0 ? MIN_OF(pending->allowance, bound.allowance) : bound.allowance;
    pending->members |= bound.members;
}

static void propose(struct rpart *part, uint32_t insync)
{
    struct repl_shard *r = part->r;
    const struct part_record *rec = &part->rec;
    struct topo_insync_request q = {.node = r->node_id, .node_epoch = topology_node_epoch(r->o.topology), .partition = part->index,
                                    .leader_epoch = part->epoch, .version = rec->version};
    struct insync *i;

    CHECK(part->proposal == NULL && rec->leader == r->node_id && rec->epoch == part->epoch);
    /* A change either adds one replica or removes some. */
    CHECK((insync & ~rec->insync) == 0 || __builtin_popcount(insync ^ rec->insync) == 1);
    for (unsigned k = 0; k < rec->count; k++) {
        uint64_t epoch = 0;

        if (!(insync >> k & 1))
            continue;
        if (rec->nodes[k] == r->node_id)
            epoch = q.node_epoch;
        else
            (void)record_node_active(r, rec->nodes[k], &epoch);
        q.epochs[q.insync.count] = epoch;
        q.insync.nodes[q.insync.count++] = rec->nodes[k];
    }
    q.sets_allowance = can_set_allowance(part, insync);
    q.lag_allowance = (uint8_t)majority_wanted_allowance(part, insync);
    i = mem_zalloc(sizeof(*i));
    i->r = r;
    i->part = part;
    i->version = rec->version;
    i->proposal.worker = r->w;
    i->proposal.done = proposed;
    topo_cmd_partition_insync(&i->proposal.command, &q);
    part->proposal = i;
    note_pending(part, &q, insync);
    list_push_back(&r->proposals, &i->node);
    topology_propose(r->o.topology, &i->proposal);
}

static bool may_propose(const struct rpart *part)
{
    return rpart_leads(part) && part->working != WORK_STEP && part->proposal == NULL && part->rec.epoch == part->epoch &&
           part->rec.leader == part->r->node_id && replication_now_us() >= part->proposal_not_before_us;
}

/* Members that left the set may have what this node would lose with its power (rule 19, power cut of everything), until a
 * sync round has covered what it held when they had left. The round begins with the record that remembers them. */
static bool has_synced(struct rpart *part)
{
    struct log_store *logs = part->r->o.logs;

    if (part->vouch_version != part->rec.version) {
        part->vouch_version = part->rec.version;
        part->vouch_us = replication_now_us();
        part->vouch_round = log_store_request_round(logs);
    }
    return log_store_round_over(logs, part->vouch_round);
}

bool insync_vouch_is_overdue(const struct rpart *part)
{
    return replication_now_us() - part->vouch_us > SYNC_PATIENCE_US;
}

/* Whether a request with the current ISR would remove a replica from the last-known set. */
static bool can_shrink_last_known(struct rpart *part)
{
    const struct part_record *rec = &part->rec;

    if (rec->lag_allowance != 0)
        return (rec->last_known & rec->insync) != 0 || (rec->last_known != 0 && can_set_allowance(part, rec->insync));
    if (topo_keeps_last_known(topology_view(part->r->o.topology), (unsigned)__builtin_popcount(rec->insync | rec->eligible),
                              rec->count - (unsigned)__builtin_popcount(rec->adding)))
        return (rec->last_known & rec->insync) != 0;
    return rec->last_known != 0;
}

void insync_vouch(struct rpart *part)
{
    uint64_t now = replication_now_us();

    /* Every log calls this, and the check scans all logs. */
    if (!may_propose(part) || now - part->bound_look_us < BOUND_AGAIN_US)
        return;
    if (can_shrink_last_known(part) && has_synced(part))
        propose(part, part->rec.insync);
    else if (part->rec.lag_allowance != 0)
        part->bound_look_us = replication_now_us();
}

/* Any request makes the topology forget the last-known and eligible replicas outside the new ISR. */
static bool may_forget_for(struct rpart *part, uint32_t insync)
{
    uint32_t remembered = part->rec.last_known | part->rec.eligible;

    return remembered == 0 || has_synced(part) || (remembered & ~insync) == 0 || log_store_health(part->r->o.logs) != 0 ||
           insync_vouch_is_overdue(part);
}

static bool is_enough(const struct part_record *rec)
{
    return (unsigned)__builtin_popcount(rec->insync) >= rec->min_insync;
}

/* With nothing else to say, a request says that nobody else is needed. Members are eligible because nothing was committed
 * without them (R28): where the set is enough for a lower min_insync, they must be forgotten before anything is. */
static bool may_vouch(struct rpart *part)
{
    const struct part_record *rec = &part->rec;

    if (part->handover != NULL || !may_propose(part))
        return false;
    if (can_shrink_last_known(part) && has_synced(part))
        return true;
    return (rec->needs_tail || (rec->eligible != 0 && is_enough(rec)) ||
            (rec->lag_allowance != majority_wanted_allowance(part, rec->insync) && can_set_allowance(part, rec->insync))) &&
           may_forget_for(part, rec->insync);
}

/* Commits do not wait for a joining follower, so under load it may never be level with the high watermark. */
static bool may_join_behind(struct rlog *l, const struct rpos *pos, uint64_t now)
{
    return majority_is_enabled(l->part) && pos->known && log_hw(l->log) <= log_synced(l->log) &&
           pos->end >= majority_isr_floor(l) && now - pos->caught_us < JOIN_LAG_US;
}

/* Rule 1: in every log. */
static bool reached_all(struct rpart *part, unsigned slot, uint64_t now)
{
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct rpos *pos = l->log == NULL || l->pos == NULL ? NULL : &l->pos[slot];
        int64_t end;

        if (pos == NULL || log_failed(l->log) != 0 || (!pos->behind && pos->known))
            continue;
        end = pos->known ? pos->end : 0;
        if ((end < log_hw(l->log) && !may_join_behind(l, pos, now)) || end < l->epoch_start || (!pos->known && log_end(l->log) > 0))
            return false;
    }
    return true;
}

static uint64_t lag_max_us(const struct repl_shard *r)
{
    return (uint64_t)ALOADX(&r->o.replica_lag_max_ms) * 1000;
}

static bool is_lagging(struct rlog *l, const struct rpos *pos)
{
    return pos != NULL && pos->behind && l->log != NULL && !rlog_is_of_deleted_object(l);
}

/* The time since a follower had everything, over all logs. */
static uint64_t lag_us(struct rpart *part, struct follower *f, uint64_t now)
{
    uint64_t oldest = now, records = 0;

    if (!f->subscribed) { /* R21: with nothing to fetch it is in sync */
        if (f->behind != 0 || f->caught_us == 0)
            return now - MIN_OF(f->caught_us, now);
        ASTOREX(&f->caught_us, now);
        return 0;
    }
    if (f->behind == 0) {
        ASTOREX(&f->caught_us, now);
        ASTOREX(&f->lag_records, 0);
        return 0;
    }
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct rpos *pos = l->pos == NULL ? NULL : &l->pos[f - part->followers];

        if (!is_lagging(l, pos))
            continue;
        oldest = MIN_OF(oldest, pos->caught_us);
        records += (uint64_t)(log_end(l->log) - (pos->known ? MIN_OF(pos->end, log_end(l->log)) : log_start(l->log)));
    }
    ASTOREX(&f->caught_us, oldest);
    ASTOREX(&f->lag_records, records);
    return now - oldest;
}

/* After a burst, the lag is the leader's backlog and not the follower's fault. Removing both followers for that would fail the quorum
 * writes of all logs, while keeping them slows only the burst (log/replication_window.h). */
static bool is_only_busy(struct rpart *part, const struct follower *f, uint64_t lag, uint64_t now)
{
    uint64_t max = lag_max_us(part->r);

    if (!f->subscribed || lag > BUSY_LAG_FACTOR * max)
        return false;
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        const struct rpos *pos = l->pos == NULL ? NULL : &l->pos[f - part->followers];

        if (is_lagging(l, pos) && pos->caught_us + max < now && session_busy_until(pos) + max < now)
            return false;
    }
    return true;
}

static bool is_late(struct rpart *part, const struct follower *f, uint64_t lag, uint64_t now)
{
    return lag > lag_max_us(part->r) && !is_only_busy(part, f, lag, now);
}

void insync_joined(struct rpart *part, struct follower *f)
{
    uint64_t now = replication_now_us();

    if (((part->rec.insync | part->pending) >> f->member & 1) || !f->subscribed || !may_propose(part) || !synced_may_look(f, now))
        return;
    if (f->needs_resync)
        return;
    /* Who has not been heard of for a while only seems to have everything. */
    if (lag_us(part, f, now) > lag_max_us(part->r) || follower_session(part, f) == NULL || now - follower_session(part, f)->heard_us > HEARD_US)
        return;
    if (!heard_in_this_epoch(part, f) || !record_node_may_join(part->r, f->node_id) || !reached_all(part, (unsigned)(f - part->followers), now))
        return;
    if (!synced_offset_reached_by(part, f) && !can_set_allowance(part, part->rec.insync | 1u << f->member))
        return;
    if (!synced_enough(part, f, now) || !may_forget_for(part, part->rec.insync | 1u << f->member))
        return; /* the scan comes back */
    diag_info("a follower has caught up", "partition=%u node=%u", part->index, f->node_id);
    propose(part, part->rec.insync | 1u << f->member);
}

/* A time from within the stall must not end up in the future, where it would count as a huge lag. */
static uint64_t postponed(uint64_t time_us, uint64_t by_us, uint64_t now)
{
    return time_us == 0 ? 0 : MIN_OF(time_us + by_us, now);
}

void insync_excuse(struct rpart *part, uint64_t us, uint64_t now)
{
    for (unsigned i = 0; i < part->follower_count; i++) {
        ASTOREX(&part->followers[i].caught_us, postponed(part->followers[i].caught_us, us, now));
        part->followers[i].fsync_awaited_us = postponed(part->followers[i].fsync_awaited_us, us, now);
    }
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        for (unsigned i = 0; l->pos != NULL && i < part->follower_count; i++) {
            l->pos[i].caught_us = postponed(l->pos[i].caught_us, us, now);
            l->pos[i].served_us = postponed(l->pos[i].served_us, us, now);
            l->pos[i].prev_us = postponed(l->pos[i].prev_us, us, now);
        }
    }
}

/* Rule 25: a follower whose disk hangs stays if too few replicas would remain. */
static bool leaves_for_its_disk(struct rpart *part, struct follower *f, uint32_t leaving, uint64_t now)
{
    return synced_offset_is_stalled_by(part, f, now) && (unsigned)__builtin_popcount(part->rec.insync & ~leaving) > part->rec.min_insync;
}

void insync_scan(struct rpart *part, uint64_t now)
{
    uint32_t leaving = 0;

    if (!rpart_leads(part) || part->working == WORK_STEP)
        return;
    if (part->recent) {
        part->recent = false;
        watermark_update_all(part);
    }
    for (unsigned i = 0; i < part->follower_count; i++) {
        struct follower *f = &part->followers[i];
        uint64_t lag = lag_us(part, f, now);

        if ((part->rec.insync >> f->member & 1) && (is_late(part, f, lag, now) || leaves_for_its_disk(part, f, leaving, now))) {
            leaving |= 1u << f->member;
            if (may_propose(part) && may_forget_for(part, part->rec.insync & ~leaving))
                diag_warn("a follower lags and leaves the ISR", "partition=%u node=%u lag_ms=%llu logs=%u", part->index, f->node_id,
                          (unsigned long long)(lag / 1000), f->behind);
        }
    }
    /* A change without an answer is settled by one more, be it none: only one of them can be applied. */
    if (((leaving != 0 || (part->unsure != 0 && part->unsure == part->rec.version)) && may_propose(part) &&
         may_forget_for(part, part->rec.insync & ~leaving)) ||
        may_vouch(part)) {
        propose(part, part->rec.insync & ~leaving);
        return;
    }
    for (unsigned i = 0; i < part->follower_count && part->proposal == NULL; i++)
        insync_joined(part, &part->followers[i]);
}

void insync_note_record(struct rpart *part)
{
    const struct part_record *rec = &part->rec;

    if (!rpart_leads(part))
        return;
    if (part->proposal == NULL || part->proposal->version < rec->version) {
        /* Answered by the topology itself; what comes of the proposal later changes nothing. */
        if (part->proposal != NULL)
            part->proposal->part = NULL;
        part->proposal = NULL;
        if (part->unsure != rec->version) {
            clear_pending(part);
            part->unsure = 0;
        }
    }
    if (part->insync_known != rec->insync) {
        part->insync_known = rec->insync;
        metrics_add(METRIC_REPLICA_INSYNC_CHANGES, 1);
    }
    if ((rec->last_known | rec->eligible) != 0)
        (void)has_synced(part);
    partition_set_quorum_ok(part->p, is_enough(rec));
    watermark_update_all(part);
    waiters_notify(part);
}

void insync_forget(struct rpart *part)
{
    if (part->proposal != NULL)
        part->proposal->part = NULL;
    part->proposal = NULL;
    clear_pending(part);
    part->unsure = 0;
}

/* The topology is closed: what it did not answer it will not. */
void insync_free_all(struct repl_shard *r)
{
    while (!list_empty(&r->proposals))
        free_proposal(LIST_ENTRY(r->proposals.next, struct insync, node));
}

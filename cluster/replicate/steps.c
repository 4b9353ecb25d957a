/* A partition's role follows its record. What the record says now is compared with what is played; where they differ a step runs as work:
 *
 *     to follow or leave   stop appending (the role goes first, under the partition's lock), fail what waits for commits, close engines; then fetch from the new leader from this log's end (R7)
 *     to lead              OPENING: apply what is left of the main log (rule 2), the new epoch on every log; LEADER. Nothing is truncated (R8). At level leader it serves at once; at level quorum answers need
 *                          HW >= the end at their time (D2), and HW stands still while a former leader's lease may run (rule 20)
 *
 * A newer record at the same role and epoch (in-sync set, members) needs no step. */
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"
#include "cluster/topology/partition.h"
#include "stream/follower_state.h"
#include "log/backup_pin.h"
#include "partition/former_lease.h"
#include "partition/replica_reads.h"

static enum partition_role wanted(const struct repl_shard *r, const struct part_record *rec)
{
    if (!rec->placed || !rec->mine)
        return PARTITION_NONE;
    return rec->leader == r->node_id ? PARTITION_LEADER : PARTITION_FOLLOWER;
}

/* A standby needs a high watermark even with one replica. */
static bool has_watermark(const struct part_record *rec)
{
    return rec->count > 1 || rec->link_role != LINK_SOURCE;
}

static bool plays(const struct rpart *part, const struct part_record *rec)
{
    enum partition_role want = wanted(part->r, rec);

    if (part->link_role != rec->link_role)
        return false;
    if (want == PARTITION_LEADER)
        return rpart_leads(part) && part->epoch == rec->epoch;
    return part->role == (uint32_t)want && (want == PARTITION_NONE || (part->epoch == rec->epoch && part->leader == rec->leader));
}

/* ---- leading: followers ---------------------------------------------------------------------------------------------------- */

static void followers_set(struct rpart *part)
{
    struct repl_shard *r = part->r;
    const struct part_record *rec = &part->rec;
    struct follower *old = part->followers, *now = mem_calloc(MAX_OF(rec->count, 1u), sizeof(now[0]));
    unsigned n = 0, old_n = part->follower_count;
    uint64_t at = replication_now_us();

    for (unsigned i = 0; i < rec->count; i++) {
        if (rec->nodes[i] == r->node_id)
            continue;
        /* R6: members of the in-sync set begin as caught up now, others never were. */
        now[n] = (struct follower){.node_id = rec->nodes[i], .member = i, .caught_us = rec->insync >> i & 1 ? at : 0, .main_end = -1, .main_applied = -1, .main_durable = -1};
        now[n].peer = peer_get(r, rec->nodes[i]);
        n++;
    }
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);
        struct rpos *was = l->pos;

        for (unsigned i = 0; was != NULL && i < old_n; i++)
            list_remove(&was[i].ready);
        l->pos = NULL;
        mem_free(was);
    }
    mutex_lock(&part->wait_mutex);
    part->followers = now;
    part->follower_count = n;
    mutex_unlock(&part->wait_mutex);
    mem_free(old);
    LIST_FOREACH(node, &part->logs)
    {
        rlog_positions_reset(LIST_ENTRY(node, struct rlog, node));
    }
    session_expect(part);
    /* Their sessions tell everything anew. */
    for (unsigned i = 0; i < n; i++)
        session_resubscribe(follower_session(part, &now[i]), part);
}

void step_resubscribe_followers(struct rpart *part)
{
    followers_set(part);
}

static void followers_clear(struct rpart *part)
{
    struct follower *old;

    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        for (unsigned i = 0; l->pos != NULL && i < part->follower_count; i++)
            list_remove(&l->pos[i].ready);
        mem_free(l->pos);
        l->pos = NULL;
    }
    mutex_lock(&part->wait_mutex);
    old = part->followers;
    part->followers = NULL;
    part->follower_count = 0;
    mutex_unlock(&part->wait_mutex);
    mem_free(old);
}

static bool same_members(const struct part_record *a, const struct part_record *b)
{
    if (a->count != b->count)
        return false;
    for (unsigned i = 0; i < a->count; i++)
        if (a->nodes[i] != b->nodes[i])
            return false;
    return true;
}

/* ---- planning ---------------------------------------------------------------------------------------------------------------------- */

/* The same role and epoch, another record. */
static void adjust(struct rpart *part, const struct part_record *before)
{
    if (rpart_leads(part)) {
        bool replicated = has_watermark(&part->rec);

        if (!same_members(before, &part->rec))
            followers_set(part);
        if (replicated != ALOADX(&part->replicated)) {
            part->step_wanted = true; /* whatever serialises appends keeps writes from slipping in between */
            return;
        }
        insync_note_record(part);
        handover_progress(part);
    }
}

/* The cluster's setting changed, which leaves the records as they are. */
static void follow_min_insync(struct rpart *part, uint32_t min_insync)
{
    if (part->rec.min_insync == min_insync)
        return;
    part->rec.min_insync = min_insync;
    insync_note_record(part);
}

/* A node that starts leaves the in-sync sets when it is taken in, so it is there again by its leader's word. */
static bool has_joined(const struct rpart *part)
{
    struct repl_shard *r = part->r;
    int me = record_member(&part->rec, r->node_id);
    uint64_t epoch = 0;

    (void)record_node_active(r, r->node_id, &epoch);
    return me >= 0 && (part->rec.insync >> me & 1) && part->rec.leader != 0 && part->rec.leader != r->node_id && epoch == topology_node_epoch(r->o.topology);
}

static void publish_replica_sync(struct rpart *part)
{
    const struct part_record *rec = &part->rec;
    int me = record_member(rec, part->r->node_id);
    bool is_new;

    if (me < 0 || part->main == NULL || part->main->log == NULL)
        return;
    /* A restart in the middle of the first copy leaves records, but the replica is still being added. */
    is_new = (rec->adding >> me & 1) ||
             (part->role == PARTITION_NONE && log_end(part->main->log) == 0 && !((rec->eligible | rec->last_known) >> me & 1));
    partition_set_replica_sync(part->p, rec->insync >> me & 1 ? REPLICA_IN_SYNC : is_new ? REPLICA_NEW : REPLICA_OUT_OF_SYNC);
}

void step_plan(struct rpart *part)
{
    const struct topology *v = topology_view(part->r->o.topology);
    const struct topo_partition *tp = topo_partition_at(v, part->index);
    struct part_record before = part->rec;

    moved_logs_mark(part->r, v);
    if (tp == NULL)
        return;
    if (tp->version == part->seen) {
        follow_min_insync(part, topo_partition_min_insync(v, tp));
        return;
    }
    record_update(part->r, v, part->index, &part->rec);
    part->seen = tp->version;
    part->took_part |= has_joined(part) || leader_has_answered(part);
    repair_mask(part);
    ASTOREX(&part->insync_seen, part->rec.insync);
    publish_replica_sync(part);
    if (part->working == WORK_STEP)
        return; /* looked at again when it is done */
    if (plays(part, &part->rec)) {
        adjust(part, &before);
        if (!part->step_wanted)
            return;
    } else {
        part->step_wanted = true;
        pull_forget(part);
        if (rpart_follows(part))
            fetcher_unfollow(part); /* R14: what comes from the old leader is not taken any more */
    }
    work_kick(part);
}

/* ---- the step, on a background thread -------------------------------------------------------------------------------------------- */

static void each_log(struct rpart *part, void (*fn)(struct rpart *part, struct rlog *l))
{
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log != NULL && log_failed(l->log) == 0)
            fn(part, l);
    }
}

/* Also where the log has failed. */
static void fail_commits(struct rpart *part)
{
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log != NULL)
            log_fail_commits(l->log, ERR_NOT_LEADER);
    }
}

/* Ends and epochs of a log that was not closed cleanly are known when it was scanned. */
static void recover(struct rpart *part, struct rlog *l)
{
    int err = log_recover(l->log);

    if (err != 0)
        diag_error("a log cannot be recovered", "partition=%u log=\"%s\" error=%s", part->index, log_dir(l->log), err_name(err));
}

/* A follower reads nothing of a topic, so it would count as a whole copy without having one. */
static void check_files(struct rpart *part, struct rlog *l)
{
    (void)part;
    log_check_files(l->log);
}

static void replicate_on(struct rpart *part, struct rlog *l)
{
    bool replicated = has_watermark(&part->target);

    if (log_replicated(l->log) != replicated)
        log_set_replicated(l->log, replicated, part->was_none ? log_hw_stored(l->log) : log_hw(l->log));
}

static void set_epoch(struct rpart *part, struct rlog *l)
{
    log_set_epoch(l->log, part->target.epoch);
    l->epoch_start = log_end(l->log);
    l->cache_end = 0;
}

static int open_leader(struct rpart *part)
{
    struct partition *p = part->p;
    bool led = rpart_leads(part) && !rpart_leads_standby(part);
    int err, me = record_member(&part->target, part->r->node_id);

    if (led)
        part->carried_epoch = part->epoch; /* nobody leads in between: closing keeps its queues in memory for itself */
    partition_set_role(p, PARTITION_OPENING, part->target.epoch);
    if (part->carried_epoch < 0 || part->target.epoch - part->carried_epoch > 1)
        queue_shelf_clear(partition_queues(p), 0);
    each_log(part, recover);
    if (repair_is_due(part, &part->target))
        return ERR_CORRUPT; /* D6: a copy with a hole does not lead */
    if (!led && part->carried_epoch >= 0 && carry_was_given_up(part))
        queue_shelf_clear(partition_queues(p), 0);
    err = link_open_promoted(part);
    if (err != 0)
        return err;
    each_log(part, replicate_on);
    err = partition_apply(p, INT64_MAX);
    if (err != 0 || partition_state(p) != PARTITION_OPEN)
        return err != 0 ? err : ERR_AGAIN;
    CHECK(partition_role(p) == PARTITION_OPENING && partition_epoch(p) == part->target.epoch);
    /* Closing a stream fails its pending produce requests, whose records stay if this node continues to lead. */
    if (!led || has_watermark(&part->target) != ALOADX(&part->replicated))
        stream_table_promote(part->r->o.streams, part->index);
    else
        stream_table_raise_epoch(part->r->o.streams, part->index, part->target.epoch);
    each_log(part, set_epoch);
    if (!led || !ALOADX(&part->replicated))
        shared_machine_begin(part);
    ASTORE(&part->replicated, part->target.count > 1);
    if (me >= 0 && (part->target.last_known >> me & 1))
        partition_set_lossy_epoch(p, part->target.epoch);
    stream_table_admit(part->r->o.streams, part->index, true);
    partition_set_role(p, PARTITION_LEADER, part->target.epoch);
    return 0;
}

/* The controller grants nothing once it has proposed a fence, and this node saw that fence no later than deposed_us.
 * The last lease began before the silence that preceded the proposal (rule 20, leases). */
static uint64_t former_lease_end(const struct rpart *part)
{
    uint64_t lease_us = ALOAD(&part->r->lease_us);
    uint64_t end_us = part->target.deposed_us + lease_us - MIN_OF(part->target.silent_ms * 1000ull, lease_us);

    return part->target.lease_may_run ? MAX_OF(end_us, ALOADX(&part->r->longer_until_us)) : 0;
}

void step_run(struct rpart *part)
{
    enum partition_role want = wanted(part->r, &part->target);
    struct partition *p = part->p;

    part->was_none = part->role == PARTITION_NONE;
    partition_set_former_lease_end(p, former_lease_end(part));
    if (part->target.mine && !(part->target.insync >> record_member(&part->target, part->r->node_id) & 1))
        partition_set_epoch_outside_isr(p, part->target.epoch);
    if (want == PARTITION_LEADER && part->target.link_role != LINK_SOURCE)
        want = PARTITION_FOLLOWER; /* to the engines */
    if (want == PARTITION_LEADER) {
        part->work_err = open_leader(part);
        return;
    }
    shared_machine_note_tails(part); /* WAIT reads them as soon as it sees the new role */
    partition_set_role(p, want, MAX_OF(part->target.epoch, partition_epoch(p)));
    stream_table_admit(part->r->o.streams, part->index, false);
    queue_shelf_clear(partition_queues(p), 0);
    part->carried_epoch = -1;
    if (want == PARTITION_NONE)
        queue_unfollow(partition_queues(p), 0);
    if (rpart_leads(part) && !rpart_leads_standby(part)) {
        /* Nothing is appended any more, and then: who waits for what was may be undone. */
        stream_table_close_partition(part->r->o.streams, part->index);
        fail_commits(part);
    }
    shared_machine_end(part); /* also after a step that failed to open the next epoch */
    each_log(part, recover);
    if (part->target.link_role == LINK_RESETTING)
        part->work_err = link_reset_logs(part);
    if (want == PARTITION_NONE && part->discards)
        discard_run(part);
    if (want == PARTITION_FOLLOWER && part->was_none)
        each_log(part, check_files);
    if (want == PARTITION_FOLLOWER)
        each_log(part, replicate_on);
    ASTORE(&part->replicated, want == PARTITION_FOLLOWER && has_watermark(&part->target));
    if (wanted(part->r, &part->target) == PARTITION_LEADER && repair_is_due(part, &part->target))
        part->work_err = ERR_CORRUPT;
}

/* ---- after it, on the data worker --------------------------------------------------------------------------------------------------- */

static void reset_link_state(struct rpart *part)
{
    bool changed = part->link_role != part->target.link_role;

    part->link_role = part->target.link_role;
    part->link_point = 0;
    part->link_verified = false;
    LIST_FOREACH(node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        link_log_free(l);
        l->looked = false;
        if (changed) {
            l->covers = -1;
            l->covers_read = false;
        }
    }
}

static void begin_leading_standby(struct rpart *part)
{
    part->role = PARTITION_LEADER;
    part->leader = SOURCE_NODE;
    part->apply_wanted = true;
    partition_leader_heard(part->p);
    LIST_FOREACH(node, &part->logs) {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log != NULL)
            l->epoch_start = MIN_OF(log_end(l->log), link_commit_limit(l));
    }
}

static void begin_leading(struct rpart *part)
{
    CHECK(part->target.leader == part->r->node_id && partition_epoch(part->p) >= part->epoch);
    /* Nothing is left of an earlier leadership. */
    CHECK(part->followers == NULL && part->handover == NULL && part->proposal == NULL && part->pending == 0);
    followers_set(part);
    part->took_part = true;
    part->stalled_successor = 0;
    part->hold_until_us = partition_former_lease_end(part->p);
    insync_note_record(part);
    session_announce_leadership(part);
    diag_info("leads", "partition=%u epoch=%d end=%lld hw=%lld replicas=%u", part->index, part->epoch,
              (long long)log_end(part->main->log), (long long)log_hw(part->main->log), part->rec.count);
}

static void end_leading(struct rpart *part)
{
    handover_forget(part);
    insync_forget(part);
    session_forget(part);
    followers_clear(part);
    partition_set_quorum_ok(part->p, true);
}

void step_done(struct rpart *part)
{
    struct repl_shard *r = part->r;
    bool led = rpart_leads(part), held = part->role != PARTITION_NONE, leads;

    if (part->discards)
        discard_done(part);
    if (part->work_err != 0) {
        if (part->work_err == ERR_AGAIN)
            part->step_wanted = !plays(part, &part->rec);
        else
            diag_error("a partition cannot be opened", "partition=%u epoch=%d error=%s", part->index, part->target.epoch,
                       err_name(part->work_err));
        if (led) {
            end_leading(part);
            fail_commits(part); /* they were to be committed in the epoch that did not open */
        }
        part->role = partition_role(part->p);
        part->epoch = part->target.epoch;
        part->retry_step_us = replication_now_us() + 1000000;
        if (r->o.role_changed != NULL && led)
            r->o.role_changed(r->o.arg, part->index, false);
        repair_look(part);
        return;
    }
    if (led)
        end_leading(part);
    part->role = partition_role(part->p);
    part->epoch = part->target.epoch;
    if (leave_is_under_way(r) && part->leader != 0 && part->target.leader == r->node_id)
        part->inherited_from = part->leader;
    part->leader = part->role == PARTITION_FOLLOWER ? part->target.leader : 0;
    reset_link_state(part);
    if (part->leader == r->node_id)
        begin_leading_standby(part);
    leads = rpart_leads(part);
    if (leads)
        begin_leading(part);
    if (r->o.role_changed != NULL && (led || leads || (held && part->role == PARTITION_NONE)))
        r->o.role_changed(r->o.arg, part->index, leads && !rpart_leads_standby(part));
    if (!plays(part, &part->rec)) {
        part->step_wanted = true; /* the record went on meanwhile */
        return;
    }
    if (part->role == PARTITION_FOLLOWER) {
        fetcher_follow(part);
        part->apply_wanted = part->main != NULL && part->main->log != NULL; /* as far as it is known to be committed */
    }
    if (part->repair == NULL)
        repair_look(part);
    else
        repair_go_on(part, replication_now_us());
    if (part->step_wanted)
        return; /* it is damaged */
    part->pulled_epoch = leads ? part->epoch : part->pulled_epoch;
    if (leads && !same_members(&part->target, &part->rec))
        followers_set(part);
    insync_note_record(part);
}

void step_forget(struct rpart *part)
{
    handover_forget(part);
    followers_clear(part);
    insync_forget(part);
    fetcher_unfollow(part);
}

/* Handing a partition's leadership over (rule 21).
 *
 *     asked     the successor is in sync and active, no other handover is under way. A node that stops and has no such takes one that lags: it catches up while the partition is parked
 *     copying   what queues in memory hold goes to the successor while the partition still serves (rule 18)
 *     parking   as work: who enters waits from now on, and the HANDOVER record goes into the main log
 *     carrying  the rest of those queues, and what of them is live
 *     draining  every log is committed, and the successor has all of it; given up after 200 ms. Where answers wait for a sync, the successor has synced it too (rule 12e); given up after 2 s
 *     sent      the record's compare-and-set is proposed: from here on only a definite refusal lets this node go on. Without an answer it may be applied yet, also when the lease has ended and come back: so the same is
 *               proposed again, since only one of them can be applied, and the partition stays parked until the topology says who leads. Who is parked does not wait for that without a lease
 *     ended     the topology moved the leadership (a step follows, which wakes the parked), or work opens the partition again
 *
 * Nothing is lost either way: what is parked was never executed. But a node that stops does not go on, and its successor might lack what was answered: it tries again. */
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/replicate/private.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/partition.h"
#include "log/effect.h"
#include "queue/queue.h"

#define DRAIN_US 200000
#define DRAIN_SYNCED_US 2000000 /* disks are waited for (fsync_before_isr_join.c) */
#define LATE_MEMBER_US 10000
#define AGAIN_US 100000
#define CARRY_BYTES (1u << 20) /* copied under one hold of the lock */
#define CARRY_TIMEOUT_MS 5000  /* of one such piece */
#define COPY_US 10000000       /* in which what is left to copy must have halved, or it grows as quickly as it is copied */
#define CARRY_US 2000000       /* what is parked does not wait longer; for queues that shrink no more only if half of that will do */

enum handover_state { COPYING, PARKING, CARRYING, DRAINING, SENT, RESUMING };

struct handover {
    enum handover_state state;
    uint32_t to;
    uint64_t begun_us, since_us; /* since_us: in this state */
    bool awaited_fsync; /* draining has waited for the followers' fsyncs */
    struct buf record; /* of the HANDOVER effect */
    uint32_t version;  /* the proposal's */
    bool unsure;       /* one was not answered: it may be applied yet */
    bool held_up;      /* given up for what passes: a member stalls, or is fenced for that */
    bool refuses;      /* the lease has ended, and who was parked knows */
    struct handover_proposal *proposal;
    /* queues in memory */
    struct rpart *part;
    struct bus_call call;
    bool calling;
    bool begun;   /* the successor has something */
    bool more;    /* ... and lacks something */
    uint64_t left, left_since; /* bytes that it lacks: now, and at since_us */
    uint64_t copied, copied_total; /* bytes: since since_us, and in all */
    struct buf pieces;
};

struct handover_proposal {
    struct topology_proposal proposal;
    struct list node; /* r->handovers */
    struct rpart *part; /* NULL: forgotten */
};

/* ---- work: parking and going on ------------------------------------------------------------------------------------------------ */

void handover_park(struct rpart *part)
{
    struct partition_guard g;

    partition_set_role(part->p, PARTITION_PARKED, part->epoch);
    stream_table_admit(part->r->o.streams, part->index, false); /* who looked at the role before is waited for, or refused */
    partition_enter_background(part->p, 0, &g);
    queue_table_rest(partition_queues(part->p));
    /* For people who read the log. On a full disk an append that fails would have the partition rebuild its memory first. */
    if (log_store_may_grow(part->r->o.logs))
        effect_add(&g.fx, EFFECT_HANDOVER, 0, SLICE_NONE, buf_slice(&part->handover->record));
    part->work_err = partition_leave(&g);
}

void handover_unpark(struct rpart *part)
{
    struct partition_guard g;
    struct buf record = {0};

    /* Should the successor lead next all the same, it must not go on with the queues that it was given. */
    buf_put_uvarint(&record, part->r->node_id);
    partition_enter_background(part->p, 0, &g);
    effect_add(&g.fx, EFFECT_HANDOVER, 0, SLICE_NONE, buf_slice(&record));
    (void)partition_leave(&g);
    buf_fini(&record);
    stream_table_admit(part->r->o.streams, part->index, true);
    partition_set_role(part->p, PARTITION_LEADER, part->epoch);
}

/* ---- the proposal ---------------------------------------------------------------------------------------------------------------- */

static void free_proposal(struct handover_proposal *h)
{
    list_remove(&h->node);
    buf_fini(&h->proposal.command);
    mem_free(h);
}

void handovers_free(struct repl_shard *r)
{
    while (!list_empty(&r->handovers))
        free_proposal(LIST_ENTRY(r->handovers.next, struct handover_proposal, node));
}

static void enter(struct handover *h, enum handover_state state)
{
    static const unsigned allowed[] = {
        [COPYING] = 1u << PARKING | 1u << DRAINING, /* a standby has no clients to park */
        [PARKING] = 1u << CARRYING | 1u << RESUMING,
        [CARRYING] = 1u << DRAINING | 1u << RESUMING,
        [DRAINING] = 1u << SENT | 1u << RESUMING,
        [SENT] = 1u << RESUMING,
        [RESUMING] = 1u << RESUMING, /* the proposal is refused after the record has changed */
    };

    CHECK(allowed[h->state] >> state & 1);
    h->state = state;
    h->since_us = replication_now_us();
}

/* False: it cannot be reached. */
static bool tell_successor_to_forget(struct rpart *part)
{
    struct buf text = {0};
    bool sent;

    carry_put_head(&text, part, CARRY_FORGET);
    sent = bus_shard_send(part->r->o.bus, part->r->index, part->handover->to, BUS_QUEUE_CARRY, buf_slice(&text));
    buf_fini(&text);
    return sent;
}

/* The partition serves again. Without a lease and without the successor, a node that stops has nobody to wait for. */
static void end_given_up(struct rpart *part)
{
    struct repl_shard *r = part->r;
    struct handover *h = part->handover;
    bool again = h->held_up && leave_is_under_way(r) && (partitions_lease_ok(r->o.partitions) || tell_successor_to_forget(part));

    __atomic_add_fetch(&r->all->handing_over, 1, __ATOMIC_ACQ_REL); /* replication_leave sees no gap */
    handover_forget(part);
    if (again) {
        ASTORE(&r->all->carried_us, replication_now_us());
        handover_to_any(part);
    }
    __atomic_sub_fetch(&r->all->handing_over, 1, __ATOMIC_ACQ_REL);
}

/* The queues go on here: the successor must not lead with what it was given. */
static void take_back(struct rpart *part)
{
    if (part->handover->begun)
        tell_successor_to_forget(part);
}

static void resume(struct rpart *part, const char *why)
{
    struct handover *h = part->handover;

    take_back(part);
    diag_warn("leadership handover aborted", "partition=%u to=%u reason=\"%s\" ms=%llu", part->index, h->to, why,
              (unsigned long long)((replication_now_us() - h->begun_us) / 1000));
    if (h->state == COPYING || rpart_leads_standby(part)) { /* nobody was parked */
        end_given_up(part);
        return;
    }
    enter(h, RESUMING);
    part->unpark_wanted = true;
    work_kick(part);
}

static void resume_held_up(struct rpart *part, const char *why)
{
    leave_note_held_up(part);
    part->handover->held_up = true;
    resume(part, why);
}

/* It was not even proposed, which says nothing of what was sent before. */
static bool was_not_proposed(int err)
{
    return err == ERR_NO_LEADER || err == ERR_NOSPACE;
}

/* What the answer leaves open the topology will tell. */
static bool is_definite(const struct handover *h, int err)
{
    if (err == 0 || err == ERR_MISMATCH) /* the record has gone on, perhaps by an earlier one of these */
        return false;
    return err != ERR_TIMEOUT && err != ERR_CLOSED && err != ERR_CANCELLED && !(h->unsure && was_not_proposed(err));
}

static void proposed(struct topology_proposal *p)
{
    struct handover_proposal *hp = CONTAINER_OF(p, struct handover_proposal, proposal);
    struct rpart *part = hp->part;

    if (part != NULL) {
        struct handover *h = part->handover;

        h->proposal = NULL;
        h->since_us = replication_now_us();
        if (is_definite(h, p->err))
            resume(part, err_name(p->err));
        else if (p->err != 0 && p->err != ERR_MISMATCH)
            h->unsure = true;
        else
            handover_progress(part);
    }
    free_proposal(hp);
}

static struct handover_proposal *proposal_new(struct repl_shard *r, const struct topo_partition_change *c)
{
    struct handover_proposal *hp = mem_zalloc(sizeof(*hp));

    hp->proposal.worker = r->w;
    hp->proposal.done = proposed;
    topo_cmd_partition_change(&hp->proposal.command, r->node_id, c, 1);
    list_push_back(&r->handovers, &hp->node);
    return hp;
}

void handover_propose_resignation(struct rpart *part, const struct topo_partition_change *c)
{
    CHECK(!rpart_leads(part) && part->rec.needs_tail && c->leader == 0);
    topology_propose(part->r->o.topology, &proposal_new(part->r, c)->proposal);
}

static void propose(struct rpart *part, const struct topo_partition *tp)
{
    struct repl_shard *r = part->r;
    struct handover *h = part->handover;
    struct topo_partition_change c;
    struct handover_proposal *hp;

    CHECK(h->state == SENT && h->proposal == NULL && tp->version == h->version);
    CHECK(part->role == PARTITION_PARKED || rpart_leads_standby(part));
    topo_change_of(&c, tp);
    c.leader = h->to;
    hp = proposal_new(r, &c);
    hp->part = part;
    h->proposal = hp;
    topology_propose(r->o.topology, &hp->proposal);
}

static void send(struct rpart *part)
{
    struct handover *h = part->handover;
    const struct topo_partition *tp = topo_partition_at(topology_view(part->r->o.topology), part->index);

    if (tp == NULL || tp->version != part->rec.version || !rpart_in_sync(part, h->to)) {
        resume_held_up(part, "the partition's record changed");
        return;
    }
    h->version = tp->version;
    ASTORE(&part->left_on_isr, majority_isr_offset(part->main));
    enter(h, SENT);
    propose(part, tp);
}

/* The answer is not there, or left open what will come of it. */
static void wait_for_record(struct rpart *part, uint64_t now)
{
    struct handover *h = part->handover;
    const struct topo_partition *tp = topo_partition_at(topology_view(part->r->o.topology), part->index);
    bool leased = partitions_lease_ok(part->r->o.partitions);

    if (!leased && !h->refuses)
        partition_unpark_all(part->p);
    h->refuses = !leased;
    if (h->proposal == NULL && h->unsure && now - h->since_us >= AGAIN_US && tp != NULL && tp->version == h->version)
        propose(part, tp);
}

/* ---- progress -------------------------------------------------------------------------------------------------------------------------- */

/* A leader whose disk hangs would never get away (rule 25): its successor commits in its place. */
static bool leaves_commit_to_successor(const struct rlog *l)
{
    if (l->part->link_role > LINK_DEMOTED) /* only a recovery point commits */
        return true;
    return synced_fears_a_tail(l) && insync_vouch_is_overdue(l->part);
}

/* A failed log cannot be drained, and the successor of a handover asks no other replica for its tail. */
static bool successor_lacks_committed(struct rlog *l)
{
    const struct rpart *part = l->part;

    if (part->rec.lag_allowance == 0 || log_failed(l->log) == ERR_NOT_FOUND || rlog_is_of_deleted_object(l))
        return false;
    for (unsigned i = 0; i < part->follower_count; i++)
        if (part->followers[i].node_id == part->handover->to)
            return (l->pos[i].known ? l->pos[i].end : 0) < log_hw(l->log);
    return true;
}

static bool drained(struct rpart *part)
{
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log != NULL && log_failed(l->log) != 0 && successor_lacks_committed(l))
            return false;
        if (l->log == NULL || log_failed(l->log) != 0)
            continue;
        if (log_hw(l->log) < log_end(l->log) && !leaves_commit_to_successor(l))
            return false;
        /* The successor itself, in case it counts for nothing yet. */
        for (unsigned i = 0; i < part->follower_count; i++)
            if (part->followers[i].node_id == part->handover->to && rlog_lacks(l, i))
                return false;
    }
    return true;
}

/* A later WAIT on this node can count only the members that have the main log now. */
static bool awaits_late_member(const struct rpart *part, uint64_t now)
{
    return now - part->handover->since_us < LATE_MEMBER_US && majority_is_enabled(part) && majority_isr_offset(part->main) < log_end(part->main->log);
}

static bool successor_has_synced(struct rpart *part, uint64_t now)
{
    struct handover *h = part->handover;

    if (synced_offset_drain(part))
        return true;
    h->awaited_fsync = true;
    /* This wait only spares pending commits an error. A leader whose disk hangs must still hand over (rule 25). */
    return now - h->since_us > DRAIN_SYNCED_US / 2;
}

static void give_up_draining(struct rpart *part)
{
    successor_note_timeout(part, part->handover->to);
    resume_held_up(part, "in-sync replicas did not catch up in time");
}

/* A stopping node may choose any successor, and its clients are waiting. A change discards the copied queues. */
static bool finds_better_successor(struct rpart *part, uint64_t now)
{
    const struct handover *h = part->handover;
    bool is_late = now - h->since_us >= LATE_MEMBER_US && h->copied_total < CARRY_BYTES;

    if (!leave_is_under_way(part->r) || !(is_late || successor_is_stopping(part, h->to)))
        return false;
    part->ready_successor = successor_instead_of(part, h->to);
    return part->ready_successor != 0;
}

void handover_progress(struct rpart *part)
{
    struct handover *h = part->handover;
    uint64_t now = replication_now_us();

    if (h == NULL || part->working != WORK_NONE)
        return;
    switch (h->state) {
    case COPYING:
    case PARKING:
    case CARRYING:
    case RESUMING:
        break;
    case DRAINING:
        if (finds_better_successor(part, now))
            resume_held_up(part, "another replica is ready sooner");
        else if (successor_is_stopping(part, h->to) && !leave_is_under_way(part->r))
            resume(part, "the next leader is stopping");
        else if (drained(part) && (rpart_in_sync(part, h->to) || !leave_is_under_way(part->r)) && successor_has_synced(part, now) && !awaits_late_member(part, now))
            send(part);
        else if (now - h->since_us > (rpart_is_single_copy(part) || h->awaited_fsync ? DRAIN_SYNCED_US : DRAIN_US))
            give_up_draining(part);
        else
            replication_arm_soon(part->r);
        break;
    case SENT:
        if (part->rec.version != h->version && part->rec.leader == part->r->node_id)
            resume_held_up(part, "a concurrent change of the partition's record came first"); /* the compare-and-set is refused for certain */
        else
            wait_for_record(part, now);
        break;
    }
}

/* ---- queues in memory -------------------------------------------------------------------------------------------------------------- */

void handover_copy(struct rpart *part)
{
    struct handover *h = part->handover;
    struct partition_guard g;

    partition_enter_background(part->p, 0, &g);
    h->more = queue_carry(partition_queues(part->p), !h->begun, h->state == CARRYING, CARRY_BYTES, &h->pieces);
    h->left = queue_carry_left(partition_queues(part->p));
    part->work_err = partition_leave(&g);
}

static void copy(struct rpart *part, enum handover_state state)
{
    if (part->handover->state != state)
        enter(part->handover, state);
    part->copy_wanted = true;
    work_kick(part);
}

static void drain(struct rpart *part)
{
    enter(part->handover, DRAINING);
    handover_progress(part);
}

static void park(struct rpart *part)
{
    struct handover *h = part->handover;

    diag_info("pausing the partition for a leadership handover", "partition=%u copied=%llu left=%llu ms=%llu", part->index, (unsigned long long)h->copied_total, (unsigned long long)h->left,
              (unsigned long long)((replication_now_us() - h->begun_us) / 1000));
    enter(h, PARKING);
    part->park_wanted = true;
    work_kick(part);
}

/* The partition still serves, however long its queues are. Only when they shrink no more is it parked for the rest, and only if that will not take long. */
static void copied_on_the_way(struct rpart *part, uint64_t took)
{
    struct handover *h = part->handover;

    if (!h->more) {
        park(part);
    } else if (took < COPY_US) {
        copy(part, COPYING);
    } else if (h->left <= h->left_since / 2) {
        h->since_us += took;
        h->left_since = h->left;
        h->copied = 0;
        copy(part, COPYING);
    } else if (h->left / (h->copied / took + 1) < CARRY_US / 2) {
        park(part);
    } else {
        resume(part, "its in-memory queues grow as quickly as they are copied");
    }
}

/* The successor has what was copied last. */
static void copied(struct rpart *part)
{
    struct handover *h = part->handover;
    uint64_t took = replication_now_us() - h->since_us;

    if (h->state == COPYING)
        copied_on_the_way(part, took);
    else if (!h->more)
        drain(part);
    else if (took < CARRY_US)
        copy(part, CARRYING);
    else
        resume(part, "its in-memory queues are too large");
}

static void taken(struct bus_call *call, int err, struct slice payload)
{
    struct handover *h = CONTAINER_OF(call, struct handover, call);

    (void)payload;
    h->calling = false;
    if (h->part->r->stopping)
        return;
    if (err != 0) {
        resume(h->part, "the next leader does not accept the in-memory queues");
        return;
    }
    ASTORE(&h->part->r->all->carried_us, replication_now_us());
    copied(h->part);
}

static void send_pieces(struct rpart *part)
{
    struct handover *h = part->handover;
    struct buf text = {0};

    CHECK((h->state == COPYING || h->state == CARRYING) && !h->calling);
    carry_put_head(&text, part, h->begun ? 0 : CARRY_BEGIN);
    if (!h->begun)
        h->left_since = h->left;
    h->copied += h->pieces.len;
    h->copied_total += h->pieces.len;
    buf_put_slice(&text, buf_slice(&h->pieces));
    buf_clear(&h->pieces);
    h->begun = h->calling = true;
    h->call.worker = part->r->w;
    h->call.done = taken;
    bus_shard_call(part->r->o.bus, part->r->index, h->to, BUS_QUEUE_CARRY, buf_slice(&text), CARRY_TIMEOUT_MS, &h->call);
    buf_fini(&text);
}

void handover_worked(struct rpart *part)
{
    struct handover *h = part->handover;

    if (h == NULL)
        return;
    part->role = partition_role(part->p);
    if (h->state == RESUMING) {
        end_given_up(part);
        if (part->r->o.role_changed != NULL) /* no queue was opened while it was parked */
            part->r->o.role_changed(part->r->o.arg, part->index, true);
        return;
    }
    if (part->work_err != 0)
        resume(part, err_name(part->work_err));
    else if (h->state == PARKING)
        copy(part, CARRYING);
    else if (h->pieces.len != 0)
        send_pieces(part);
    else
        copied(part);
}

void handover_forget(struct rpart *part)
{
    struct handover *h = part->handover;

    if (h == NULL)
        return;
    if (h->proposal != NULL)
        h->proposal->part = NULL;
    if (h->calling)
        bus_call_cancel(&h->call);
    part->copy_wanted = part->park_wanted = part->unpark_wanted = false;
    part->handover = NULL;
    __atomic_sub_fetch(&part->r->all->handing_over, 1, __ATOMIC_ACQ_REL);
    buf_fini(&h->record);
    buf_fini(&h->pieces);
    mem_free(h);
}

/* ---- asking ------------------------------------------------------------------------------------------------------------------------------ */

static void put_record(struct rpart *part, struct buf *b, uint32_t to)
{
    buf_put_uvarint(b, to);
    LIST_FOREACH(node, &part->logs)
    {
        struct rlog *l = LIST_ENTRY(node, struct rlog, node);

        if (l->log == NULL || l->key.kind == LOG_MAIN || log_hw(l->log) >= log_end(l->log))
            continue;
        buf_put_u8(b, l->key.kind);
        buf_put_uvarint(b, l->key.id);
        buf_put_uvarint(b, l->key.index);
        buf_put_uvarint(b, (uint64_t)log_end(l->log));
    }
}

void handover_begin(struct rpart *part, uint32_t to)
{
    struct repl_shard *r = part->r;
    uint32_t partition = part->index;
    int member = record_member(&part->rec, to);
    uint64_t epoch;

    if (part->role != PARTITION_LEADER || part->handover != NULL || part->step_wanted || part->working == WORK_STEP || to == r->node_id || member < 0 ||
        !((rpart_in_sync(part, to) && !successor_is_stopping(part, to)) || leave_is_under_way(r)) || !record_node_active(r, to, &epoch)) {
        diag_info("leadership handover refused", "partition=%u to=%u role=%s", partition, to, partition_role_name((enum partition_role)part->role));
        return;
    }
    __atomic_add_fetch(&r->all->handing_over, 1, __ATOMIC_ACQ_REL);
    part->handover = mem_zalloc(sizeof(*part->handover));
    part->handover->to = to;
    part->handover->part = part;
    part->handover->begun_us = part->handover->since_us = replication_now_us();
    put_record(part, &part->handover->record, to);
    diag_info("handing over leadership", "partition=%u to=%u", partition, to);
    if (rpart_leads_standby(part)) { /* no client writes, and fetching has stopped */
        enter(part->handover, DRAINING);
        replication_arm_soon(r);
        return;
    }
    copy(part, COPYING);
}

struct asked {
    struct mail mail;
    struct repl_shard *r;
    uint32_t partition, to;
};

static void deliver(struct worker *w, struct mail *m)
{
    struct asked *a = CONTAINER_OF(m, struct asked, mail);

    (void)w;
    if (a->r->started && !a->r->stopping && rpart_find(a->r, a->partition) != NULL)
        handover_begin(rpart_find(a->r, a->partition), a->to);
    mem_free(a);
}

void replication_hand_over(struct replication *all, uint32_t partition, uint32_t to_node)
{
    struct repl_shard *r = rpart_owner(all, partition);
    struct asked *a = mem_zalloc(sizeof(*a));

    *a = (struct asked){.r = r, .partition = partition, .to = to_node};
    a->mail.deliver = deliver;
    worker_post(r->w, &a->mail);
}

/* Proposals: from whoever makes them into the log of the leader, wherever that is, exactly once; and answering them when it is time (rule 17).
 *
 *     inbox (any thread) -> waiting -> queue -> sent -> applied_list -> done
 *                                        ^        |
 *                                        +--------+   refused for certain, or an entry of a later term was applied and it was not among those before
 *
 * Admission. The proposals between `queue` and their answer cost at most ADMISSION_WINDOW. That bounds these lists, the work of each turn on all
 * nodes, and what an urgent proposal finds ahead of it. The others wait for as long as the admitted ones succeed.
 *
 * Exactly once. A proposal is sent for one term: the leader of another term refuses it. Terms in a log never go down, so when an entry of a later term is applied, whatever of that proposal could ever be in the log
 * has been applied before. Its mark (process, seq) tells.
 *
 * Within a term a request can be lost with its connection. Then it is asked for again (again.c). A node that is sent a snapshot does not see what it skips: the snapshot tells the outcomes (proposal_results.c).
 *
 * PROPOSE     request   u64 term | marked command. Answer: empty when it was appended; an error: it was surely not
 * PROPOSE_AGAIN  the same bytes, of a request whose answer did not come. Answer: empty when it is in the log; an error tells nothing
 * APPLIED     one-way, from the leader: u64 index; every node that is not fenced has applied up to there
 * READ_INDEX  request   empty. Answer: u64 index */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/features.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/private.h"
#include "cluster/topology/upgrade.h"
#include "log/effect.h"

enum {
    BATCH_MAX = 256,
    BATCH_BYTES = 512 << 10,
    ADMISSION_WINDOW = 512,
    RETRY_US = 20000,
    RETRY_MAX_US = 100000,
    FORWARD_MS = 1000, /* an append takes no longer while all is well; then it is asked for again */
    JOINING_HEARD_MS = 1500, /* a node that was not heard of since it registered holds nobody up for longer */
    TELL_MS = 200,
};

static void list_clear(struct proposal_list *l)
{
    l->head = NULL;
    l->tail = &l->head;
    l->count = l->cost = 0;
}

static void list_append(struct proposal_list *l, struct topology_proposal *p)
{
    p->next = NULL;
    *l->tail = p;
    l->tail = &p->next;
    l->count++;
    l->cost += p->cost;
}

static void list_unlink(struct proposal_list *l, struct topology_proposal **at)
{
    struct topology_proposal *p = *at;

    *at = p->next;
    if (l->tail == &p->next)
        l->tail = at;
    CHECK(l->count > 0 && l->cost >= p->cost);
    l->count--;
    l->cost -= p->cost;
}

static struct topology_proposal *list_take_first(struct proposal_list *l)
{
    struct topology_proposal *p = l->head;

    list_unlink(l, &l->head);
    return p;
}

/* Where it belongs by its number; what comes back to the queue was there first. */
static void list_insert(struct proposal_list *l, struct topology_proposal *p)
{
    struct topology_proposal **at = &l->head;

    if (l->head != NULL && CONTAINER_OF(l->tail, struct topology_proposal, next)->seq < p->seq)
        at = l->tail;
    while (*at != NULL && (*at)->seq < p->seq)
        at = &(*at)->next;
    p->next = *at;
    if (*at == NULL)
        l->tail = &p->next;
    *at = p;
    l->count++;
    l->cost += p->cost;
}

void proposals_init(struct topology_store *t)
{
    list_clear(&t->inbox);
    for (unsigned i = 0; i < PROPOSAL_CLASSES; i++)
        list_clear(&t->waiting[i]);
    list_clear(&t->queue);
    list_clear(&t->sent);
    list_clear(&t->applied_list);
    t->remote_tail = &t->remote_head;
    rand_secure(&t->process, sizeof(t->process));
}

/* ---- answering ---------------------------------------------------------------------------------------------------------- */

static void answer_mail(struct worker *w, struct mail *m)
{
    struct topology_proposal *p = CONTAINER_OF(m, struct topology_proposal, mail);

    (void)w;
    p->done(p);
}

static void answer(struct topology_proposal *p)
{
    audit_proposal_done(p);
    if (p->worker == NULL) {
        p->done(p);
        return;
    }
    p->mail.deliver = answer_mail;
    worker_post(p->worker, &p->mail);
}

static void answer_list(struct proposal_list *l, int err)
{
    struct topology_proposal *p = l->head, *next;

    list_clear(l);
    for (; p != NULL; p = next) {
        next = p->next; /* the proposal is its owner's again once answered */
        p->err = err;
        answer(p);
    }
}

/* ---- proposing ------------------------------------------------------------------------------------------------------------ */

const char *topology_answer_text(int err)
{
    if (err == ERR_TIMEOUT)
        return "timed out: the outcome is not known, so check before retrying";
    if (err == ERR_CLOSED)
        return "this node is shutting down: retry on another node";
    if (err == ERR_UNSUPPORTED)
        return "this needs a newer version on all nodes of the cluster";
    return err == ERR_NO_LEADER ? "no majority of the cluster answers: nothing can be changed now" : err_text(err);
}

void topology_proposal_free(struct topology_proposal *p)
{
    buf_fini(&p->command);
    mem_free(p);
}

void topology_propose(struct topology_store *t, struct topology_proposal *p)
{
    p->steps_left = UINT32_MAX;
    proposals_submit(t, p);
}

void proposals_submit(struct topology_store *t, struct topology_proposal *p)
{
    p->err = 0;
    p->id = p->index = 0;
    p->producer_id = 0;
    p->seq = p->term = 0;
    p->unsure = false;
    p->cost = proposal_cost(p);
    p->deadline_us = p->until_us != 0 ? p->until_us : clock_mono_us() + TOPOLOGY_PROPOSE_MS * 1000ull;
    mutex_lock(&t->lock);
    list_append(&t->inbox, p);
    mutex_unlock(&t->lock);
    store_wake(t);
}

/* Ascending, and it tells when (topology_options.applied). */
static uint64_t next_seq(const struct topology_store *t)
{
    return MAX_OF(t->last_seq + 1, (uint64_t)clock_wall_ms() << SEQ_TIME_SHIFT);
}

/* A command above the level may not even be in the log: a build that does not know it stops there for good.
 * A node that is joining has seen no level yet. */
static int check_proposal(const struct topology_store *t, struct slice command)
{
    uint32_t level = MAX_OF(t->state.v.level, (uint32_t)FEATURE_LEVEL_MIN);

    if (command.len > RAFT_PROPOSAL_MAX - ENVELOPE_SIZE)
        return ERR_TOO_LARGE;
    if (topo_awaits_upgrade(&t->state.v) && command.len != 0 && command.data[0] != TOPO_CMD_UPGRADE)
        return ERR_NO_LEADER;
    if (level < EFFECT_LEVEL_MAX && topo_command_is_above(command, level))
        return ERR_UNSUPPORTED;
    return topo_command_check(command);
}

static void enqueue(struct topology_store *t, struct topology_proposal *p)
{
    p->err = check_proposal(t, buf_slice(&p->command));
    if (p->err < 0) {
        answer(p);
        return;
    }
    p->seq = t->last_seq = next_seq(t);
    list_append(&t->queue, p);
}

static uint64_t waiting_deadline(const struct topology_store *t, const struct topology_proposal *p)
{
    return MAX_OF(p->deadline_us, t->progress_us + TOPOLOGY_PROPOSE_MS * UINT64_C(1000));
}

static bool can_admit(const struct topology_store *t)
{
    size_t waiting = 0;

    for (unsigned i = 0; i < PROPOSAL_CLASSES; i++)
        waiting += t->waiting[i].count;
    return waiting != 0 && t->queue.cost + t->sent.cost + t->applied_list.cost < ADMISSION_WINDOW;
}

static void admit(struct topology_store *t)
{
    while (can_admit(t)) {
        struct proposal_list *l = &t->waiting[t->next_class++ % PROPOSAL_CLASSES];

        if (l->head == NULL)
            continue;
        l->head->deadline_us = waiting_deadline(t, l->head);
        enqueue(t, list_take_first(l));
    }
}

static void take_inbox(struct topology_store *t)
{
    struct topology_proposal *p, *next;

    mutex_lock(&t->lock);
    p = t->inbox.head;
    list_clear(&t->inbox);
    mutex_unlock(&t->lock);
    for (; p != NULL; p = next) {
        next = p->next;
        p = vhost_deletion_next_step(t, p);
        if (p->cost == 0)
            enqueue(t, p);
        else
            list_append(&t->waiting[proposal_class(p)], p);
        admit(t);
    }
    admit(t);
}

static void put_marked(const struct topology_store *t, const struct topology_proposal *p, struct buf *out)
{
    buf_put_u8(out, ENVELOPE);
    buf_put_be64(out, t->process);
    buf_put_be64(out, p->seq);
    buf_put_slice(out, buf_slice(&p->command));
}

/* Nothing of this batch was appended. Others of the same term stay: they are in the log. */
static void take_back_batch(struct topology_store *t, const uint64_t *seqs, size_t n)
{
    size_t i = 0;

    for (struct topology_proposal **at = &t->sent.head; *at != NULL && i < n;) {
        struct topology_proposal *p = *at;

        while (i < n && seqs[i] < p->seq)
            i++;
        if (i == n || p->seq != seqs[i]) {
            at = &p->next;
            continue;
        }
        list_unlink(&t->sent, at);
        list_insert(&t->queue, p);
    }
}

/* One batch into this leader's own log, local proposals and those of others together. False: not now. */
static bool append_batch(struct topology_store *t)
{
    struct raft_event ev = {.type = RAFT_PROPOSE};
    struct slice payloads[BATCH_MAX];
    uint64_t seqs[BATCH_MAX];
    size_t at[BATCH_MAX + 1], n = 0, local = 0;
    struct remote_proposal *r;
    struct buf b = {0};
    int err;

    for (struct topology_proposal *p = t->queue.head; p != NULL && n < BATCH_MAX && b.len < BATCH_BYTES; p = p->next) {
        at[n++] = b.len;
        put_marked(t, p, &b);
        local++;
    }
    for (r = t->remote_head; r != NULL && n < BATCH_MAX && b.len < BATCH_BYTES; r = r->next) {
        at[n++] = b.len;
        buf_put_slice(&b, buf_slice(&r->bytes));
    }
    if (n == 0)
        return false;
    at[n] = b.len;
    for (size_t i = 0; i < n; i++)
        payloads[i] = slice_of(b.data + at[i], at[i + 1] - at[i]);
    ev.payloads = payloads;
    ev.payload_count = n;
    /* They may be applied within the step. */
    for (size_t i = 0; i < local; i++) {
        struct topology_proposal *p = list_take_first(&t->queue);

        p->term = raft_current_term(t->raft);
        seqs[i] = p->seq;
        list_insert(&t->sent, p);
    }
    struct raft_update up;

    err = host_step(t, &ev, &up);
    buf_fini(&b);
    if (t->failed < 0)
        return false;
    if (err < 0) {
        take_back_batch(t, seqs, local);
        return false;
    }
    for (size_t i = local; i < n; i++) {
        r = t->remote_head;
        t->remote_head = r->next;
        if (r->next == NULL)
            t->remote_tail = &t->remote_head;
        t->remote_wanted = up.first_index + i;
        t->remote_until_us = clock_mono_us() + TOPOLOGY_PROPOSE_MS * 1000ull;
        bus_reply(t->o.bus, r->request, 0, SLICE_NONE);
        buf_fini(&r->bytes);
        mem_free(r);
    }
    return true;
}

/* ---- through the leader ------------------------------------------------------------------------------------------------------ */

struct forward {
    struct bus_call call;
    struct topology_store *store;
    uint64_t seq, term;
};

/* Requests that fail together count as one failure. */
static void pause_forwarding(struct topology_store *t)
{
    uint64_t now = clock_mono_us();

    if (now >= t->retry_us)
        t->retry_us = now + backoff_next_us(&t->retry, RETRY_US, RETRY_MAX_US);
}

/* Back to the queue: it was surely not appended, and never will be. */
static void take_back(struct topology_store *t, uint64_t seq, uint64_t term)
{
    for (struct topology_proposal **at = &t->sent.head; *at != NULL; at = &(*at)->next) {
        struct topology_proposal *p = *at;

        if (p->seq != seq || p->term != term)
            continue;
        list_unlink(&t->sent, at);
        list_insert(&t->queue, p);
        return;
    }
}

/* Whether it arrived is not known: asked for again soon. */
static void ask_again_soon(struct topology_store *t, uint64_t seq, uint64_t term)
{
    for (struct topology_proposal *p = t->sent.head; p != NULL; p = p->next) {
        if (p->seq != seq || p->term != term)
            continue;
        p->unsure = true;
        t->ask_again = true;
        pause_forwarding(t);
        return;
    }
}

static void asked_again(struct bus_call *c, int err, struct slice payload)
{
    struct forward *f = CONTAINER_OF(c, struct forward, call);

    (void)payload;
    /* Of an error of the leader's nothing follows: the first request may have arrived. It leads no more, then a later term tells, or cannot tell, then the deadline comes. */
    if (err == ERR_CLOSED || err == ERR_TIMEOUT || err == ERR_NOT_FOUND || err == ERR_LIMIT)
        ask_again_soon(f->store, f->seq, f->term);
    mem_free(f);
}

static void forwarded(struct bus_call *c, int err, struct slice payload)
{
    struct forward *f = CONTAINER_OF(c, struct forward, call);
    struct topology_store *t = f->store;

    (void)payload;
    switch (err) {
    case 0:
        backoff_reset(&t->retry);
        break; /* in its log; what becomes of it is seen when it is applied */
    case ERR_CLOSED:
    case ERR_TIMEOUT:
        ask_again_soon(t, f->seq, f->term);
        break;
    case ERR_CANCELLED:
        break; /* the bus closes */
    default:
        take_back(t, f->seq, f->term);
        pause_forwarding(t);
        break;
    }
    mem_free(f);
    store_soon(t);
}

static void send_to_leader(struct topology_store *t, const struct topology_proposal *p, uint32_t leader, enum bus_type type, void (*done)(struct bus_call *c, int err, struct slice payload))
{
    struct forward *f = mem_zalloc(sizeof(*f));
    struct buf b = {0};

    f->call.worker = t->control;
    f->call.done = done;
    f->store = t;
    f->seq = p->seq;
    f->term = p->term;
    buf_put_be64(&b, p->term);
    put_marked(t, p, &b);
    bus_call(t->o.bus, leader, type, buf_slice(&b), FORWARD_MS, &f->call);
    buf_fini(&b);
}

static void forward_one(struct topology_store *t, struct topology_proposal *p, uint32_t leader)
{
    p->term = t->term;
    p->unsure = false;
    list_insert(&t->sent, p);
    send_to_leader(t, p, leader, BUS_PROPOSE, forwarded);
}

/* Those of another term than the present leader's are settled by that leader's first entry. */
static void ask_again(struct topology_store *t, uint32_t leader)
{
    t->ask_again = false;
    for (struct topology_proposal *p = t->sent.head; p != NULL; p = p->next) {
        if (!p->unsure || p->term != t->term)
            continue;
        p->unsure = false;
        send_to_leader(t, p, leader, BUS_PROPOSE_AGAIN, asked_again);
    }
}

/* Decisions of a term that is over, or of this one when another leads it. */
static void drop_outdated(struct topology_store *t)
{
    for (struct topology_proposal **at = &t->queue.head; *at != NULL;) {
        struct topology_proposal *p = *at;

        if (p->only_term == 0 || (raft_role(t->raft) == RAFT_LEADER && raft_current_term(t->raft) == p->only_term)) {
            at = &p->next;
            continue;
        }
        list_unlink(&t->queue, at);
        p->err = ERR_NOT_LEADER;
        answer(p);
    }
}

void proposals_turn(struct topology_store *t)
{
    uint32_t leader = t->leader;

    take_inbox(t);
    drop_outdated(t);
    if (raft_role(t->raft) == RAFT_LEADER) {
        if (raft_store_full(t->disk) && t->queue.head != NULL && !members_give_way(t))
            answer_list(&t->queue, ERR_NOSPACE);
        while (!raft_store_full(t->disk) && append_batch(t))
            ;
        return;
    }
    proposals_refuse_remote(t);
    if (leader == 0 || t->o.bus == NULL || clock_mono_us() < t->retry_us)
        return;
    if (t->ask_again)
        ask_again(t, leader);
    while (t->queue.head != NULL && t->retry_us <= clock_mono_us())
        forward_one(t, list_take_first(&t->queue), leader);
}

void proposals_refuse_remote(struct topology_store *t)
{
    struct remote_proposal *r = t->remote_head, *next;

    t->remote_head = NULL;
    t->remote_tail = &t->remote_head;
    for (; r != NULL; r = next) {
        next = r->next;
        bus_reply(t->o.bus, r->request, ERR_NOT_LEADER, SLICE_NONE);
        buf_fini(&r->bytes);
        mem_free(r);
    }
}

static void handle(struct topology_store *t, struct bus_request *request, struct slice payload, bool again)
{
    struct reader in = reader_of(payload);
    uint64_t term = reader_be64(&in);
    struct slice bytes = reader_slice(&in, reader_left(&in));
    struct remote_proposal *r;
    int have;

    /* Once it is committed every node has to read it, now and at each start; and one that the log does not take would hold up all behind it. */
    if (in.bad || bytes.len <= ENVELOPE_SIZE || bytes.len > RAFT_PROPOSAL_MAX || bytes.data[0] != ENVELOPE ||
        topo_command_check(slice_of(bytes.data + ENVELOPE_SIZE, bytes.len - ENVELOPE_SIZE)) < 0) {
        bus_reply(t->o.bus, request, ERR_MALFORMED, SLICE_LIT("not a proposal this build understands"));
        return;
    }
    if (t->raft == NULL || t->failed < 0 || raft_role(t->raft) != RAFT_LEADER || raft_current_term(t->raft) != term) {
        bus_reply(t->o.bus, request, ERR_NOT_LEADER, SLICE_NONE);
        return;
    }
    have = again_judge(t, bytes, again);
    if (have != 0) {
        bus_reply(t->o.bus, request, have < 0 ? have : 0, SLICE_NONE);
        return;
    }
    if (raft_store_full(t->disk)) {
        bus_reply(t->o.bus, request, ERR_NOSPACE, SLICE_LIT("the controller's disk is full"));
        return;
    }
    r = mem_zalloc(sizeof(*r));
    r->request = request;
    r->term = term;
    buf_put_slice(&r->bytes, bytes);
    *t->remote_tail = r;
    t->remote_tail = &r->next;
    store_soon(t);
}

void proposals_handle(void *arg, const struct bus_peer *from, struct bus_request *request, struct slice payload)
{
    (void)from;
    handle(arg, request, payload, false);
}

void proposals_handle_again(void *arg, const struct bus_peer *from, struct bus_request *request, struct slice payload)
{
    (void)from;
    handle(arg, request, payload, true);
}

/* ---- applied ----------------------------------------------------------------------------------------------------------------- */

static void take_result(struct topology_store *t, struct topology_proposal **at, uint64_t index, const struct topo_result *result)
{
    struct topology_proposal *p = *at;

    list_unlink(&t->sent, at);
    p->err = result->err;
    p->id = result->id;
    p->producer_id = result->producer_id;
    p->index = index;
    if (p->until_us == 0) /* a node that lacks the change trusts its view until its lease ends */
        p->deadline_us = MAX_OF(p->deadline_us, clock_mono_us() + t->lease_wait_ms * UINT64_C(1000));
    list_append(&t->applied_list, p);
}

void proposals_applied(struct topology_store *t, uint64_t process, uint64_t seq, uint64_t index, const struct topo_result *result)
{
    if (process != t->process)
        return;
    for (struct topology_proposal **at = &t->sent.head; *at != NULL; at = &(*at)->next) {
        if ((*at)->seq != seq)
            continue;
        take_result(t, at, index, result);
        return;
    }
}

void proposals_term_over(struct topology_store *t)
{
    for (struct topology_proposal **at = &t->sent.head; *at != NULL;) {
        struct topology_proposal *p = *at;

        if (p->term >= t->applied_term) {
            at = &p->next;
            continue;
        }
        list_unlink(&t->sent, at);
        list_insert(&t->queue, p);
    }
}

void proposals_skipped(struct topology_store *t, bool whole)
{
    for (struct topology_proposal **at = &t->sent.head; *at != NULL;) {
        struct topology_proposal *p = *at;
        struct topo_result result;

        if (outcomes_find(t, p->seq, &result)) {
            take_result(t, at, t->applied, &result);
        } else if (!whole && p->term < t->applied_term) {
            list_unlink(&t->sent, at);
            p->err = ERR_TIMEOUT; /* it may have been among what was skipped */
            answer(p);
        } else {
            at = &p->next;
        }
    }
    proposals_term_over(t);
}

static void tell_everywhere(struct topology_store *t)
{
    uint8_t b[8];

    be64_put(b, t->everywhere);
    bus_cast(t->o.bus, BUS_APPLIED, slice_of(b, 8));
    t->everywhere_told = t->everywhere;
}

/* A node that was fenced for refused connections may be alive behind a firewall, and trust its view until then. */
struct fenced_lease {
    struct map_slot slot;
    uint64_t until_us;       /* 0: the node is not fenced in that way */
    uint64_t stopping_epoch; /* topology_note_stopping; 0: none */
};

void topology_set_lease_wait(struct topology_store *t, uint32_t ms)
{
    t->lease_wait_ms = ms;
}

void topology_note_stopping(struct topology_store *t, uint32_t node_id, uint64_t node_epoch)
{
    struct fenced_lease *lease = map_insert(&t->fenced_leases, node_id, sizeof(*lease));

    lease->stopping_epoch = node_epoch;
}

static bool note_fenced_lease(const struct topo_node *n, void *store)
{
    struct topology_store *t = store;
    struct fenced_lease *lease = map_insert(&t->fenced_leases, n->id, sizeof(*lease));

    if (n->state != TOPO_NODE_FENCED || !n->lease_may_run)
        lease->until_us = 0;
    else if (lease->until_us == 0)
        lease->until_us = clock_mono_us() + (t->lease_wait_ms - MIN_OF(n->silent_ms, t->lease_wait_ms)) * 1000ull;
    return true;
}

static bool may_trust_its_view(const struct topology_store *t, const struct topo_node *n, uint64_t now_us)
{
    const struct fenced_lease *lease = map_lookup(&t->fenced_leases, n->id);

    return n->state != TOPO_NODE_FENCED ||
           (lease != NULL && lease->stopping_epoch != n->epoch && now_us < lease->until_us);
}

/* Finds the least index that all nodes that may have a lease have applied. A joining node counts while it is heard. */
void proposals_everywhere(struct topology_store *t)
{
    struct raft_peer_status peers[RAFT_MEMBERS_MAX];
    uint64_t least = changes_told_upto(t), now = clock_mono_us();
    size_t n;

    if (t->leases_index != t->state.v.index) /* also on followers, so that a new leader does not wait again */
        topo_each_node(&t->state.v, note_fenced_lease, t);
    t->leases_index = t->state.v.index;
    if (t->raft == NULL || raft_role(t->raft) != RAFT_LEADER)
        return;
    if (raft_is_alone(t->raft)) {
        t->everywhere = MAX_OF(t->everywhere, least);
        return;
    }
    n = raft_peers(t->raft, peers, RAFT_MEMBERS_MAX);
    for (size_t i = 0; i < n; i++) {
        const struct topo_node *node = topo_node_find(&t->state.v, peers[i].node.id);

        if (peers[i].node.id == t->identity.node_id || node == NULL || !may_trust_its_view(t, node, now))
            continue;
        if (node->state == TOPO_NODE_JOINING && now - peers[i].heard_us > JOINING_HEARD_MS * 1000ull)
            continue;
        least = MIN_OF(least, peers[i].applied);
    }
    if (least <= t->everywhere)
        return;
    t->everywhere = least;
    if (t->everywhere_told < t->remote_wanted)
        tell_everywhere(t);
    store_soon(t);
}

void proposals_handle_applied(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct topology_store *t = arg;

    (void)from, (void)r;
    if (payload.len != 8)
        return;
    t->everywhere = MAX_OF(t->everywhere, be64_get(payload.data));
    store_soon(t);
}

void proposals_complete(struct topology_store *t)
{
    uint64_t upto = MIN_OF(t->everywhere, changes_told_upto(t));
    size_t cost = t->applied_list.cost;

    while (t->applied_list.head != NULL && t->applied_list.head->index <= upto)
        answer(list_take_first(&t->applied_list));
    if (t->applied_list.cost < cost)
        t->progress_us = clock_mono_us();
    if (can_admit(t))
        store_wake(t);
}

static void expire(struct proposal_list *l, uint64_t now_us, int err)
{
    for (struct topology_proposal **at = &l->head; *at != NULL;) {
        struct topology_proposal *p = *at;

        if (p->deadline_us > now_us) {
            at = &p->next;
            continue;
        }
        list_unlink(l, at);
        if (err < 0)
            p->err = err;
        else if (p->until_us != 0 && p->err == 0) /* too soon for that */
            p->err = ERR_TIMEOUT;
        answer(p);
    }
}

void proposals_expire(struct topology_store *t, uint64_t now_us)
{
    size_t applied_cost = t->applied_list.cost;

    take_inbox(t);
    expire(&t->queue, now_us, ERR_NO_LEADER);
    expire(&t->sent, now_us, ERR_TIMEOUT);
    /* Applied here. A node that has not applied it by now has no lease. */
    expire(&t->applied_list, now_us, 0);
    if (t->applied_list.cost < applied_cost)
        t->progress_us = clock_mono_us();
    for (struct proposal_list *l = t->waiting; l < t->waiting + PROPOSAL_CLASSES; l++) {
        while (l->head != NULL && waiting_deadline(t, l->head) <= now_us) {
            l->head->err = ERR_NO_LEADER;
            answer(list_take_first(l));
        }
    }
    again_expire(t, now_us);
    if (t->leading && t->o.bus != NULL && now_us < t->remote_until_us && now_us - t->told_us >= TELL_MS * 1000ull) {
        t->told_us = now_us; /* a one-way message may have been lost with its connection */
        tell_everywhere(t);
    }
}

void proposals_refuse(struct topology_store *t, struct topology_proposal *p, int err)
{
    p->err = err;
    if (p->worker == NULL || t->started)
        answer(p);
    else
        audit_proposal_done(p); /* its worker has ended, as in proposals_drop */
}

void proposals_fail(struct topology_store *t, int err)
{
    take_inbox(t);
    /* A node that was removed or superseded exits. Its clients can retry elsewhere, as after any shutdown. */
    answer_list(&t->queue, err == ERR_FENCED ? ERR_CLOSED : err);
    for (unsigned i = 0; i < PROPOSAL_CLASSES; i++)
        answer_list(&t->waiting[i], err == ERR_FENCED ? ERR_CLOSED : err);
    answer_list(&t->sent, ERR_TIMEOUT); /* whatever ended this node's part: they may be in a log */
    for (struct topology_proposal *p = t->applied_list.head, *next; p != NULL; p = next) {
        next = p->next;
        if (p->err == 0 && p->index > t->everywhere) /* a node with a lease may lack it */
            p->err = ERR_TIMEOUT;
        answer(p);
    }
    list_clear(&t->applied_list);
    if (t->o.bus != NULL)
        proposals_refuse_remote(t);
}

void proposals_drop(struct topology_store *t)
{
    struct proposal_list *lists[] = {&t->queue, &t->sent, &t->applied_list};

    take_inbox(t);
    for (unsigned i = 0; i < PROPOSAL_CLASSES; i++)
        while (t->waiting[i].head != NULL)
            list_append(&t->queue, list_take_first(&t->waiting[i]));
    /* Those of workers that have ended are their owners' to free. */
    for (size_t i = 0; i < ARRAY_LEN(lists); i++) {
        for (struct topology_proposal *p = lists[i]->head, *next; p != NULL; p = next) {
            next = p->next;
            if (lists[i] != &t->applied_list)
                p->err = lists[i] == &t->sent ? ERR_TIMEOUT : ERR_CLOSED;
            audit_proposal_done(p);
            if (p->worker == NULL)
                p->done(p);
        }
        list_clear(lists[i]);
    }
    for (struct remote_proposal *r = t->remote_head, *next; r != NULL; r = next) {
        next = r->next;
        buf_fini(&r->bytes); /* its connection is gone, and the request with it */
        mem_free(r);
    }
    t->remote_head = NULL;
}

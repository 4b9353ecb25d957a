/* The Raft core's host: steps it, writes and sends what it asks for, applies what is committed. Follows the loop drawn in raft.h.
 *
 * The core answers each event with an update whose slices live until the next step; host_step uses them up at once, in this order: disk, messages, reads, commits, role. Applying ends in another step
 * (RAFT_APPLIED), which is why it comes late. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/features.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/acl/user_scope.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/topology/topic_defaults.h"
#include "cluster/topology/events/events.h"
#include "cluster/topology/orphaned_bindings.h"
#include "cluster/topology/private.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/state_private.h"

enum { APPLY_WORK_PER_TURN = 256 };

void host_fail(struct topology_store *t, int err, const char *what)
{
    if (t->failed < 0)
        return;
    t->failed = err;
    diag_error("this node leaves the Raft group until it is restarted", "reason=\"%s\" err=\"%s\"", what, err_text(err));
    store_set_phase(t, TOPOLOGY_FAILED, "%s: %s", what, err_text(err));
    __atomic_store_n(&t->leader, 0, __ATOMIC_RELEASE);
    if (t->leading) {
        __atomic_store_n(&t->leading, false, __ATOMIC_RELEASE);
        if (t->o.leading != NULL)
            t->o.leading(t->o.arg, false, t->term);
    }
    proposals_fail(t, err);
}

/* ---- messages --------------------------------------------------------------------------------------------------------- */

static void send_messages(struct topology_store *t, const struct raft_update *up)
{
    if (t->o.bus == NULL)
        return;
    for (size_t i = 0; i < up->message_count; i++) {
        struct raft_message m = up->messages[i];

        if (m.type == RAFT_MSG_SNAPSHOT && raft_store_snapshot_read(t->disk, &m) < 0)
            continue; /* a newer one is there; the core will offer it */
        if (topology_view(t)->level < LAST_GRANT_LEVEL)
            m.quiet_us = 0; /* the previous release would drop the vote */
        buf_clear(&t->scratch);
        raft_encode(&m, &t->scratch);
        bus_send(t->o.bus, m.to.id, BUS_RAFT, buf_slice(&t->scratch)); /* lost is lost: the core repeats */
    }
}

static void note_asker(struct topology_store *t, const struct raft_message *m, const char *address)
{
    struct asker *a = &t->askers[t->next_asker];

    if (m->type != RAFT_MSG_APPEND && m->type != RAFT_MSG_SNAPSHOT && m->type != RAFT_MSG_VOTE && m->type != RAFT_MSG_PRE_VOTE)
        return;
    for (size_t i = 0; i < ARRAY_LEN(t->askers); i++)
        if (t->askers[i].node.id == m->from.id)
            a = &t->askers[i];
    if (a->node.id == m->from.id && strcmp(a->address, address) == 0)
        return;
    if (a->node.id != m->from.id)
        t->next_asker = (t->next_asker + 1) % ARRAY_LEN(t->askers);
    a->node = m->from;
    snprintf(a->address, sizeof(a->address), "%s", address);
    host_set_targets(t); /* answers go over connections of our own */
}

void host_handle_raft(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct topology_store *t = arg;
    struct raft_event ev = {.type = RAFT_MSG};

    (void)r;
    if (t->raft == NULL || t->failed < 0)
        return;
    if (raft_decode(payload, &t->decoder) < 0) {
        DIAG_EVERY(DIAG_WARN, "a Raft message cannot be read; it is dropped", "from=%s", from->address);
        return;
    }
    if (memcmp(t->decoder.m.from.uuid, from->uuid, 16) != 0)
        return; /* the bus proved who it is; nobody speaks for another */
    if (from->node_epoch < starts_of(t, from->uuid))
        return; /* an old copy of its disk; the bus is about to refuse it */
    if (starts_is_other_history(t, &t->decoder.m))
        return;
    note_asker(t, &t->decoder.m, from->address);
    ev.message = &t->decoder.m;
    host_step(t, &ev, NULL);
    store_soon(t);
}

/* Appends those askers that are neither among the `count` targets nor removed; how many there are then. */
static unsigned add_askers(const struct topology_store *t, struct bus_target *targets, unsigned count)
{
    for (const struct asker *a = t->askers; a < t->askers + ARRAY_LEN(t->askers); a++) {
        uint32_t id = a->node.id;
        bool skip = id == 0 || id == t->identity.node_id || (id < t->state.v.next_node_id && topo_node_find(&t->state.v, id) == NULL);

        for (unsigned k = 0; k < count; k++)
            skip |= targets[k].node_id == id;
        if (skip)
            continue;
        targets[count] = (struct bus_target){.address = a->address, .node_id = id};
        memcpy(targets[count++].uuid, a->node.uuid, 16);
    }
    return count;
}

/* Appends an address unless a target has it; returns the new count. */
static unsigned add_address(struct bus_target *targets, unsigned count, const char *address, const char *seed)
{
    unsigned i = 0;

    while (i < count && strcmp(targets[i].address, address) != 0)
        i++;
    targets[i].address = address;
    targets[i].seed = seed;
    return MAX_OF(count, i + 1);
}

/* Whom to keep connections to: the members, who asks as one, and those seeds that are none of them (a node that moved is found again there). */
void host_set_targets(struct topology_store *t)
{
    struct raft_member *members = NULL;
    struct bus_target *targets;
    char(*addresses)[320];
    size_t n = 0;
    unsigned count = 0;

    if (t->o.bus == NULL)
        return;
    if (t->raft != NULL) {
        struct slice config = raft_config(t->raft);

        if (config.len == 0)
            config = buf_slice(&t->join_members);
        if (config.len == 0 || raft_config_decode(config, &members, &n) < 0)
            n = 0;
    }
    targets = mem_calloc(n + ARRAY_LEN(t->askers) + t->o.seed_count + t->discovery.count + 2, sizeof(*targets));
    addresses = mem_calloc(n + 1, sizeof(*addresses));
    for (size_t i = 0; i < n; i++) {
        const struct topo_node *node = topo_node_find(&t->state.v, members[i].node.id);
        struct bus_target *x = &targets[count];
        char host[256];
        uint16_t port;

        if (members[i].node.id == t->identity.node_id)
            continue;
        if (node != NULL && topo_node_address(node, TOPO_BUS, host, sizeof(host), &port))
            snprintf(addresses[count], sizeof(addresses[0]), strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host, port);
        else
            snprintf(addresses[count], sizeof(addresses[0]), "%.*s", (int)members[i].address.len, (const char *)members[i].address.data);
        if (addresses[count][0] == '\0')
            continue; /* a restored node that has not registered yet; the seeds lead to it */
        x->address = addresses[count];
        x->node_id = members[i].node.id;
        memcpy(x->uuid, members[i].node.uuid, 16);
        x->node_epoch = starts_of(t, members[i].node.uuid);
        count++;
    }
    count = add_askers(t, targets, count);
    for (unsigned i = 0; i < t->o.seed_count && t->o.expected_nodes == 0; i++)
        count = add_address(targets, count, t->o.seeds[i], NULL);
    for (unsigned i = 0; i < t->discovery.count && (t->forming || t->o.expected_nodes != 0); i++)
        count = add_address(targets, count, t->discovery.list[i].address, t->discovery.list[i].seed);
    if (t->raft == NULL && t->caller[0] != '\0')
        targets[count++].address = t->caller;
    bus_set_targets(t->o.bus, targets, count);
    mem_free(addresses);
    mem_free(targets);
    mem_free(members);
}

/* ---- applying --------------------------------------------------------------------------------------------------------- */

static void apply_command(struct topology_store *t, uint64_t index, struct slice data)
{
    const struct topology before = t->state.v; /* what it reaches is freed only after the next publishing */
    size_t changes = t->state.change_count, retired = t->state.retired.count;
    struct topo_result result = {0};
    uint64_t process = 0, seq = 0;
    int err;

    if (data.len >= ENVELOPE_SIZE && data.data[0] == ENVELOPE) {
        process = be64_get(data.data + 1);
        seq = be64_get(data.data + 9);
        data = slice_of(data.data + ENVELOPE_SIZE, data.len - ENVELOPE_SIZE);
    }
    topo_defaults_set_self(&t->state, t->identity.node_id);
    err = topo_state_apply(&t->state, data, &result);
    t->apply_work += MAX_OF((size_t)command_cost(data), t->state.retired.count - retired);
    t->starts_changed |= data.len != 0 && (data.data[0] == TOPO_CMD_NODE_ENTER || data.data[0] == TOPO_CMD_NODE_REGISTER);
    if (err == ERR_CORRUPT) {
        /* Its log entry is whole, so it was proposed like this: by a build that did not look (topo_command_check). No node can read it, so all go on without it. */
        diag_warn("a malformed command in the topology's log has no effect", "index=%llu command=%s", (unsigned long long)index, data.len == 0 || topo_command_name(data.data[0]) == NULL ? "none" : topo_command_name(data.data[0]));
        result.err = ERR_MALFORMED;
    } else if (err < 0) {
        /* Rule 10: what cannot be understood is never skipped. */
        host_fail(t, err, "an entry of the topology's log cannot be applied; is this build older than the cluster's?");
        return;
    }
    topo_events_record(&(struct topo_entry){&before, &t->state.v, t->state.changes, changes, t->state.change_count, (int64_t)(seq >> SEQ_TIME_SHIFT)});
    if (t->o.applied != NULL)
        t->o.applied(t->o.arg, &t->state.v, (int64_t)(seq >> SEQ_TIME_SHIFT));
    outcomes_note(t, process, seq, &result);
    proposals_applied(t, process, seq, index, &result);
}

/* After a raise, nodes may be configured with different counts. The controller checks those that join. */
static void note_raised_partitions(struct topology_store *t)
{
    if (t->o.bus != NULL && t->state.v.slots != NULL)
        bus_set_total_partitions(t->o.bus, BUS_ANY_PARTITIONS);
}

/* Rule 10. Before the view shows the level, so before anybody here writes by it. */
static void note_level(struct topology_store *t)
{
    int err;

    if (t->state.v.level < FEATURE_LEVEL_MIN || t->state.v.level <= t->identity.level || t->failed < 0)
        return;
    t->identity.level = t->state.v.level;
    if (t->o.bus != NULL)
        bus_require_level(t->o.bus, t->identity.level);
    err = identity_save(t->o.data_dir, &t->identity);
    if (err < 0)
        host_fail(t, err, "the feature level cannot be written to node.id");
    else
        diag_info("the cluster's feature level was raised", "level=%u", t->identity.level);
}

/* A log that lost the entry for the second voter would let this node elect itself, beside the real cluster. An entry
 * with two voters commits only when both have it on disk. */
static void note_two_voters(struct topology_store *t, uint64_t index, struct slice config)
{
    struct raft_member *members;
    size_t count, voters = 0;
    bool votes = false;
    int err;

    if (index <= t->identity.raft_floor || raft_config_decode(config, &members, &count) != 0)
        return;
    for (size_t i = 0; i < count; i++) {
        voters += members[i].voter;
        votes |= members[i].voter && members[i].node.id == t->identity.node_id;
    }
    mem_free(members);
    if (voters != 2 || !votes)
        return;
    t->identity.raft_floor = index;
    err = identity_save(t->o.data_dir, &t->identity);
    if (err < 0) /* a full disk must not stop the node; the next start applies the entry again */
        diag_warn("node.id cannot be written", "error=%s", err_name(err));
}

static bool same_configuration(struct topology_store *t)
{
    return t->config_index == raft_config_index(t->raft);
}

/* Heartbeats and leases share this thread. A starting node has neither, and must not publish the old states that it replays. */
static bool has_applied_enough(const struct topology_store *t)
{
    return t->apply_work >= APPLY_WORK_PER_TURN && t->registered && t->o.bus != NULL;
}

static void apply_committed(struct topology_store *t, uint64_t commit)
{
    uint64_t before = t->applied;

    while (t->applied < commit && t->failed == 0) {
        struct raft_entry e;

        if (has_applied_enough(t)) {
            store_wake(t);
            break;
        }
        CHECK(raft_entry(t->raft, t->applied + 1, &e));
        t->applied++;
        if (e.kind == RAFT_ENTRY_COMMAND)
            apply_command(t, t->applied, slice_of(e.data, e.len));
        else if (e.kind == RAFT_ENTRY_CONFIG)
            note_two_voters(t, t->applied, slice_of(e.data, e.len));
        t->state.v.index = t->applied;
        if (e.term != t->applied_term) {
            t->applied_term = e.term;
            proposals_term_over(t);
        }
    }
    note_level(t);
    if (t->applied == before || t->failed < 0)
        return;
    note_raised_partitions(t);
    store_publish(t);
    topo_events_publish();
    changes_tell(t);
    if (t->o.published != NULL)
        t->o.published(t->o.arg);
    host_applied(t);
}

/* "Applied" is what the leader answers clients by (rule 17): the engines must know too. */
void host_applied(struct topology_store *t)
{
    struct raft_event ev = {.type = RAFT_APPLIED, .applied = changes_told_upto(t)};

    if (t->raft == NULL || t->failed < 0 || ev.applied <= t->applied_told)
        return;
    t->applied_told = ev.applied;
    host_step(t, &ev, NULL);
    store_soon(t);
}

static bool find_queue(const struct topo_queue *q, void *arg)
{
    struct topo_state *s = ((void **)arg)[1];
    const struct topology *now = ((void **)arg)[0];

    if (topo_queue_by_id(now, q->id) == NULL)
        topo_add_queue_deleted(s, q);
    return true;
}

static bool find_topic(const struct topo_topic *x, void *arg)
{
    struct topo_state *s = ((void **)arg)[1];
    const struct topology *now = ((void **)arg)[0];

    if (topo_topic_by_uuid(now, x->uuid) == NULL) {
        struct topology_change *c = topo_add_change(s, TOPO_TOPIC_DELETED, x->name);

        c->id = x->id;
        c->partitions = x->partitions;
        c->partition = topo_topic_home(x, 0);
        c->topic = topo_topic_copy(x);
    }
    return true;
}

int host_read_snapshot(struct topology_store *t, struct slice payload, struct topo_state *ret, bool *ret_whole)
{
    struct reader r = reader_of(payload);
    int err;

    ret->self = t->identity.node_id;
    err = topo_state_read(ret, &r);
    return err < 0 ? err : outcomes_decode(t, &r, ret_whole);
}

/* A snapshot does not tell a new password from a new user of the same name, so both end the user's logins. */
static bool find_user(const struct topo_user *u, void *arg)
{
    void **views = arg;
    const struct topology *old = views[0];
    struct topo_state *fresh = views[1];
    uint64_t credentials = user_credentials_digest(old, u->name);

    if (credentials != 0 && credentials != user_credentials_digest(&fresh->v, u->name))
        topo_add_change(fresh, TOPO_USER_CHANGED, u->name)->id = TOPO_USER_IS_GONE;
    return true;
}

/* A received snapshot replaces everything. What is gone in it was deleted meanwhile: the engines are told of that as of any deletion. */
static int load_snapshot(struct topology_store *t, uint64_t index, uint64_t term, struct slice payload)
{
    struct topo_state fresh = {0}, old = t->state;
    void *arg[2] = {&fresh.v, &fresh};
    bool whole = false;
    int err = host_read_snapshot(t, payload, &fresh, &whole);

    if (err < 0) {
        topo_state_free(&fresh);
        host_fail(t, err, "the topology's snapshot cannot be read; is this build older than the cluster's?");
        return err;
    }
    topo_each_queue_and_hidden(&old.v, find_queue, arg);
    topo_each_topic(&old.v, find_topic, arg);
    topo_each_user(&old.v, find_user, (void *[]){&old.v, &fresh});
    topo_add_change(&fresh, TOPO_USER_CHANGED, SLICE_NONE);
    if (old.v.parameters.count + fresh.v.parameters.count != 0)
        topo_add_change(&fresh, TOPO_POLICY_CHANGED, SLICE_NONE);
    t->state = fresh;
    t->state.v.index = t->state.v.rights_index = index;
    t->applied = index;
    t->starts_changed = true;
    t->applied_term = term;
    note_level(t);
    store_retire_state(t, &old);
    proposals_skipped(t, whole); /* a proposer that gets no outcome looks for it in the published view */
    topo_events_skip(index);
    changes_tell(t);
    if (t->o.published != NULL)
        t->o.published(t->o.arg);
    return 0;
}

/* ---- steps ---------------------------------------------------------------------------------------------------------------- */

static void take_reads(struct topology_store *t, const struct raft_update *up)
{
    for (size_t i = 0; i < up->read_count; i++) {
        for (struct topology_read *r = t->reads; r != NULL; r = r->next) {
            if (r->ctx == up->reads[i].ctx) {
                r->answered = true;
                r->err = up->reads[i].err;
                r->index = up->reads[i].index;
            }
        }
    }
}

static void stop_leading(struct topology_store *t)
{
    proposals_refuse_remote(t);
    join_fail(t, ERR_NOT_LEADER);
    t->transferring = false;
    if (!t->leading)
        return;
    __atomic_store_n(&t->leading, false, __ATOMIC_RELEASE);
    if (t->o.leading != NULL)
        t->o.leading(t->o.arg, false, t->term);
}

static void take_role(struct topology_store *t, const struct raft_update *up)
{
    uint64_t term = raft_current_term(t->raft);
    bool was = t->leading && (up->role != RAFT_LEADER || term != t->term);

    if (was || up->role != RAFT_LEADER)
        stop_leading(t);
    if (up->leader != t->leader && up->leader != 0 && t->o.bus != NULL)
        diag_info("the cluster has a controller", "node=%u term=%llu", up->leader, (unsigned long long)term);
    __atomic_store_n(&t->term, term, __ATOMIC_RELEASE);
    __atomic_store_n(&t->leader, up->leader, __ATOMIC_RELEASE);
    t->retry_us = 0;
    if (up->role == RAFT_LEADER) {
        t->remote_wanted = raft_last_index(t->raft); /* others may wait for any of them */
        t->remote_until_us = clock_mono_us() + TOPOLOGY_PROPOSE_MS * 1000ull;
    }
}

/* The controller begins when its state holds everything former terms committed, which the first entry of its own shows. */
static void begin_leading(struct topology_store *t)
{
    if (t->leading || t->failed < 0 || raft_role(t->raft) != RAFT_LEADER || t->applied_term != raft_current_term(t->raft))
        return;
    __atomic_store_n(&t->leading, true, __ATOMIC_RELEASE);
    if (t->o.leading != NULL)
        t->o.leading(t->o.arg, true, t->term);
}

uint64_t topology_last_contact(const struct topology_store *t)
{
    return raft_last_contact(t->raft);
}

int host_step(struct topology_store *t, struct raft_event *ev, struct raft_update *ret)
{
    struct raft_update up = {0};
    int err;

    if (t->failed < 0)
        return t->failed;
    ev->now_us = clock_mono_us();
    err = raft_step(t->raft, ev, &up);
    if (err == ERR_CORRUPT) {
        host_fail(t, err, "the log contradicts what the group committed");
        return err;
    }
    if (ret != NULL)
        *ret = up;
    if (up.seq != 0)
        raft_store_submit(t->disk, &up, raft_is_alone(t->raft));
    if (up.chunk != NULL)
        raft_store_chunk(t->disk, up.chunk);
    send_messages(t, &up);
    take_reads(t, &up);
    if (up.role_changed)
        take_role(t, &up);
    if (up.transfer_failed)
        t->transferring = false;
    apply_committed(t, up.commit);
    begin_leading(t);
    if (up.progress || t->leading || t->leases_index != t->state.v.index)
        proposals_everywhere(t);
    return err;
}

static int take_disk_events(struct topology_store *t)
{
    struct raft_event ev = {0};
    int err;

    while ((err = raft_store_next(t->disk, &ev)) == 1) {
        if (ev.type == RAFT_SNAPSHOT_INSTALLED && ev.err == 0 &&
            load_snapshot(t, ev.snapshot.index, ev.snapshot.term, ev.snapshot_payload) < 0)
            return t->failed;
        host_step(t, &ev, NULL);
        if (ev.type == RAFT_SNAPSHOT_INSTALLED && ev.err == 0)
            host_applied(t);
        if (t->failed < 0)
            return t->failed;
        ev = (struct raft_event){0};
    }
    if (err < 0)
        host_fail(t, err, "the topology's log cannot be written");
    return err;
}

/* Puts the topology in front of the outcomes. A large one would delay heartbeats on the control worker. */
static void encode_snapshot(void *arg, struct buf_stream *out)
{
    struct topology_store *t = arg;

    topo_state_stream(&t->snapshot_view, out);
    t->snapshot_bytes = out->consumed + out->buf.len;
}

static void compact(struct topology_store *t)
{
    struct buf b = {0};
    int err;

    if (t->state.v.level < FEATURE_LEVEL_MIN)
        return; /* the former build can still be put back, and might not read the snapshot */
    /* Encoding takes time in proportion to the topology, so a large one is written less often. */
    if (raft_store_snapshotting(t->disk) || t->applied < raft_commit(t->raft) ||
        raft_log_bytes_above(t->raft, t->snapshot_index) < MAX_OF(t->snapshot_bytes, (size_t)COMPACT_BYTES))
        return;
    t->snapshot_view = t->state.v;
    outcomes_encode(t, &b);
    err = raft_store_snapshot_deferred(t->disk, t->applied, raft_term_at(t->raft, t->applied), raft_config_at(t->raft, t->applied), &b, encode_snapshot, t);
    if (err < 0)
        diag_error("the topology's snapshot cannot be written", "err=\"%s\"", err_text(err));
    else
        t->snapshot_index = t->applied;
    buf_fini(&b);
}

static void begin_reads(struct topology_store *t)
{
    struct topology_read *r = t->reads_new;
    struct raft_event ev = {.type = RAFT_READ};
    int err;

    if (r == NULL)
        return;
    t->reads_new = NULL;
    ev.ctx = ++t->read_ctx; /* one round serves all that came meanwhile */
    for (struct topology_read *next; r != NULL; r = next) {
        next = r->next;
        r->ctx = ev.ctx;
        r->next = t->reads;
        t->reads = r;
    }
    err = t->raft == NULL ? ERR_NOT_LEADER : host_step(t, &ev, NULL);
    for (r = t->reads; err < 0 && r != NULL; r = r->next) {
        if (r->ctx == ev.ctx) {
            r->answered = true;
            r->err = err;
        }
    }
}

static void end_reads(struct topology_store *t)
{
    for (struct topology_read **at = &t->reads; *at != NULL;) {
        struct topology_read *r = *at;

        if (!r->answered || (r->err == 0 && t->applied < r->index && t->failed == 0)) {
            at = &r->next;
            continue;
        }
        *at = r->next;
        r->done(r, t->failed < 0 ? t->failed : r->err, r->index);
        at = &t->reads; /* done may have changed the list */
    }
}

static void give_up(struct topology_store *t)
{
    struct raft_event ev = {.type = RAFT_TRANSFER};

    if (!__atomic_load_n(&t->give_up, __ATOMIC_ACQUIRE) || t->transferring || raft_role(t->raft) != RAFT_LEADER)
        return;
    t->transferring = true;
    if (host_step(t, &ev, NULL) < 0)
        __atomic_store_n(&t->give_up, false, __ATOMIC_RELEASE); /* nobody could */
}

static void leader_gone(struct topology_store *t)
{
    struct raft_event ev = {.type = RAFT_LEADER_GONE, .target = __atomic_exchange_n(&t->gone, 0, __ATOMIC_ACQ_REL)};

    if (ev.target != 0)
        host_step(t, &ev, NULL);
}

static void free_orphans(struct topology_store *t)
{
    enum { ORPHANS_PER_TURN = 1024 };

    if (t->failed < 0 || !topo_free_orphans(&t->state, ORPHANS_PER_TURN))
        return;
    store_publish(t);
    store_wake(t);
}

void host_turn(struct topology_store *t)
{
    if (t->raft == NULL || t->failed < 0)
        return;
    t->apply_work = 0;
    if (take_disk_events(t) < 0)
        return;
    leader_gone(t);
    if (clock_mono_us() >= raft_deadline(t->raft) || t->applied < raft_commit(t->raft)) {
        struct raft_event ev = {.type = RAFT_TICK};

        host_step(t, &ev, NULL);
        if (take_disk_events(t) < 0)
            return;
    }
    begin_reads(t);
    proposals_turn(t);
    /* Alone the disk was written inline, and its event is here already. */
    if (take_disk_events(t) < 0)
        return;
    end_reads(t);
    give_up(t);
    if (!same_configuration(t) || t->starts_changed) {
        t->config_index = raft_config_index(t->raft);
        t->starts_changed = false;
        host_set_targets(t);
    }
    free_orphans(t);
    compact(t);
}

void host_begin(struct topology_store *t)
{
    struct raft_options o = {.self = {.id = t->identity.node_id},
                             .floor = t->identity.raft_floor,
                             .now_us = clock_mono_us(),
                             .election_timeout_us = t->o.election_timeout_ms * 1000ull,
                             .heartbeat_us = t->o.heartbeat_ms * 1000ull};

    CHECK(t->raft == NULL && t->identity.node_id != 0);
    rand_secure(&o.seed, sizeof(o.seed));
    memcpy(o.self.uuid, t->identity.node_uuid, 16);
    t->raft = raft_new(&o, &t->recovered);
    t->applied = t->snapshot_index = t->recovered.snapshot.index;
    t->applied_term = t->recovered.snapshot.term;
    if (t->applied != 0)
        topo_events_skip(t->applied);
    t->config_index = UINT64_MAX;
    raft_store_loaded(t->disk);
    t->recovered = (struct raft_recovered){0};
    __atomic_store_n(&t->term, raft_current_term(t->raft), __ATOMIC_RELEASE);
    if (t->o.bus != NULL)
        bus_set_identity(t->o.bus, t->identity.cluster_id, t->identity.node_id, t->identity.epoch);
    members_begin(t);
}

/* Workloads for the stored state of access control. Each change goes to a random node. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/backup/manifest.h"
#include "cluster/backup/protocol.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/state.h"
#include "feature.h"

/* ---- users: item n is the user u<n>, and the low bits of n select the changes that follow its creation. One
 * with an unknown outcome may still commit, so it is the user's last. ---- */

enum { DELETE = 1, ADD_KAFKA_ACL = 2, GRANT = 4, DISABLE = 8 };
enum property { EXISTS, HAS_KAFKA_ACL, REDIS_ONLY, DISABLED, RECORDED_AS_DELETED, TOPIC_CLOSED, PROPERTIES };

/* The users that have each property. A change that is never sent counts as rejected. */
static struct items users[PROPERTIES];

/* Both logins have their name as their password. */
static bool log_in(struct workload *w, unsigned host, const char *login)
{
    return resp_connect(w->resp, host) && resp_call_direct(w->resp, NULL, "AUTH %s %s", login, login) == DONE;
}

static enum outcome send_as(struct workload *w, const char *login, const char *format, unsigned n)
{
    enum outcome outcome;
    redisReply *reply;

    if (!log_in(w, 1 + (unsigned)sched_below(world.machines), login))
        return REFUSED;
    outcome = resp_call_direct(w->resp, &reply, format, n, n);
    /* ACL DELUSER on a node that does not know the user yet. */
    if (outcome == DONE && reply->type == REDIS_REPLY_INTEGER && reply->integer == 0)
        outcome = REFUSED;
    freeReplyObject(reply);
    return outcome;
}

void users_setup(struct workload *w)
{
    static const char *const names[PROPERTIES] = {
        "users",          "users with a Kafka ACL", "Redis-only users",
        "disabled users", "deleted users",          "closed topics"};

    for (unsigned i = 0; i < PROPERTIES; i++) {
        users[i].name = names[i];
        users[i].level = ACK_SYNCED;
    }
    SETUP(send_as(w, "rig", "ACL SETUSER restricted on >restricted ~app:* +@all", 0) == DONE);
}

/* Returns whether the change was skipped or acknowledged. */
static bool change_if(struct workload *w, bool wanted, enum property p, const char *login, const char *format)
{
    unsigned n = items_begin(&users[p]);

    return items_end(&users[p], wanted ? send_as(w, login, format, n) : REFUSED) || !wanted;
}

static bool delete_if(struct workload *w, bool wanted)
{
    static const enum property removed[] = {EXISTS, HAS_KAFKA_ACL, REDIS_ONLY, DISABLED};
    unsigned n = items_begin(&users[RECORDED_AS_DELETED]);
    enum outcome outcome;

    for (unsigned i = 0; wanted && i < ARRAY_LEN(removed); i++)
        items_begin_removal(&users[removed[i]], n);
    outcome = wanted ? send_as(w, "rig", "ACL DELUSER u%u", n) : REFUSED;
    for (unsigned i = 0; wanted && i < ARRAY_LEN(removed); i++)
        items_end_removal(&users[removed[i]], n, outcome);
    items_end(&users[RECORDED_AS_DELETED], (n & ADD_KAFKA_ACL) ? outcome : REFUSED);
    (void)items_begin(&users[TOPIC_CLOSED]);
    items_end(&users[TOPIC_CLOSED], (n & ADD_KAFKA_ACL) ? outcome : REFUSED);
    return outcome == DONE || !wanted;
}

bool users_step(struct workload *w)
{
    bool ok = change_if(w, true, EXISTS, "rig", "ACL SETUSER u%u on ~app:* +get");
    unsigned n = users[EXISTS].count;

    /* The grant comes first, because a restricted user cannot change a user with a Kafka ACL. */
    ok &= change_if(w, ok && (n & GRANT), REDIS_ONLY, "restricted", "ACL SETUSER u%u ~* +@all");
    ok &= change_if(w, ok && (n & ADD_KAFKA_ACL), HAS_KAFKA_ACL, "rig", "GOMSG acl add u%u read topic:u%u");
    ok &= change_if(w, ok && (n & DISABLE), DISABLED, "rig", "ACL SETUSER u%u off");
    ok &= delete_if(w, ok && (n & DELETE));
    world_sleep_ms(50);
    return ok;
}

/* No command lists the Redis-only mark or the deleted users, but a node's part of a backup contains its
 * topology (cluster/backup/protocol.h). */
static bool read_topology(struct workload *w, unsigned host, struct topo_state *ret)
{
    static const char *const steps[] = {"hold", "cut", "resume", "finish"};
    struct manifest manifest = {0};
    uint64_t handle, size;
    redisReply *reply;

    if (!log_in(w, host, "rig") || resp_call_direct(w->resp, &reply, "GOMSG backup begin plain") != DONE)
        return false;
    handle = be64_get((const uint8_t *)reply->str);
    for (unsigned i = 0; i < ARRAY_LEN(steps); i++) {
        freeReplyObject(reply);
        if (resp_call_direct(w->resp, &reply, "GOMSG backup %s %" PRIu64, steps[i], handle) != DONE)
            return false;
    }
    size = be64_get((const uint8_t *)reply->str + 8);
    freeReplyObject(reply);
    CHECK(size <= BACKUP_RANGE_MAX);
    if (resp_call_direct(w->resp, &reply, "GOMSG backup list %" PRIu64 " 0 %" PRIu64, handle, size) != DONE)
        return false;
    CHECK(manifest_decode(slice_of(reply->str, reply->len), true, &manifest) == 0);
    CHECK(topo_state_decode(ret, buf_slice(&manifest.topology)) == 0);
    manifest_fini(&manifest);
    freeReplyObject(reply);
    resp_call_direct(w->resp, NULL, "GOMSG backup end %" PRIu64, handle);
    return true;
}

static bool has_property(const struct topology *v, struct slice name, enum property p)
{
    const struct topo_user *u = topo_user_find(v, name);
    const bool has[PROPERTIES] = {
        [EXISTS] = u != NULL,
        [HAS_KAFKA_ACL] = user_has_kafka_rules(v, name),
        [REDIS_ONLY] = user_is_redis_only(u),
        [DISABLED] = u != NULL && topo_user_has_rule(u, SLICE_LIT("off")),
        [RECORDED_AS_DELETED] = topo_user_deletion(v, name) == USER_DELETED,
        [TOPIC_CLOSED] = topo_rules_cover(v, RULE_TOPIC, name) && !topo_acls_cover(v, RULE_TOPIC, name),
    };

    return has[p];
}

static bool check_property(const struct topology *v, unsigned host, enum property p)
{
    char place[64], name[16];
    struct view view = {.items = &users[p], .name = place};

    snprintf(place, sizeof(place), "the set of %s on n%u", users[p].name, host);
    for (unsigned n = 1; n <= users[p].count; n++) {
        snprintf(name, sizeof(name), "u%u", n);
        if (has_property(v, slice_str(name), p))
            view_add(&view, n);
    }
    return view_is_complete(&view);
}

static bool check_topologies(struct workload *w,
                             bool (*check)(struct workload *w, const struct topology *v, unsigned host))
{
    bool ok = true;

    for (unsigned host = 1; ok && host <= world.machines; host++) {
        struct topo_state state = {0};

        if (!read_topology(w, host, &state))
            return feature_pending("n%u does not return its topology", host);
        ok = check(w, &state.v, host);
        topo_state_free(&state);
    }
    return ok;
}

static bool check_users(struct workload *w, const struct topology *v, unsigned host)
{
    bool ok = true;

    (void)w;
    for (enum property p = EXISTS; ok && p < PROPERTIES; p++)
        ok = check_property(v, host, p);
    return ok;
}

bool users_verify(struct workload *w)
{
    return check_topologies(w, check_users);
}

/* ---- revocations: item n is the record that keeps the queue backlog<n> closed after the capture of its exchange
 * captured<n> was removed (queue_sources.h). The only restricted sender is removed once per run. ---- */

enum { SENDER_STEP_MIN = 15, SENDER_STEP_RANGE = 20, QUEUE_DELETION_INTERVAL = 4 };

static struct {
    bool capture_may_exist;
    unsigned sender_step;
    struct item_request sender_removal; /* the last attempt */
} revocations;

void revocations_setup(struct workload *w)
{
    w->items.level = ACK_SYNCED;
    revocations.sender_step = SENDER_STEP_MIN + (unsigned)sched_below(SENDER_STEP_RANGE);
    revocations.sender_removal.outcome = REFUSED;
    feature_admin("GOMSG user add sender sender");
    SETUP(send_as(w, "rig", "ACL SETUSER sender resetkeys ~app:*", 0) == DONE);
}

static void remove_sender(struct workload *w)
{
    struct item_request *r = &revocations.sender_removal;

    r->sent_ns = sched_now_ns();
    r->outcome =
        send_as(w, "rig", world.seed % 2 == 0 ? "ACL DELUSER sender" : "GOMSG permission clear sender /", 0);
    r->ended_ns = sched_now_ns();
}

static bool declare_backlog(unsigned n)
{
    struct amqp *c = queue_connect();
    char queue[32], exchange[32];
    bool declared;

    snprintf(queue, sizeof(queue), "backlog%u", n);
    snprintf(exchange, sizeof(exchange), "captured%u", n);
    declared = c != NULL && amqp_declare(c, queue, true) && amqp_declare_exchange(c, exchange, "topic", "") &&
               amqp_bind(c, queue, exchange);
    queue_disconnect(&c);
    return declared;
}

/* All captures have one name, so that failed steps do not reach the limit on captures. */
static enum outcome add_and_remove_capture(struct workload *w, unsigned n)
{
    static const char add[] =
        "GOMSG cdc enable --name revoked --match none --exchange captured%u --no-snapshot";
    static const char remove[] = "GOMSG cdc disable revoked";

    if (revocations.capture_may_exist)
        (void)send_as(w, "rig", remove, n);
    revocations.capture_may_exist = send_as(w, "rig", add, n) != DONE || send_as(w, "rig", remove, n) != DONE;
    return revocations.capture_may_exist ? UNSURE : DONE; /* a later step may remove it */
}

bool revocations_step(struct workload *w)
{
    unsigned n = items_begin(&w->items);
    bool ok = items_end(&w->items, declare_backlog(n) ? add_and_remove_capture(w, n) : REFUSED);

    if (ok && n % QUEUE_DELETION_INTERVAL == 0) {
        items_begin_removal(&w->items, n);
        ok = items_end_removal(&w->items, n, send_as(w, "rig", "GOMSG queue delete backlog%u", n));
    }
    if (revocations.sender_removal.outcome != DONE && (n >= revocations.sender_step || world.healed))
        remove_sender(w);
    world_sleep_ms(100);
    return ok;
}

struct record_walk {
    const struct topology *topology; /* borrowed */
    struct view view;
};

static bool add_record(struct slice name, struct slice value, void *arg)
{
    struct record_walk *walk = arg;
    const struct topo_queue *q =
        value.len == 8 ? topo_queue_by_id(walk->topology, be64_get(value.data)) : NULL;

    if (q == NULL || item_number(q->name) != item_number(name))
        world_fail("%s has %.*s, which does not belong to its queue", walk->view.name, (int)name.len,
                   (const char *)name.data);
    view_add(&walk->view, item_number(name));
    return true;
}

/* The removal and the setting are one change, so they agree even if the outcome is unknown. An unacknowledged
 * removal was repeated after the faults, so the sender must be gone in any case. */
static bool check_sender(const struct topology *v, unsigned host)
{
    const struct item_request *r = &revocations.sender_removal;
    bool removed = topo_permission_find(v, SLICE_LIT("sender"), SLICE_LIT("/")) == NULL;

    if (removed != (topo_config(v, USER_RELAY_SETTING).len != 0))
        world_fail("n%u has %s the restricted sender %s " USER_RELAY_SETTING, host,
                   removed ? "neither" : "both", removed ? "nor" : "and");
    return removed || loss_is_allowed(ACK_SYNCED, r->sent_ns, r->ended_ns) ||
           feature_pending("n%u still has the removed sender", host);
}

static bool check_revocations(struct workload *w, const struct topology *v, unsigned host)
{
    char place[64];
    struct record_walk walk = {v, {.items = &w->items, .name = place}};

    snprintf(place, sizeof(place), "the set of former sources on n%u", host);
    topo_each_config(v, SLICE_LIT("former_source."), add_record, &walk);
    return view_is_complete(&walk.view) && check_sender(v, host);
}

bool revocations_verify(struct workload *w)
{
    return check_topologies(w, check_revocations);
}

/* users: item n is the user u<n>, and the low bits of n select the changes that follow its creation. Each
 * change goes to a random node. One with an unknown outcome may still commit, so it is the user's last. */
#include <inttypes.h>
#include <stdio.h>

#include "cluster/backup/manifest.h"
#include "cluster/backup/protocol.h"
#include "cluster/topology/acl/rule.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/state.h"
#include "feature.h"

enum { DELETE = 1, ADD_KAFKA_ACL = 2, GRANT = 4, DISABLE = 8 };
enum property { EXISTS, HAS_KAFKA_ACL, REDIS_ONLY, DISABLED, RECORDED_AS_DELETED, PROPERTIES };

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
    outcome = resp_call_direct(w->resp, &reply, format, n);
    /* ACL DELUSER on a node that does not know the user yet. */
    if (outcome == DONE && reply->type == REDIS_REPLY_INTEGER && reply->integer == 0)
        outcome = REFUSED;
    freeReplyObject(reply);
    return outcome;
}

void users_setup(struct workload *w)
{
    static const char *const names[PROPERTIES] = {"users", "users with a Kafka ACL", "Redis-only users",
                                                  "disabled users", "deleted users"};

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
    static const enum property removed[] = {EXISTS, REDIS_ONLY, DISABLED};
    unsigned n = items_begin(&users[RECORDED_AS_DELETED]);
    enum outcome outcome;

    for (unsigned i = 0; wanted && i < ARRAY_LEN(removed); i++)
        items_begin_removal(&users[removed[i]], n);
    outcome = wanted ? send_as(w, "rig", "ACL DELUSER u%u", n) : REFUSED;
    for (unsigned i = 0; wanted && i < ARRAY_LEN(removed); i++)
        items_end_removal(&users[removed[i]], n, outcome);
    items_end(&users[RECORDED_AS_DELETED], (n & ADD_KAFKA_ACL) ? outcome : REFUSED);
    return outcome == DONE || !wanted;
}

bool users_step(struct workload *w)
{
    bool ok = change_if(w, true, EXISTS, "rig", "ACL SETUSER u%u on ~app:* +get");
    unsigned n = users[EXISTS].count;

    /* The grant comes first, because a restricted user cannot change a user with a Kafka ACL. */
    ok &= change_if(w, ok && (n & GRANT), REDIS_ONLY, "restricted", "ACL SETUSER u%u ~* +@all");
    ok &= change_if(w, ok && (n & ADD_KAFKA_ACL), HAS_KAFKA_ACL, "rig", "GOMSG acl add u%u read topic:users");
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

bool users_verify(struct workload *w)
{
    bool ok = true;

    for (unsigned host = 1; ok && host <= world.machines; host++) {
        struct topo_state state = {0};

        if (!read_topology(w, host, &state))
            return feature_pending("n%u does not return its topology", host);
        for (enum property p = EXISTS; ok && p < PROPERTIES; p++)
            ok = check_property(&state.v, host, p);
        topo_state_free(&state);
    }
    return ok;
}

/* The admin threads: each runs one verb of GOMSG at a time, blocking as it likes, and mails the answer to the connection's worker. */
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "base/thread.h"
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/offsets_topic_name.h"
#include "partition/standby.h"
#include "server/admin/admin.h"
#include "server/findings/findings.h"
#include "server/link/link.h"
#include "server/redis_mode/layout.h"
#include "server/shovel/shovel.h"
#include "server/split/split.h"
#include "server/status/status.h"
#include "server/api/api.h"
#include "server/cdc/capture.h"
#include "server/cluster_listing.h"
#include "server/internal.h"
#include "server/tiering/tiering.h"
#include "server/topic_backed_streams.h"
#include "server/pops/pops.h"
#include "server/topic_to_keys/sink.h"

#define ADMIN_MAGIC 0x41444d4eu

/* A change may wait for a majority or for a snapshot; the verbs that look are wanted just then, so they have a thread of their own. So have the steps of a backup, between which partitions stand still.
 * The tier subcommands wait for the bucket, which must not delay a promotion or any other change. */
enum lane_name { LOOKS, CHANGES, BACKUP, TIER, LANES };
static const char *const lane_threads[LANES] = {"admin-looks", "admin", "admin-backup", "admin-tier"};

struct lane {
    struct admin *admin;
    pthread_cond_t news;
    struct mail *head, **tail; /* under the admin's lock */
    pthread_t thread;
};

struct admin {
    uint32_t magic;
    struct server *server;
    struct backups *backups; /* owned */
    struct mutex lock;
    bool stopping GUARDED_BY(lock);
    struct lane lanes[LANES];
};

static const struct verb {
    const char *words[2];
    unsigned min, max; /* arguments behind the words */
    bool changes;      /* needs an administrator */
    bool early;        /* also while the node recovers */
    admin_handler *handle;
    admin_lister *list; /* neither: a step of a backup, whose answer is no JSON, or admin_amqp_change */
} verbs[] = {
    {{"status"}, 0, 0, false, true, .handle = admin_status},
    {{"partitions", "splits"}, 0, 0, false, false, .handle = admin_partitions_splits},
    {{"partitions", "hash"}, 0, 0, false, false, .handle = admin_partitions_hash},
    {{"partitions", "recover"}, 1, 3, true, false, .handle = admin_partitions_recover},
    {{"partitions"}, 0, 0, false, true, .handle = admin_partitions},
    {{"topics", "create"}, 1, 4, true, false, .handle = admin_topics_create},
    {{"topics", "delete"}, 1, 1, true, false, .handle = admin_topic_delete},
    {{"topics", "partitions"}, 1, 1, false, false, .handle = admin_topic_partitions},
    {{"topics", "settings"}, 1, 1, false, false, .handle = admin_topic_settings},
    {{"topics", "records"}, 1, 5, false, false, .handle = admin_topic_records},
    {{"topics"}, 0, 0, false, false, .list = admin_topics},
    {{"groups", "members"}, 0, 1, false, false, .list = admin_groups_members},
    {{"groups", "lag"}, 0, 1, false, false, .list = admin_groups_lag},
    {{"groups", "reset"}, 2, 256, true, false, .handle = admin_groups_reset},
    {{"groups", "delete"}, 1, 1, true, false, .handle = admin_groups_delete},
    {{"groups"}, 0, 0, false, false, .list = admin_groups},
    {{"keys", "mode"}, 0, 0, false, false, .handle = admin_keys_mode},
    {{"keys", "sink"}, 1, 2, true, false, .handle = admin_keys_sink},
    {{"keys", "unsink"}, 1, 1, true, false, .handle = admin_keys_unsink},
    {{"keys", "sinks"}, 0, 0, false, false, .handle = admin_keys_sinks},
    {{"keys", "lag"}, 1, 1, false, false, .handle = admin_keys_lag},
    {{"shovel", "list"}, 0, 1, false, false, .handle = admin_shovel_list},
    {{"shovel", "enable"}, 1, 2, true, false, .handle = admin_shovel_enable},
    {{"shovel", "restart"}, 1, 2, true, false, .handle = admin_shovel_restart},
    {{"shovel", "delete"}, 1, 2, true, false, .handle = admin_shovel_delete},
    {{"federation", "list"}, 0, 1, false, false, .handle = admin_federation_list},
    {{"federation", "enable"}, 1, 2, true, false, .handle = admin_federation_enable},
    {{"federation", "restart"}, 1, 1, true, false, .handle = admin_federation_restart},
    {{"queues"}, 0, 1, false, false, .list = admin_queues},
    {{"queue", "details"}, 1, 2, false, false, .handle = admin_queue_details},
    {{"queue", "create"}, 1, 64, true, false, .handle = NULL},
    {{"queue", "delete"}, 1, 4, true, false, .handle = NULL},
    {{"queue", "purge"}, 1, 2, true, false, .handle = NULL},
    {{"exchange", "list"}, 0, 1, false, true, .list = admin_exchange_list},
    {{"exchange", "create"}, 1, 64, true, false, .handle = NULL},
    {{"exchange", "delete"}, 1, 3, true, false, .handle = NULL},
    {{"binding", "list"}, 0, 1, false, true, .list = admin_binding_list},
    {{"binding", "create"}, 3, 64, true, false, .handle = NULL},
    {{"binding", "delete"}, 3, 64, true, false, .handle = NULL},
    {{"outbox"}, 0, 0, false, false, .handle = admin_outbox},
    {{"pops", "list"}, 0, 1, true, false, .handle = admin_pops_list}, /* it shows the names of keys */
    {{"pops", "restore"}, 0, 1, true, false, .handle = admin_pops_restore},
    {{"pops", "discard"}, 0, 1, true, false, .handle = admin_pops_discard},
    {{"connections"}, 0, 0, false, true, .handle = admin_connections},
    {{"consumers"}, 0, 1, false, false, .list = admin_consumers},
    {{"definitions", "export"}, 0, 1, true, false, .handle = admin_definitions_export},
    {{"definitions", "import"}, 1, 2, true, false, .handle = admin_definitions_import},
    {{"version"}, 0, 0, false, true, .handle = admin_version},
    {{"cluster", "status"}, 0, 0, false, true, .handle = admin_cluster_status},
    {{"cluster", "nodes"}, 0, 0, false, true, .handle = admin_cluster_nodes},
    {{"cluster", "partitions"}, 0, 0, false, true, .handle = admin_cluster_partitions},
    {{"cluster", "health"}, 0, 0, false, true, .handle = admin_cluster_health},
    {{"cluster", "events"}, 0, 1, false, true, .handle = admin_cluster_events},
    {{"cluster", "transfer-leader"}, 1, 2, true, false, .handle = admin_cluster_transfer_leader},
    {{"cluster", "form"}, 0, 64, true, true, .handle = admin_cluster_form},
    {{"cluster", "group"}, 0, 0, false, true, .handle = admin_cluster_group},
    {{"cluster", "recover"}, 0, 1, true, true, .handle = admin_cluster_recover},
    {{"cluster", "drain"}, 1, 2, true, false, .handle = admin_cluster_drain},
    {{"cluster", "undrain"}, 1, 1, true, false, .handle = admin_cluster_undrain},
    {{"cluster", "decommission"}, 1, 1, true, false, .handle = admin_cluster_decommission},
    {{"cluster", "replace"}, 2, 2, true, false, .handle = admin_cluster_replace},
    {{"cluster", "forget"}, 1, 1, true, false, .handle = admin_cluster_forget},
    {{"cluster", "rebalance"}, 0, 0, true, false, .handle = admin_cluster_rebalance},
    {{"cluster", "plan"}, 0, 0, false, false, .handle = admin_cluster_plan},
    {{"cluster", "moves"}, 0, 0, false, false, .handle = admin_cluster_moves},
    {{"cluster", "cancel-moves"}, 0, 1, true, false, .handle = admin_cluster_cancel_moves},
    {{"cluster", "throttle-moves"}, 1, 1, true, false, .handle = admin_cluster_throttle_moves},
    {{"cluster", "remove"}, 1, 1, true, false, .handle = admin_cluster_remove},
    {{"doctor"}, 0, 0, false, true, .handle = admin_doctor},
    {{"why"}, 0, 1, false, true, .handle = admin_why},
    {{"top"}, 1, 1, false, false, .handle = admin_top},
    {{"check", "alive"}, 0, 0, false, true, .handle = admin_check_alive},
    {{"check", "ready"}, 0, 0, false, true, .handle = admin_check_ready},
    {{"check", "in-service"}, 0, 0, false, true, .handle = admin_check_in_service},
    {{"check", "healthy"}, 0, 0, false, true, .handle = admin_check_healthy},
    {{"check", "findings"}, 0, 1, false, true, .handle = admin_check_findings},
    {{"check", "alarms"}, 0, 0, false, false, .handle = admin_check_alarms},
    {{"check", "local-alarms"}, 0, 0, false, false, .handle = admin_check_local_alarms},
    {{"check", "quorum-critical"}, 0, 0, false, false, .handle = admin_check_quorum_critical},
    {{"check", "data"}, 0, 0, false, false, .handle = admin_check_data},
    {{"check", "listener"}, 1, 1, false, false, .handle = admin_check_listener},
    {{"check", "lag"}, 2, 2, false, false, .handle = admin_check_lag},
    {{"check", "backlog"}, 2, 3, false, false, .handle = admin_check_backlog},
    {{"check", "certificates"}, 0, 1, false, true, .handle = admin_check_certificates},
    {{"config", "get"}, 0, 1, false, true, .handle = admin_config_get},
    {{"config", "set"}, 2, 2, true, true, .handle = admin_config_set},
    {{"vhost", "list"}, 0, 0, false, true, .handle = admin_vhost_list},
    {{"vhost", "add"}, 1, 64, true, false, .handle = admin_vhost_add},
    {{"vhost", "trace"}, 1, 2, true, false, .handle = admin_vhost_trace},
    {{"vhost", "delete"}, 1, 1, true, false, .handle = admin_vhost_delete},
    {{"vhost", "queue-type"}, 2, 2, true, false, .handle = admin_vhost_queue_type},
    {{"user", "list"}, 0, 0, false, true, .handle = admin_user_list},
    {{"user", "add"}, 2, 3, true, false, .handle = admin_user_add},
    {{"user", "password"}, 2, 2, true, false, .handle = admin_user_password},
    {{"user", "external"}, 1, 1, true, false, .handle = admin_user_external},
    {{"user", "import"}, 4, 6, true, false, .handle = admin_user_import},
    {{"user", "enable"}, 1, 1, true, false, .handle = admin_user_enable},
    {{"user", "disable"}, 1, 1, true, false, .handle = admin_user_disable},
    {{"user", "tags"}, 1, 2, true, false, .handle = admin_user_tags},
    {{"user", "delete"}, 1, 1, true, false, .handle = admin_user_delete},
    {{"permission", "list"}, 0, 1, false, true, .handle = admin_permission_list},
    {{"permission", "set"}, 2, 5, true, false, .handle = admin_permission_set},
    {{"permission", "clear"}, 2, 2, true, false, .handle = admin_permission_clear},
    {{"permission", "list-topic"}, 0, 1, false, true, .handle = admin_permission_list_topic},
    {{"permission", "set-topic"}, 5, 5, true, false, .handle = admin_permission_set_topic},
    {{"permission", "clear-topic"}, 2, 3, true, false, .handle = admin_permission_clear_topic},
    {{"policy", "list"}, 0, 1, false, true, .handle = admin_policy_list},
    {{"policy", "set"}, 4, 6, true, false, .handle = admin_policy_set},
    {{"policy", "clear"}, 2, 2, true, false, .handle = admin_policy_clear},
    {{"policy", "explain"}, 3, 3, false, true, .handle = admin_policy_explain},
    {{"operator-policy", "list"}, 0, 1, false, true, .handle = admin_operator_policy_list},
    {{"operator-policy", "set"}, 4, 6, true, false, .handle = admin_operator_policy_set},
    {{"operator-policy", "clear"}, 2, 2, true, false, .handle = admin_operator_policy_clear},
    {{"cdc", "enable"}, 2, 16, true, false, .handle = admin_cdc_enable},
    {{"cdc", "list"}, 0, 0, false, false, .handle = admin_cdc_list},
    {{"cdc", "disable"}, 1, 1, true, false, .handle = admin_cdc_disable},
    {{"limit", "list"}, 0, 0, false, true, .handle = admin_limit_list},
    {{"limit", "set"}, 4, 4, true, false, .handle = admin_limit_change},
    {{"limit", "clear"}, 3, 3, true, false, .handle = admin_limit_change},
    {{"acl", "list"}, 0, 1, false, true, .handle = admin_acl_list},
    {{"acl", "add"}, 3, 10, true, false, .handle = admin_acl_add},
    {{"acl", "delete"}, 3, 10, true, false, .handle = admin_acl_delete},
    {{"acl", "explain"}, 3, 9, false, true, .handle = admin_acl_explain},
    {{"link", "list"}, 0, 0, false, false, .handle = admin_link_list},
    {{"link", "create"}, 2, 3, true, false, .handle = admin_link_create},
    {{"link", "throttle"}, 2, 2, true, false, .handle = admin_link_throttle},
    {{"link", "switchover"}, 1, 1, true, false, .handle = admin_link_switchover},
    {{"link", "promote"}, 1, 3, true, false, .handle = admin_link_promote},
    {{"link", "drill"}, 1, 3, true, false, .handle = admin_link_drill},
    {{"link", "release"}, 0, 1, true, false, .handle = admin_link_release},
    {{"link", "rejoin"}, 1, 3, true, false, .handle = admin_link_rejoin},
    {{"link", "delete"}, 1, 1, true, false, .handle = admin_link_delete},
    {{"tier", "list"}, 0, 0, true, false, .handle = admin_tier_list},
    {{"tier", "claims"}, 0, 0, true, false, .handle = admin_tier_claims},
    {{"tier", "restore"}, 1, 5, true, false, .handle = admin_tier_restore},
    {{"tier", "release"}, 1, 2, true, false, .handle = admin_tier_release},
    {{"tier", "erase"}, 0, 1, true, false, .handle = admin_tier_erase},
    {{"backup"}, 1, 6, true, false, .handle = NULL},
    {{"snapshot"}, 0, 0, true, false, .handle = admin_snapshot},
    {{"shutdown"}, 0, 1, true, true, .handle = admin_shutdown},
};

static const struct verb *find_verb(const struct resp_admin_call *call, unsigned *ret_words)
{
    for (size_t i = 0; i < ARRAY_LEN(verbs); i++) {
        unsigned n = verbs[i].words[1] == NULL ? 1 : 2;

        if (call->argc >= n && slice_ieq(call->argv[0], verbs[i].words[0]) &&
            (n == 1 || slice_ieq(call->argv[1], verbs[i].words[1]))) {
            *ret_words = n;
            return &verbs[i];
        }
    }
    return NULL;
}

static bool is_backup(const struct verb *v)
{
    return strcmp(v->words[0], "backup") == 0;
}

static void fail(struct resp_admin_call *call, int err, const char *text)
{
    call->err = err;
    buf_put_str(&call->answer, text);
}

/* As rules have it: "cluster.drain". */
enum { VERB_NAME_MAX = 48 };
static const char *name_of(const struct verb *v, char text[VERB_NAME_MAX])
{
    snprintf(text, VERB_NAME_MAX, "%s%s%s", v->words[0], v->words[1] == NULL ? "" : ".", v->words[1] == NULL ? "" : v->words[1]);
    return text;
}

static bool is_about_rules(struct slice first_word)
{
    if (slice_ieq(first_word, "backup")) /* it has the hashes of all passwords */
        return true;
    if (slice_ieq(first_word, "tier")) /* it exposes and deletes the topics of other clusters */
        return true;
    if (slice_ieq(first_word, "link")) /* it replaces all users and data */
        return true;
    if (slice_ieq(first_word, "keys")) /* a sink lets the writers of its topic write keys */
        return true;
    if (slice_ieq(first_word, "shovel") || slice_ieq(first_word, "federation")) /* they may read any queue */
        return true;
    if (slice_ieq(first_word, "cdc")) /* it lets the readers of a topic read any key */
        return true;
    return slice_ieq(first_word, "permission") || slice_ieq(first_word, "acl") || slice_ieq(first_word, "definitions");
}

bool admin_has_verb(struct slice name, bool is_prefix, enum access_verb *ret)
{
    for (const struct verb *v = verbs; v < verbs + ARRAY_LEN(verbs); v++) {
        char text[VERB_NAME_MAX];
        struct slice own = slice_str(name_of(v, text));

        if (!slice_eq(name, RULE_ANY) && !slice_eq(name, slice_of(own.data, is_prefix ? MIN_OF(own.len, name.len) : own.len)))
            continue;
        if (ret != NULL)
            *ret = !v->changes ? ACCESS_READS : is_about_rules(slice_str(v->words[0])) ? ACCESS_GRANTS : ACCESS_CHANGES;
        return true;
    }
    return false;
}

/* Does it make administrators, or change what one may do? */
static bool grants_rights(const struct topology *view, const struct resp_admin_call *call)
{
    const struct topo_user *u;
    unsigned tags; /* where the new ones stand */

    if (is_about_rules(call->argv[0]) || (slice_ieq(call->argv[0], "vhost") && slice_ieq(call->argv[1], "add") && call->argc > 3))
        return true;
    if (!slice_ieq(call->argv[0], "user"))
        return false;
    tags = slice_ieq(call->argv[1], "add") ? 4 : slice_ieq(call->argv[1], "tags") ? 3 : call->argc;
    u = topo_user_find(view, call->argv[2]);
    return (u != NULL && topo_tags_administer(u->tags)) || (tags < call->argc && topo_tags_administer(call->argv[tags]));
}

struct stream_search {
    const struct topology *view;
    struct slice vhost;
    bool found;
};

static bool find_protected_stream(const struct topo_topic *t, void *arg)
{
    struct stream_search *s = arg;
    const struct topo_queue *queue = topo_stream_queue(s->view, t->name);

    s->found = queue != NULL && queue->owns_topic && slice_eq(queue->vhost, s->vhost) && topo_rules_cover(s->view, RULE_TOPIC, t->name);
    return !s->found;
}

/* Whether a stream queue of the vhost owns a topic that a Kafka ACL names. */
static bool has_protected_stream(const struct topology *view, struct slice vhost)
{
    struct stream_search s = {.view = view, .vhost = vhost};

    if (view->had_streams && view->rules.count != 0)
        topo_each_topic(view, find_protected_stream, &s);
    return s.found;
}

struct reset_check {
    const struct topology *view;
    const struct resp_admin_call *call;
    struct slice user;
    bool denied;
};

static bool check_reset_name(struct reset_check *c, struct slice topic)
{
    struct access_request q = {.kind = RULE_TOPIC, .operations = MAY_READ, .name = topic, .host = c->call->host, .local = true, .by_redis = true};

    c->denied |= !access_allows_as_in_kafka(c->view, c->user, &q);
    return !c->denied;
}

static bool check_reset_topic(const struct topo_topic *t, void *check)
{
    return slice_eq(t->name, OFFSETS_TOPIC) || check_reset_name(check, t->name); /* its creation must not block resets */
}

/* As OffsetCommit, a reset needs read permission on its topics. One that names none may change any. */
static bool may_reset_topics(const struct topology *view, const struct resp_admin_call *call, struct slice user)
{
    struct reset_check c = {.view = view, .call = call, .user = user};
    bool named = false;

    for (unsigned i = 4; i < call->argc; i++) {
        struct slice word = call->argv[i];
        const uint8_t *colon = word.len == 0 ? NULL : memchr(word.data, ':', word.len);
        struct slice topic = colon == NULL ? word : slice_of(word.data, (size_t)(colon - word.data));

        if (i + 1 == call->argc && slice_eq(word, SLICE_LIT("--dry-run")))
            break;
        named = true;
        (void)check_reset_name(&c, topic); /* even a missing topic: it may be created before the reset runs */
    }
    if (!named)
        topo_each_topic(view, check_reset_topic, &c);
    return !c.denied;
}

/* A verb that only loopback allows is no way around Kafka's ACLs. */
static bool kafka_acls_allow(const struct topology *view, const struct resp_admin_call *call, const struct verb *v, struct slice user)
{
    struct access_request q = {.kind = RULE_CLUSTER, .name = RULE_CLUSTER_NAME, .host = call->host, .local = true, .by_redis = true};

    if (v->handle == admin_groups_reset && view->rules.count != 0 && !may_reset_topics(view, call, user))
        return false;
    if (v->handle == admin_topics_create) {
        q.kind = RULE_TOPIC;
        q.operations = MAY_CREATE;
        q.name = call->argv[2];
    } else if (v->handle == admin_groups_reset || v->handle == admin_groups_delete) {
        q.kind = RULE_GROUP;
        q.operations = v->handle == admin_groups_reset ? MAY_READ : MAY_DELETE;
        q.name = call->argv[2];
    } else if (v->handle == admin_config_set && !access_is_redis_option(call->argv[2])) {
        q.operations = MAY_ALTER_CONFIGS;
    } else if (v->handle == admin_cluster_throttle_moves) {
        q.operations = MAY_ALTER_CONFIGS;
    } else if (v->handle == admin_cluster_transfer_leader || v->handle == admin_cluster_cancel_moves || v->handle == admin_cluster_rebalance) {
        q.operations = MAY_ALTER; /* as reassignments and leader elections */
    } else if (slice_ieq(call->argv[0], "user") && user_has_kafka_rules(view, call->argv[2])) {
        q.operations = MAY_ALTER;
    } else if ((v->handle == admin_vhost_delete || v->handle == admin_policy_set || v->handle == admin_operator_policy_set) &&
               has_protected_stream(view, call->argv[2])) {
        q.operations = MAY_ALTER; /* they delete the topic, or can shorten its retention */
    }
    return q.operations == 0 || view->rules.count == 0 || access_allows_as_in_kafka(view, user, &q);
}

/* ctl.sock is the server's own user's, so that no rule can lock the operator out. */
static bool is_allowed(struct admin *a, const struct resp_admin_call *call, const struct verb *v, bool *ret_by_rule)
{
    char name[VERB_NAME_MAX];
    struct access_request q = {.kind = RULE_VERB, .operations = MAY_RUN, .name = slice_str(name_of(v, name)), .host = call->host, .local = call->from_loopback};
    struct slice user = call->user.data == NULL ? ACCESS_REDIS_ANONYMOUS : call->user;
    const struct topology *view;
    struct access_rights *rights;
    struct access_verdict d;

    if (call->ctl)
        return true;
    view = topology_pin(a->server->topology);
    q.verb = !v->changes ? ACCESS_READS : grants_rights(view, call) ? ACCESS_GRANTS : ACCESS_CHANGES;
    q.by_redis = call->by_redis_command || user_acl_names_subcommand(view, user, slice_str(v->words[0]));
    rights = access_rights_new(view, user);
    d = access_decide(rights, view, &q);
    if (d.allowed && d.rule == NULL && v->changes)
        d.allowed = kafka_acls_allow(view, call, v, user);
    /* The Redis ACL authorizes a failover. But the partition also has topics and queues, so a user that is
     * restricted in their protocols gets no such exception. */
    if (d.rule == NULL && call->by_redis_command && strcmp(name, "cluster.transfer-leader") == 0 &&
        (call->user.data == NULL || !(access_scope(rights)->restricted & ~RESTRICTED_IN_REDIS)))
        d.allowed = true;
    topology_unpin(a->server->topology);
    access_rights_free(rights);
    *ret_by_rule = d.rule != NULL;
    return d.allowed;
}

/* A rule that denies a listing also denies the details of its objects. */
static bool may_list(struct admin *a, const struct resp_admin_call *call, const struct verb *v, bool *ret_by_rule)
{
    bool of_topic = !v->changes && v->handle != NULL && strcmp(v->words[0], "topics") == 0;

    if (!of_topic && v->handle != admin_queue_details)
        return true;
    return is_allowed(a, call, &(struct verb){.words = {of_topic ? "topics" : "queues"}}, ret_by_rule);
}

/* The permission for `doctor` or a check does not include the names that `why` shows. */
static void restrict_findings(struct admin *a, const struct resp_admin_call *call, const struct verb *v, json_t *result)
{
    bool by_rule;

    if (v->handle == admin_doctor || strcmp(v->words[0], "check") == 0)
        findings_choose_texts(result, is_allowed(a, call, &(struct verb){.words = {"why"}}, &by_rule));
}

/* Whether the subcommand lists, changes or looks up objects of the topology (rule 17, metadata). */
static bool is_about_objects(const struct verb *v)
{
    static const char *const nouns[] = {"acl",    "binding", "cdc",        "consumers",       "definitions", "exchange", "federation", "groups", "limit", "operator-policy",
                                        "permission", "policy",  "queue", "queues", "shovel", "topics", "user", "vhost"};

    for (size_t i = 0; i < ARRAY_LEN(nouns); i++)
        if (strcmp(v->words[0], nouns[i]) == 0)
            return true;
    return (strcmp(v->words[0], "keys") == 0 && v->handle != admin_keys_mode) || v->handle == admin_check_lag || v->handle == admin_check_backlog;
}

/* A node that is cut off still describes an object that it knows, and marks what it cannot tell. */
static bool shows_one_object(const struct verb *v)
{
    return v->handle == admin_queue_details || v->handle == admin_topic_partitions || v->handle == admin_topic_records;
}

/* `cluster recover` runs on the control worker, which starts after the first clients are served. */
static bool is_started_for(struct server *s, const struct verb *v)
{
    if (v->handle == admin_cluster_recover && server_is_clustered(s))
        return __atomic_load_n(&s->internal->members_run, __ATOMIC_ACQUIRE);
    return v->early || __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY;
}

/* On false, the reason is in call->answer. */
static bool write_result(struct server *s, const struct verb *v, struct resp_admin_call *call, unsigned words, bool all_nodes, struct spool *out)
{
    unsigned count = call->argc - words - all_nodes;
    json_t *result;

    if (v->list != NULL)
        return cluster_listing_stream(s, v->list, count == 0 ? SLICE_NONE : call->argv[words], all_nodes, out, &call->answer);
    result = v->handle == NULL ? admin_amqp_change(s, call) : v->handle(s, count, call->argv + words, &call->answer);
    if (result == NULL)
        return false;
    restrict_findings(s->admin, call, v, result);
    spool_put_json(out, all_nodes ? cluster_listing_complete(s, v->handle, result) : result);
    return true;
}

static void run(struct admin *a, struct resp_admin_call *call)
{
    unsigned words = 0;
    const struct verb *v = find_verb(call, &words);
    bool by_rule = false, all_nodes, outdated;
    unsigned count;
    struct spool out = {.server = a->server};

    call->err = 0;
    if (v == NULL) {
        fail(call, ERR_NOT_FOUND, "this server does not know the verb: it is older than gomsgctl");
        return;
    }
    all_nodes = cluster_listing_supports(v->handle, v->list) && slice_eq(call->argv[call->argc - 1], SLICE_LIT(LISTING_ALL_NODES));
    count = call->argc - words - all_nodes;
    if (count < v->min || count > v->max) {
        fail(call, ERR_SYNTAX, "wrong number of arguments for this GOMSG subcommand");
        return;
    }
    if (!is_allowed(a, call, v, &by_rule) || !may_list(a, call, v, &by_rule)) {
        fail(call, ERR_ACCESS,
             by_rule      ? "a rule denies this subcommand; gomsgctl acl explain shows which"
             : v->changes ? "this needs an administrator: use the control socket in the data directory, or log in as a user with the tag administrator (gomsgctl -u NAME); guest needs another password for that"
                        : "log in as a user with the tag monitoring or administrator (gomsgctl -u NAME)");
        return;
    }
    if (v->handle == admin_topic_delete && !admin_may_delete_topic(a->server, call)) {
        fail(call, ERR_ACCESS, "this user may not delete the topic; gomsgctl acl explain USER delete topic:NAME shows why");
        return;
    }
    if (!admin_may_inspect_topic(a->server, call, v->handle)) {
        fail(call, ERR_ACCESS, "log in as a user whose ACLs allow this for the topic (gomsgctl -u NAME), or use the control socket");
        return;
    }
    if (!is_started_for(a->server, v)) {
        fail(call, ERR_AGAIN, "the node is recovering");
        return;
    }
    if (is_backup(v) && slice_ieq(call->argv[1], "begin") && partitions_are_standby(a->server->partitions)) {
        call->err = ERR_STANDBY;
        buf_printf(&call->answer, "%s; take backups on the source", err_text(ERR_STANDBY));
        return;
    }
    if (is_backup(v)) {
        call->err = backups_step(a->backups, call->argc - words, call->argv + words, &call->answer);
        return;
    }
    outdated = is_about_objects(v) && !server_await_current_view(a->server, v->changes);
    if ((outdated && !shows_one_object(v)) || !write_result(a->server, v, call, words, all_nodes, &out)) {
        if (outdated) {
            buf_clear(&call->answer);
            fail(call, ERR_NO_LEASE, VIEW_OUTDATED);
        }
        call->err = call->err != 0 ? call->err : ERR_INVALID;
        spool_fini(&out);
        return;
    }
    buf_fini(&call->answer);
    if (out.err != 0) {
        fail(call, out.err, "the result fits neither on the disk nor in memory");
        spool_fini(&out);
        return;
    }
    call->file = out.fd;
    call->file_bytes = out.file_bytes;
    call->answer = out.tail;
}

/* Verbs that only look are told when they are refused: monitoring asks them all day. Passwords stand
 * behind a user's name, and an argument too many may be one, too. */
static void tell_audit(struct resp_admin_call *call)
{
    unsigned words = 0, told = call->argc;
    const struct verb *v = find_verb(call, &words);
    char name[VERB_NAME_MAX];
    struct buf arguments = {0};

    if (!audit_is_on() || v == NULL || (!v->changes && call->err != ERR_ACCESS) || call->err == ERR_SYNTAX)
        return;
    if (is_backup(v) && call->err != ERR_ACCESS && !slice_ieq(call->argv[1], "begin")) /* the other steps need its handle */
        return;
    if ((slice_ieq(call->argv[0], "user") && v->handle != admin_user_tags) ||
        (v->handle == admin_config_set && (call->err != 0 || audit_is_secret_option(call->argv[words]))))
        told = MIN_OF(told, words + 1);
    if (v->handle == admin_definitions_import) /* the file has passwords and hashes */
        told = words;
    for (unsigned i = words; i < call->argc; i++) {
        bool is_tags = v->handle == admin_user_add && i == words + 2 && call->err == 0;

        buf_put_str(&arguments, i == words ? "" : " ");
        buf_put_slice(&arguments, i < told || is_tags ? call->argv[i] : SLICE_LIT("***"));
    }
    call->by.user = call->user.data == NULL && !call->ctl ? ACCESS_REDIS_ANONYMOUS : principal_name(call->user);
    audit_verb(&call->by, name_of(v, name), buf_slice(&arguments), call->err);
    buf_fini(&arguments);
}

static void deliver(struct worker *w, struct mail *m)
{
    struct resp_admin_call *call = CONTAINER_OF(m, struct resp_admin_call, mail);

    (void)w;
    call->done(call);
}

static void *admin_thread(void *arg)
{
    struct lane *l = arg;
    struct admin *a = l->admin;

    MAGIC_CHECK(a, ADMIN_MAGIC);
    for (;;) {
        struct resp_admin_call *call;

        mutex_lock(&a->lock);
        while (l->head == NULL && !a->stopping)
            pthread_cond_wait(&l->news, &a->lock.m);
        if (l->head == NULL) {
            mutex_unlock(&a->lock);
            return NULL;
        }
        call = CONTAINER_OF(l->head, struct resp_admin_call, mail);
        l->head = call->mail.next;
        if (l->head == NULL)
            l->tail = &l->head;
        mutex_unlock(&a->lock);
        run(a, call);
        tell_audit(call);
        call->mail.deliver = deliver;
        worker_post(call->worker, &call->mail);
    }
}

static enum lane_name lane_of(const struct verb *v)
{
    if (v == NULL)
        return LOOKS;
    if (is_backup(v))
        return BACKUP;
    if (strcmp(v->words[0], "tier") == 0)
        return TIER;
    /* The node can be ended whatever another change waits for. */
    return v->changes && v->handle != admin_shutdown ? CHANGES : LOOKS;
}

void admin_submit(void *arg, struct resp_admin_call *call)
{
    struct admin *a = arg;
    unsigned words;
    struct lane *l = &a->lanes[lane_of(find_verb(call, &words))];

    MAGIC_CHECK(a, ADMIN_MAGIC);
    call->mail.next = NULL;
    mutex_lock(&a->lock);
    if (a->stopping) {
        mutex_unlock(&a->lock);
        fail(call, ERR_CLOSED, "the node is stopping");
        call->mail.deliver = deliver;
        worker_post(call->worker, &call->mail);
        return;
    }
    *l->tail = &call->mail;
    l->tail = &call->mail.next;
    pthread_cond_signal(&l->news);
    mutex_unlock(&a->lock);
}

struct admin *admin_new(struct server *s)
{
    struct admin *a = mem_zalloc(sizeof(*a));

    MAGIC_INIT(a, ADMIN_MAGIC);
    a->server = s;
    a->backups = backups_new(s);
    mutex_init(&a->lock);
    for (unsigned i = 0; i < LANES; i++) {
        struct lane *l = &a->lanes[i];

        l->admin = a;
        l->tail = &l->head;
        CHECK(pthread_cond_init(&l->news, NULL) == 0);
        CHECK(thread_start(&l->thread, lane_threads[i], admin_thread, l) == 0);
    }
    return a;
}

void admin_stop(struct admin *a)
{
    if (a == NULL)
        return;
    mutex_lock(&a->lock);
    a->stopping = true;
    for (unsigned i = 0; i < LANES; i++)
        pthread_cond_signal(&a->lanes[i].news);
    mutex_unlock(&a->lock);
    for (unsigned i = 0; i < LANES; i++)
        CHECK(pthread_join(a->lanes[i].thread, NULL) == 0);
    backups_free(a->backups);
    a->backups = NULL;
}

void admin_free(struct admin *a)
{
    if (a == NULL)
        return;
    for (unsigned i = 0; i < LANES; i++)
        pthread_cond_destroy(&a->lanes[i].news);
    mutex_fini(&a->lock);
    MAGIC_FINI(a, ADMIN_MAGIC);
    mem_free(a);
}

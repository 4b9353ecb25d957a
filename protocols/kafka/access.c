#include "protocols/kafka/access.h"

#include "base/check.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/login/open_kafka.h"
#include "cluster/topology/acl/topics_exposing_keys.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/acl/user_scope.h"
#include "config/super_users.h"

enum { CACHED_TOPICS = 256, SAME_REFUSAL_US = 1000000 };

/* A connection's authorization cache; created when there are rules. */
struct kafka_access {
    uint64_t rights_index; /* `topics` is valid for this index ... */
    bool excludes_redis;   /* ... this result of login_excludes_redis ... */
    struct buf user;       /* ... and this user; owned */
    struct {
        uint64_t id; /* 0: free */
        uint32_t asked, allowed;
    } topics[CACHED_TOPICS];
    uint64_t refused, refused_us; /* a hash of the last refusal, and its time */
};

void kafka_access_free(struct kafka_access *a)
{
    if (a != NULL)
        buf_fini(&a->user);
    mem_free(a);
}

static struct kafka_access *access_of(struct kafka_session *s)
{
    if (GM_UNLIKELY(s->access == NULL))
        s->access = mem_zalloc(sizeof(*s->access));
    return s->access;
}

static const struct access_rights *rights_of(struct kafka_session *s)
{
    struct slice user = login_principal(&s->login);

    if (user.len == 0)
        user = ACCESS_KAFKA_ANONYMOUS;
    if (config_is_kafka_super_user(s->front->options.config, user))
        return s->front->super_rights;
    return access_cache_get(&kafka_scratch_of(s)->rights, kafka_view(s), user);
}

static bool needs_rule(const struct kafka_session *s)
{
    return login_has_only_acls(&s->login) ||
           KAFKA_CONFIG(s, kafka_allow_everyone_if_no_acl_found) == CONFIG_ALLOW_EVERYONE_FALSE;
}

static bool is_internal_topic(struct slice topic)
{
    return slice_eq(topic, AUDIT_TOPIC) || kafka_topic_is_internal(topic);
}

/* Fast path. Without rules, everything is open except internal topics, stream queue topics and cluster
 * changes. That does not apply to confined or restricted users. */
static bool is_open(const struct kafka_session *s, const struct topology *v, enum rule_kind kind,
                    struct slice name)
{
    return v->rules.count == 0 && !v->had_streams && !v->had_confined && kind != RULE_CLUSTER &&
           !is_internal_topic(name) && !needs_rule(s);
}

static struct access_request make_request(const struct kafka_session *s, uint8_t host[16],
                                          enum rule_kind kind, uint32_t operation, struct slice name)
{
    bool as_in_kafka = KAFKA_CONFIG(s, kafka_allow_everyone_if_no_acl_found) == CONFIG_ALLOW_EVERYONE_TRUE;

    conn_peer_ip(s->conn, host);
    return (struct access_request){.kind = kind,
                                   .operations = operation,
                                   .name = name,
                                   .host = host,
                                   .needs_rule = needs_rule(s),
                                   .only_acls_count = as_in_kafka,
                                   .local = login_is_local(&s->login)};
}

/* An open Kafka port must not give access to the keys behind a closed Redis port. */
static bool needs_rule_for_keys(struct kafka_session *s, const struct access_request *q)
{
    return q->kind == RULE_TOPIC && (q->operations & ~(MAY_DESCRIBE | MAY_DESCRIBE_CONFIGS)) &&
           login_excludes_redis(&s->login) && key_bridge_any(kafka_view(s), q, NULL, NULL);
}

bool kafka_allows(struct kafka_session *s, enum rule_kind kind, uint32_t operation, struct slice name)
{
    const struct topology *v = kafka_view(s);
    struct access_request q;
    struct access_verdict verdict;
    uint8_t host[16];

    if (s->login.scoped.len == 0 && is_open(s, v, kind, name) && !login_excludes_redis(&s->login))
        return true;
    q = make_request(s, host, kind, operation, name);
    verdict = access_decide(rights_of(s), v, &q);
    return verdict.allowed && (verdict.rule != NULL || !needs_rule_for_keys(s, &q));
}

bool kafka_may_claim_key(struct kafka_session *s, struct slice name)
{
    uint8_t host[16];

    if (needs_rule(s))
        return kafka_cluster_grants(s, MAY_ALTER);
    conn_peer_ip(s->conn, host);
    return access_allows_redis_stream(rights_of(s), kafka_view(s), name, host, login_is_local(&s->login));
}

bool kafka_may_add_rule(struct kafka_session *s, const struct topo_rule *rule)
{
    if (rule->deny || !access_scope(rights_of(s))->keys_closed || kafka_cluster_grants(s, MAY_ALTER))
        return true;
    if (rule->kind == RULE_CLUSTER && (rule->operations & (MAY_ALTER | MAY_ALL)))
        return !key_bridge_exists(kafka_view(s));
    return rule->kind != RULE_TOPIC || !key_bridge_matches_rule(kafka_view(s), rule);
}

struct rule_search {
    struct kafka_session *session;
    bool may_add_all;
};

static bool check_rule(const struct topo_rule *rule, void *arg)
{
    struct rule_search *search = arg;

    search->may_add_all = kafka_may_add_rule(search->session, rule);
    return search->may_add_all;
}

/* Setting a user's credential gives all of that user's rights. */
bool kafka_may_set_credential(struct kafka_session *s, struct slice user)
{
    struct user_scope scope = *access_scope(rights_of(s));
    struct rule_search search = {s, true};

    if ((!scope.keys_closed && !(scope.restricted & RESTRICTED_IN_AMQP)) ||
        slice_eq(user, login_principal(&s->login)))
        return true;
    topo_each_rule_of(kafka_view(s), user, check_rule, &search);
    return search.may_add_all && !user_has_rights_beyond_kafka(kafka_view(s), user);
}

bool kafka_cluster_grants(struct kafka_session *s, uint32_t operation)
{
    uint8_t host[16];
    struct access_request q = make_request(s, host, RULE_CLUSTER, operation, RULE_CLUSTER_NAME);

    return access_is_granted(rights_of(s), kafka_view(s), &q);
}

int32_t kafka_authorized_operations(struct kafka_session *s, enum rule_kind kind, struct slice name)
{
    uint32_t allowed = 0;

    for (uint32_t operation = 1; operation <= rule_kinds[kind].operations; operation <<= 1)
        if ((rule_kinds[kind].operations & operation) && kafka_allows(s, kind, operation, name))
            allowed |= operation;
    return (int32_t)allowed;
}

int32_t kafka_cluster_operations(struct kafka_session *s)
{
    int32_t allowed = kafka_authorized_operations(s, RULE_CLUSTER, RULE_CLUSTER_NAME);

    return allowed & MAY_DESCRIBE ? allowed : 0;
}

/* A request is denied per partition and may run twice; audit that as one denial. */
int16_t kafka_refuse(struct kafka_session *s, enum rule_kind kind, uint32_t operation, struct slice name)
{
    if (audit_is_on()) {
        struct kafka_access *a = access_of(s);
        uint64_t what = hash_bytes(name.len == 0 ? (const void *)"" : name.data, name.len) +
                        ((uint64_t)kind << 32 | operation);
        uint64_t now_us = worker_now_us(s->conn->worker);

        if (what != a->refused || now_us - a->refused_us >= SAME_REFUSAL_US) {
            a->refused = what;
            a->refused_us = now_us;
            audit_refusal(s->conn, kafka_user(s),
                          &(struct access_request){.kind = kind, .operations = operation, .name = name});
        }
    }
    return kind == RULE_TOPIC              ? KAFKA_ERR_TOPIC_AUTHORIZATION_FAILED
           : kind == RULE_GROUP            ? KAFKA_ERR_GROUP_AUTHORIZATION_FAILED
           : kind == RULE_TRANSACTIONAL_ID ? KAFKA_ERR_TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                                           : KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED;
}

int16_t kafka_refusal(struct kafka_session *s, enum rule_kind kind, uint32_t operation, struct slice name)
{
    return kafka_allows(s, kind, operation, name) ? 0 : kafka_refuse(s, kind, operation, name);
}

int16_t kafka_cluster_refusal(struct kafka_session *s, uint32_t operation)
{
    return kafka_refusal(s, RULE_CLUSTER, operation, RULE_CLUSTER_NAME);
}

int16_t kafka_known_topic_refusal(struct kafka_session *s, uint32_t operation, uint64_t id, struct slice name)
{
    const struct topology *v = kafka_view(s);
    size_t slot = id % CACHED_TOPICS;
    bool excludes_redis = login_excludes_redis(&s->login);
    struct kafka_access *a;

    if (GM_LIKELY(s->login.scoped.len == 0 && is_open(s, v, RULE_TOPIC, name) && !excludes_redis))
        return 0;
    a = access_of(s);
    if (GM_UNLIKELY(a->rights_index != v->rights_index || a->excludes_redis != excludes_redis ||
                    !slice_eq(buf_slice(&a->user), login_principal(&s->login)))) {
        memset(a->topics, 0, sizeof(a->topics));
        a->rights_index = v->rights_index;
        a->excludes_redis = excludes_redis;
        buf_clear(&a->user);
        buf_put_slice(&a->user, login_principal(&s->login));
    }
    if (a->topics[slot].id != id) {
        a->topics[slot].id = id;
        a->topics[slot].asked = a->topics[slot].allowed = 0;
    }
    if (GM_UNLIKELY(!(a->topics[slot].asked & operation))) {
        a->topics[slot].asked |= operation;
        a->topics[slot].allowed |= kafka_allows(s, RULE_TOPIC, operation, name) ? operation : 0;
    }
    return a->topics[slot].allowed & operation ? 0 : kafka_refuse(s, RULE_TOPIC, operation, name);
}

int16_t kafka_topic_refusal(struct kafka_session *s, uint32_t operation, const struct topo_topic *t,
                            struct slice name)
{
    if (t != NULL)
        return kafka_known_topic_refusal(s, operation, t->id, t->name);
    return name.data == NULL ? 0 : kafka_refusal(s, RULE_TOPIC, operation, name);
}

struct stream *kafka_walked_stream(struct kafka_session *s, uint32_t operation, const struct kafka_iter *w,
                                   struct kafka_open **open, int16_t *ret_code)
{
    *ret_code = kafka_topic_refusal(s, operation, w->topic, w->ref.name);
    if (*ret_code != 0)
        return NULL;
    return (operation == MAY_DELETE ? kafka_stream_of : kafka_stream_to_describe)(s, w->topic, w->index, open,
                                                                                  ret_code);
}

int16_t kafka_creation_refusal(struct kafka_session *s, struct slice topic)
{
    if (kafka_topic_is_reserved(topic))
        return KAFKA_ERR_INVALID_TOPIC_EXCEPTION;
    if (!is_internal_topic(topic) && kafka_cluster_grants(s, MAY_CREATE))
        return 0;
    return kafka_refusal(s, RULE_TOPIC, MAY_CREATE, topic);
}

/* KIP-679: write permission on any topic suffices. */
int16_t kafka_idempotence_refusal(struct kafka_session *s)
{
    uint8_t host[16];
    struct access_request q = make_request(s, host, RULE_TOPIC, MAY_WRITE, SLICE_NONE);

    if (access_allows_some(rights_of(s), kafka_view(s), &q))
        return 0;
    return kafka_cluster_refusal(s, MAY_IDEMPOTENT_WRITE);
}

int kafka_enter_group(struct kafka_session *s, uint32_t operation, struct slice id, struct partition_guard *g)
{
    int err;

    if (kafka_refusal(s, RULE_GROUP, operation, id) != 0)
        return ERR_AUTH;
    if (id.len != 0 && memchr(id.data, 0, id.len) != NULL) /* the stored id would be truncated at the NUL */
        return ERR_INVALID;
    err = operation == MAY_DESCRIBE ? kafka_enter_to_describe(s, kafka_group_partition(s, id), g)
                                    : kafka_enter_coordinator(s, kafka_group_partition(s, id), g);
    if (err == ERR_NOT_LEADER)
        kafka_note_misrouted(s->conn, kafka_group_partition(s, id));
    return err;
}

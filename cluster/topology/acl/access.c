#include "cluster/topology/acl/access.h"

#include "base/check.h"
#include "base/mem.h"
#include "base/posix_syntax.h"
#include "base/vec.h"
#include "cluster/topology/acl/audit.h"
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/acl/queue_sources.h"
#include "cluster/topology/events/events.h"
#include "cluster/topology/acl/topics_exposing_keys.h"
#include "cluster/topology/object.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/stream_queue_topic_names.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/offsets_topic_name.h"

enum { CACHED_USERS_MAX = 4096 };

/* A rule compiled for matching. */
struct entry {
    struct topo_rule *rule; /* owned */
    uint32_t operations;    /* including implied operations */
    uint32_t selector;      /* 0: all selectors */
    bool of_permission;     /* its vhost is literal, even if named "*" */
    bool of_anonymous;      /* a denial for ANONYMOUS that a public user inherits */
    /* Every matching name begins with `fixed`; `test` is the remaining check. */
    struct slice fixed;
    enum { EXACT, PREFIX, GLOB, REGEX, SCOPE } test;
    struct rule_regex *regex; /* owned; NULL if the pattern is invalid */
    bool denies_backslash;    /* it applies to every name that contains one */
    struct rule_hosts hosts;
};

struct entries {
    struct entry *items; /* owned */
    uint32_t count, cap;
};

struct access_rights {
    struct slice user; /* owned */
    enum topo_rights tagged;
    struct user_scope scope;
    bool confined;        /* created by the management API or by definitions */
    bool redis_protected; /* user_redis_is_protected */
    struct entries denied[RULE_KINDS], allowed[RULE_KINDS];
};

/* ---- collecting a user's rules ---- */

/* As in Kafka, allowing an operation implies the matching describe operation. Denials imply nothing. */
static uint32_t with_implied(const struct topo_rule *r)
{
    uint32_t may = r->operations;

    if (may & MAY_ALL)
        return UINT32_MAX;
    if (!r->deny && (may & (MAY_READ | MAY_WRITE | MAY_DELETE | MAY_ALTER)))
        may |= MAY_DESCRIBE;
    if (!r->deny && (may & MAY_ALTER_CONFIGS))
        may |= MAY_DESCRIBE_CONFIGS;
    return may;
}

/* The literal prefix of a glob, up to its first special character. */
static struct slice fixed_part(struct slice glob)
{
    size_t n = 0;

    while (n < glob.len && memchr("*?[\\", glob.data[n], 4) == NULL)
        n++;
    return slice_of(glob.data, n);
}

static void prepare_name(struct entry *e, struct slice user)
{
    const struct topo_rule *r = e->rule;

    e->fixed = r->name;
    if (r->form == RULE_REGEX) {
        e->fixed.len = 0;
        /* An earlier release may have stored an ambiguous denial, which must not deny less now. */
        struct posix_differences posix = posix_differences_of(r->name);

        e->denies_backslash = r->deny && posix.backslash != NULL;
        if (!r->deny || posix.ambiguity == NULL)
            e->regex = rule_regex_new(r->name, user, r->vhost, NULL);
        e->test = REGEX;
    } else if (r->form == RULE_GLOB) {
        e->fixed = fixed_part(r->name);
        e->test = e->fixed.len == r->name.len                                            ? EXACT
                  : e->fixed.len + 1 == r->name.len && r->name.data[e->fixed.len] == '*' ? PREFIX
                                                                                         : GLOB;
    } else if (r->form == RULE_LITERAL && slice_eq(r->name, RULE_ANY) &&
               !(e->of_permission && r->kind == RULE_VHOST)) {
        e->fixed.len = 0;
        e->test = PREFIX;
    } else {
        e->test = r->form == RULE_PREFIX ? PREFIX : EXACT;
    }
}

static void add(struct access_rights *r, const struct topo_rule *rule, uint32_t selector, bool of_permission)
{
    struct entries *list = rule->deny ? &r->denied[rule->kind] : &r->allowed[rule->kind];
    struct entry e = {.operations = with_implied(rule), .selector = selector, .of_permission = of_permission};

    if (!rule_hosts_read(rule->host, &e.hosts))
        return;
    e.rule = topo_rule_copy(rule);
    e.of_anonymous = r->scope.is_public && slice_eq(rule->user, ACCESS_KAFKA_ANONYMOUS);
    prepare_name(&e, r->user);
    VEC_RESERVE(list->items, list->count, list->cap, 2);
    list->items[list->count++] = e;
}

void access_rights_add(struct access_rights *r, const struct topo_rule *rule, uint32_t selector)
{
    add(r, rule, selector, false);
}

static bool add_permission_rule(const struct topo_rule *rule, void *arg)
{
    add(arg, rule, 0, true);
    return true;
}

static bool add_table_rule(const struct topo_rule *rule, void *arg)
{
    struct access_rights *r = arg;

    /* Of these rules, only those for routing keys are evaluated here: as a grant of no operation. */
    if (rule_ends_default(rule)) {
        struct topo_rule empty_grant = *rule;

        empty_grant.deny = false;
        if (rule->kind == RULE_ROUTING_KEY)
            add(r, &empty_grant, 0, false);
        return true;
    }
    if (!rule->deny || r->tagged != TOPO_ADMINISTERS)
        add(r, rule, 0, false);
    return true;
}

static bool add_kafka_denial(const struct topo_rule *rule, void *arg)
{
    if (rule->deny && rule_kinds[rule->kind].face == FACE_KAFKA)
        add(arg, rule, 0, false);
    return true;
}

static bool add_permission(struct slice key, void *value, void *arg)
{
    (void)key;
    topo_permission_rules(value, add_permission_rule, arg);
    return true;
}

static void add_scope_rule(const struct topo_rule *rule, void *arg)
{
    struct access_rights *r = arg;
    struct entries *list = &r->allowed[rule->kind];

    add(r, rule, 0, false);
    if (rule_kinds[rule->kind].face == FACE_RABBITMQ) {
        list->items[list->count - 1].test = SCOPE;
        list->items[list->count - 1].fixed.len = 0;
    }
}

static bool add_table_denial(const struct topo_rule *rule, void *arg)
{
    return !rule->deny || add_table_rule(rule, arg);
}

/* A token inherits no grant from a stored user that happens to have its subject's name. */
static void collect_scoped(struct access_rights *r, const struct topology *v, struct slice principal)
{
    struct slice name = principal_name(principal);
    struct topo_user space;

    r->user.len = name.len;
    r->tagged = topo_user_rights(principal_user(v, principal, &space));
    r->confined = true;
    r->scope = user_scope_of(v, principal);
    r->redis_protected = user_redis_is_protected(v);
    principal_each_rule(principal, add_scope_rule, r);
    topo_each_rule_of(v, name, topo_user_find(v, name) == NULL ? add_table_rule : add_table_denial, r);
    topo_each_rule_of(v, RULE_ANY, add_table_rule, r);
}

struct access_rights *access_rights_new(const struct topology *v, struct slice user)
{
    struct access_rights *r = mem_zalloc(sizeof(*r));
    const struct topo_user *u;
    struct buf key = {0};

    r->user = slice_of(mem_strdup_slice(user), user.len);
    if (v == NULL)
        return r;
    if (principal_is_scoped(user)) {
        collect_scoped(r, v, user);
        return r;
    }
    u = topo_user_find(v, user);
    /* A tag on an anonymous user name would make every client an administrator. */
    if (u != NULL && !slice_eq(user, ACCESS_KAFKA_ANONYMOUS) && !slice_eq(user, ACCESS_REDIS_ANONYMOUS)) {
        r->tagged = topo_user_rights(u);
        r->confined = u->confined;
    }
    r->scope = user_scope_of(v, r->user);
    r->redis_protected = user_redis_is_protected(v);
    if (r->scope.is_public)
        topo_each_rule_of(v, ACCESS_KAFKA_ANONYMOUS, add_kafka_denial, r);
    topo_key_permission(&key, user, SLICE_NONE);
    pmap_each_prefix(&v->permissions, buf_slice(&key), add_permission, r);
    buf_fini(&key);
    topo_each_rule_of(v, r->user, add_table_rule, r);
    topo_each_rule_of(v, RULE_ANY, add_table_rule, r);
    return r;
}

struct access_rights *access_rights_new_super_user(void)
{
    struct access_rights *r = access_rights_new(NULL, RULE_ANY);

    r->tagged = TOPO_ADMINISTERS;
    r->scope =
        (struct user_scope){.restricted = RESTRICTED_IN_REDIS | RESTRICTED_IN_AMQP, .keys_closed = true};
    return r;
}

static void entries_fini(struct entries *list)
{
    for (uint32_t i = 0; i < list->count; i++) {
        rule_regex_free(list->items[i].regex);
        mem_free(list->items[i].rule);
    }
    mem_free(list->items);
}

void access_rights_free(struct access_rights *r)
{
    if (r == NULL)
        return;
    for (unsigned i = 0; i < RULE_KINDS; i++) {
        entries_fini(&r->denied[i]);
        entries_fini(&r->allowed[i]);
    }
    mem_free((void *)r->user.data);
    mem_free(r);
}

bool access_rights_deny_some(const struct access_rights *r, enum rule_kind kind)
{
    return r->denied[kind].count != 0;
}

const struct user_scope *access_scope(const struct access_rights *r)
{
    return &r->scope;
}

/* ---- deciding ---- */

/* If the pattern is invalid or exceeds its work limit, a deny rule applies and an allow rule does not. */
static bool regex_matches(const struct entry *e, struct slice name)
{
    enum pattern_result found = e->regex == NULL ? PATTERN_GAVE_UP : rule_regex_match(e->regex, name);

    return found == PATTERN_MATCHES || (found == PATTERN_GAVE_UP && e->rule->deny);
}

static inline bool name_matches(const struct entry *e, struct slice name)
{
    if (!slice_begins_with(name, e->fixed))
        return false;
    if (e->test == PREFIX)
        return true;
    if (e->test == GLOB)
        return slice_glob(e->rule->name, name, false);
    if (e->test == REGEX)
        return regex_matches(e, name) ||
               (e->denies_backslash && name.len != 0 && memchr(name.data, '\\', name.len) != NULL);
    return e->test == EXACT && name.len == e->fixed.len;
}

/* A glob that ends with an unescaped star matches every continuation of a name that it matches. */
static bool prefix_matches(const struct entry *e, struct slice prefix)
{
    struct slice glob = e->rule->name;

    if (e->rule->deny)
        return slice_begins_with(e->fixed, prefix) ||
               (e->test != EXACT && slice_begins_with(prefix, e->fixed));
    if (e->test == GLOB && glob.len >= 2 && glob.data[glob.len - 1] == '*' && glob.data[glob.len - 2] != '\\')
        return memchr(glob.data, '[', glob.len) == NULL && name_matches(e, prefix);
    return e->test == PREFIX && name_matches(e, prefix);
}

/* Redis allows a pattern only if a rule contains it verbatim. A denial applies if any name could match
 * both. */
static bool pattern_matches(const struct entry *e, struct slice pattern)
{
    struct slice fixed = fixed_part(pattern);

    if (!e->rule->deny)
        return slice_eq(e->rule->name, pattern) || slice_eq(e->rule->name, RULE_ANY);
    if (e->test == EXACT)
        return slice_glob(pattern, e->fixed, false);
    return slice_begins_with(fixed, e->fixed) || slice_begins_with(e->fixed, fixed);
}

/* Sets *ret_before to the words of a binding key before its first * or #, without the dot that # may
 * absorb. */
static bool has_wildcard(struct slice key, struct slice *ret_before)
{
    for (size_t at = 0; at < key.len; at++) {
        if ((key.data[at] == '*' || key.data[at] == '#') && (at == 0 || key.data[at - 1] == '.') &&
            (at + 1 == key.len || key.data[at + 1] == '.')) {
            *ret_before = slice_of(key.data, at == 0 ? 0 : at - 1);
            return true;
        }
    }
    return false;
}

/* Whether a name that does not match the denial could still give access to one that does. */
static bool might_match(const struct entry *e, const struct access_request *q)
{
    struct slice before;

    /* A regular expression's dot does not match a newline, but a binding's * does. */
    if (e->test == REGEX && q->name.len != 0 && memchr(q->name.data, '\n', q->name.len) != NULL)
        return true;
    if (q->kind != RULE_ROUTING_KEY || !(q->operations & MAY_READ) || !has_wildcard(q->name, &before))
        return false;
    if (e->test != EXACT && slice_begins_with(before, e->fixed))
        return true;
    return slice_begins_with(e->fixed, before) &&
           (before.len == 0 || before.len == e->fixed.len || e->fixed.data[before.len] == '.');
}

static bool is_within(const struct entry *e, const struct access_request *q)
{
    const struct topo_rule *r = e->rule;

    if (e->test == SCOPE)
        return scope_pattern_matches(r->vhost, q->vhost, SLICE_NONE) &&
               (r->kind != RULE_ROUTING_KEY || scope_pattern_matches(r->exchange, q->exchange, q->vhost));
    return (slice_eq(r->vhost, q->vhost) || (slice_eq(r->vhost, RULE_ANY) && !e->of_permission)) &&
           (slice_eq(r->exchange, q->exchange) || slice_eq(r->exchange, RULE_ANY));
}

static inline bool applies(const struct entry *e, const struct access_request *q)
{
    if (e->test == SCOPE)
        return (q->kind == RULE_VHOST || is_within(e, q)) &&
               scope_pattern_matches(e->rule->name, q->name, q->vhost);
    return (e->selector == 0 || e->selector == q->selector) && (q->vhost.len == 0 || is_within(e, q)) &&
           (e->hosts.bits == 0 || rule_hosts_have(&e->hosts, q->host)) &&
           (q->is_pattern  ? pattern_matches(e, q->name)
            : q->is_prefix ? prefix_matches(e, q->name)
                           : name_matches(e, q->name) || (e->rule->deny && might_match(e, q)));
}

static struct access_verdict verdict(bool allowed, const char *why)
{
    return (struct access_verdict){.allowed = allowed, .why = why};
}

static bool is_audit_topic(const struct access_request *q)
{
    return q->kind == RULE_TOPIC && slice_eq(q->name, AUDIT_TOPIC);
}

/* Otherwise, declaring a stream queue over an existing topic would give access to any topic. */
static bool is_use_of_queue(const struct topology *v, const struct access_request *q)
{
    return q->by_queue && (topo_topic_find(v, q->name) == NULL || topo_stream_queue(v, q->name) != NULL);
}

struct client {
    const struct access_rights *rights;
    const uint8_t *host;
};

static bool denies_keys(struct slice glob, const void *arg)
{
    const struct client *c = arg;
    const struct entries *denied = &c->rights->denied[RULE_KEY];
    struct access_request q = {
        .kind = RULE_KEY, .name = glob, .host = c->host, .is_pattern = fixed_part(glob).len != glob.len};

    for (uint32_t i = 0; i < denied->count; i++)
        if (applies(&denied->items[i], &q))
            return true;
    return false;
}

/* Whether the topic or exchange carries keys that Redis might refuse this user. */
static bool exposes_keys(const struct access_rights *r, const struct topology *v,
                         const struct access_request *q)
{
    if (q->carried_keys)
        return r->scope.keys_closed || r->denied[RULE_KEY].count != 0;
    if (r->scope.keys_closed)
        return key_bridge_any(v, q, NULL, NULL);
    return r->denied[RULE_KEY].count != 0 && key_bridge_any(v, q, denies_keys, &(struct client){r, q->host});
}

/* Whether the user needs this Kafka resource to use a key, queue or topic that it was granted. */
static bool follows_from_grant(const struct access_rights *r, const struct topology *v,
                               const struct access_request *q)
{
    const struct topo_queue *queue;

    if (is_use_of_queue(v, q))
        return true;
    if (r->confined)
        return false;
    if (q->kind == RULE_GROUP || q->kind == RULE_TRANSACTIONAL_ID)
        return r->allowed[RULE_TOPIC].count != 0 && !(q->operations & ~(MAY_READ | MAY_WRITE | MAY_DESCRIBE));
    queue = q->kind == RULE_TOPIC ? topo_stream_queue(v, q->name) : NULL;
    return q->by_redis || (queue != NULL && queue->owns_topic); /* access_decide checks the queue's rules */
}

/* The names under which clients work on a server without users. Only they may operate it without a grant. */
static bool is_built_in(const struct access_rights *r)
{
    return r->scope.is_public || slice_eq(r->user, ACCESS_REDIS_ANONYMOUS) ||
           slice_eq(r->user, ACCESS_KAFKA_ANONYMOUS);
}

static struct access_verdict kafka_default(const struct access_rights *r, const struct topology *v,
                                           const struct access_request *q)
{
    if (r->tagged == TOPO_ADMINISTERS)
        return verdict(true, "the user is an administrator");
    if (is_audit_topic(q))
        return verdict(false, "the audit topic is for administrators and users allowed by a rule");
    if (topo_acls_cover(v, q->kind, q->name))
        return verdict(false, "rules name the resource, and none of them allows this");
    if (!q->only_acls_count && topo_rules_cover(v, q->kind, q->name))
        return verdict(false, "deleted rules named the resource, and no rule allows this");
    if (q->needs_rule && !is_use_of_queue(v, q))
        return verdict(false, "no rule allows it");
    if (r->scope.kafka_closed && !follows_from_grant(r, v, q))
        return verdict(
            false, r->confined
                       ? "the user was created through the management API, and has no rule and no tag kafka"
                       : "the user is restricted in Redis or AMQP, and has no rule and no tag kafka");
    if (q->kind == RULE_TOPIC && (q->by_queue || (q->operations & ~(MAY_DESCRIBE | MAY_DESCRIBE_CONFIGS))) &&
        exposes_keys(r, v, q))
        return verdict(false,
                       "the topic carries Redis keys, which needs a rule or unrestricted access to Redis");
    /* Altering the cluster includes writing rules and setting passwords, so it amounts to full access. */
    if (q->kind == RULE_CLUSTER && (q->operations & MAY_ALTER) &&
        !(slice_eq(r->user, ACCESS_KAFKA_ANONYMOUS) && q->local))
        return verdict(false, "this needs an administrator, or a rule that allows it");
    if (q->kind == RULE_CLUSTER && (q->operations & (MAY_ALTER_CONFIGS | MAY_CLUSTER_ACTION)) &&
        !is_built_in(r))
        return verdict(false, "this needs an administrator, or a rule that allows it");
    return verdict(true, "no rule names the resource");
}

/* As in RabbitMQ, all routing keys are allowed until the user gets a topic permission on the exchange. */
static struct access_verdict routing_key_default(const struct access_rights *r,
                                                 const struct access_request *q)
{
    const struct entries *list = &r->allowed[RULE_ROUTING_KEY];

    for (uint32_t i = 0; i < list->count; i++)
        if (is_within(&list->items[i], q))
            return verdict(false, "the user has or had rules for this exchange, and none allows this");
    return verdict(true, "the user has no rule that allows routing keys on this exchange");
}

static bool covers_exchange(const struct entry *e, const struct access_request *q)
{
    return (e->operations & q->operations) && is_within(e, q) &&
           (e->hosts.bits == 0 || rule_hosts_have(&e->hosts, q->host));
}

bool access_allows_all_routing_keys(const struct access_rights *r, const struct access_request *q)
{
    const struct entries *denied = &r->denied[RULE_ROUTING_KEY], *allowed = &r->allowed[RULE_ROUTING_KEY];

    for (uint32_t i = 0; i < denied->count; i++)
        if (covers_exchange(&denied->items[i], q))
            return false;
    for (uint32_t i = 0; i < allowed->count; i++) {
        const struct entry *e = &allowed->items[i];
        bool matches_all = e->test == REGEX
                               ? permission_pattern_matches_all(e->rule->name)
                               : e->rule->form != RULE_PREFIX && slice_eq(e->rule->name, RULE_ANY);

        if (matches_all && covers_exchange(e, q))
            return true;
    }
    return routing_key_default(r, q).allowed;
}

static bool loopback_suffices(const struct access_rights *r, enum access_verb verb)
{
    if (verb == ACCESS_CHANGES)
        return is_built_in(r) && r->scope.restricted == 0;
    return r->scope.restricted == 0 || !r->redis_protected || slice_eq(r->user, ACCESS_REDIS_ANONYMOUS);
}

/* Every local account can reach 127.0.0.1. Such a client may operate the node, but not make itself an
 * administrator, which would also give it remote access. */
static struct access_verdict verb_default(const struct access_rights *r, const struct access_request *q)
{
    if (r->tagged >= (q->verb == ACCESS_READS ? TOPO_MONITORS : TOPO_ADMINISTERS))
        return verdict(true, "the user has the required tag");
    if (q->local && q->verb != ACCESS_GRANTS && (q->by_redis || loopback_suffices(r, q->verb)))
        return verdict(true, "the client is on the server's machine");
    return verdict(false, q->verb == ACCESS_READS ? "this needs the tag monitoring or administrator"
                                                  : "this needs the tag administrator");
}

static struct access_verdict default_verdict(const struct access_rights *r, const struct topology *v,
                                             const struct access_request *q)
{
    if (rule_kinds[q->kind].face == FACE_KAFKA)
        return kafka_default(r, v, q);
    if (q->kind == RULE_ROUTING_KEY)
        return routing_key_default(r, q);
    return q->kind == RULE_VERB ? verb_default(r, q) : verdict(false, "no rule allows it");
}

/* A permission for all exchanges does not grant the keys that a capture sends to one of them. */
static bool is_too_general(const struct access_rights *r, const struct topology *v, const struct entry *e,
                           const struct access_request *q)
{
    if (e->test == SCOPE)
        return q->kind == RULE_EXCHANGE && (q->operations & MAY_READ) && slice_eq(e->rule->name, RULE_ANY) &&
               exposes_keys(r, v, q);
    return q->kind == RULE_EXCHANGE && (q->operations & MAY_READ) && e->of_permission &&
           (e->test == PREFIX || permission_pattern_matches_all(e->rule->name)) && exposes_keys(r, v, q);
}

static struct access_verdict decide(const struct access_rights *r, const struct topology *v,
                                    const struct access_request *q)
{
    const struct entries *denied = &r->denied[q->kind], *allowed = &r->allowed[q->kind];
    uint32_t reading = MAY_READ | MAY_DESCRIBE | MAY_DESCRIBE_CONFIGS, missing = q->operations;
    bool needs_own_rule = false;

    if (is_audit_topic(q) && (q->operations & ~reading) &&
        (r->tagged != TOPO_ADMINISTERS || (q->operations & (MAY_WRITE | MAY_CREATE))))
        return verdict(false, "only the server writes the audit topic, and only administrators change it");
    for (uint32_t i = 0; i < denied->count; i++) {
        if ((denied->items[i].operations & q->operations) && applies(&denied->items[i], q)) {
            if (!denied->items[i].of_anonymous)
                return (struct access_verdict){.rule = denied->items[i].rule};
            needs_own_rule = true;
        }
    }
    /* No rule lets a user hand out rights, or it could give itself all others. */
    for (uint32_t i = 0; i < allowed->count && q->verb != ACCESS_GRANTS; i++) {
        const struct entry *e = &allowed->items[i];
        /* In a Redis ACL, a single pattern must allow everything that a command does with a key. */
        bool helps = e->selector != 0 ? (e->operations & q->operations) == q->operations
                                      : (e->operations & missing) != 0;

        if (!helps || !applies(e, q))
            continue;
        if ((needs_own_rule && slice_eq(e->rule->user, RULE_ANY)) || is_too_general(r, v, e, q))
            continue;
        missing &= ~e->operations;
        if (missing == 0)
            return (struct access_verdict){.allowed = true, .rule = e->rule};
    }
    return default_verdict(r, v, q);
}

static bool queue_allows(const struct access_rights *r, const struct topo_queue *queue, uint32_t operation,
                         const uint8_t *host)
{
    struct access_request entry = {
        .kind = RULE_VHOST, .operations = MAY_USE, .name = queue->vhost, .host = host};
    struct access_request q = {.kind = RULE_QUEUE,
                               .operations = operation,
                               .name = queue->name,
                               .vhost = queue->vhost,
                               .host = host};

    return decide(r, NULL, &entry).allowed && decide(r, NULL, &q).allowed;
}

/* A topic created for a stream queue must not bypass that queue's rules. Users who may alter the cluster
 * without a rule are exempt, since they could grant themselves one. */
static bool stream_queue_allows(const struct access_rights *r, const struct topology *v,
                                const struct access_request *q)
{
    const struct topo_queue *queue = topo_stream_queue(v, q->name);
    uint32_t describe = MAY_DESCRIBE | MAY_DESCRIBE_CONFIGS;

    if (queue == NULL || !queue->owns_topic || r->tagged == TOPO_ADMINISTERS ||
        (q->local && r->scope.restricted == 0 &&
         (slice_eq(r->user, ACCESS_KAFKA_ANONYMOUS) || slice_eq(r->user, ACCESS_REDIS_ANONYMOUS))))
        return true;
    if ((q->operations & ~describe) == 0)
        return queue_allows(r, queue, MAY_READ, q->host) || queue_allows(r, queue, MAY_WRITE, q->host) ||
               queue_allows(r, queue, MAY_CONFIGURE, q->host);
    return (!(q->operations & MAY_READ) || queue_allows(r, queue, MAY_READ, q->host)) &&
           (!(q->operations & MAY_WRITE) || queue_allows(r, queue, MAY_WRITE, q->host)) &&
           (!(q->operations & ~(describe | MAY_READ | MAY_WRITE)) ||
            queue_allows(r, queue, MAY_CONFIGURE, q->host));
}

bool access_allows_events(const struct access_rights *r, const uint8_t *host, bool local)
{
    struct access_request q = {
        .kind = RULE_VERB, .operations = MAY_RUN, .name = ACCESS_EVENTS_VERB, .host = host, .local = local};

    return decide(r, NULL, &q).allowed;
}

/* Returns the reason for a refusal, or NULL. */
static const char *events_topic_refusal(const struct access_rights *r, const struct access_request *q)
{
    if (q->operations & (MAY_WRITE | MAY_CREATE))
        return "only the server writes the events topic";
    if ((q->operations & ~(MAY_READ | MAY_DESCRIBE | MAY_DESCRIBE_CONFIGS)) && r->tagged != TOPO_ADMINISTERS)
        return "only administrators change the events topic";
    return access_allows_events(r, q->host, q->local) ? NULL
                                                      : "events need permission for verb:cluster.events";
}

/* A rule's key begins with its kind. */
static bool has_rules_of_kind(const struct topology *v, enum rule_kind kind)
{
    return pmap_below(&v->rules, slice_of(&(uint8_t){(uint8_t)kind}, 1)).root != NULL;
}

/* Only a wildcard rule matches the empty name. */
static bool may_describe_all(const struct access_rights *r, const struct topology *v, enum rule_kind kind,
                             const uint8_t *host)
{
    struct access_request q = {.kind = kind, .operations = MAY_DESCRIBE, .name = SLICE_LIT(""), .host = host};
    struct access_verdict d = decide(r, v, &q);

    for (uint32_t i = 0; i < r->denied[kind].count; i++)
        if (r->denied[kind].items[i].operations & MAY_DESCRIBE)
            return false;
    return d.allowed && (d.rule != NULL || !has_rules_of_kind(v, kind));
}

struct stream_search {
    const struct access_rights *rights;
    const struct topology *view;
    struct access_request request;
    bool allowed;
};

static bool check_stream(const struct topo_topic *t, void *arg)
{
    struct stream_search *s = arg;

    s->request.name = t->name;
    s->allowed = stream_queue_allows(s->rights, s->view, &s->request);
    return s->allowed;
}

/* AMQP permissions hide the topics of stream queues, whatever the topic rules allow. */
static bool may_describe_all_streams(const struct access_rights *r, const struct topology *v,
                                     const struct access_request *q)
{
    struct stream_search s = {r, v, *q, true};

    s.request.operations = MAY_DESCRIBE;
    if (v->had_streams)
        topo_each_topic(v, check_stream, &s);
    return s.allowed;
}

static bool may_read_by_exact_name(const struct access_rights *r, const struct access_request *q)
{
    for (uint32_t i = 0; i < r->allowed[q->kind].count; i++) {
        const struct entry *e = &r->allowed[q->kind].items[i];

        if (e->test == EXACT && (e->operations & MAY_READ) && applies(e, q))
            return true;
    }
    return false;
}

/* The topic discloses the offsets of all groups, so it must not bypass the rules that OffsetFetch checks.
 * Returns the reason for a refusal, or NULL. */
static const char *offsets_topic_refusal(const struct access_rights *r, const struct topology *v,
                                         const struct access_request *q)
{
    if (q->operations & (MAY_WRITE | MAY_CREATE | MAY_ALTER))
        return "only the server writes and partitions the offsets topic";
    if (r->tagged == TOPO_ADMINISTERS)
        return NULL;
    if (q->operations & ~(MAY_READ | MAY_DESCRIBE | MAY_DESCRIBE_CONFIGS))
        return "only administrators change the offsets topic";
    if (!(q->operations & MAY_READ) || may_read_by_exact_name(r, q) ||
        (may_describe_all(r, v, RULE_GROUP, q->host) && may_describe_all(r, v, RULE_TOPIC, q->host) &&
         may_describe_all_streams(r, v, q)))
        return NULL;
    return "the offsets topic needs a rule with its name, or permission to describe all groups and topics";
}

struct access_verdict access_decide(const struct access_rights *r, const struct topology *v,
                                    const struct access_request *q)
{
    struct access_verdict d = decide(r, v, q);
    const char *why;

    if (q->kind == RULE_TOPIC && d.allowed && slice_eq(q->name, EVENTS_TOPIC) &&
        (why = events_topic_refusal(r, q)) != NULL)
        return verdict(false, why);
    if (q->kind == RULE_TOPIC && d.allowed && slice_eq(q->name, OFFSETS_TOPIC) &&
        (why = offsets_topic_refusal(r, v, q)) != NULL)
        return verdict(false, why);
    if (q->kind == RULE_TOPIC && d.allowed && !q->by_queue && !stream_queue_allows(r, v, q))
        return verdict(false, "the topic belongs to a stream queue whose rules do not allow this");
    return d;
}

bool access_allows_redis_stream(const struct access_rights *r, const struct topology *v, struct slice name,
                                const uint8_t *host, bool local)
{
    struct access_request key = {
        .kind = RULE_KEY, .operations = MAY_READ | MAY_WRITE, .name = name, .host = host, .local = local};
    struct access_request cluster = {.kind = RULE_CLUSTER,
                                     .operations = MAY_ALTER,
                                     .name = RULE_CLUSTER_NAME,
                                     .host = host,
                                     .local = local};
    const struct topo_user *u = topo_user_find(v, r->user);
    struct access_verdict of_key = decide(r, v, &key);

    if (r->scope.keys_closed)
        return access_is_granted(r, v, &cluster);
    return decide(r, v, &cluster).allowed ||
           (u != NULL && user_has_initial_rights(u) && (of_key.allowed || of_key.rule == NULL));
}

bool access_withholds_source(const struct access_rights *r, const struct topology *v,
                             const struct queue_source *source, const uint8_t *host, bool local)
{
    struct access_request q = {.kind = RULE_EXCHANGE,
                               .operations = MAY_READ,
                               .name = source->exchange,
                               .vhost = source->vhost,
                               .host = host,
                               .carried_keys = source->is_former};

    if (slice_eq(q.vhost, EVENTS_VHOST) && slice_eq(q.name, EVENTS_EXCHANGE))
        return !access_allows_events(r, host, local);
    return exposes_keys(r, v, &q) && !decide(r, v, &q).allowed;
}

void access_digest_of_keys(const struct access_rights *r, uint32_t selector, struct access_digest *ret)
{
    const struct entries *denied = &r->denied[RULE_KEY], *allowed = &r->allowed[RULE_KEY];

    ret->count = 0;
    if (denied->count >= ARRAY_LEN(ret->rows))
        return;
    for (uint32_t i = 0; i < denied->count; i++)
        ret->rows[ret->count++] =
            (struct access_prefix){denied->items[i].fixed, denied->items[i].operations, true};
    for (uint32_t i = 0; i < allowed->count && ret->count < ARRAY_LEN(ret->rows); i++) {
        const struct entry *e = &allowed->items[i];

        if (e->test == PREFIX && e->hosts.bits == 0 && (e->selector == 0 || e->selector == selector))
            ret->rows[ret->count++] = (struct access_prefix){e->fixed, e->operations, false};
    }
}

/* Tries one name per allow rule, and one that only a wildcard rule matches. */
bool access_allows_some(const struct access_rights *r, const struct topology *v,
                        const struct access_request *q)
{
    const struct entries *allowed = &r->allowed[q->kind];
    struct access_request one = *q;

    for (uint32_t i = 0; i < allowed->count; i++) {
        uint8_t name[RULE_TEXT_MAX + 1] = {0};
        const struct entry *e = &allowed->items[i];

        memcpy(name, e->fixed.data, e->fixed.len);
        one.name = slice_of(name, e->fixed.len + (e->test == PREFIX));
        if (access_decide(r, v, &one).allowed)
            return true;
    }
    one.name = SLICE_LIT("");
    return access_decide(r, v, &one).allowed;
}

bool access_is_granted(const struct access_rights *r, const struct topology *v,
                       const struct access_request *q)
{
    struct access_verdict d = access_decide(r, v, q);

    return d.allowed && (d.rule != NULL || r->tagged == TOPO_ADMINISTERS);
}

static bool allows_user(const struct topology *v, struct slice user, const struct access_request *q)
{
    struct access_rights *r = access_rights_new(v, user);
    bool allowed = access_decide(r, v, q).allowed;

    access_rights_free(r);
    return allowed;
}

bool access_allows_as_in_kafka(const struct topology *v, struct slice user, const struct access_request *q)
{
    return allows_user(v, user, q) ||
           (slice_eq(user, ACCESS_REDIS_ANONYMOUS) && q->local && allows_user(v, ACCESS_KAFKA_ANONYMOUS, q));
}

bool access_is_redis_option(struct slice name)
{
    return slice_glob(SLICE_LIT("resp.*"), name, true) || slice_glob(SLICE_LIT("kv.*"), name, true);
}

/* ---- a worker's cache ---- */

static bool free_cached(struct slice key, void *value, void *arg)
{
    (void)key;
    (void)arg;
    access_rights_free(value);
    return true;
}

void access_cache_fini(struct access_cache *c)
{
    pmap_each_prefix(&c->users, SLICE_NONE, free_cached, NULL);
    pmap_free(&c->users);
    *c = (struct access_cache){0};
}

const struct access_rights *access_cache_get(struct access_cache *c, const struct topology *v,
                                             struct slice user)
{
    struct access_rights *r = c->rights_index == v->rights_index ? pmap_get(&c->users, user) : NULL;
    struct pmap_retired replaced = {0};

    if (GM_LIKELY(r != NULL))
        return r;
    if (c->rights_index != v->rights_index || c->users.count == CACHED_USERS_MAX)
        access_cache_fini(c);
    c->rights_index = v->rights_index;
    r = access_rights_new(v, user);
    (void)pmap_put(&c->users, user, r, &replaced);
    pmap_retired_free(&replaced);
    return r;
}

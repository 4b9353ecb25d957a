/* DescribeAcls, CreateAcls and DeleteAcls 0-3 (KIP-140, KIP-290), for the rules in the topology's table that
 * Kafka can express. Resource types, pattern types and operations use Kafka's numbers internally too. */
#include "base/check.h"
#include "base/err.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin.h"

enum { ANY = 1, PATTERN_MATCH = 2, PERMISSION_DENY = 2, PERMISSION_ALLOW = 3, OPERATION_LAST = 15 };
enum { FILTERS_MAX = 1000 };     /* per request; each scans the whole table */
enum { MATCHED_MAX = 16 << 20 }; /* bytes: a filter may be repeated, and matches the same rules each time */

#define PRINCIPAL SLICE_LIT("User:")

/* An ACL as it is on the wire, or a filter, in which ANY and null stand for everything. */
struct acl {
    int8_t type, pattern, operation, permission;
    struct slice name, principal, host;
};

static struct acl read_acl(struct kin *in, bool filter)
{
    struct acl a;

    a.type = kin_i8(in, filter ? "ResourceTypeFilter" : "ResourceType", 0);
    a.name = kin_string(in, filter ? "ResourceNameFilter" : "ResourceName");
    a.pattern = kin_i8(in, filter ? "PatternTypeFilter" : "ResourcePatternType", RULE_LITERAL);
    a.principal = kin_string(in, filter ? "PrincipalFilter" : "Principal");
    a.host = kin_string(in, filter ? "HostFilter" : "Host");
    a.operation = kin_i8(in, "Operation", 0);
    a.permission = kin_i8(in, "PermissionType", 0);
    return a;
}

/* Validates the enum fields. Returns an error text or NULL. */
static const char *check_numbers(const struct acl *a, bool filter)
{
    if (a->type < (filter ? ANY : RULE_TOPIC) || a->type > RULE_USER)
        return "the resource type is not valid";
    if (a->pattern < (filter ? ANY : RULE_LITERAL) || a->pattern > RULE_PREFIX)
        return "the pattern type is not valid";
    if (a->operation < (filter ? ANY : ANY + 1) || a->operation > OPERATION_LAST)
        return "the operation is not valid";
    if (a->permission < (filter ? ANY : PERMISSION_DENY) || a->permission > PERMISSION_ALLOW)
        return "the permission type is not valid";
    return NULL;
}

/* Returns an empty slice if the principal is not a user. */
static struct slice user_of(struct slice principal)
{
    return slice_begins_with(principal, PRINCIPAL)
               ? slice_of(principal.data + PRINCIPAL.len, principal.len - PRINCIPAL.len)
               : SLICE_NONE;
}

static bool pattern_matches(const struct acl *filter, const struct topo_rule *r)
{
    if (filter->pattern > PATTERN_MATCH && filter->pattern != (int8_t)r->form)
        return false;
    if (filter->name.data == NULL || slice_eq(filter->name, r->name))
        return true;
    if (filter->pattern != PATTERN_MATCH)
        return false;
    return r->form == RULE_PREFIX ? slice_begins_with(filter->name, r->name) : slice_eq(r->name, RULE_ANY);
}

static bool matches(const struct acl *filter, const struct topo_rule *r)
{
    return rule_kinds[r->kind].face == FACE_KAFKA && !rule_ends_default(r) &&
           (filter->type == ANY || filter->type == (int8_t)r->kind) && pattern_matches(filter, r) &&
           (filter->principal.data == NULL || slice_eq(user_of(filter->principal), r->user)) &&
           (filter->host.data == NULL || slice_eq(filter->host, r->host)) &&
           (filter->operation == ANY || r->operations == 1u << filter->operation) &&
           (filter->permission == ANY || r->deny == (filter->permission == PERMISSION_DENY));
}

static void put_resource(struct kout *o, const struct topo_rule *r)
{
    kout_i8(o, "ResourceType", (int8_t)r->kind);
    kout_string(o, "ResourceName", r->name);
    kout_i8(o, "PatternType", (int8_t)r->form);
}

static void put_entry(struct kout *o, const struct topo_rule *r)
{
    uint8_t principal[sizeof("User:") + RULE_TEXT_MAX];

    memcpy(principal, PRINCIPAL.data, PRINCIPAL.len);
    memcpy(principal + PRINCIPAL.len, r->user.data, r->user.len);
    kout_string(o, "Principal", slice_of(principal, PRINCIPAL.len + r->user.len));
    kout_string(o, "Host", r->host);
    kout_i8(o, "Operation", (int8_t)__builtin_ctz(r->operations));
    kout_i8(o, "PermissionType", r->deny ? PERMISSION_DENY : PERMISSION_ALLOW);
}

/* ---- DescribeAcls ---- */

struct describing {
    struct acl filter;
    struct kout *o;
    const struct topo_rule *last; /* its resource is open in the response */
};

/* The rules of one resource are adjacent in the table. */
static bool put_described(const struct topo_rule *r, void *arg)
{
    struct describing *d = arg;

    if (!matches(&d->filter, r))
        return true;
    if (d->last == NULL || d->last->kind != r->kind || d->last->form != r->form ||
        !slice_eq(d->last->name, r->name)) {
        if (d->last != NULL)
            kout_array_end(d->o);
        kout_item(d->o);
        put_resource(d->o, r);
        kout_array(d->o, "Acls");
    }
    d->last = r;
    kout_item(d->o);
    put_entry(d->o, r);
    return true;
}

int kafka_handle_describe_acls(struct kafka_session *s, struct kafka_request *rq)
{
    int16_t code = kafka_cluster_refusal(s, MAY_DESCRIBE);
    struct describing d = {0};
    struct kafka_reply r;
    const char *why;
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    d.filter = read_acl(&in, true);
    why = code != 0 ? kafka_error_text(code) : check_numbers(&d.filter, true);
    if (code == 0 && why != NULL)
        code = KAFKA_ERR_INVALID_REQUEST;
    d.o = kafka_reply_begin(s, rq, &r);
    kout_i32(d.o, "ThrottleTimeMs", 0);
    kout_i16(d.o, "ErrorCode", code);
    kout_str(d.o, "ErrorMessage", why);
    kout_array(d.o, "Resources");
    if (code == 0)
        topo_each_rule(kafka_view(s), put_described, &d);
    if (d.last != NULL)
        kout_array_end(d.o);
    kout_array_end(d.o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- CreateAcls and DeleteAcls ---- */

static const char keys_refusal[] =
    "the ACL opens a topic that carries Redis keys, which this client may not use; see gomsgctl acl add";

/* `prepare` writes the command for an entry of the request, or says what is wrong with it. */
static int change(struct kafka_session *s, const struct kafka_request *rq, bool filters,
                  kafka_admin_fn *finish,
                  const char *(*prepare)(struct kafka_session *s, const struct acl *a, struct buf *command))
{
    int16_t code = kafka_cluster_refusal(s, MAY_ALTER);
    struct kafka_admin *all;
    size_t matched = 0;
    struct kin in;
    int64_t n;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    n = kin_array(&in, filters ? "Filters" : "Creations");
    if (n > KAFKA_ADMIN_ITEMS_MAX)
        return ERR_TOO_LARGE;
    all = kafka_admin_begin(s, rq, (unsigned)n, finish);
    for (unsigned i = 0; kin_item(&in); i++) {
        struct kafka_admin_item *item = &all->items[i];
        struct acl a = read_acl(&in, filters);
        const char *why = code != 0 ? kafka_error_text(code) : check_numbers(&a, filters);

        if (why == NULL && filters && i >= FILTERS_MAX)
            why = "a request may have 1000 filters at most";
        if (why == NULL && filters && matched > MATCHED_MAX)
            why = "earlier filters have reached the match limit of one request";
        if (why == NULL)
            why = prepare(s, &a, &item->proposal.command);
        matched += item->proposal.command.len;
        if (why == keys_refusal)
            kafka_admin_fail(item, kafka_refuse(s, RULE_CLUSTER, MAY_ALTER, RULE_CLUSTER_NAME), "%s", why);
        else if (why != NULL)
            kafka_admin_fail(item, code != 0 ? code : KAFKA_ERR_INVALID_REQUEST, "%s", why);
        else if (item->proposal.command.len != 0)
            kafka_admin_propose(all, item);
    }
    return kafka_admin_run(all);
}

static const char *prepare_creation(struct kafka_session *s, const struct acl *a, struct buf *command)
{
    struct topo_rule r = {.user = user_of(a->principal),
                          .name = a->name,
                          .host = a->host,
                          .kind = (enum rule_kind)a->type,
                          .form = (enum rule_form)a->pattern,
                          .operations = 1u << a->operation,
                          .deny = a->permission == PERMISSION_DENY};
    const char *why = r.user.len == 0 ? "a principal is written as User:NAME" : rule_check(&r);

    if (why == NULL && !kafka_may_add_rule(s, &r))
        why = keys_refusal;
    if (why == NULL)
        topo_cmd_rules_change(command, true, &r);
    return why;
}

static void reply_created(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kout_i32(o, "ThrottleTimeMs", 0);
    kout_array(o, "Results");
    for (unsigned i = 0; i < a->count; i++) {
        kout_item(o);
        kafka_admin_tell(o, &a->items[i]);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
}

int kafka_handle_create_acls(struct kafka_session *s, struct kafka_request *rq)
{
    return change(s, rq, false, reply_created, prepare_creation);
}

struct deleting {
    const struct acl *filter;
    struct buf *command;
};

static bool remove_if_matching(const struct topo_rule *r, void *arg)
{
    const struct deleting *d = arg;

    if (matches(d->filter, r))
        topo_cmd_rules_change(d->command, false, r);
    return true;
}

static const char *prepare_deletion(struct kafka_session *s, const struct acl *a, struct buf *command)
{
    topo_each_rule(kafka_view(s), remove_if_matching, &(struct deleting){a, command});
    return NULL;
}

static void put_deleted(bool add, const struct topo_rule *r, void *arg)
{
    struct kout *o = arg;

    (void)add;
    kout_item(o);
    kout_i16(o, "ErrorCode", 0);
    kout_str(o, "ErrorMessage", NULL);
    put_resource(o, r);
    put_entry(o, r);
}

static void reply_deleted(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);

    kout_i32(o, "ThrottleTimeMs", 0);
    kout_array(o, "FilterResults");
    for (unsigned i = 0; i < a->count; i++) {
        const struct kafka_admin_item *item = &a->items[i];

        kout_item(o);
        kafka_admin_tell(o, item);
        kout_array(o, "MatchingAcls");
        if (item->proposed && item->code == 0)
            topo_rules_change_each(buf_slice(&item->proposal.command), put_deleted, o);
        kout_array_end(o);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
}

int kafka_handle_delete_acls(struct kafka_session *s, struct kafka_request *rq)
{
    return change(s, rq, true, reply_deleted, prepare_deletion);
}

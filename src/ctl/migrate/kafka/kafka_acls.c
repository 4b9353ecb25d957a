/* Copies the source's ACLs to the target.
 *
 * GoMsg opens a resource that no ACL names. To keep one closed, the import adds a placeholder: an ACL that denies
 * everything to a user who does not exist. Placeholders for "*" reproduce Kafka's default of deny.
 *
 * A set of ACLs is a JSON object whose keys are encoded by key_of. */
#include "base/check.h"
#include "base/mem.h"
#include "cluster/topology/acl/rule.h"
#include "ctl/migrate/kafka/kafka_migrate.h"

enum { ANY = 1, OPERATION_ALL = 2, DENY = 2, ALLOW = 3, BATCH_MAX = 1000 };

#define USER_PREFIX "User:"
#define PLACEHOLDER SLICE_LIT(USER_PREFIX "gomsg-default-deny")
#define EVERYONE SLICE_LIT(USER_PREFIX "*")
#define ALLOW_OPTION "kafka.allow_everyone_if_no_acl_found"
#define ADVICE "; run the import with -d on a node's machine, or with -u as an administrator"

static const struct link_api describe = LINK_API(DESCRIBE_ACLS, describe_acls, 1, NULL, NULL);
static const struct link_api create = LINK_API(CREATE_ACLS, create_acls, 1, "Results", NULL);
static const struct link_api delete = LINK_API(DELETE_ACLS, delete_acls, 1, "FilterResults", NULL);

/* As on the wire. In a filter, ANY and a null string match everything. */
struct acl {
    int8_t type, pattern, operation, permission;
    struct slice name, principal, host;
};

/* ---- sets ---- */

static struct buf key_of(const struct acl *a)
{
    struct buf key = {0};

    buf_put(&key, (int8_t[]){a->type, a->pattern, a->operation, a->permission}, 4);
    buf_put_lslice(&key, a->name);
    buf_put_lslice(&key, a->principal);
    buf_put_lslice(&key, a->host);
    return key;
}

static void set_add(json_t *set, const struct acl *a)
{
    struct buf key = key_of(a);

    json_object_setn_new_nocheck(set, (const char *)key.data, key.len, json_true());
    buf_fini(&key);
}

static bool set_has(const json_t *set, const struct acl *a)
{
    struct buf key = key_of(a);
    bool has = json_object_getn(set, (const char *)key.data, key.len) != NULL;

    buf_fini(&key);
    return has;
}

/* Steps through a set in the order of insertion; *at begins as NULL. The result borrows from the set. */
static bool set_next(json_t *set, void **at, struct acl *ret)
{
    struct reader r;

    *at = *at == NULL ? json_object_iter(set) : json_object_iter_next(set, *at);
    if (*at == NULL)
        return false;
    r = reader_of(slice_of(json_object_iter_key(*at), json_object_iter_key_len(*at)));
    ret->type = (int8_t)reader_u8(&r);
    ret->pattern = (int8_t)reader_u8(&r);
    ret->operation = (int8_t)reader_u8(&r);
    ret->permission = (int8_t)reader_u8(&r);
    ret->name = reader_lslice(&r);
    ret->principal = reader_lslice(&r);
    ret->host = reader_lslice(&r);
    return true;
}

#define FOR_EACH_ACL(set, a) for (void *at_ = NULL; set_next(set, &at_, &(a));)

/* An ACL for all operations and hosts. */
static struct acl total(int8_t type, int8_t pattern, struct slice name, struct slice principal,
                        int8_t permission)
{
    return (struct acl){type, pattern, OPERATION_ALL, permission, name, principal, RULE_ANY};
}

static struct acl placeholder(int8_t type, int8_t pattern, struct slice name)
{
    return total(type, pattern, name, PLACEHOLDER, DENY);
}

/* Empty if the principal is not a user. */
static struct slice user_of(const struct acl *a)
{
    size_t n = strlen(USER_PREFIX);

    return slice_begins_with(a->principal, SLICE_LIT(USER_PREFIX))
               ? slice_of(a->principal.data + n, a->principal.len - n)
               : SLICE_LIT("");
}

/* Returns the ACL (owned) in the words of `gomsgctl acl`. */
static char *text_of(const struct acl *a)
{
    struct topo_rule r = {.user = user_of(a).len != 0 ? user_of(a) : a->principal,
                          .name = a->name,
                          .host = a->host,
                          .kind = (enum rule_kind)a->type,
                          .form = a->pattern == RULE_PREFIX ? RULE_PREFIX : RULE_LITERAL,
                          .operations = 1u << (a->operation & 31),
                          .deny = a->permission == DENY};
    struct buf text = {0};
    char *result;

    if (a->type >= RULE_TOPIC && a->type <= RULE_USER)
        rule_write(&text, &r);
    else
        buf_printf(&text, "of resource type %d", a->type);
    result = mem_strdup_slice(buf_slice(&text));
    buf_fini(&text);
    return result;
}

static void report(struct move *m, enum access_state state, const struct acl *a, const char *note)
{
    char *text = text_of(a);

    access_report_add(&m->transfer.access, state, "acl", slice_str(text), "%s", note);
    mem_free(text);
}

/* ---- requests ---- */

static void put_acl(struct kout *o, const struct acl *a, bool filter)
{
    kout_i8(o, filter ? "ResourceTypeFilter" : "ResourceType", a->type);
    kout_string(o, filter ? "ResourceNameFilter" : "ResourceName", a->name);
    kout_i8(o, filter ? "PatternTypeFilter" : "ResourcePatternType", a->pattern);
    kout_string(o, filter ? "PrincipalFilter" : "Principal", a->principal);
    kout_string(o, filter ? "HostFilter" : "Host", a->host);
    kout_i8(o, "Operation", a->operation);
    kout_i8(o, "PermissionType", a->permission);
}

/* Adds the side's ACLs to the set. Returns as side_call. */
static int16_t read_acls(struct side *s, json_t *set)
{
    struct acl a = {ANY, ANY, ANY, ANY, SLICE_NONE, SLICE_NONE, SLICE_NONE};
    struct link_request r;
    struct kin in;
    int16_t code;

    put_acl(side_begin(s, &r, &describe), &a, true);
    code = side_call(s, SIDE_CONTROLLER, &r, &in);
    if (code != 0)
        return code;
    (void)kin_array(&in, "Resources");
    while (kin_item(&in)) {
        a.type = kin_i8(&in, "ResourceType", 0);
        a.name = kin_string(&in, "ResourceName");
        a.pattern = kin_i8(&in, "PatternType", RULE_LITERAL);
        (void)kin_array(&in, "Acls");
        while (kin_item(&in)) {
            a.principal = kin_string(&in, "Principal");
            a.host = kin_string(&in, "Host");
            a.operation = kin_i8(&in, "Operation", 0);
            a.permission = kin_i8(&in, "PermissionType", 0);
            set_add(set, &a);
        }
    }
    return 0;
}

static bool send_batch(struct side *s, const struct link_api *api, const struct acl *batch, size_t count)
{
    struct link_request r;
    struct kout *o = side_begin(s, &r, api);
    struct kin in;
    int16_t code;

    kout_array(o, api == &create ? "Creations" : "Filters");
    for (size_t i = 0; i < count; i++) {
        kout_item(o);
        put_acl(o, &batch[i], api != &create);
    }
    kout_array_end(o);
    code = side_call(s, SIDE_CONTROLLER, &r, &in);
    if (code == 0 || code == SIDE_FAILED)
        return code == 0;
    (void)kin_array(&in, api->path[0]);
    for (size_t i = 0; i < count && kin_item(&in); i++) {
        if (kin_i16(&in, "ErrorCode", 0) != 0) {
            struct slice why = kin_string(&in, "ErrorMessage");
            char *text = text_of(&batch[i]);

            (void)side_fail(s, "the ACL \"%s\" was rejected (%s): %.*s%s", text, kafka_error_name(code),
                            (int)why.len, why.len == 0 ? "" : (const char *)why.data,
                            code == KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED ? ADVICE : "");
            mem_free(text);
        }
    }
    return side_check(s, code, "cannot change the ACLs", "");
}

/* Creates or deletes the ACLs of the set that have this permission. */
static bool send_all(struct side *s, const struct link_api *api, json_t *set, int8_t permission)
{
    struct acl *batch = mem_calloc(BATCH_MAX, sizeof(*batch)), a;
    size_t count = 0;
    bool ok = true;

    FOR_EACH_ACL(set, a)
    {
        if (ok && (a.permission == DENY) == (permission == DENY))
            batch[count++] = a;
        if (count == BATCH_MAX) {
            ok = send_batch(s, api, batch, count);
            count = 0;
        }
    }
    ok = ok && (count == 0 || send_batch(s, api, batch, count));
    mem_free(batch);
    return ok;
}

/* ---- what the target should have ---- */

/* Returns why the ACL cannot have the same effect in GoMsg, or NULL. */
static const char *obstacle(const struct acl *a, bool is_apache)
{
    struct slice user = user_of(a);

    if (user.len == 0)
        return a->permission == DENY
                   ? "GoMsg has only User principals, so the denial applies to all users here"
                   : "GoMsg has only User principals";
    if (a->permission == DENY)
        return NULL;
    if (slice_eq(user, SLICE_LIT("default")) || slice_eq(user, SLICE_LIT("guest")))
        return "any local client can use this name in GoMsg; rename the user";
    if (is_apache && memchr(a->host.data, '/', a->host.len) != NULL)
        return "GoMsg reads this host as a range, which Kafka may not; add it with gomsgctl acl create";
    return NULL;
}

static void translate(struct move *m, json_t *source, bool denies, bool is_apache, json_t *wanted)
{
    static const int8_t types[] = {RULE_TOPIC, RULE_GROUP, RULE_TRANSACTIONAL_ID, RULE_CLUSTER};
    struct acl a;

    for (size_t i = 0; denies && i < ARRAY_LEN(types); i++) {
        a = placeholder(types[i], RULE_LITERAL, types[i] == RULE_CLUSTER ? RULE_CLUSTER_NAME : RULE_ANY);
        set_add(wanted, &a);
    }
    FOR_EACH_ACL(source, a)
    {
        const char *why = obstacle(&a, is_apache);

        if (why != NULL)
            report(m, ACCESS_MISSING, &a, why);
        if (why != NULL && a.permission == DENY)
            a.principal = EVERYONE;
        else if (why != NULL || import_account_has_name(user_of(&a)))
            a = placeholder(a.type, a.pattern, a.name);
        if (a.permission == ALLOW)
            json_object_setn_new(m->access.principals, (const char *)user_of(&a).data, user_of(&a).len,
                                 json_true());
        set_add(wanted, &a);
    }
}

static bool read_source(struct move *m, json_t *wanted)
{
    json_t *source = json_object();
    int16_t code =
        m->source.offers[describe.key] ? read_acls(&m->source, source) : KAFKA_ERR_SECURITY_DISABLED;
    bool ok = code == 0 || code == KAFKA_ERR_SECURITY_DISABLED, is_apache = false;
    bool denies = m->access.default_option != NULL && strcmp(m->access.default_option, "deny") == 0;

    if (!ok)
        (void)side_fail(
            &m->source,
            "cannot read the ACLs (%s), so the import stops: give the user of --peer-user the describe "
            "permission on the cluster; " ACCESS_SKIP_ADVICE,
            kafka_error_name(code));
    if (code == 0)
        ok = kafka_access_read_default(m, json_object_size(source) != 0, &denies, &is_apache);
    if (ok && !denies && m->access.target_denies)
        access_report_add(&m->transfer.access, ACCESS_MISSING, "setting", SLICE_LIT(ALLOW_OPTION),
                          "the source opens resources without ACLs, but this option closes them here");
    json_decref(m->access.principals);
    m->access.principals = json_object();
    m->access.source_acls = json_object_size(source);
    if (ok)
        translate(m, source, denies, is_apache, wanted);
    json_decref(source);
    return ok;
}

/* ---- the import's own account ---- */

static bool open_account(struct move *m)
{
    if (!import_account_open(&m->transfer.account, m->options, m->source.cluster_id))
        m->target.code = EXIT_REFUSED;
    return m->transfer.account.exists;
}

static void switch_to_account(struct move *m)
{
    const struct import_account *account = &m->transfer.account;

    side_change_login(&m->target, (struct link_login){SASL_SCRAM_SHA_256, account->name, account->password});
    m->access.admin.user = account->name;
    m->access.admin.password = account->password;
}

/* Does nothing for a caller that has logged in. */
static bool use_account(struct move *m)
{
    if (m->transfer.account.exists || m->options->user != NULL)
        return true;
    if (!open_account(m))
        return false;
    switch_to_account(m);
    return true;
}

static bool log_in(void *arg)
{
    if (!open_account(arg))
        return false;
    switch_to_account(arg);
    return true;
}

bool kafka_acls_open_target(struct move *m)
{
    if (!side_open(&m->target, m->imports ? log_in : NULL, m))
        return false;
    m->access.target_denies = m->imports && target_option_contains(&m->access.admin, ALLOW_OPTION, "false");
    if (m->access.verifiers != NULL && !m->transfer.access.dry_run && !m->transfer.access.skip &&
        import_loses_access_to_passwords(m->options))
        return use_account(m);
    return !m->access.target_denies || use_account(m);
}

/* ---- comparing ---- */

static bool names_topic(const struct acl *a, struct slice topic)
{
    return a->pattern == RULE_PREFIX ? slice_begins_with(topic, a->name)
                                     : slice_eq(a->name, topic) || slice_eq(a->name, RULE_ANY);
}

/* `closed` has a placeholder for each pattern that the source's ACLs name. */
static bool is_protected(const struct move *m, const json_t *closed, const struct side_topic *t)
{
    struct slice name = slice_str(t->name);
    struct acl all = placeholder(RULE_TOPIC, RULE_LITERAL, RULE_ANY),
               a = placeholder(RULE_TOPIC, RULE_LITERAL, name);
    bool found = set_has(closed, &all) || set_has(closed, &a);

    for (a.pattern = RULE_PREFIX; !found && a.name.len != 0; a.name.len--)
        found = set_has(closed, &a);
    return found && t->listed && !t->internal && move_matches(m->topic_patterns, name);
}

static bool opens_copied_topic(const struct move *m, const json_t *closed, const struct acl *a)
{
    const struct side_topic *named = side_topic(&m->source, a->name);

    if (a->type != RULE_TOPIC || a->permission != ALLOW)
        return false;
    if (a->pattern == RULE_LITERAL && !slice_eq(a->name, RULE_ANY))
        return named != NULL && is_protected(m, closed, named);
    for (size_t i = 0; i < m->source.topic_count; i++)
        if (names_topic(a, slice_str(m->source.topics[i]->name)) &&
            is_protected(m, closed, m->source.topics[i]))
            return true;
    return false;
}

/* Whether this run has seen the source drop the ACL, or an earlier import left it for its own purposes. */
static bool is_outdated(const struct move *m, const struct acl *a)
{
    const char *option = m->access.default_option;

    return set_has(m->access.acls, a) || import_account_has_name(user_of(a)) ||
           (slice_eq(a->principal, PLACEHOLDER) && option != NULL && strcmp(option, "allow") == 0);
}

static void sort_surplus(struct move *m, json_t *wanted, json_t *present, json_t *outdated)
{
    json_t *closed = json_object();
    struct acl a;

    FOR_EACH_ACL(wanted, a)
    {
        a = placeholder(a.type, a.pattern, a.name);
        set_add(closed, &a);
    }
    m->access.target_acls = json_object_size(wanted);
    FOR_EACH_ACL(present, a)
    {
        if (set_has(wanted, &a))
            continue;
        if (is_outdated(m, &a))
            set_add(outdated, &a);
        else if (opens_copied_topic(m, closed, &a))
            report(m, ACCESS_CONFLICT, &a,
                   "only the target has it, and it opens a topic that the source protects; delete it with "
                   "gomsgctl acl delete");
        else
            report(m, ACCESS_EXTRA, &a, "only the target has it");
        m->access.target_acls += !is_outdated(m, &a);
    }
    json_decref(closed);
}

/* ACLs go by name, so they would let the password of a Redis or AMQP user into Kafka. */
static void check_names(struct move *m, json_t *missing)
{
    json_t *users = json_object_size(missing) == 0 ? NULL : target_users(&m->access.admin);
    struct acl a;

    FOR_EACH_ACL(missing, a)
    {
        char *name = mem_strdup_slice(user_of(&a));
        const json_t *user = a.permission == ALLOW ? json_object_get(users, name) : NULL;

        if (user != NULL && target_user_is_kept_from_kafka(&m->access.admin, name))
            access_report_add(
                &m->transfer.access, ACCESS_CONFLICT, "user", user_of(&a),
                "the source's ACLs would apply to a Redis or AMQP user of this name; if it is the "
                "same application, give it the tag kafka");
        if (user != NULL)
            json_object_del(users, name);
        mem_free(name);
    }
    json_decref(users);
}

/* A target that hides its ACLs is no error if nothing must change there. */
static bool read_target(struct move *m, bool needed, json_t *present)
{
    int16_t code = read_acls(&m->target, present);

    if (code == KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED && !needed)
        return true;
    if (code == KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED && use_account(m))
        code = read_acls(&m->target, present);
    return code == 0 || side_fail(&m->target, "cannot read the ACLs (%s)" ADVICE, kafka_error_name(code));
}

/* No step opens what both the old and the new ACLs close. */
static bool apply(struct move *m, json_t *missing, json_t *outdated)
{
    struct side *s = &m->target;

    return send_all(s, &create, missing, DENY) && send_all(s, &create, missing, ALLOW) &&
           send_all(s, &delete, outdated, ALLOW) && send_all(s, &delete, outdated, DENY);
}

bool kafka_acls_copy(struct move *m)
{
    struct access_report *access = &m->transfer.access;
    json_t *wanted = json_object(), *present = json_object(), *missing = json_object(),
           *outdated = json_object();
    bool ok = read_source(m, wanted) && read_target(m, json_object_size(wanted) != 0, present);
    struct acl a;

    FOR_EACH_ACL(wanted, a)
    if (!set_has(present, &a))
        set_add(missing, &a);
    if (ok) {
        sort_surplus(m, wanted, present, outdated);
        check_names(m, missing);
    }
    if (ok && !access->dry_run && access_report_refuses(access)) {
        m->target.code = EXIT_REFUSED;
        ok = false;
    }
    if (ok && !access->dry_run && json_object_size(wanted) + json_object_size(outdated) != 0)
        ok = use_account(m) && apply(m, missing, outdated);
    access_report_count(access, "acls", json_object_size(missing));
    json_decref(m->access.acls);
    m->access.acls = wanted;
    json_decref(present);
    json_decref(missing);
    json_decref(outdated);
    return ok;
}

void kafka_acls_warn_of_export(struct move *m)
{
    json_t *acls = json_object();

    if (read_acls(&m->source, acls) == KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED || json_object_size(acls) != 0)
        side_warn(&m->source,
                  "this cluster has ACLs, which the export does not copy. It leaves out the topics and "
                  "groups that its user may not describe; to export all, pass an administrator with -u");
    json_decref(acls);
}

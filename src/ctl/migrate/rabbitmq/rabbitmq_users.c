#include "ctl/migrate/rabbitmq/rabbitmq_users.h"

#include <openssl/evp.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "ctl/migrate/rabbitmq/management.h"
#include "ctl/rabbitmq_tags.h"
#include "sasl/base64.h"

enum { SALT_BYTES = 4 };

/* A topic permission restricts, so it is set before the permission and cleared after it. */
enum grant_kind { TOPIC_PERMISSIONS, PERMISSIONS, GRANT_KINDS };
static const char *const grant_lists[] = {"topic_permissions", "permissions"};

/* One side's definitions. All members are owned objects whose keys are user names. */
struct index {
    json_t *users;
    json_t *grants[GRANT_KINDS]; /* each value maps grant_key to the item */
};

struct plan {
    struct rabbit_users *u;
    struct access_report *report;
    struct index source, target;
    json_t *vhosts;      /* owned; the set of the source's */
    json_t *kafka_users; /* owned; the set that Kafka ACLs allow something; NULL until needed */
    bool counts;         /* the changes are made, or this is a dry run */
    /* Owned arrays, applied in this order. A command is an array of the words of a GOMSG subcommand. */
    json_t *first_commands, *users, *grants[GRANT_KINDS], *last_commands;
};

static const char *text_of(const json_t *item, const char *member)
{
    const char *text = json_string_value(json_object_get(item, member));

    return text == NULL ? "" : text;
}

/* ---- reading definitions ---- */

static json_t *member_object(json_t *object, const char *name)
{
    if (json_object_get(object, name) == NULL)
        json_object_set_new(object, name, json_object());
    return json_object_get(object, name);
}

/* Leaves out the grants in other vhosts. */
static struct index index_of(const json_t *definitions, const json_t *vhosts)
{
    struct index x = {json_object(), {json_object(), json_object()}};
    json_t *item;
    size_t i;

    json_array_foreach (json_object_get(definitions, "users"), i, item)
        if (!import_account_has_name(slice_str(text_of(item, "name"))))
            json_object_set(x.users, text_of(item, "name"), item);
    for (enum grant_kind kind = 0; kind < GRANT_KINDS; kind++) {
        json_array_foreach (json_object_get(definitions, grant_lists[kind]), i, item) {
            const char *vhost = text_of(item, "vhost");
            char *grant_key = mem_printf("%zu %s %s", strlen(vhost), vhost, text_of(item, "exchange"));

            if (json_object_get(vhosts, vhost) != NULL)
                json_object_set(member_object(x.grants[kind], text_of(item, "user")), grant_key, item);
            mem_free(grant_key);
        }
    }
    return x;
}

static void index_fini(struct index *x)
{
    json_decref(x->users);
    for (enum grant_kind kind = 0; kind < GRANT_KINDS; kind++)
        json_decref(x->grants[kind]);
}

static void add_tags(json_t *set, const char *text)
{
    while (*(text += strspn(text, ", ")) != '\0') {
        size_t len = strcspn(text, ", ");

        json_object_setn_new(set, text, len, json_true());
        text += len;
    }
}

/* Returns the set (owned). RabbitMQ before 3.9 writes one string. GoMsg splits a tag at commas and spaces. */
static json_t *tags_of(const json_t *user)
{
    json_t *set = json_object(), *tag;
    size_t i;

    add_tags(set, text_of(user, "tags"));
    json_array_foreach (json_object_get(user, "tags"), i, tag)
        add_tags(set, json_is_string(tag) ? json_string_value(tag) : "");
    return set;
}

static bool has_tag(const json_t *user, const char *wanted)
{
    json_t *tags = tags_of(user), *value;
    const char *tag;
    bool found = false;

    json_object_foreach (tags, tag, value)
        found |= slice_ieq(slice_str(tag), wanted);
    json_decref(tags);
    return found;
}

static bool has_password(const json_t *user, const char *password)
{
    const EVP_MD *const algorithms[] = {EVP_sha256(), EVP_sha512(), EVP_md5()};
    struct buf hash = {0}, salted = {0};
    bool has = false;

    if (base64_read(&hash, slice_str(text_of(user, "password_hash")), BASE64_PADDED) &&
        hash.len > SALT_BYTES) {
        buf_put(&salted, hash.data, SALT_BYTES);
        buf_put_str(&salted, password);
    }
    for (size_t i = 0; salted.len != 0 && !has && i < ARRAY_LEN(algorithms); i++) {
        uint8_t digest[EVP_MAX_MD_SIZE];
        unsigned len = 0;

        has = EVP_Digest(salted.data, salted.len, digest, &len, algorithms[i], NULL) == 1 &&
              slice_eq(slice_of(digest, len), slice_of(hash.data + SALT_BYTES, hash.len - SALT_BYTES));
    }
    buf_fini(&hash);
    buf_fini(&salted);
    return has;
}

static bool is_builtin_guest(const json_t *user)
{
    return strcmp(text_of(user, "name"), "guest") == 0 && has_password(user, "guest");
}

static bool same_grant(const json_t *a, const json_t *b)
{
    static const char *const patterns[] = {"configure", "write", "read"};
    bool same = a != NULL && b != NULL;

    for (size_t i = 0; same && i < ARRAY_LEN(patterns); i++)
        same = strcmp(text_of(a, patterns[i]), text_of(b, patterns[i])) == 0;
    return same;
}

/* Hashes are salted, so different ones are compared through the only password that the import knows. */
static bool same_password(const struct plan *p, const json_t *from, const json_t *to)
{
    const char *hash = text_of(from, "password_hash"), *known = p->u->transfer->password;

    return (hash[0] != '\0' && strcmp(hash, text_of(to, "password_hash")) == 0) ||
           (is_builtin_guest(from) && is_builtin_guest(to)) ||
           (known != NULL && has_password(from, known) && has_password(to, known));
}

/* Whether the source's user has no password, and the target's has one from Redis or Kafka. */
static bool has_hidden_password(const struct plan *p, const char *name, const json_t *from, const json_t *to)
{
    return text_of(from, "password_hash")[0] == '\0' && text_of(to, "password_hash")[0] == '\0' &&
           target_user_has_password(p->u->target, name);
}

/* Passwordless users must also have a permission in common, if the source's has any. */
static bool same_identity(const struct plan *p, const char *name, const json_t *from, const json_t *to)
{
    json_t *wanted = json_object_get(p->source.grants[PERMISSIONS], name), *item;
    const char *key;

    if (json_object_get(p->u->followed, name) != NULL || same_password(p, from, to))
        return true;
    if (text_of(from, "password_hash")[0] != '\0' || text_of(to, "password_hash")[0] != '\0' ||
        has_hidden_password(p, name, from, to))
        return false;
    json_object_foreach (wanted, key, item)
        if (same_grant(item, json_object_get(json_object_get(p->target.grants[PERMISSIONS], name), key)))
            return true;
    return wanted == NULL;
}

/* ---- planning ---- */

/* Returns the set of tags (owned) for the target. An administrator there may do everything in every protocol,
 * so the source's tag does not make one. */
static json_t *translate_tags(struct plan *p, const char *name, const json_t *from, const json_t *to)
{
    json_t *tags = rabbitmq_tags_of(from), *wanted = json_object(), *value;
    const char *tag;

    json_object_foreach (tags, tag, value) {
        if (strcmp(tag, "administrator") == 0 && !p->u->keep_administrators) {
            add_tags(wanted, "monitoring,policymaker");
            access_report_add(
                p->report, ACCESS_MISSING, "user", slice_str(name),
                "it has the tags monitoring and policymaker instead of administrator, which would "
                "cover Redis and Kafka too; --keep-administrators copies the tag");
        } else if (!rabbitmq_tag_gains_rights(tag)) {
            add_tags(wanted, tag);
        } else if (!slice_ieq(slice_str(tag), "kafka") || !has_tag(to, "kafka")) {
            access_report_add(p->report, ACCESS_MISSING, "user", slice_str(name),
                              "its tag \"%s\" would give it rights that it lacks in RabbitMQ", tag);
        }
    }
    if (has_tag(to, "kafka"))
        add_tags(wanted, "kafka");
    json_decref(tags);
    return wanted;
}

static bool same_limits(const json_t *a, const json_t *b)
{
    return json_object_size(a) == 0 ? json_object_size(b) == 0 : json_equal(a, b);
}

/* The tag monitoring takes back a full permission on "/". Forgetting the equal ones makes plan_grants set them. */
static void restate_permissions(struct plan *p, const char *name)
{
    json_t *present = json_object_get(p->target.grants[PERMISSIONS], name), *item;
    const char *key;

    json_object_foreach (json_object_get(p->source.grants[PERMISSIONS], name), key, item)
        json_object_del(present, key);
}

static void plan_account(struct plan *p, const char *name, const json_t *from, const json_t *to)
{
    json_t *tags = translate_tags(p, name, from, to), *present = tags_of(to), *item, *value;
    const json_t *limits = json_object_get(from, "limits");
    bool keeps_hash = to != NULL && same_password(p, from, to);
    const char *key;

    json_object_foreach (json_object_get(to, "limits"), key, value)
        if (json_object_get(limits, key) == NULL)
            json_array_append_new(p->last_commands,
                                  json_pack("[s, s, s, s, s]", "limit", "clear", "user", name, key));
    if (to == NULL || !json_equal(tags, present) || !same_limits(limits, json_object_get(to, "limits")) ||
        (!keeps_hash && strcmp(text_of(from, "password_hash"), text_of(to, "password_hash")) != 0)) {
        item = json_deep_copy(keeps_hash ? to : from); /* another hash would remove the SCRAM verifiers */
        json_object_set_new(item, "limits", json_is_object(limits) ? json_deep_copy(limits) : json_object());
        json_object_set_new(item, "tags", json_array());
        json_object_foreach (tags, key, value)
            json_array_append_new(json_object_get(item, "tags"), json_string(key));
        json_array_append_new(p->users, item);
    }
    if (to != NULL && json_object_get(tags, "monitoring") != NULL && !has_tag(to, "monitoring"))
        restate_permissions(p, name);
    json_decref(tags);
    json_decref(present);
}

/* The source allows all routing keys without a topic permission, so the rule that replaces it is deleted too. */
static void plan_revocation(struct plan *p, int kind, const char *name, const json_t *grant)
{
    const char *vhost = text_of(grant, "vhost"), *exchange = text_of(grant, "exchange");

    if (kind == PERMISSIONS) {
        json_array_append_new(p->first_commands, json_pack("[ssss]", "permission", "clear", name, vhost));
        return;
    }
    json_array_append_new(p->last_commands,
                          json_pack("[sssss]", "permission", "clear-topic", name, vhost, exchange));
    json_array_append_new(p->last_commands,
                          json_pack("[ssssssssss]", "acl", "delete", "--deny", name, "default",
                                    "routing-key:*", "on", exchange, "in", vhost));
}

/* With `only_adds`, the grants that the user has at the target stay as they are. */
static void plan_grants(struct plan *p, const char *name, bool is_new, bool only_adds)
{
    for (int kind = PERMISSIONS; kind >= TOPIC_PERMISSIONS; kind--) {
        json_t *wanted = json_object_get(p->source.grants[kind], name), *item;
        json_t *present = is_new ? NULL : json_object_get(p->target.grants[kind], name);
        const char *key;

        json_object_foreach (wanted, key, item)
            if (only_adds ? json_object_get(present, key) == NULL
                          : !same_grant(item, json_object_get(present, key)))
                json_array_append(p->grants[kind], item);
        json_object_foreach (present, key, item)
            if (!only_adds && json_object_get(wanted, key) == NULL)
                plan_revocation(p, kind, name, item);
    }
}

static bool is_named_in_kafka(struct plan *p, const char *name)
{
    if (p->kafka_users == NULL)
        p->kafka_users = target_users_allowed(
            p->u->target, (const char *[]){"topic:", "group:", "transactional-id:", "cluster", NULL});
    return json_object_get(p->kafka_users, name) != NULL;
}

static void follow(struct plan *p, const char *name, bool created)
{
    if (p->counts && json_object_get(p->u->followed, name) == NULL)
        json_object_set_new(p->u->followed, name, json_boolean(created));
}

static void plan_user(struct plan *p, const char *name, const json_t *from)
{
    const json_t *to = json_object_get(p->target.users, name);
    bool followed = json_object_get(p->u->followed, name) != NULL, replace = p->report->replace_users;
    struct slice user = slice_str(name);

    if (strcmp(name, "default") == 0 || strcmp(name, "ANONYMOUS") == 0 || strcmp(name, "*") == 0) {
        if (json_object_get(p->source.grants[PERMISSIONS], name) != NULL ||
            text_of(from, "password_hash")[0] != '\0')
            access_report_add(p->report, ACCESS_MISSING, "user", user,
                              "the name stands for other clients in GoMsg");
    } else if (is_builtin_guest(to)) { /* drop_guest has found the same at the source */
        plan_grants(p, name, false, false);
    } else if (has_tag(to, "administrator") && !followed) {
        if (!same_password(p, from, to) || !has_tag(from, "administrator"))
            access_report_add(p->report, ACCESS_UNKNOWN, "user", user,
                              "it is an administrator here, and keeps its own password and tags");
        plan_grants(p, name, false, true);
    } else if (to == NULL && !replace && is_named_in_kafka(p, name)) {
        access_report_add(p->report, ACCESS_CONFLICT, "user", user,
                          "Kafka ACLs name it here, and its RabbitMQ password would get their rights; "
                          "--replace-users accepts that");
    } else if (to != NULL && !replace && !same_identity(p, name, from, to)) {
        access_report_add(p->report, ACCESS_CONFLICT, "user", user,
                          "it exists here with another password hash; --replace-users replaces it");
    } else {
        if (to != NULL && replace && !json_is_true(json_object_get(p->u->followed, name)) &&
            has_hidden_password(p, name, from, to))
            access_report_add(p->report, ACCESS_EXTRA, "user", user,
                              "it has no password at the source, but keeps its Redis or Kafka password here");
        if (strcmp(name, "guest") == 0 && !is_builtin_guest(from))
            access_report_add(p->report, ACCESS_UNKNOWN, "user", user,
                              "it can log in only from loopback here, whatever the source's loopback_users");
        plan_account(p, name, from, to);
        plan_grants(p, name, to == NULL, false);
        follow(p, name, to == NULL);
    }
}

/* Anyone knows the password of the built-in guest, so it stays only if the source has it too. */
static void drop_guest(struct plan *p)
{
    if (!is_builtin_guest(json_object_get(p->target.users, "guest")) ||
        is_builtin_guest(json_object_get(p->source.users, "guest")))
        return;
    json_array_append_new(p->first_commands, json_pack("[s, s, s]", "user", "delete", "guest"));
    json_object_del(p->target.users, "guest");
    json_object_del(p->u->followed, "guest");
    if (p->counts)
        fprintf(stderr,
                "gomsgctl: %s the built-in user guest, because the source does not accept guest:guest\n",
                p->report->dry_run ? "the import would delete" : "deleting");
}

static void plan_target_user(struct plan *p, const char *name, const json_t *to)
{
    const json_t *created = json_object_get(p->u->followed, name);

    if (json_is_true(created)) {
        json_array_append_new(p->first_commands, json_pack("[s, s, s]", "user", "delete", name));
    } else if (created != NULL) {
        plan_grants(p, name, false, false);
        access_report_add(p->report, ACCESS_EXTRA, "user", slice_str(name),
                          "the source has deleted it; it keeps its account here, without those permissions");
    } else if (json_object_get(p->target.grants[PERMISSIONS], name) != NULL &&
               !has_tag(to, "administrator")) {
        access_report_add(p->report, ACCESS_EXTRA, "user", slice_str(name),
                          "only the target has it, and it has a permission in a vhost of the source");
    }
}

/* ---- applying ---- */

static bool run_commands(const struct plan *p, const json_t *commands)
{
    bool ok = true;

    for (size_t i = 0; ok && i < json_array_size(commands); i++) {
        const char *words[11] = {NULL};
        bool optional;

        for (size_t k = 0; k < ARRAY_LEN(words) - 1; k++)
            words[k] = json_string_value(json_array_get(json_array_get(commands, i), k));
        optional = strcmp(words[0], "acl") == 0; /* a target below level 15 lacks that rule */
        ok = target_do(p->u->target, words, optional) || optional;
    }
    return ok;
}

static bool define(const struct plan *p, const char *list, json_t *items, bool apply)
{
    json_t *definitions = json_pack("{s:O}", list, items);
    int code;
    bool ok = !apply || json_array_size(items) == 0 ||
              management_add(&(struct amqp_endpoint){.options = p->u->target}, definitions, &code);

    access_report_count(p->report, list, ok && p->counts ? json_array_size(items) : 0);
    json_decref(definitions);
    return ok;
}

static bool carry_out(const struct plan *p, bool apply)
{
    return (!apply || run_commands(p, p->first_commands)) && define(p, "users", p->users, apply) &&
           define(p, grant_lists[TOPIC_PERMISSIONS], p->grants[TOPIC_PERMISSIONS], apply) &&
           define(p, grant_lists[PERMISSIONS], p->grants[PERMISSIONS], apply) &&
           (!apply || run_commands(p, p->last_commands));
}

/* Definitions do not show this state, and changing a user keeps it. */
static void report_disabled(struct plan *p)
{
    json_t *users = target_users(p->u->target), *row;
    const char *name;

    json_object_foreach (users, name, row)
        if (strcmp(text_of(row, "state"), "disabled") == 0 &&
            json_object_get(p->source.grants[PERMISSIONS], name) != NULL)
            access_report_add(p->report, ACCESS_MISSING, "user", slice_str(name), "it is disabled here");
    json_decref(users);
}

static void make_plan(struct plan *p, const json_t *source, const json_t *target)
{
    const char *name;
    json_t *item;
    size_t i;

    json_array_foreach (json_object_get(source, "vhosts"), i, item)
        json_object_set_new(p->vhosts, text_of(item, "name"), json_true());
    p->source = index_of(source, p->vhosts);
    p->target = index_of(target, p->vhosts);
    if (json_object_get(p->source.users,
                        p->u->transfer->peer.user == NULL ? "guest" : p->u->transfer->peer.user) == NULL)
        access_report_add(p->report, ACCESS_UNKNOWN, "setting", SLICE_LIT("auth_backends"),
                          "the source admits users that its definitions do not list; they were not copied");
    if (json_object_size(p->source.users) == 0) /* it hides them */
        return;
    drop_guest(p);
    report_disabled(p);
    target_report_rules_for_all(p->u->target, p->report);
    json_object_foreach (p->source.users, name, item)
        plan_user(p, name, item);
    json_object_foreach (p->target.users, name, item)
        if (json_object_get(p->source.users, name) == NULL)
            plan_target_user(p, name, item);
}

bool rabbit_users_copy(struct rabbit_users *u, const json_t *source, const json_t *target, bool apply)
{
    struct plan p = {.u = u,
                     .report = &u->transfer->access,
                     .vhosts = json_object(),
                     .counts = apply || u->transfer->access.dry_run,
                     .first_commands = json_array(),
                     .users = json_array(),
                     .grants = {json_array(), json_array()},
                     .last_commands = json_array()};
    bool ok;

    if (u->followed == NULL)
        u->followed = json_object();
    access_report_reset(p.report);
    if (!p.report->skip)
        make_plan(&p, source, target);
    ok = carry_out(&p, apply);
    index_fini(&p.source);
    index_fini(&p.target);
    json_decref(p.vhosts);
    json_decref(p.kafka_users);
    json_decref(p.first_commands);
    json_decref(p.users);
    json_decref(p.grants[TOPIC_PERMISSIONS]);
    json_decref(p.grants[PERMISSIONS]);
    json_decref(p.last_commands);
    return ok;
}

void rabbit_users_fini(struct rabbit_users *u)
{
    json_decref(u->followed);
}

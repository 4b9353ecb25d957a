/* POST /api/console/key: changes one key with ordinary Redis commands.
 *
 * An action that replaces a value must send the whole `previous` one. The comparison rejects both a
 * concurrent change and a value that the page showed truncated. */
#include <hiredis/hiredis.h>

#include "base/clock.h"
#include "protocols/resp/swapdb.h"
#include "server/api/console.h"
#include "server/api/internal_redis_reply.h"

enum { ATTEMPTS = 5 };
#define TTL_MS_MAX (INT64_C(1) << 52)

/* The arguments before MEMBERS are base64 members of the body. */
enum argument { NAME, FIELD, VALUE, PREVIOUS, MEMBERS, DATABASE = MEMBERS, TTL, MARKER, ARGUMENTS };
static const char *const argument_names[] = {"name", "field", "value", "previous", "db", "ttl_ms", "marker"};

enum condition {
    ALWAYS,
    IF_NEW_KEY,   /* `check` returns "none"; the action takes an optional TTL */
    IF_UNCHANGED, /* `check` returns `previous` */
    IF_ABSENT,    /* `check` returns null */
    IF_PRESENT,   /* `check` does not return null */
    MUST_MATCH,   /* the write does not return 0 or null */
};
static const char *const conflicts[] = {
    [IF_NEW_KEY] = "A key with this name already exists",
    [IF_UNCHANGED] = "The value has changed since it was loaded. Refresh and try again",
    [IF_ABSENT] = "This field or member already exists",
    [IF_PRESENT] = "The member no longer exists",
    [MUST_MATCH] = "The key, element or path does not exist",
};

/* In a command, :NAME is an argument. `field` is also a list index, score, entry id or JSONPath. */
static const struct action {
    const char *name;
    enum condition condition;
    const char *check, *writes[2];
} actions[] = {
    {"delete", MUST_MATCH, NULL, {"DEL :name"}},
    {"expire", MUST_MATCH, NULL, {"PEXPIRE :name :ttl_ms"}},
    {"persist", ALWAYS, NULL, {"PERSIST :name"}},
    {"string.create", IF_NEW_KEY, "TYPE :name", {"SET :name :value"}},
    {"string.edit", IF_UNCHANGED, "GET :name", {"SET :name :value KEEPTTL"}},
    {"hash.create", IF_NEW_KEY, "TYPE :name", {"HSET :name :field :value"}},
    {"hash.add", IF_ABSENT, "HGET :name :field", {"HSET :name :field :value"}},
    {"hash.edit", IF_UNCHANGED, "HGET :name :field", {"HSET :name :field :value"}},
    {"hash.remove", MUST_MATCH, NULL, {"HDEL :name :field"}},
    {"list.create", IF_NEW_KEY, "TYPE :name", {"RPUSH :name :value"}},
    {"list.add", ALWAYS, NULL, {"RPUSH :name :value"}},
    {"list.edit", IF_UNCHANGED, "LINDEX :name :field", {"LSET :name :field :value"}},
    /* Redis cannot remove by index. */
    {"list.remove",
     IF_UNCHANGED,
     "LINDEX :name :field",
     {"LSET :name :field :marker", "LREM :name 1 :marker"}},
    {"set.create", IF_NEW_KEY, "TYPE :name", {"SADD :name :value"}},
    {"set.add", ALWAYS, NULL, {"SADD :name :value"}},
    {"set.remove", MUST_MATCH, NULL, {"SREM :name :value"}},
    {"zset.create", IF_NEW_KEY, "TYPE :name", {"ZADD :name :field :value"}},
    {"zset.add", IF_ABSENT, "ZSCORE :name :value", {"ZADD :name :field :value"}},
    {"zset.edit", IF_PRESENT, "ZSCORE :name :value", {"ZADD :name XX :field :value"}},
    {"zset.remove", MUST_MATCH, NULL, {"ZREM :name :value"}},
    {"stream.create", IF_NEW_KEY, "TYPE :name", {"XADD :name * :field :value"}},
    {"stream.add", ALWAYS, NULL, {"XADD :name * :field :value"}},
    {"stream.remove", MUST_MATCH, NULL, {"XDEL :name :field"}},
    {"json.create", IF_NEW_KEY, "TYPE :name", {"JSON.SET :name $ :value"}},
    {"json.add", MUST_MATCH, NULL, {"JSON.SET :name :field :value"}},
    {"json.edit", IF_UNCHANGED, "JSON.GET :name", {"JSON.SET :name $ :value"}},
    {"bloom.create", IF_NEW_KEY, "TYPE :name", {"BF.ADD :name :value"}},
    {"bloom.add", ALWAYS, NULL, {"BF.ADD :name :value"}},
};

struct edit {
    struct api_request *request; /* borrowed */
    struct action action;
    struct buf arguments[ARGUMENTS]; /* data is NULL if absent */
    int64_t database;
    struct internal_client client;
    redisReader *reader; /* owned */
    redisReply *reply;   /* owned; the last one */
};

/* ---- the request ---- */

static bool find_action(struct edit *e)
{
    struct slice name = api_slice(json_object_get(e->request->body, "action"));

    for (size_t i = 0; i < ARRAY_LEN(actions); i++) {
        if (slice_eq(name, slice_str(actions[i].name))) {
            e->action = actions[i];
            return true;
        }
    }
    return api_bad(e->request, "Unknown action '%.*s'", SHOWN(name));
}

/* Always call edit_fini afterwards. */
static bool edit_init(struct edit *e, struct api_request *r)
{
    int64_t ttl_ms = -1;

    *e = (struct edit){.request = r};
    if (!find_action(e) ||
        !api_require(r, r->body, e->action.condition == IF_UNCHANGED ? "name,previous" : "name") ||
        !api_member_number(r, r->body, "db", (int64_t)databases_count(r->server->resp) - 1, &e->database) ||
        !api_member_number(r, r->body, "ttl_ms", TTL_MS_MAX, &ttl_ms))
        return false;
    for (unsigned i = 0; i < MEMBERS; i++)
        if (!console_member_bytes(r, r->body, argument_names[i], &e->arguments[i]))
            return false;
    buf_printf(&e->arguments[DATABASE], "%lld", (long long)e->database);
    buf_printf(&e->arguments[MARKER], "gomsg-console-removed-%llu", (unsigned long long)clock_mono_us());
    if (ttl_ms > 0)
        buf_printf(&e->arguments[TTL], "%lld", (long long)ttl_ms);
    if (ttl_ms > 0 && e->action.condition == IF_NEW_KEY)
        e->action.writes[1] = "PEXPIRE :name :ttl_ms";
    return ttl_ms != 0 || api_bad(r, "The TTL must be positive");
}

static void edit_fini(struct edit *e)
{
    for (unsigned i = 0; i < ARGUMENTS; i++)
        buf_fini(&e->arguments[i]);
    freeReplyObject(e->reply);
    redisReaderFree(e->reader);
}

/* ---- Redis commands ---- */

static bool put_word(const struct edit *e, struct slice word, struct buf *out)
{
    struct slice bytes = word;

    for (unsigned i = 0; word.data[0] == ':' && i < ARGUMENTS; i++) {
        if (!slice_eq(slice_of(word.data + 1, word.len - 1), slice_str(argument_names[i])))
            continue;
        if (e->arguments[i].data == NULL)
            return api_bad(e->request, "%s is missing", argument_names[i]);
        bytes = buf_slice(&e->arguments[i]);
    }
    buf_printf(out, "$%zu\r\n", bytes.len);
    buf_put_slice(out, bytes);
    buf_put_str(out, "\r\n");
    return true;
}

static bool send_command(struct edit *e, const char *command)
{
    struct buf out = {0};
    unsigned words = 1;
    bool ok = true;

    for (const char *at = command; *at != '\0'; at++)
        words += *at == ' ';
    buf_printf(&out, "*%u\r\n", words);
    for (; ok && words > 0; words--) {
        size_t len = strcspn(command, " ");

        ok = put_word(e, slice_of(command, len), &out);
        command += len + 1;
    }
    ok = ok && internal_client_send(&e->client, buf_slice(&out));
    buf_fini(&out);
    return ok;
}

/* Sets e->reply. An error reply, also inside the reply to EXEC, fails the request. */
static bool call(struct edit *e, const char *command)
{
    if (!send_command(e, command) || !internal_redis_receive(&e->client, e->reader, &e->reply))
        return false;
    for (size_t i = 0; i < e->reply->elements; i++)
        if (!internal_redis_check(e->request, e->reply->element[i], "key"))
            return false;
    return internal_redis_check(e->request, e->reply, "key");
}

/* ---- running an action ---- */

static bool condition_holds(const struct edit *e)
{
    struct slice text = slice_of(e->reply->str, e->reply->len);
    bool is_null = e->reply->type == REDIS_REPLY_NIL;

    switch (e->action.condition) {
    case IF_NEW_KEY:
        return slice_ieq(text, "none");
    case IF_UNCHANGED:
        return !is_null && slice_eq(text, buf_slice(&e->arguments[PREVIOUS]));
    case IF_ABSENT:
        return is_null;
    case IF_PRESENT:
    case MUST_MATCH:
        return !is_null && (e->reply->type != REDIS_REPLY_INTEGER || e->reply->integer != 0);
    default:
        return true;
    }
}

static bool call_and_check(struct edit *e, const char *command)
{
    return call(e, command) && (condition_holds(e) ||
                                api_fail(e->request, 409, "conflict", "%s", conflicts[e->action.condition]));
}

static bool may_use_transactions(const struct edit *e)
{
    static const char *const commands[] = {"watch", "multi", "exec"};
    const struct api_request *r = e->request;
    struct acl_rules rules;
    bool allowed = true;

    console_rules(r->server, r->user, &rules);
    for (size_t i = 0; i < ARRAY_LEN(commands); i++)
        allowed = allowed && console_rules_allow(&rules, r->host, (uint32_t)e->database, commands[i],
                                                 buf_slice(&e->arguments[NAME]));
    acl_rules_fini(&rules);
    return allowed;
}

/* HSET clears the field's own TTL, so it is used only for a user who may not run HSETEX. */
static void keep_field_ttl(struct edit *e)
{
    const struct api_request *r = e->request;
    struct acl_rules rules;

    console_rules(r->server, r->user, &rules);
    if (console_rules_allow(&rules, r->host, (uint32_t)e->database, "hsetex", buf_slice(&e->arguments[NAME])))
        e->action.writes[0] = "HSETEX :name KEEPTTL FIELDS 1 :field :value";
    acl_rules_fini(&rules);
}

static bool run_transaction(struct edit *e)
{
    const struct action *a = &e->action;

    for (unsigned i = 0; i < ATTEMPTS; i++) {
        if (!call(e, "WATCH :name") || !call_and_check(e, a->check) || !call(e, "MULTI") ||
            !call(e, a->writes[0]) || (a->writes[1] != NULL && !call(e, a->writes[1])) || !call(e, "EXEC"))
            return false;
        if (e->reply->type != REDIS_REPLY_NIL)
            return true;
    }
    return api_fail(e->request, 409, "conflict", "Other clients keep changing this key. Nothing was saved");
}

static bool run_action(struct edit *e)
{
    const struct action *a = &e->action;

    e->reader = redisReaderCreate();
    CHECK(e->reader != NULL);
    if (e->database != 0 && !call(e, "SELECT :db"))
        return false;
    if (strcmp(a->name, "hash.edit") == 0)
        keep_field_ttl(e);
    if (a->check == NULL)
        return call_and_check(e, a->writes[0]);
    if (a->writes[1] != NULL || may_use_transactions(e))
        return run_transaction(e);
    return call_and_check(e, a->check) && call(e, a->writes[0]);
}

void console_edit_key_here(struct api_request *r)
{
    struct edit e;

    if (edit_init(&e, r)) {
        if (internal_client_open(&e.client, r, CONN_RESP) && run_action(&e))
            api_reply(r, 204, NULL);
        internal_client_close(&e.client);
    }
    edit_fini(&e);
}

void api_console_key_edit(struct api_request *r)
{
    struct edit e = {0};

    if (console_require_login(r) && edit_init(&e, r)) {
        struct slice key = buf_slice(&e.arguments[NAME]);
        struct buf resource = {0};

        console_write_on_leader(r, partitions_index_of_key(r->server->partitions, key), CONSOLE_EDIT_KEY);
        buf_printf(&resource, "%s db%lld ", e.action.name, (long long)e.database);
        buf_put_slice(&resource, key);
        console_audit(r, "console.key", buf_slice(&resource));
        buf_fini(&resource);
    }
    edit_fini(&e);
}

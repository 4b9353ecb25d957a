/* `GOMSG user import NAME redis|scram check|apply keep|replace DATA...`, which `gomsgctl import` sends for each
 * user of the source. DATA is a line of ACL LIST after the name, or one verifier per SCRAM mechanism in base64
 * (a byte for the mechanism, then scram_verifier_put).
 *
 * A new user gets rights only in its source's protocol. An existing user is changed only with `replace`, or if
 * it shares a credential with the source's, which shows that both are the same identity. The reply's "state" is
 * one of the words below; `check` gives the same reply without a change. */
#include "base/err.h"
#include "cluster/topology/acl/user_scope.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/state.h"
#include "protocols/resp/acl/acl_rules.h"
#include "sasl/base64.h"
#include "sasl/scram.h"
#include "server/admin/admin.h"

enum { NAME_BYTES_MAX = 255, COMMANDS_MAX = 2 };

enum outcome { CREATED, UPDATED, EQUAL, FOREIGN, NAMED_IN_KAFKA, DISABLED, ADMINISTRATOR, INVALID };
static const char *const outcomes[] = {"created",        "updated",  "equal",         "foreign",
                                       "named-in-kafka", "disabled", "administrator", "invalid"};

struct import {
    const struct topology *view;  /* pinned */
    const struct topo_user *user; /* of `view`, or NULL */
    struct slice name;
    bool replace;
    bool loses_setuser; /* its Redis rules allow ACL SETUSER, but its scope does not */
    struct buf commands[COMMANDS_MAX];
    struct buf note; /* why it is invalid, or the Redis rules that were left out */
};

static enum outcome invalid(struct import *x, const char *why)
{
    buf_clear(&x->note);
    buf_put_str(&x->note, why);
    return INVALID;
}

/* ---- the user at the target ---- */

static bool has_hash(const struct topo_user *u)
{
    static const uint8_t none[sizeof(u->hash)];

    return u != NULL && (u->foreign_hash.len != 0 || memcmp(u->hash, none, sizeof(none)) != 0);
}

/* Definitions show only the hash. */
static bool admits_a_password(const struct topo_user *u)
{
    return u != NULL && (has_hash(u) || u->verifiers.len != 0 || topo_user_has_rule(u, SLICE_LIT("nopass")) ||
                         (u->rules.len != 0 && memmem(u->rules.data, u->rules.len, " #", 2) != NULL));
}

static bool stop_at_first(struct slice key, void *value, void *found)
{
    (void)key;
    (void)value;
    *(bool *)found = true;
    return false;
}

static bool has_amqp_rights(const struct import *x)
{
    struct buf key = {0};
    bool found = x->user != NULL && x->user->tags.len != 0;

    topo_key_permission(&key, x->name, SLICE_NONE);
    pmap_each_prefix(&x->view->permissions, buf_slice(&key), stop_at_first, &found);
    buf_fini(&key);
    return found;
}

/* An interrupted import leaves such a user. */
static bool is_blank(const struct import *x)
{
    const struct topo_user *u = x->user;

    return u == NULL || (u->confined && u->rules.len == 0 && !has_hash(u) && !has_amqp_rights(x));
}

static bool has_rights_beyond_redis(const struct import *x)
{
    struct user_scope scope = user_scope_of(x->view, x->name);

    return x->user != NULL && (has_amqp_rights(x) || user_has_kafka_rules(x->view, x->name) ||
                               (!scope.kafka_closed && !scope.is_public));
}

static bool is_kept_from_kafka(const struct import *x)
{
    return user_scope_of(x->view, x->name).kafka_closed && !user_has_kafka_rules(x->view, x->name);
}

/* ---- Redis ---- */

/* Appends the word, unless it names a command or category that GoMsg lacks. Such a grant goes to the note. */
static void put_if_known(struct import *x, struct buf *out, struct slice word)
{
    bool known = true;

    if (word.len > 1 && (word.data[0] == '+' || word.data[0] == '-')) {
        struct buf grant = {0};
        struct acl_rules scratch;

        buf_put_u8(&grant, '+');
        buf_put(&grant, word.data + 1, word.len - 1);
        acl_rules_init(&scratch);
        known = acl_rules_change(&scratch, buf_slice(&grant)) == NULL;
        acl_rules_fini(&scratch);
        buf_fini(&grant);
    }
    if (!known && word.data[0] == '-')
        return;
    out = known ? out : &x->note;
    if (out->len != 0 && out->data[out->len - 1] != '(')
        buf_put_u8(out, ' ');
    buf_put_slice(out, word);
}

/* Returns NULL, or why the rules cannot be used. */
static const char *read_rules(struct import *x, struct slice text, struct acl_rules *r)
{
    const char *error = NULL;
    bool in_selector = false;
    struct buf rule = {0};

    while (error == NULL && text.len != 0) {
        struct slice word = slice_cut(&text, ' ');
        bool closes;

        if (!in_selector && slice_begins_with(word, SLICE_LIT("("))) {
            in_selector = true;
            buf_put_u8(&rule, '(');
            word = slice_of(word.data + 1, word.len - 1);
        }
        closes = in_selector && word.len != 0 && word.data[word.len - 1] == ')';
        put_if_known(x, &rule, slice_of(word.data, word.len - closes));
        if (closes)
            buf_put_u8(&rule, ')');
        in_selector &= !closes;
        if (!in_selector) {
            error = acl_rules_change(r, buf_slice(&rule));
            buf_clear(&rule);
        }
    }
    buf_fini(&rule);
    return in_selector ? "a selector is not closed" : error;
}

/* Having none counts only for a confined user, as an earlier import creates it. */
static bool shares_a_password(const struct topo_user *u, const struct acl_rules *r)
{
    if (r->nopass)
        return u != NULL && u->confined && topo_user_has_rule(u, SLICE_LIT("nopass"));
    for (size_t at = 0; u != NULL && at < r->passwords.len; at += TOPO_PASSWORD_WORD)
        if (topo_user_has_rule(u, slice_of(r->passwords.data + at, TOPO_PASSWORD_WORD)))
            return true;
    return false;
}

static bool allows_setuser(const struct acl_rules *r)
{
    bool allowed = false;

    (void)acl_rules_explain_command(r, SLICE_LIT("acl|setuser"), &allowed);
    return allowed;
}

static enum outcome judge_redis(const struct import *x, const struct acl_rules *wanted, struct slice text,
                                struct slice present)
{
    bool is_default = slice_eq(x->name, ACCESS_REDIS_ANONYMOUS);
    bool has_password = wanted->nopass || wanted->passwords.len != 0;
    /* ACL LIST shows neither the password that gomsgctl sets nor a credential from Kafka. */
    bool hides_password = has_hash(x->user) || user_is_from_kafka(x->user);

    if ((!is_blank(x) || is_default) && slice_eq(present, text) && !(hides_password && has_password))
        return EQUAL;
    if (is_blank(x) || (is_default && slice_eq(present, SLICE_LIT(ACL_OF_DEFAULT)) && !hides_password))
        return user_has_kafka_rules(x->view, x->name) && !x->replace ? NAMED_IN_KAFKA : CREATED;
    if (x->replace)
        return UPDATED;
    if (wanted->on && topo_user_has_rule(x->user, SLICE_LIT("off")))
        return DISABLED;
    return shares_a_password(x->user, wanted) && !hides_password ? UPDATED : FOREIGN;
}

static enum outcome plan_redis(struct import *x, struct slice line)
{
    struct buf text = {0}, present = {0};
    struct acl_rules wanted, old;
    enum outcome outcome;
    const char *error;

    acl_rules_init(&wanted);
    error = read_rules(x, line, &wanted);
    acl_rules_write(&wanted, &text);
    (void)acl_rules_of(&old, x->view, x->name);
    acl_rules_write(&old, &present);
    if (error == NULL && text.len > ACL_TEXT_MAX)
        error = "its rules are longer than 256 KiB";
    outcome =
        error != NULL ? invalid(x, error) : judge_redis(x, &wanted, buf_slice(&text), buf_slice(&present));
    x->loses_setuser =
        wanted.on && allows_setuser(&wanted) && !slice_eq(x->name, ACCESS_REDIS_ANONYMOUS) &&
        (x->user == NULL || (user_scope_of(x->view, x->name).restricted & ~RESTRICTED_IN_REDIS));
    if (outcome <= UPDATED && x->user == NULL) {
        topo_cmd_guard(&x->commands[0], x->view, TOPO_OF_USER, x->name);
        topo_cmd_user_put(&x->commands[0], &(struct topo_user){.name = x->name, .confined = true});
    }
    if (outcome <= UPDATED)
        topo_cmd_user_rules(&x->commands[1], x->name, x->user == NULL ? SLICE_NONE : x->user->rules,
                            buf_slice(&text), false);
    acl_rules_fini(&wanted);
    acl_rules_fini(&old);
    buf_fini(&text);
    buf_fini(&present);
    return outcome;
}

/* ---- SCRAM ---- */

static bool has_verifier(const struct topo_user *u, uint8_t mechanism, struct slice bytes)
{
    struct reader r = reader_of(u == NULL ? SLICE_NONE : u->verifiers);

    for (struct topo_verifier v; topo_verifier_next(&r, &v);)
        if (v.mechanism == mechanism && slice_eq(v.bytes, bytes))
            return true;
    return false;
}

static enum outcome plan_scram(struct import *x, unsigned count, const struct slice *texts)
{
    unsigned present = 0;

    if (slice_eq(x->name, ACCESS_REDIS_ANONYMOUS))
        return invalid(x, "unauthenticated Redis clients run under this name");
    for (unsigned i = 0; i < count; i++) {
        struct buf bytes = {0};
        bool valid = base64_read(&bytes, texts[i], BASE64_PADDED) && bytes.len > 1;
        struct slice verifier = valid ? slice_of(bytes.data + 1, bytes.len - 1) : SLICE_NONE;
        struct scram_verifier parsed;

        valid = valid && scram_verifier_read(&parsed, (enum sasl_mechanism)bytes.data[0], verifier);
        if (valid && has_verifier(x->user, bytes.data[0], verifier))
            present++;
        else if (valid)
            topo_cmd_user_credential(&x->commands[i], x->name, bytes.data[0], verifier);
        buf_fini(&bytes);
        if (!valid)
            return invalid(x, "its SCRAM verifier is malformed");
    }
    if (x->user == NULL && count != 0)
        return CREATED;
    return present == count ? EQUAL : present != 0 || x->replace ? UPDATED : FOREIGN;
}

/* ---- the subcommand ---- */

static enum outcome plan(struct import *x, bool of_redis, unsigned count, const struct slice *data)
{
    if (x->name.len == 0 || x->name.len > NAME_BYTES_MAX || memchr(x->name.data, 0, x->name.len) != NULL)
        return invalid(x, "a user name must have 1 to 255 bytes, none of them NUL");
    if (slice_eq(x->name, ACCESS_KAFKA_ANONYMOUS))
        return invalid(x, "unauthenticated Kafka clients run under this name");
    if (x->user != NULL && topo_user_rights(x->user) == TOPO_ADMINISTERS &&
        !slice_eq(x->name, ACCESS_REDIS_ANONYMOUS))
        return ADMINISTRATOR;
    return of_redis ? plan_redis(x, data[0]) : plan_scram(x, count, data);
}

/* *ret_answer is owned. */
static int attempt(struct server *s, unsigned argc, const struct slice *argv, json_t **ret_answer)
{
    struct import x = {.name = argv[0], .replace = slice_eq(argv[3], SLICE_LIT("replace"))};
    bool applies = slice_eq(argv[2], SLICE_LIT("apply"));
    enum outcome outcome;
    int err = 0;

    x.view = topology_pin(s->topology);
    x.user = topo_user_find(x.view, x.name);
    outcome = plan(&x, slice_eq(argv[1], SLICE_LIT("redis")), argc - 4, argv + 4);
    *ret_answer = json_pack("{s:s, s:o, s:b, s:b, s:b, s:b}", "state", outcomes[outcome], "note",
                            admin_json_slice(buf_slice(&x.note)), "beyond_redis", has_rights_beyond_redis(&x),
                            "kept_from_kafka", is_kept_from_kafka(&x), "loses_setuser", x.loses_setuser,
                            "has_password", admits_a_password(x.user));
    topology_unpin(s->topology);
    for (unsigned i = 0; i < COMMANDS_MAX; i++) {
        struct topology_proposal p = {.command = x.commands[i]};

        if (err == 0 && applies && outcome <= UPDATED && p.command.len != 0)
            err = topology_propose_wait(s->topology, &p);
        buf_fini(&p.command);
    }
    buf_fini(&x.note);
    return err;
}

static bool is_either(struct slice word, const char *one, const char *other)
{
    return slice_eq(word, slice_str(one)) || slice_eq(word, slice_str(other));
}

json_t *admin_user_import(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    json_t *answer = NULL;
    int err = ERR_MISMATCH;

    if (!is_either(argv[1], "redis", "scram") || !is_either(argv[2], "check", "apply") ||
        !is_either(argv[3], "keep", "replace") || (slice_eq(argv[1], SLICE_LIT("redis")) && argc != 5)) {
        buf_put_str(why, "the syntax is: user import NAME redis|scram check|apply keep|replace DATA...");
        return NULL;
    }
    /* Imports of several masters may send the same user to several nodes at once. */
    for (unsigned i = 0; i < TOPO_GUARD_TRIES && err == ERR_MISMATCH; i++) {
        json_decref(answer);
        err = attempt(s, argc, argv, &answer);
    }
    if (err == 0)
        return answer;
    json_decref(answer);
    buf_put_str(why, topology_answer_text(err));
    return NULL;
}

/* DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554). Users are shared by all protocols.
 * The client sends a salted password, so only a verifier is stored, without a password hash. */
#include "cluster/topology/acl/principal.h"
#include "protocols/kafka/access.h"
#include "protocols/kafka/admin.h"

#include "base/err.h"
#include "cluster/topology/commands.h"
#include "sasl/scram.h"

enum {
    USERS_MAX = 1000, /* that one request names; more close the connection */
    NAME_MAX_BYTES = 255,
};

static enum topo_rights rights_of(const struct kafka_session *s)
{
    struct topo_user space;
    const struct topo_user *me = principal_user(kafka_view(s), login_principal(&s->login), &space);

    return me == NULL ? TOPO_USES : topo_user_rights(me);
}

/* ---- describing ---- */

/* 0: the user has no verifier of this mechanism. */
static uint32_t iterations_of(const struct topo_user *u, enum sasl_mechanism m)
{
    struct reader r = reader_of(u == NULL ? SLICE_NONE : u->verifiers);
    struct scram_verifier v;

    for (struct topo_verifier kept; topo_verifier_next(&r, &kept);)
        if (kept.mechanism == m && scram_verifier_read(&v, m, kept.bytes))
            return v.iterations;
    return 0;
}

static void put_user(struct kout *o, struct slice name, const struct topo_user *u, int16_t code)
{
    kout_item(o);
    kout_string(o, "User", name);
    kout_i16(o, "ErrorCode", code);
    kout_str(o, "ErrorMessage", code == 0 ? NULL : kafka_error_text(code));
    kout_array(o, "CredentialInfos");
    for (enum sasl_mechanism m = SASL_SCRAM_SHA_256; code == 0 && m <= SASL_SCRAM_SHA_512; m++) {
        if (iterations_of(u, m) == 0)
            continue;
        kout_item(o);
        kout_i8(o, "Mechanism", (int8_t)m);
        kout_i32(o, "Iterations", (int32_t)iterations_of(u, m));
    }
    kout_array_end(o);
}

static bool put_each(const struct topo_user *u, void *arg)
{
    if (u->verifiers.len != 0)
        put_user(arg, u->name, u, 0);
    return true;
}

/* Whether names[at] is the first occurrence. Sets *ret_twice if the name has a duplicate. */
static bool is_first(const struct slice *names, unsigned count, unsigned at, bool *ret_twice)
{
    *ret_twice = false;
    for (unsigned i = 0; i < count; i++) {
        if (i != at && slice_eq(names[i], names[at])) {
            *ret_twice = true;
            return i > at;
        }
    }
    return true;
}

/* Unlike other cluster data, user names are not public by default. */
static bool may_describe(struct kafka_session *s)
{
    if (kafka_cluster_refusal(s, MAY_DESCRIBE) != 0)
        return false;
    if (rights_of(s) >= TOPO_MONITORS || login_is_local(&s->login) || kafka_cluster_grants(s, MAY_DESCRIBE))
        return true;
    (void)kafka_refuse(s, RULE_CLUSTER, MAY_DESCRIBE, RULE_CLUSTER_NAME);
    return false;
}

int kafka_handle_describe_user_scram_credentials(struct kafka_session *s, struct kafka_request *rq)
{
    bool allowed = may_describe(s), twice;
    struct slice names[USERS_MAX];
    struct kafka_reply r;
    unsigned count = 0;
    struct kout *o;
    struct kin in;

    kin_init(&in, rq->api->request, rq->version, rq->body);
    if (kin_array(&in, "Users") > USERS_MAX)
        return ERR_TOO_LARGE;
    while (kin_item(&in))
        names[count++] = kin_string(&in, "Name");
    o = kafka_reply_begin(s, rq, &r);
    kout_i32(o, "ThrottleTimeMs", 0);
    kout_i16(o, "ErrorCode", allowed ? 0 : KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED);
    kout_str(o, "ErrorMessage", allowed ? NULL : "log in as a user with the tag monitoring or administrator");
    kout_array(o, "Results");
    if (allowed && count == 0)
        topo_each_user(kafka_view(s), put_each, o);
    for (unsigned i = 0; allowed && i < count; i++) {
        const struct topo_user *u = topo_user_find(kafka_view(s), names[i]);

        if (is_first(names, count, i, &twice))
            put_user(o, names[i], u,
                     twice                                ? KAFKA_ERR_DUPLICATE_RESOURCE
                     : u == NULL || u->verifiers.len == 0 ? KAFKA_ERR_RESOURCE_NOT_FOUND
                                                          : 0);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
    return KAFKA_DONE;
}

/* ---- altering ---- */

/* A request's deletions, then its upsertions. */
struct alterations {
    struct kin in;
    bool upserts;
    struct slice name, salt, salted_password;
    int8_t mechanism;
    int32_t iterations;
};

static void alterations_begin(struct alterations *x, const struct kafka_request *rq)
{
    *x = (struct alterations){0};
    kin_init(&x->in, rq->api->request, rq->version, rq->body);
    (void)kin_array(&x->in, "Deletions");
}

static bool alterations_next(struct alterations *x)
{
    while (!kin_item(&x->in)) {
        if (x->upserts)
            return false;
        x->upserts = true;
        (void)kin_array(&x->in, "Upsertions");
    }
    x->name = kin_string(&x->in, "Name");
    x->mechanism = kin_i8(&x->in, "Mechanism", 0);
    if (x->upserts) {
        x->iterations = kin_i32(&x->in, "Iterations", 0);
        x->salt = kin_bytes(&x->in, "Salt");
        x->salted_password = kin_bytes(&x->in, "SaltedPassword");
    }
    return true;
}

/* Returns the count; a result above USERS_MAX means too many. */
static unsigned read_names(const struct kafka_request *rq, struct slice ret[USERS_MAX + 1])
{
    struct alterations x;
    unsigned count = 0;

    for (alterations_begin(&x, rq); count <= USERS_MAX && alterations_next(&x);)
        ret[count++] = x.name;
    return count;
}

/* As with gomsgctl: only administrators change administrators, whatever the rules allow. */
static bool may_alter(struct kafka_session *s, struct slice name)
{
    const struct topo_user *u = topo_user_find(kafka_view(s), name);

    if (kafka_cluster_refusal(s, MAY_ALTER) != 0)
        return false;
    if (rights_of(s) == TOPO_ADMINISTERS ||
        ((u == NULL || !topo_tags_administer(u->tags)) && kafka_may_set_credential(s, name)))
        return true;
    (void)kafka_refuse(s, RULE_USER, MAY_ALTER, name);
    return false;
}

/* Returns an error text or NULL. */
static const char *make_verifier(const struct alterations *x, struct buf *out)
{
    struct scram_verifier v = {.mechanism = (enum sasl_mechanism)x->mechanism};

    if (x->iterations < SCRAM_ITERATIONS_MIN)
        return "Too few iterations";
    if (x->iterations > SCRAM_ITERATIONS_MAX)
        return "Too many iterations";
    if (x->salt.len == 0 || x->salt.len > SCRAM_SALT_MAX)
        return "A salt must have 1 to 128 bytes";
    if (x->salted_password.len != scram_key_size(v.mechanism))
        return "The salted password is not as long as the mechanism's hash";
    v.iterations = (uint32_t)x->iterations;
    v.salt_len = x->salt.len;
    memcpy(v.salt, x->salt.data, x->salt.len);
    scram_derive_salted(&v, x->salted_password.data);
    scram_verifier_put(out, &v);
    return NULL;
}

static void alter(struct kafka_admin *a, struct kafka_admin_item *item, const struct alterations *x)
{
    struct kafka_session *s = a->async.session;
    struct buf verifier = {0};
    const char *wrong = NULL;

    if (!may_alter(s, x->name)) {
        kafka_admin_fail(item, KAFKA_ERR_CLUSTER_AUTHORIZATION_FAILED,
                         "log in as a user with the tag administrator");
        return;
    }
    if (x->mechanism != SASL_SCRAM_SHA_256 && x->mechanism != SASL_SCRAM_SHA_512) {
        kafka_admin_fail(item, KAFKA_ERR_UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism");
        return;
    }
    if (x->name.len == 0)
        wrong = "Username must not be empty";
    else if (x->name.len > NAME_MAX_BYTES || memchr(x->name.data, 0, x->name.len) != NULL)
        wrong = "A user name may have at most 255 bytes, none of them NUL";
    else if (slice_eq(x->name, SLICE_LIT("default")))
        wrong = "Unauthenticated Redis clients run as this user: change it with CONFIG SET requirepass";
    else if (x->upserts)
        wrong = make_verifier(x, &verifier);
    if (wrong != NULL) {
        kafka_admin_fail(item, KAFKA_ERR_UNACCEPTABLE_CREDENTIAL, "%s", wrong);
        return;
    }
    topo_cmd_user_credential(&item->proposal.command, x->name, (uint8_t)x->mechanism, buf_slice(&verifier));
    buf_fini(&verifier);
    kafka_admin_propose(a, item);
}

static void altered(struct kafka_session *s, const struct kafka_request *rq, struct kafka_admin *a)
{
    struct slice names[USERS_MAX + 1];
    unsigned count = read_names(rq, names);
    struct kafka_reply r;
    struct kout *o = kafka_reply_begin(s, rq, &r);
    bool twice;

    kout_i32(o, "ThrottleTimeMs", 0);
    kout_array(o, "Results");
    for (unsigned i = 0; i < count; i++) {
        if (!is_first(names, count, i, &twice))
            continue;
        if (a->items[i].proposal.err == ERR_NOT_FOUND)
            kafka_admin_fail(&a->items[i], KAFKA_ERR_RESOURCE_NOT_FOUND,
                             "Attempt to delete a user credential that does not exist");
        kout_item(o);
        kout_string(o, "User", names[i]);
        kafka_admin_tell(o, &a->items[i]);
    }
    kout_array_end(o);
    kafka_reply_end(s, &r);
}

int kafka_handle_alter_user_scram_credentials(struct kafka_session *s, struct kafka_request *rq)
{
    struct slice names[USERS_MAX + 1];
    unsigned count = read_names(rq, names);
    struct alterations x;
    struct kafka_admin *a;
    bool twice;

    if (count > USERS_MAX)
        return ERR_TOO_LARGE;
    a = kafka_admin_begin(s, rq, count, altered);
    alterations_begin(&x, rq);
    for (unsigned i = 0; alterations_next(&x); i++) {
        (void)is_first(names, count, i, &twice);
        if (twice)
            kafka_admin_fail(&a->items[i], KAFKA_ERR_DUPLICATE_RESOURCE,
                             "A user credential cannot be altered twice in the same request");
        else
            alter(a, &a->items[i], &x);
    }
    return kafka_admin_run(a);
}

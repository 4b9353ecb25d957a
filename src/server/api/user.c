/* Handlers for /api/users. password_hash has RabbitMQ's format: 4 salt bytes and a digest of salt +
 * password. */
#include "base/rand.h"
#include "cluster/login/scram_verifiers.h"
#include "cluster/topology/acl/principal.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/object.h"
#include "sasl/base64.h"
#include "server/api/pagination.h"

#define HASHING "rabbit_password_hashing_"

/* Returns RabbitMQ's name for the algorithm with this digest length, or NULL. */
static const char *algorithm_of(size_t digest_bytes)
{
    switch (digest_bytes) {
    case TOPO_MD5_BYTES:
        return HASHING "md5";
    case 32:
        return HASHING "sha256";
    case TOPO_SHA512_BYTES:
        return HASHING "sha512";
    default:
        return NULL;
    }
}

static struct slice digest_of(const struct topo_user *u)
{
    return u->foreign_hash.len != 0 ? u->foreign_hash : slice_of(u->hash, sizeof(u->hash));
}

static bool has_hash(const struct topo_user *u)
{
    static const uint8_t none[sizeof(u->hash)];

    return u->foreign_hash.len != 0 || memcmp(u->hash, none, sizeof(none)) != 0;
}

static json_t *hash_json(const struct topo_user *u)
{
    struct buf bytes = {0}, text = {0};
    json_t *hash;

    if (has_hash(u)) {
        buf_put(&bytes, u->salt, sizeof(u->salt));
        buf_put_slice(&bytes, digest_of(u));
        base64_put(&text, buf_slice(&bytes));
    }
    hash = api_text(buf_slice(&text));
    buf_fini(&bytes);
    buf_fini(&text);
    return hash;
}

static json_t *tags_json(const struct topo_user *u)
{
    json_t *text = api_text(u == NULL ? SLICE_NONE : u->tags), *list = api_tags_of(text);

    json_decref(text);
    return list;
}

json_t *api_user_json(const struct topology *v, const struct topo_user *u)
{
    const struct topo_parameter *limits =
        topo_parameter_find(v, PARAMETER_USER_LIMITS, u->name, PARAMETER_NAME_OF_LIMITS);

    return json_pack("{s:o, s:o, s:s, s:o, s:o}", "name", api_text(u->name), "password_hash", hash_json(u),
                     "hashing_algorithm", algorithm_of(digest_of(u).len), "tags", tags_json(u), "limits",
                     limits == NULL ? json_object() : parameter_value(limits));
}

void api_whoami(struct api_request *r)
{
    struct topo_user space;
    json_t *tags = tags_json(principal_user(api_pin(r), r->user, &space));

    api_unpin(r);
    api_reply(r, 200,
              json_pack("{s:o, s:o, s:b}", "name", api_text(principal_name(r->user)), "tags", tags,
                        "is_internal_user", !principal_is_scoped(r->user)));
}

struct users {
    const struct topology *view;
    json_t *rows, *left_out; /* an object of names */
};

static bool add_user(const struct topo_user *u, void *arg)
{
    struct users *us = arg;

    if (json_object_getn(us->left_out, (const char *)u->name.data, u->name.len) == NULL)
        json_array_append_new(us->rows, api_user_json(us->view, u));
    return true;
}

static bool leave_out(const struct topo_permission *p, void *arg)
{
    json_object_setn_new_nocheck(arg, (const char *)p->user.data, p->user.len, json_true());
    return true;
}

static void list(struct api_request *r, bool all)
{
    struct users us = {api_pin(r), json_array(), json_object()};

    if (!all)
        topo_each_permission(us.view, leave_out, us.left_out);
    topo_each_user(us.view, add_user, &us);
    api_unpin(r);
    json_decref(us.left_out);
    api_reply_rows(r, us.rows);
}

void api_users(struct api_request *r)
{
    list(r, true);
}

void api_users_without_permissions(struct api_request *r)
{
    list(r, false);
}

void api_user_get(struct api_request *r)
{
    const struct topology *v = api_pin(r);
    const struct topo_user *u = topo_user_find(v, r->path.user);
    json_t *object = u == NULL ? NULL : api_user_json(v, u);

    api_unpin(r);
    api_reply_row(r, object);
}

bool api_user_exists(struct api_request *r, struct slice name)
{
    bool exists = topo_user_find(api_pin(r), name) != NULL;

    api_unpin(r);
    return exists;
}

/* ---- changing ---- */

static void hash_password(struct slice password, struct topo_user *u)
{
    rand_secure(u->salt, sizeof(u->salt));
    topo_password_hash(u->salt, password, u->hash);
}

void api_hash_password(struct api_request *r)
{
    struct topo_user u = {0};

    hash_password(r->path.name, &u);
    api_reply(r, 200, json_pack("{s:o}", "ok", hash_json(&u)));
}

/* Files from before RabbitMQ 3.6 have MD5 and name no algorithm. u->foreign_hash borrows from `bytes`. */
static bool read_hash(struct api_request *r, const json_t *definition, struct slice text, struct topo_user *u,
                      struct buf *bytes)
{
    struct slice named = api_slice(json_object_get(definition, "hashing_algorithm")), digest = SLICE_NONE;
    const char *algorithm;

    if (base64_read(bytes, text, BASE64_PADDED) && bytes->len > sizeof(u->salt))
        digest = slice_of(bytes->data + sizeof(u->salt), bytes->len - sizeof(u->salt));
    algorithm = algorithm_of(digest.len);
    if (algorithm == NULL || (named.len != 0 && !slice_eq(named, slice_str(algorithm))))
        return api_bad(
            r,
            "the password_hash of user '%.*s' is not base64 of a hash by its hashing_algorithm: " HASHING
            "sha256, _sha512 or _md5",
            SHOWN(u->name));
    memcpy(u->salt, bytes->data, sizeof(u->salt));
    if (topo_is_foreign_hash(digest))
        u->foreign_hash = digest;
    else
        memcpy(u->hash, digest.data, sizeof(u->hash));
    return true;
}

/* If no hash is given, the user keeps its salt, so the Redis and Kafka passwords of a hashless user stay
 * valid. */
static void keep_salt(struct api_request *r, struct topo_user *u)
{
    const struct topo_user *old = topo_user_find(api_pin(r), u->name);

    if (old != NULL)
        memcpy(u->salt, old->salt, sizeof(u->salt));
    api_unpin(r);
}

static bool read_password(struct api_request *r, const json_t *definition, struct topo_user *u,
                          struct buf *bytes, struct slice *ret_clear)
{
    struct slice hash = SLICE_NONE;

    if (!api_member_text(r, definition, "password", ret_clear) ||
        !api_member_text(r, definition, "password_hash", &hash))
        return false;
    if (ret_clear->len != 0 && hash.len != 0)
        return api_bad(r, "both_password_and_password_hash_are_provided");
    if (hash.len != 0)
        return read_hash(r, definition, hash, u, bytes);
    if (r->at_start) /* the caller chooses the salt */
        return true;
    if (ret_clear->len != 0)
        hash_password(*ret_clear, u);
    else
        keep_salt(r, u);
    return true;
}

static bool read_tags(struct api_request *r, const json_t *definition, struct buf *out)
{
    json_t *list = api_tags_of(json_object_get(definition, "tags"));

    if (list == NULL)
        return api_bad(r, "tags_not_present");
    for (size_t i = 0; i < json_array_size(list); i++) {
        buf_put_str(out, i == 0 ? "" : ",");
        buf_put_slice(out, api_slice(json_array_get(list, i)));
    }
    json_decref(list);
    return true;
}

static bool put_verifiers(struct api_request *r, const struct topo_user *u, struct slice password)
{
    struct login_verifiers *d = login_verifiers_new(api_pin(r), u->name, false);
    struct buf command = {0};

    api_unpin(r);
    if (d == NULL)
        return true;
    login_verifiers_add(d, slice_of(u->hash, sizeof(u->hash)), password);
    login_verifiers_derive(d, &command);
    return api_propose(r, &command);
}

/* These names have the rights of unauthenticated clients, which cannot be confined. */
static bool may_create(struct api_request *r, const struct topo_user *u)
{
    bool anonymous = slice_eq(u->name, ACCESS_REDIS_ANONYMOUS) || slice_eq(u->name, ACCESS_KAFKA_ANONYMOUS);

    return !anonymous || !has_hash(u) || api_user_exists(r, u->name) ||
           api_bad(r,
                   "the user '%.*s' would have the rights of Redis or Kafka clients that do not log in: "
                   "rename it, or create it first with gomsgctl user add",
                   SHOWN(u->name));
}

bool api_declared_user_read(const json_t *item, struct api_declared_user *ret, struct buf *why)
{
    struct http_call call = {.method = "GET"};
    struct api_request r = {.call = &call, .item = item, .at_start = true};

    *ret = (struct api_declared_user){.user.name = api_slice(json_object_get(item, "name"))};
    if ((json_object_get(item, "tags") == NULL || read_tags(&r, item, &ret->tags)) &&
        read_password(&r, item, &ret->user, &ret->hash, &ret->password))
        ret->user.tags = buf_slice(&ret->tags);
    else
        api_declared_user_fini(ret);
    return api_end_at_start(&r, why) == 0;
}

void api_declared_user_fini(struct api_declared_user *u)
{
    buf_fini(&u->tags);
    buf_fini(&u->hash);
}

bool api_put_user_limits(struct api_request *r, struct slice name, const json_t *definition)
{
    const json_t *limits = json_object_get(definition, "limits");

    return json_object_size(limits) == 0 ||
           api_put_parameter(r, PARAMETER_USER_LIMITS, name, PARAMETER_NAME_OF_LIMITS, limits);
}

bool api_put_user(struct api_request *r, struct slice name, const json_t *definition)
{
    struct topo_user u = {.name = name, .confined = true};
    struct slice password = SLICE_NONE;
    struct buf tags = {0}, hash = {0}, command = {0};
    bool good;

    if (name.len == 0 || name.len > 255 || memchr(name.data, 0, name.len) != NULL)
        return api_bad(r, "a user name must have 1 to 255 bytes, none of them NUL");
    good = read_tags(r, definition, &tags) && read_password(r, definition, &u, &hash, &password) &&
           may_create(r, &u);
    if (good) {
        u.tags = buf_slice(&tags);
        topo_cmd_user_put(&command, &u);
        good = api_propose(r, &command) && (password.len == 0 || put_verifiers(r, &u, password));
    }
    buf_fini(&tags);
    buf_fini(&hash);
    return good && api_put_user_limits(r, name, definition);
}

void api_user_put(struct api_request *r)
{
    bool existed = api_user_exists(r, r->path.user);

    if (api_put_user(r, r->path.user, r->body))
        api_reply_put(r, existed);
}

void api_user_delete(struct api_request *r)
{
    if (!api_user_exists(r, r->path.user))
        api_not_found(r);
    else if (api_subcommand(r, "user.delete", r->server->ops->user_delete, 1, &r->path.user))
        api_reply(r, 204, NULL);
}

void api_users_delete(struct api_request *r)
{
    const json_t *names = json_object_get(r->body, "users");

    if (!api_require(r, r->body, "users"))
        return;
    for (size_t i = 0; i < json_array_size(names); i++) {
        struct slice name = api_slice(json_array_get(names, i));

        if (api_user_exists(r, name) &&
            !api_subcommand(r, "user.delete", r->server->ops->user_delete, 1, &name))
            return;
    }
    api_reply(r, 204, NULL);
}

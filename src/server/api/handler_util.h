/* A request of the management API, and what its handlers share. Private to src/server/api.
 *
 *   dispatch   finds the route (routes.def), the user and its rights
 *   request    answers, errors, the members of a body
 *   changes    proposals to the topology, and AMQP methods by a visit
 *   listing    rows with columns, order and pages
 *   tables     AMQP's field tables as JSON
 *   the rest   handlers, a file a subject
 *
 * A handler runs on a thread that may block. It pins the view while it reads, never while it waits
 * for another node, a worker or a proposal. A function that returns false or NULL has answered. */
#ifndef GM_SERVER_API_HANDLER_UTIL_H
#define GM_SERVER_API_HANDLER_UTIL_H

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/acl/audit.h"
#include "protocols/amqp/internal_session.h"
#include "server/api/api.h"
#include "server/status/status.h"

#define SHOWN(s) (int)MIN_OF((s).len, (size_t)255), (s).len == 0 ? "" : (const char *)(s).data

/* Decoded path parameters. data is NULL if the route lacks the parameter. */
struct api_path {
    struct slice vhost, user, name, queue, connection, component, key;
    struct slice exchange, destination; /* "amq.default" becomes the empty name */
    bool in_own_form;                   /* the route implies the component */
};

enum api_tags { API_MANAGEMENT = 1, API_POLICYMAKER = 2, API_MONITORING = 4, API_ADMINISTRATOR = 8 };

struct api_request {
    struct server *server;
    struct http_call *call;
    const char *route; /* its path in routes.def; NULL for a gomsgctl subcommand */
    struct api_path path;
    struct slice user;
    unsigned tags;                /* the user's tags, including implied ones */
    struct access_rights *rights; /* owned; NULL for an administrator */
    uint8_t host[16];
    int64_t scopes_expire_ms;    /* of a scoped token, except for GET; otherwise 0 */
    json_t *body;                /* owned; an object */
    struct buf reason;           /* error text */
    struct api_changes *changes; /* owned; NULL: proposals are synchronous */
    const json_t *item;          /* borrowed; the body item that errors name, or NULL */
    json_t *binding_args;        /* owned; binding.c's index of the arguments of bindings, or NULL */
    bool at_start;               /* it applies or checks node.definitions */
};

#define ROUTE(method, path, who, handler) void api_##handler(struct api_request *r);
#include "server/api/routes.def"
#undef ROUTE

/* ---- dispatch.c ---- */
/* Runs a handler for a gomsgctl subcommand. Returns the response text, or NULL with the reason in `why`. */
json_t *api_run_for_ctl(struct server *s, void (*handler)(struct api_request *r), struct slice vhost,
                        struct slice body, struct buf *why);
/* Frees a request with at_start. Returns 0, or ERR_AGAIN or ERR_INVALID with the reason in `why`. */
int api_end_at_start(struct api_request *r, struct buf *why);

/* ---- handler_util.c ---- */
static inline const struct topology *api_pin(const struct api_request *r)
{
    return topology_pin(r->server->topology);
}
static inline void api_unpin(const struct api_request *r)
{
    topology_unpin(r->server->topology);
}
static inline json_t *api_text(struct slice s)
{
    return admin_json_slice(s);
}
bool api_method_is(const struct api_request *r, const char *method);
bool api_flag(const struct api_request *r, const char *parameter); /* the query parameter is "true" */
bool api_can_access(const struct api_request *r, const struct topology *v, struct slice vhost);
/* Calls fn for the vhost of the path, or for all that the user sees. */
void api_each_vhost(const struct api_request *r, const struct topology *v,
                    void (*fn)(struct slice vhost, void *arg), void *arg);
struct audit_actor api_who(const struct api_request *r);

void api_write(struct api_request *r, json_t *value); /* appends to the response; takes ownership */
void api_reply(struct api_request *r, unsigned status, json_t *value); /* takes value, if any */
void api_reply_put(struct api_request *r, bool existed);
/* These set an error response and return false. A request keeps its first error. */
bool api_fail(struct api_request *r, unsigned status, const char *error, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));
#define api_bad(r, ...) api_fail(r, 400, "bad_request", __VA_ARGS__)
bool api_bad_take(struct api_request *r, struct buf *why); /* frees it */
bool api_not_found(struct api_request *r);
bool api_view_is_current(struct api_request *r); /* true without an error if it is; every 404 checks it */
bool api_refuse(struct api_request *r, const char *reason); /* also writes an audit record */
bool api_has_failed(const struct api_request *r);

/* Read members of an object. An absent or null member leaves *ret unchanged. */
bool api_require(struct api_request *r, const json_t *object, const char *names); /* "a,b" */
bool api_member_text(struct api_request *r, const json_t *object, const char *name, struct slice *ret);
bool api_member_name(struct api_request *r, const json_t *object, const char *name, struct slice *ret);
bool api_member_flag(struct api_request *r, const json_t *object, const char *name, bool *ret);
bool api_member_number(struct api_request *r, const json_t *object, const char *name, int64_t max,
                       int64_t *ret);
bool api_check_name(struct api_request *r, struct slice name); /* it fits AMQP's short string */
/* Converts a list or comma-separated string of tags to a list. Returns NULL for any other type. */
json_t *api_tags_of(const json_t *tags);

/* ---- mutations.c ---- */
bool api_propose(struct api_request *r, struct buf *command); /* takes ownership */
/* A guarded command, which is rebuilt and retried if the guard fails. */
struct api_guarded {
    /* Returns false after an error response. May leave `out` empty if there is nothing to propose. */
    bool (*make)(struct api_request *r, const struct api_guarded *g, struct buf *out);
    struct slice name;        /* for `make`; borrowed for the request's life */
    const json_t *definition; /* the same */
};
bool api_propose_guarded(struct api_request *r, struct api_guarded g);
/* Between these calls proposals are asynchronous, so many changes share one fsync. */
void api_changes_begin(struct api_request *r);
bool api_changes_end(struct api_request *r);
/* Runs a gomsgctl subcommand that changes state. */
bool api_subcommand(struct api_request *r, const char *name, admin_handler *handler, unsigned argc,
                    const struct slice *argv);
void api_internal_session(struct api_request *r, struct slice vhost, bool all_rights,
                          struct amqp_internal_session *ret);
bool api_internal_session_failed(struct api_request *r, const struct amqp_internal_session *v);
/* Sends one method in the path's vhost and waits for the reply. Takes ownership of `method`. */
bool api_amqp(struct api_request *r, struct buf *method);

/* ---- field_table_json.c ---- */
json_t *api_table_json(struct slice table);
bool api_table_of(struct api_request *r, const json_t *object, struct buf *out); /* NULL is empty */

/* ---- shared by definitions import and export and the per-object routes ---- */
bool api_put_vhost(struct api_request *r, struct slice name, const json_t *definition);
bool api_put_user(struct api_request *r, struct slice name, const json_t *definition);
bool api_put_permission(struct api_request *r, struct slice vhost, struct slice user,
                        const json_t *definition);
bool api_put_topic_permission(struct api_request *r, struct slice vhost, struct slice user,
                              const json_t *definition);
bool api_put_parameter(struct api_request *r, struct slice component, struct slice scope, struct slice name,
                       const json_t *value);
bool api_put_policy(struct api_request *r, struct slice component, struct slice vhost, struct slice name,
                    const json_t *definition);
bool api_put_user_limits(struct api_request *r, struct slice name, const json_t *definition);
json_t *api_policy_value(const json_t *definition);                    /* the value of its parameter */
bool api_prepare_parameter(struct api_request *r, const json_t *item); /* checks and normalizes it */
/* These append the AMQP method that declares the object. */
bool api_queue_method(struct api_request *r, struct slice name, const json_t *definition, struct buf *out);
bool api_exchange_method(struct api_request *r, struct slice name, const json_t *definition, struct buf *out);
bool api_binding_method(struct api_request *r, const struct api_path *ends, const json_t *definition,
                        struct buf *out, struct buf *ret_key);

/* Lookups of the object that the path names. */
uint64_t api_queue_id(struct api_request *r); /* 0 if not found */
bool api_exchange_exists(struct api_request *r);
bool api_user_exists(struct api_request *r, struct slice name);
static inline bool api_is_reserved(struct slice name)
{
    return name.len >= 4 && memcmp(name.data, "amq.", 4) == 0;
}

struct topo_parameter;
json_t *api_vhost_json(const struct topology *v, struct slice name);
json_t *api_user_json(const struct topology *v, const struct topo_user *u);
json_t *api_permission_json(const struct topo_permission *p);
json_t *api_parameter_json(const struct api_request *r, const struct topo_parameter *p, bool in_own_form);
struct row;
void api_binding_put(struct row *row, const struct topology *v, const struct topo_binding *b,
                     bool with_vhost);
json_t *api_consumers_of(struct api_request *r, uint64_t queue_id);
/* Adds the numbers of connections, channels and consumers that the user may see. */
void api_count_clients(struct api_request *r, json_t *totals);

#endif

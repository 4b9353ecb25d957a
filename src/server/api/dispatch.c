/* Dispatches management API requests: matches the route, authenticates, checks tags and vhost access, parses
 * the body and calls the handler. */
#include <netinet/in.h>

#include "base/memory_budget.h"
#include "cluster/login/tokens.h"
#include "cluster/topology/acl/principal.h"
#include "server/api/console.h"

enum { WORDS_MAX = 8, BODY_MAX = 1 << 20, LONG_BODY_MAX = 32 << 20, PARSED_PER_BYTE = 4 };
/* Memory limits for parsed JSON, excluding string contents: for ordinary bodies and for definitions. */
enum { VALUES_MAX = 16 << 20, DEFINITIONS_VALUES_MAX = 768 << 20 };

/* OBSERVER is like MANAGEMENT, but the monitoring tag can replace vhost access. VISITOR needs no tag, and no
 * login if the Redis port needs none; its handler checks the access rules. */
enum who { ANYBODY, VISITOR, MANAGEMENT, OBSERVER, POLICYMAKER, MONITORING, ADMINISTRATOR };

static const struct {
    unsigned tag;
    const char *refusal;
} needs[] = {
    [VISITOR] = {0, "Not a user"},
    [MANAGEMENT] = {API_MANAGEMENT, "Not management user"},
    [OBSERVER] = {API_MANAGEMENT, "Not management user"},
    [POLICYMAKER] = {API_POLICYMAKER, "User not authorised to access object"},
    [MONITORING] = {API_MONITORING, "Not monitor user"},
    [ADMINISTRATOR] = {API_ADMINISTRATOR, "Not administrator user"},
};

static const struct route {
    const char *method, *path;
    enum who who;
    void (*handler)(struct api_request *r);
} routes[] = {
#define ROUTE(method, path, who, handler) {#method, path, who, api_##handler},
#include "server/api/routes.def"
#undef ROUTE
};

/* State passed from api_admit to api_serve. */
struct admitted {
    const struct route *route;
    struct api_path path;
    struct login_identity login;
    int64_t scopes_expire_ms;
    struct slice words[WORDS_MAX];
    unsigned word_count; /* above WORDS_MAX: matches no route */
    uint8_t bytes[];     /* storage for the path segments */
};

/* ---- routes ---- */

static struct admitted *split(const char *path)
{
    struct admitted *a = mem_zalloc(sizeof(*a) + strlen(path) + 1);
    struct buf bytes = {a->bytes, 0, strlen(path) + 1};

    while (path[0] == '/' && path[1] != '\0' && a->word_count <= WORDS_MAX) {
        size_t len = strcspn(++path, "/"), before = bytes.len;

        http_put_decoded(&bytes, slice_of(path, len));
        if (a->word_count < WORDS_MAX)
            a->words[a->word_count] = slice_of(a->bytes + before, bytes.len - before);
        a->word_count++;
        path += len;
    }
    return a;
}

static void bind_segment(struct api_path *p, struct slice member, struct slice word)
{
    static const struct {
        const char *name;
        size_t at;
    } members[] = {
#define MEMBER(name) {":" #name, offsetof(struct api_path, name)}
        MEMBER(vhost),     MEMBER(user), MEMBER(name),     MEMBER(queue),       MEMBER(connection),
        MEMBER(component), MEMBER(key),  MEMBER(exchange), MEMBER(destination),
#undef MEMBER
    };

    for (size_t i = 0; i < ARRAY_LEN(members); i++) {
        struct slice *slot = (struct slice *)(void *)((char *)p + members[i].at);

        if (!slice_eq(member, slice_str(members[i].name)))
            continue;
        *slot = word;
        if ((slot == &p->exchange || slot == &p->destination) && slice_eq(word, SLICE_LIT("amq.default")))
            slot->len = 0;
    }
}

static bool route_matches(const struct route *route, const struct admitted *a, struct api_path *ret)
{
    const char *at = route->path;
    unsigned i = 0;

    *ret = (struct api_path){0};
    for (; *at == '/' && i < MIN_OF(a->word_count, (unsigned)WORDS_MAX); i++) {
        struct slice word = slice_of(at + 1, strcspn(at + 1, "/#"));

        if (word.data[0] == ':')
            bind_segment(ret, word, a->words[i]);
        else if (!slice_eq(word, a->words[i]))
            return false;
        at += 1 + word.len;
    }
    if (*at == '#') {
        ret->component = slice_str(at + 1);
        ret->in_own_form = true;
    }
    return *at != '/' && i == a->word_count;
}

static bool find_route(struct api_request *r, struct admitted *a)
{
    const char *method = api_method_is(r, "HEAD") ? "GET" : r->call->method;
    struct buf allow = {0};

    for (const struct route *route = routes; route < routes + ARRAY_LEN(routes); route++) {
        if (!route_matches(route, a, &a->path))
            continue;
        if (strcmp(route->method, method) == 0) {
            a->route = route;
            break;
        }
        buf_printf(&allow, "%s%s, ", strcmp(route->method, "GET") == 0 ? "HEAD, " : "", route->method);
    }
    if (a->route == NULL && allow.len == 0) {
        api_not_found(r);
    } else if (a->route == NULL) {
        buf_put_str(&allow, "OPTIONS");
        http_call_put_header(r->call, "Allow", buf_slice(&allow));
        api_reply(r, api_method_is(r, "OPTIONS") ? 200 : 405, NULL);
    }
    buf_fini(&allow);
    return a->route != NULL;
}

/* ---- authentication and authorization ---- */

/* With its default password, guest has only monitoring rights (topo_user_rights), unless it is open. */
static unsigned tags_of(const struct config *config, const struct topo_user *u)
{
    enum topo_rights rights = topo_user_rights(u);

    if (rights == TOPO_ADMINISTERS || (config_guest_is_open(config) && topo_tags_administer(u->tags)))
        return API_MANAGEMENT | API_POLICYMAKER | API_MONITORING | API_ADMINISTRATOR;
    return (rights == TOPO_MONITORS ? API_MANAGEMENT | API_MONITORING : 0) |
           (topo_user_has_tag(u, "policymaker") ? API_MANAGEMENT | API_POLICYMAKER : 0) |
           (topo_user_has_tag(u, "management") ? API_MANAGEMENT : 0);
}

/* Checked again after the body has arrived, which may take long. */
static bool has_tag(struct api_request *r, const struct admitted *a)
{
    const struct topology *v = api_pin(r);
    const struct topo_user *u;
    struct topo_user space;
    bool restricted;

    r->user = slice_of(a->login.principal, a->login.principal_len);
    u = principal_barred(v, r->user) == NULL ? principal_user(v, r->user, &space) : NULL;
    r->tags = u == NULL ? 0 : tags_of(r->server->config, u);
    restricted = u != NULL && topo_tags_administer(u->tags);
    api_unpin(r);
    if (a->route->who == VISITOR && u != NULL)
        return true;
    if (r->tags & needs[a->route->who].tag)
        return true;
    if (restricted)
        return api_refuse(r, "Not administrator user: guest needs another password for this "
                             "(gomsgctl user password guest)");
    return api_refuse(r, needs[r->tags == 0 ? MANAGEMENT : a->route->who].refusal);
}

static bool log_in(struct api_request *r, struct admitted *a)
{
    const struct http_call *call = r->call;

    switch (logins_verify(r->server->logins, call->peer, call->from_loopback, call->user, call->password,
                          &a->login)) {
    case LOGIN_OK:
        break;
    case LOGIN_WAIT:
        return api_fail(r, 429, "too_many_requests", "too many logins from this address have failed");
    default:
        if (call->user.data != NULL && !api_view_is_current(r)) /* the user or its password may be new */
            return false;
        /* Like RabbitMQ, send no challenge for wrong credentials, so that no browser dialog covers the
         * page. */
        if (call->user.data == NULL)
            http_call_put_header(r->call, "WWW-Authenticate",
                                 SLICE_LIT("Basic realm=\"RabbitMQ Management\""));
        return api_fail(r, 401, "not_authorized", "%s",
                        a->login.advice != NULL ? a->login.advice : "Not_Authorized");
    }
    if (!api_method_is(r, "GET") && principal_is_scoped(slice_of(a->login.principal, a->login.principal_len)))
        a->scopes_expire_ms = logins_token_expiry_ms(r->server->logins, call->password);
    return has_tag(r, a);
}

/* A proxy may add a bearer token of its own, which this node has no means to check. */
static bool has_foreign_token(const struct api_request *r)
{
    struct slice header = http_call_header(r->call, "Authorization");

    return slice_ieq(slice_cut(&header, ' '), "bearer") && !logins_allow_tokens(r->server->logins);
}

static bool authorize(struct api_request *r, struct admitted *a)
{
    struct http_call *call = r->call;
    bool is_console = a->route->who == VISITOR;

    if (has_foreign_token(r))
        call->user = SLICE_NONE;
    /* By default nginx adds no forwarding header, but it speaks HTTP/1.0, which no browser does. */
    if (is_console && call->is_http_1_0)
        call->from_loopback = false;
    if (is_console && !console_admits(r, call->user))
        return false;
    if (a->route->who != ANYBODY && !(is_console && call->user.data == NULL) && !log_in(r, a))
        return false;
    /* CSRF: browsers send cached credentials with forms from any page. */
    if ((is_console || !api_method_is(r, "GET")) && api_is_cross_site(r))
        return api_refuse(r, "Pages of other sites may not change anything, or use the console");
    return true;
}

static bool admit(struct api_request *r, struct admitted *a)
{
    if (!find_route(r, a))
        return false;
    r->route = a->route->path;
    if (__atomic_load_n(&r->server->state, __ATOMIC_ACQUIRE) != SERVER_READY)
        return api_fail(r, 503, "service_unavailable", "the node is starting or stopping");
    if (!authorize(r, a))
        return false;
    r->call->body_max = a->route->handler == api_definitions_post || a->route->handler == api_publish
                            ? LONG_BODY_MAX
                            : BODY_MAX;
    return true;
}

bool api_admit(void *arg, struct http_call *call)
{
    struct api_request r = {.server = arg, .call = call};
    bool admitted;

    call->context = split(call->path);
    admitted = admit(&r, call->context);
    buf_fini(&r.reason);
    return admitted;
}

/* ---- serving ---- */

static void read_host(const struct sockaddr_storage *address, uint8_t ret[16])
{
    static const uint8_t loopback[16] = {[10] = 0xff, [11] = 0xff, [12] = 127, [15] = 1};

    memcpy(ret, loopback, 16);
    if (address->ss_family == AF_INET)
        memcpy(ret + 12, &((const struct sockaddr_in *)address)->sin_addr, 4);
    else if (address->ss_family == AF_INET6)
        memcpy(ret, &((const struct sockaddr_in6 *)address)->sin6_addr, 16);
}

static bool check_vhost(struct api_request *r, enum who who)
{
    const struct topology *v;
    bool exists, allowed;

    if (r->path.vhost.data == NULL || r->path.user.data != NULL)
        return true;
    v = api_pin(r);
    exists = topo_vhost_find(v, r->path.vhost) != NULL;
    allowed = api_can_access(r, v, r->path.vhost) || (who == OBSERVER && (r->tags & API_MONITORING));
    api_unpin(r);
    if (!exists)
        return api_method_is(r, "PUT") || api_method_is(r, "POST")
                   ? api_fail(r, 404, "not_found", "vhost_not_found")
                   : api_not_found(r);
    return allowed || api_refuse(r, "User not authorised to access virtual host");
}

/* Returns the part named "file" of a form upload (RFC 7578), or else the whole body. */
static struct slice uploaded(const struct http_call *call)
{
    struct slice type = http_call_header(call, "Content-Type"), body = buf_slice(&call->body);
    const uint8_t *end = body.data + body.len, *line, *part, *next;

    if (!slice_glob(SLICE_LIT("multipart/form-data*"), type, true))
        return body;
    line = memchr(body.data, '\r', body.len);
    part = memmem(body.data, body.len, "; name=\"file\"", 13);
    part = part == NULL ? NULL : memmem(part, (size_t)(end - part), "\r\n\r\n", 4);
    if (line == NULL || part == NULL)
        return body;
    next = memmem(part, (size_t)(end - part), body.data, (size_t)(line - body.data));
    return next == NULL ? body : slice_of(part, (size_t)(next - part));
}

/* Estimates jansson's allocations for the values: the three bytes "{}," take about two hundred. */
static size_t size_of_values(struct slice text)
{
    bool quoted = false;
    size_t size = 0;

    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];

        if (c == '"')
            quoted = !quoted;
        else if (quoted)
            i += c == '\\';
        else
            size += c == '{' ? 208 : c == '[' ? 112 : c == ',' || c == ':' ? 64 : 0;
    }
    return size;
}

static bool read_body(struct api_request *r, struct slice text, bool of_definitions)
{
    size_t values = size_of_values(text), size = values + text.len * PARSED_PER_BYTE;

    if (values > (of_definitions ? DEFINITIONS_VALUES_MAX : VALUES_MAX))
        return api_bad(r, "the body has too many values");
    if (size > BUDGET_LARGE && !budget_claim(size))
        return api_fail(r, 503, "service_unavailable", "there is no memory for the request now");
    r->body =
        text.len == 0 ? json_object() : json_loadb((const char *)text.data, text.len, JSON_ALLOW_NUL, NULL);
    return json_is_object(r->body) || api_bad(r, "not_json");
}

static void request_fini(struct api_request *r)
{
    access_rights_free(r->rights);
    json_decref(r->body);
    json_decref(r->binding_args);
    buf_fini(&r->reason);
}

/* The other routes list, change or delete objects of the topology. These show the node's condition or one object
 * that it knows, which helps to diagnose a node that is cut off. */
static bool works_with_outdated_view(const struct route *route)
{
    static const char *const patterns[] = {
        "/overview",        "/version",       "/auth*",           "/whoami",
        "/nodes*",          "/health*",       "/connections*",    "/channels*",
        "/cluster-name",    "/feature-flags", "/extensions",      "/deprecated-features*",
        "/console/session", "/console/pulse", "/console/verbs/*", "/console/history",
    };

    for (size_t i = 0; i < ARRAY_LEN(patterns); i++)
        if (slice_glob(slice_str(patterns[i]), slice_str(route->path), false))
            return true;
    return strcmp(route->method, "GET") == 0 &&
           (strcmp(route->path, "/queues/:vhost/:queue") == 0 ||
            strcmp(route->path, "/console/topics/:name/partitions") == 0);
}

static void serve(struct api_request *r, const struct admitted *a)
{
    bool anonymous = a->route->who == ANYBODY || (a->route->who == VISITOR && a->login.user[0] == '\0');

    if (!anonymous && !has_tag(r, a))
        return;
    if (!works_with_outdated_view(a->route) &&
        !server_await_current_view(r->server, !api_method_is(r, "GET")) && !api_view_is_current(r))
        return;
    r->scopes_expire_ms = a->scopes_expire_ms;
    read_host(&r->call->address, r->host);
    if (!(r->tags & API_ADMINISTRATOR)) {
        r->rights = access_rights_new(api_pin(r), r->user);
        api_unpin(r);
    }
    if (check_vhost(r, a->route->who) && read_body(r, r->call->body.len == 0 ? SLICE_NONE : uploaded(r->call),
                                                   a->route->handler == api_definitions_post))
        a->route->handler(r);
}

void api_serve(void *arg, struct http_call *call)
{
    const struct admitted *a = call->context;
    struct api_request r = {.server = arg, .call = call, .route = a->route->path, .path = a->path};

    serve(&r, a);
    CHECK(call->status != 0);
    request_fini(&r);
}

json_t *api_run_for_ctl(struct server *s, void (*handler)(struct api_request *r), struct slice vhost,
                        struct slice body, struct buf *why)
{
    struct http_call call = {.method = "GET"};
    struct api_request r = {.server = s, .call = &call, .path.vhost = vhost, .tags = ~0u};
    json_t *text = NULL;

    if (!check_vhost(&r, ADMINISTRATOR))
        buf_put_str(why, "no such virtual host");
    else if (read_body(&r, body, true))
        handler(&r);
    if (!api_has_failed(&r))
        text = api_text(buf_slice(&call.out));
    else if (why->len == 0)
        buf_put_slice(why, buf_slice(&r.reason));
    request_fini(&r);
    http_call_fini(&call);
    return text;
}

int api_end_at_start(struct api_request *r, struct buf *why)
{
    int err = !api_has_failed(r) ? 0 : r->call->status == 503 ? ERR_AGAIN : ERR_INVALID;

    if (err < 0)
        buf_put_slice(why, buf_slice(&r->reason));
    request_fini(r);
    http_call_fini(r->call);
    return err;
}

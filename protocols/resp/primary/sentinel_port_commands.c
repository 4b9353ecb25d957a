/* What distinguishes a Sentinel port from the Redis port: its commands, their authorization, ROLE and INFO. */
#include "base/clock.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/primary/sentinel.h"
#include "protocols/resp/primary/sentinel_state.h"

/* These limit the memory and CPU time of a client that has not logged in. */
enum { ANONYMOUS_SUBSCRIPTIONS_MAX = 64, ANONYMOUS_PATTERNS_MAX = 8, ANONYMOUS_ARGUMENT_MAX = 256 };

const struct conn_ops *sentinel_conn_ops(const struct resp_front *f)
{
    return &f->sentinel_ops;
}

/* ---- authorization ---- */

/* Commands about other connections or about users are missing: they would act on the Redis port. */
bool sentinel_port_has(const struct command *c)
{
    switch (c->id) {
    case COMMAND_ACL:
    case COMMAND_ACL_CAT:
    case COMMAND_ACL_GENPASS:
    case COMMAND_ACL_HELP:
    case COMMAND_ACL_WHOAMI:
    case COMMAND_AUTH:
    case COMMAND_CLIENT:
    case COMMAND_CLIENT_CACHING:
    case COMMAND_CLIENT_CAPA:
    case COMMAND_CLIENT_GETNAME:
    case COMMAND_CLIENT_GETREDIR:
    case COMMAND_CLIENT_HELP:
    case COMMAND_CLIENT_ID:
    case COMMAND_CLIENT_INFO:
    case COMMAND_CLIENT_NO_EVICT:
    case COMMAND_CLIENT_REPLY:
    case COMMAND_CLIENT_SETINFO:
    case COMMAND_CLIENT_SETNAME:
    case COMMAND_CLIENT_TRACKING:
    case COMMAND_CLIENT_TRACKINGINFO:
    case COMMAND_COMMAND:
    case COMMAND_COMMAND_COUNT:
    case COMMAND_COMMAND_DOCS:
    case COMMAND_COMMAND_GETKEYS:
    case COMMAND_COMMAND_GETKEYSANDFLAGS:
    case COMMAND_COMMAND_HELP:
    case COMMAND_COMMAND_INFO:
    case COMMAND_COMMAND_LIST:
    case COMMAND_HELLO:
    case COMMAND_INFO:
    case COMMAND_PING:
    case COMMAND_PSUBSCRIBE:
    case COMMAND_PUNSUBSCRIBE:
    case COMMAND_QUIT:
    case COMMAND_ROLE:
    case COMMAND_SENTINEL:
    case COMMAND_SUBSCRIBE:
    case COMMAND_UNSUBSCRIBE:
        return true;
    default:
        return c->container == COMMAND_SENTINEL;
    }
}

bool sentinel_is_public(const struct session *s)
{
    return s->sentinel_port && !s->w->front->o.config->resp_sentinel_require_auth;
}

static bool exceeds_anonymous_limits(const struct exec *x)
{
    bool subscribes = x->cmd->id == COMMAND_SUBSCRIBE || x->cmd->id == COMMAND_PSUBSCRIBE;
    bool tracks = x->cmd->id == COMMAND_CLIENT_TRACKING;

    if (x->argc > REQUEST_UNAUTH_ARGC_MAX) /* the parser does not limit inline commands */
        return true;
    if (x->cmd->id == COMMAND_CLIENT_REPLY) /* unread replies are what limits its work */
        return !exec_arg_is(x, 2, "on");
    if (!subscribes && !tracks && x->cmd->container != COMMAND_COMMAND)
        return false;
    for (uint32_t i = 1; i < x->argc; i++)
        if (x->argv[i].len > ANONYMOUS_ARGUMENT_MAX)
            return true;
    if (tracks && x->argc > 3 && x->s->track != NULL)
        return x->s->track->prefixes_count >= ANONYMOUS_SUBSCRIPTIONS_MAX;
    if (x->cmd->id == COMMAND_PSUBSCRIBE && x->s->patterns + x->argc - 1 > ANONYMOUS_PATTERNS_MAX)
        return true;
    return subscribes && x->s->channels + x->s->patterns + x->argc - 1 > ANONYMOUS_SUBSCRIPTIONS_MAX;
}

/* Lettuce asks only the first Sentinel that completes its handshake, so a node that cannot know the primary must
 * not complete it. redis-py tries the next Sentinel after LOADING, but not after other errors. */
static bool refuse_handshake(struct exec *x)
{
    const struct resp_front *f = x->w->front;

    if ((x->cmd->id != COMMAND_HELLO && x->cmd->id != COMMAND_PING) || session_is_subscribed(x->s) ||
        !cluster_on(f) || partitions_lease_ok(f->o.partitions))
        return false;
    reply_error(&x->r, "LOADING This node cannot reach a majority of the cluster; ask another Sentinel");
    conn_close_soon(x->s->c, ERR_NO_LEASE);
    return true;
}

bool sentinel_port_refuse(struct exec *x)
{
    struct session *s = x->s;

    if (refuse_handshake(x))
        return true;
    if (!sentinel_is_public(s) || ((x->cmd->flags & CMD_ADMIN) && x->cmd->id != COMMAND_CLIENT_NO_EVICT))
        return s->restricted && acl_refuse(x);
    if (!s->authenticated && exceeds_anonymous_limits(x)) {
        reply_error(&x->r, "NOAUTH Authentication required for more subscriptions or larger commands.");
        return true;
    }
    if (!(x->cmd->flags & CMD_NO_AUTH))
        login_exempt_from_limit(&s->login);
    return false;
}

/* ---- ROLE and INFO ---- */

void sentinel_reply_role(struct exec *x)
{
    struct config_list names = sentinel_names(x->w->front);

    reply_array(&x->r, 2);
    reply_bulk_str(&x->r, "sentinel");
    reply_array(&x->r, names.count);
    for (unsigned i = 0; i < names.count; i++)
        reply_bulk_str(&x->r, names.items[i]);
}

/* Omits paths and details of the host, because the client may be anonymous. */
static void describe_server(struct session *s, struct buf *out)
{
    const struct resp_front *f = s->w->front;
    unsigned long long uptime_s = (clock_mono_us() - f->started_us) / 1000000;
    char id[SENTINEL_ID_SIZE], local[160];
    struct address a;

    conn_local_text(s->c, local, sizeof(local));
    buf_printf(out,
               "# Server\r\nredis_version:%s\r\nredis_mode:sentinel\r\nrun_id:%s\r\ntcp_port:%u\r\n"
               "uptime_in_seconds:%llu\r\nuptime_in_days:%llu\r\n",
               RESP_REDIS_VERSION, sentinel_id(f, topology_node_id(f->o.topology), id),
               address_parse(local, &a) == 0 && !a.is_unix ? a.port : 0, uptime_s, uptime_s / 86400);
}

static void describe_masters(struct session *s, struct buf *out)
{
    struct config_list names = sentinel_names(s->w->front);
    struct sentinel_state state = sentinel_state_of(s->w->front);
    const char *down = state.has_lease ? "odown" : "sdown";
    uint32_t nodes = sentinel_quorum_of(s->w->front).nodes;
    struct address a;

    sentinel_redis_address(s, state.master, &a);
    buf_printf(out,
               "%s# Sentinel\r\nsentinel_masters:%u\r\nsentinel_tilt:0\r\nsentinel_tilt_since_seconds:-1\r\n"
               "sentinel_running_scripts:0\r\nsentinel_scripts_queue_length:0\r\n"
               "sentinel_simulate_failure_flags:0\r\n",
               out->len == 0 ? "" : "\r\n", names.count);
    for (unsigned i = 0; i < names.count; i++)
        buf_printf(out, "master%u:name=%s,status=%s,address=%s:%u,slaves=%u,sentinels=%u\r\n", i,
                   names.items[i], state.is_up ? "ok" : down, a.host, a.port, state.replicas.count, nodes);
}

static bool wants_section(const struct exec *x, const char *name)
{
    for (uint32_t i = 1; i < x->argc; i++)
        if (exec_arg_is(x, i, name) || exec_arg_is(x, i, "default") || exec_arg_is(x, i, "all") ||
            exec_arg_is(x, i, "everything"))
            return true;
    return x->argc == 1;
}

void sentinel_reply_info(struct exec *x)
{
    struct buf text = {0};

    if (wants_section(x, "server"))
        describe_server(x->s, &text);
    if (wants_section(x, "sentinel"))
        describe_masters(x->s, &text);
    reply_verbatim(&x->r, "txt", buf_slice(&text));
    buf_fini(&text);
}

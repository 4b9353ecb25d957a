#include "protocols/amqp/internal_session.h"

#include <errno.h>
#include <poll.h>
#include <unistd.h>

#include "base/mem.h"
#include "cluster/topology/acl/principal.h"
#include "partition/standby.h"
#include "protocols/amqp/methods.h"
#include "protocols/amqp/remote.h"

/* Longer than a handler waits for the topology or for a queue's leader. */
enum { TIMEOUT_MS = 30000, READ_SIZE = 16 << 10, FRAME_ANY = 1 << 30 };

/* An internal session has no heartbeats and no login that could expire. */
static void tick_shovel(struct conn *c, uint64_t now_us)
{
    struct amqp_session *s = c->session;

    (void)now_us;
    if (s->state == AMQP_RUNNING && !amqp_close_if_isolated(s))
        amqp_end_denied_consumers(s);
}

#define INTERNAL_OPS(audit_name, on_tick)                                                                    \
    {                                                                                                        \
        .protocol = CONN_AMQP, .name = (audit_name), .open = amqp_session_open, .input = amqp_session_input, \
        .tick = (on_tick), .writable = amqp_session_writable, .closed = amqp_session_closed,                 \
        .input_max = (size_t)AMQP_INTERNAL_SESSION_FRAME_MAX * 2, .output_hard_max = (size_t)1 << 31         \
    }
static const struct conn_ops http_ops = INTERNAL_OPS("http", NULL), ctl_ops = INTERNAL_OPS("ctl", NULL);
static const struct conn_ops shovel_ops = INTERNAL_OPS(AMQP_SHOVEL_CONN_NAME, tick_shovel);

struct open_args {
    struct amqp_front *front;
    const struct amqp_internal_client *who;
    const struct conn_ops *ops;
    int fd;
};

static void open_session(struct worker *w, void *arg)
{
    static const struct sockaddr_storage here = {.ss_family = AF_UNIX};
    const struct open_args *a = arg;
    const struct amqp_internal_client *who = a->who;
    struct amqp_session *s;
    struct conn *c;

    if (conn_adopt(w, a->fd, a->ops, a->front, &c) < 0)
        return;
    conn_speak_for(c, who->address != NULL ? who->address : &here);
    s = c->session;
    s->user = slice_of(mem_strdup_slice(who->user), principal_name(who->user).len);
    if (principal_is_scoped(who->user))
        buf_put_slice(&s->scoped, who->user);
    s->vhost = slice_of(mem_strdup_slice(who->vhost), who->vhost.len);
    s->visit = true;
    s->all_rights = who->all_rights;
    s->frame_max = AMQP_INTERNAL_SESSION_FRAME_MAX;
    s->channel_max = 1;
    s->capabilities = AMQP_CAP_CANCEL_NOTIFY | (who->keep_head ? AMQP_CAP_KEEP_HEAD : 0);
    s->state = AMQP_RUNNING;
    if (!amqp_may_enter(s, s->vhost))
        amqp_connection_fail(s, AMQP_ACCESS_REFUSED, "access to vhost '%.*s' refused for user '%.*s'",
                             SLICE_FMT(s->vhost), SLICE_FMT(s->user));
    else if (partitions_are_standby(a->front->o.partitions))
        amqp_connection_fail(s, AMQP_CONNECTION_FORCED, "%s", err_text(ERR_STANDBY));
    else
        (void)amqp_channel_new(s, AMQP_INTERNAL_SESSION_CHANNEL);
}

static bool fail(struct amqp_internal_session *v, unsigned code, struct slice text)
{
    if (v->code == 0) {
        v->code = (uint16_t)code;
        snprintf(v->text, sizeof(v->text), "%.*s", SLICE_FMT(text));
    }
    return false;
}

static int connect_session(struct amqp_front *f, const struct amqp_internal_client *who,
                           const struct conn_ops *ops)
{
    static unsigned turn;
    unsigned index = __atomic_fetch_add(&turn, 1, __ATOMIC_RELAXED) % workers_client_count(f->o.workers);
    int pair[2];

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, pair) < 0)
        return -1;
    worker_run(workers_get(f->o.workers, index), open_session, &(struct open_args){f, who, ops, pair[1]});
    return pair[0];
}

int amqp_internal_session_for_shovel(struct amqp_front *f, const struct amqp_internal_client *who)
{
    return connect_session(f, who, &shovel_ops);
}

void amqp_internal_session_begin(struct amqp_internal_session *v, struct amqp_front *f,
                                 const struct amqp_internal_client *who)
{
    *v = (struct amqp_internal_session){
        .fd = connect_session(f, who, who->address != NULL && !who->is_ctl ? &http_ops : &ctl_ops)};
    if (v->fd < 0)
        fail(v, AMQP_RESOURCE_ERROR, SLICE_LIT("the node is out of file descriptors"));
}

/* Waits after a read or write that made no progress. Returns false if retrying is pointless. */
static bool await(struct amqp_internal_session *v, ssize_t result, short events)
{
    if (result == 0 || (errno != EAGAIN && errno != EINTR))
        return false;
    return poll(&(struct pollfd){.fd = v->fd, .events = events}, 1, TIMEOUT_MS) != 0;
}

/* If the session has stopped reading, its last method gives the reason. */
void amqp_internal_session_send(struct amqp_internal_session *v)
{
    for (size_t at = 0; at < v->out.len && v->code == 0;) {
        ssize_t n = send(v->fd, v->out.data + at, v->out.len - at, MSG_NOSIGNAL);

        if (n > 0)
            at += (size_t)n;
        else if (!await(v, n, POLLOUT))
            break;
    }
    buf_clear(&v->out);
}

static bool read_frame(struct amqp_internal_session *v, struct amqp_frame *f)
{
    while (v->code == 0) {
        uint8_t *room = buf_reserve(&v->in, READ_SIZE);
        ssize_t n = amqp_frame_read(slice_of(v->in.data + v->taken, v->in.len - v->taken), FRAME_ANY, f);

        if (n > 0) {
            v->taken += (size_t)n;
            return true;
        }
        CHECK(n == 0);
        if (v->taken != 0) {
            buf_consume(&v->in, v->taken);
            v->taken = 0;
            continue;
        }
        n = read(v->fd, room, READ_SIZE);
        if (n > 0)
            buf_advance(&v->in, (size_t)n);
        else if (!await(v, n, POLLIN))
            fail(v, AMQP_INTERNAL_ERROR, SLICE_LIT("no answer came: the outcome is unknown"));
    }
    return false;
}

static bool read_content(struct amqp_internal_session *v)
{
    struct slice properties;
    struct amqp_frame f;
    uint16_t class;
    uint64_t size;

    buf_clear(&v->content_fields);
    buf_put_slice(&v->content_fields, v->fields);
    v->fields = buf_slice(&v->content_fields);
    if (!read_frame(v, &f))
        return false;
    CHECK(amqp_content_header_read(f.payload, &class, &size, &properties) == 0);
    buf_clear(&v->properties);
    buf_put_slice(&v->properties, properties);
    for (buf_clear(&v->body); v->body.len < size; buf_put_slice(&v->body, f.payload))
        if (!read_frame(v, &f))
            return false;
    return true;
}

/* channel.close and connection.close start with the same fields. */
static bool closed(struct amqp_internal_session *v)
{
    struct reader r = reader_of(v->fields);
    unsigned code = reader_be16(&r);
    struct slice text = reader_slice(&r, reader_u8(&r));
    const uint8_t *dash = text.len == 0 ? NULL : memmem(text.data, text.len, " - ", 3);

    return fail(v, code, dash == NULL ? text : slice_of(dash + 3, text.len - (size_t)(dash + 3 - text.data)));
}

bool amqp_internal_session_recv(struct amqp_internal_session *v)
{
    struct amqp_frame f;

    amqp_internal_session_send(v);
    if (!read_frame(v, &f))
        return false;
    CHECK(f.type == AMQP_FRAME_METHOD && f.payload.len >= 4);
    v->method = be32_get(f.payload.data);
    v->fields = slice_of(f.payload.data + 4, f.payload.len - 4);
    if (v->method == AMQP_ID_channel_close || v->method == AMQP_ID_connection_close)
        return closed(v);
    return (v->method != AMQP_ID_basic_get_ok && v->method != AMQP_ID_basic_return) || read_content(v);
}

bool amqp_internal_session_settle(struct amqp_internal_session *v)
{
    amqp_put_channel_close(&v->out, AMQP_INTERNAL_SESSION_CHANNEL,
                           &(struct amqp_channel_close){.reply_code = 200});
    return amqp_internal_session_recv(v);
}

void amqp_internal_session_end(struct amqp_internal_session *v)
{
    if (v->fd >= 0)
        close(v->fd);
    buf_fini(&v->out);
    buf_fini(&v->in);
    buf_fini(&v->content_fields);
    buf_fini(&v->properties);
    buf_fini(&v->body);
}

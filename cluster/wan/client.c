#include "cluster/wan/client.h"

#include <stdio.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "io/connect.h"
#include "io/listener.h"

enum {
    CONNECT_MS = 2000,
    RETRY_MS = 200,
    SILENCE_US = 4000000,
    WINDOW_BYTES = 32 << 20,
    RESPONSE_MIN = 16 << 10,
    RESPONSE_MAX = 4 << 20,
    BURST_US = 250000, /* of a throttled client */
};

struct pending {
    struct list node;
    struct bus_call *call;
    uint64_t id;
    size_t expected_bytes;
    struct buf frame;
};

struct wan_client {
    struct wan_client_options o;
    char *addresses; /* owned */
    char address[320];
    unsigned attempt, failures; /* consecutive failures to connect */
    uint8_t ids[32];
    struct connecting *connecting;
    struct conn *conn;
    bool established; /* the server has sent a message */
    uint64_t heard_us, heard_bytes;
    struct io_timer timer; /* while it runs, nothing is sent */
    struct list queued, sent;
    size_t window_used;
    uint64_t last_id;
};

static void pump(struct wan_client *c);

/* ---- throttle ---- */

static uint64_t rate_of(const struct wan_client *c)
{
    return c->o.throttle == NULL ? 0 : __atomic_load_n(&c->o.throttle->rate, __ATOMIC_RELAXED);
}

static size_t window_of(const struct wan_client *c)
{
    uint64_t rate = rate_of(c), burst = rate / (1000000 / BURST_US);

    return rate == 0 || burst > WINDOW_BYTES ? WINDOW_BYTES : MAX_OF((size_t)burst, (size_t)RESPONSE_MIN);
}

size_t wan_client_response_max(const struct wan_client *c)
{
    return MIN_OF(window_of(c), (size_t)RESPONSE_MAX);
}

static void charge(struct wan_client *c, size_t bytes)
{
    uint64_t rate = rate_of(c), earliest = clock_mono_us() - BURST_US, paid, next;

    if (rate == 0)
        return;
    paid = __atomic_load_n(&c->o.throttle->paid_us, __ATOMIC_RELAXED);
    do {
        next = MAX_OF(paid, earliest) + (uint64_t)bytes * 1000000 / rate;
    } while (!__atomic_compare_exchange_n(&c->o.throttle->paid_us, &paid, next, true, __ATOMIC_RELAXED,
                                          __ATOMIC_RELAXED));
}

static bool is_throttled(const struct wan_client *c)
{
    return rate_of(c) != 0 && __atomic_load_n(&c->o.throttle->paid_us, __ATOMIC_RELAXED) > clock_mono_us();
}

/* ---- ending calls ---- */

static void complete(struct pending *p, int err, struct slice payload)
{
    struct bus_call *call = p->call;

    list_remove(&p->node);
    buf_fini(&p->frame);
    mem_free(p);
    call->done(call, err, payload);
}

static void fail_all(struct list *calls, int err, const char *text)
{
    struct list failed;

    list_init(&failed);
    list_splice(&failed, calls); /* a `done` may add a call */
    while (!list_empty(&failed))
        complete(LIST_ENTRY(failed.next, struct pending, node), err, slice_str(text));
}

static unsigned address_count(const struct wan_client *c)
{
    unsigned count = 1;

    for (const char *at = c->addresses; *at != '\0'; at++)
        count += *at == ',';
    return count;
}

/* Calls that were not sent fail only after every address has failed. */
static void connection_ended(struct wan_client *c, const char *reason)
{
    bool all_failed = ++c->failures >= address_count(c);
    char text[512];

    snprintf(text, sizeof(text), "%s %s: %s", c->established ? "lost the connection to" : "cannot connect to",
             c->address, reason);
    c->conn = NULL;
    c->connecting = NULL;
    c->established = false;
    c->window_used = 0;
    c->attempt++;
    io_timer_start(c->o.worker, &c->timer, all_failed ? RETRY_MS : 1, 0);
    fail_all(&c->sent, ERR_CLOSED, text);
    if (all_failed) {
        c->failures = 0;
        fail_all(&c->queued, ERR_CLOSED, text);
    }
}

/* ---- the connection ---- */

static void take_response(struct wan_client *c, const struct wan_message *m)
{
    c->established = true;
    LIST_FOREACH (node, &c->sent) {
        struct pending *p = LIST_ENTRY(node, struct pending, node);

        if (p->id == m->id) {
            c->failures = 0;
            c->window_used -= p->expected_bytes;
            complete(p, m->err, m->payload);
            return;
        }
    }
}

static ssize_t on_input(struct conn *conn, const uint8_t *data, size_t len)
{
    struct wan_client *c = conn->session;
    struct buf scratch = {0};
    struct wan_message m;
    size_t at = 0, used = 0;
    int err = 0;

    while (at < len && (err = wan_message_get(slice_of(data + at, len - at), &scratch, &m, &used)) == 0) {
        at += used;
        charge(c, used);
        take_response(c, &m);
    }
    buf_fini(&scratch);
    if (err == ERR_MORE)
        conn_want_input(conn, used);
    else if (err != 0)
        return err;
    pump(c);
    return (ssize_t)at;
}

static int on_open(struct conn *conn)
{
    struct wan_client *c = conn->session = conn_listener_arg(conn);

    c->connecting = NULL;
    c->conn = conn;
    c->heard_us = worker_now_us(conn->worker);
    c->heard_bytes = 0;
    return 0;
}

static void on_tick(struct conn *conn, uint64_t now_us)
{
    struct wan_client *c = conn->session;

    if (c == NULL)
        return;
    if (conn->bytes_in != c->heard_bytes) {
        c->heard_bytes = conn->bytes_in;
        c->heard_us = now_us;
    } else if (now_us > c->heard_us + SILENCE_US) {
        conn_abort(conn, ERR_TIMEOUT);
    }
}

static void on_closed(struct conn *conn, int reason)
{
    const char *hint = "the TLS handshake failed; is this its cluster.link_listen port, and is "
                       "cluster.link_secret the same?";

    if (conn->session != NULL)
        connection_ended(conn->session, reason == ERR_AUTH ? hint : err_text(reason));
}

static void on_connect_failed(void *client, int sys_errno)
{
    connection_ended(client, strerror(sys_errno));
}

static void connect_to_next(struct wan_client *c)
{
    static const struct conn_ops ops = {.protocol = CONN_BUS,
                                        .name = "link",
                                        .open = on_open,
                                        .input = on_input,
                                        .tick = on_tick,
                                        .closed = on_closed,
                                        .input_max = WAN_FRAME_MAX};
    struct slice rest = slice_str(c->addresses), address = slice_cut(&rest, ',');

    for (unsigned i = c->attempt % address_count(c); i > 0; i--)
        address = slice_cut(&rest, ',');
    snprintf(c->address, sizeof(c->address), "%.*s", (int)address.len, (const char *)address.data);
    c->connecting =
        conn_connect(c->o.worker, &(struct connect_options){.address = c->address,
                                                            .rotation = c->attempt / address_count(c),
                                                            .timeout_ms = CONNECT_MS,
                                                            .ops = &ops,
                                                            .arg = c,
                                                            .tls = c->o.tls,
                                                            .failed = on_connect_failed});
}

static void pump(struct wan_client *c)
{
    if (list_empty(&c->queued) || io_timer_active(&c->timer) || c->connecting != NULL)
        return;
    if (c->conn == NULL) {
        connect_to_next(c);
        return;
    }
    if (is_throttled(c)) {
        io_timer_start(c->o.worker, &c->timer, 10, 0);
        return;
    }
    while (c->established && !list_empty(&c->queued) && c->window_used < window_of(c)) {
        struct pending *p = LIST_ENTRY(list_pop_front(&c->queued), struct pending, node);

        conn_write(c->conn, p->frame.data, p->frame.len);
        c->window_used += p->expected_bytes;
        list_push_back(&c->sent, &p->node);
    }
}

static void on_timer(struct worker *w, struct io_timer *t)
{
    (void)w;
    pump(CONTAINER_OF(t, struct wan_client, timer));
}

/* ---- the client ---- */

void wan_call(struct wan_client *c, enum wan_type type, struct slice payload, size_t expected_bytes,
              struct bus_call *call)
{
    struct pending *p = mem_alloc(sizeof(*p));
    struct buf request = {0};

    *p = (struct pending){.call = call, .id = ++c->last_id, .expected_bytes = expected_bytes};
    buf_put(&request, c->ids, sizeof(c->ids));
    buf_put_slice(&request, payload);
    wan_message_put(&p->frame,
                    &(struct wan_message){.type = type, .id = p->id, .payload = buf_slice(&request)});
    buf_fini(&request);
    list_push_back(&c->queued, &p->node);
    pump(c);
}

void wan_client_set_peer(struct wan_client *c, const char *addresses, const uint8_t own_id[16],
                         const uint8_t peer_id[16])
{
    if (c->conn != NULL && memcmp(c->ids + 16, peer_id, 16) != 0)
        conn_abort(c->conn, ERR_CANCELLED);
    mem_free(c->addresses);
    c->addresses = mem_strdup(addresses);
    memcpy(c->ids, own_id, 16);
    memcpy(c->ids + 16, peer_id, 16);
}

struct wan_client *wan_client_new(const struct wan_client_options *options)
{
    struct wan_client *c = mem_zalloc(sizeof(*c));

    c->o = *options;
    c->attempt = options->first_address;
    list_init(&c->queued);
    list_init(&c->sent);
    io_timer_init(&c->timer, on_timer);
    return c;
}

void wan_client_free(struct wan_client *c)
{
    if (c == NULL)
        return;
    fail_all(&c->sent, ERR_CANCELLED, "");
    fail_all(&c->queued, ERR_CANCELLED, "");
    CHECK(list_empty(&c->sent) && list_empty(&c->queued));
    conn_connect_cancel(c->connecting);
    if (c->conn != NULL) {
        c->conn->session = NULL;
        conn_abort(c->conn, ERR_CANCELLED);
    }
    io_timer_stop(c->o.worker, &c->timer);
    mem_free(c->addresses);
    mem_free(c);
}

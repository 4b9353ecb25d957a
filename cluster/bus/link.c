/* A link: one connection's place.
 *
 *   dialled    IDLE -> CONNECT -> HELLO -> PROOF -> UP -> IDLE -> ... until its peer is removed (GONE)
 *   accepted   HELLO -> (moves to the data worker if the hello names that channel) -> PROOF -> UP -> GONE
 *   tunnel     HELLO -> PROOF -> GONE; the tunnel handler takes the socket (client_tunnel.h)
 *   loopback   UP; frames go from the outbox straight into dispatch
 *
 * The dialler says hello first and proves first: whoever merely connects to us learns no proof that he could guess the secret from. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/address.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/bus/private.h"
#include "cluster/bus/tunnel_header.h"
#include "io/loop_watch.h"
#include "io/periodic.h"
#include "io/resolver.h"

static const struct conn_ops dial_ops[BUS_CHANNELS];
static const struct conn_ops moved_ops;

static void timer_fired(struct worker *w, struct io_timer *t);

/* ---- life ---- */

struct link *link_new(struct bus *b, unsigned slot)
{
    struct link *l = mem_zalloc(sizeof(*l));

    MAGIC_INIT(l, LINK_MAGIC);
    atomic_store(&l->refs, 1);
    l->bus = b;
    l->channel = slot == BUS_CONTROL ? BUS_CONTROL : BUS_DATA;
    l->slot = slot;
    l->additional = slot > BUS_DATA;
    l->worker = b->workers[slot];
    mutex_init(&l->lock);
    list_init(&l->ready);
    list_init(&l->bulk_new);
    list_init(&l->requests);
    list_init(&l->requests_free);
    l->pump.deliver = link_pump;
    l->who.address = l->who_address;
    io_timer_init(&l->timer, timer_fired);
    mutex_lock(&b->lock);
    list_push_back(&b->all_links, &l->all);
    mutex_unlock(&b->lock);
    return l;
}

struct link *link_ref(struct link *l)
{
    atomic_fetch_add_explicit(&l->refs, 1, memory_order_relaxed);
    return l;
}

void link_unref(struct link *l)
{
    struct list *n;

    MAGIC_CHECK(l, LINK_MAGIC);
    if (atomic_fetch_sub_explicit(&l->refs, 1, memory_order_acq_rel) != 1)
        return;
    CHECK(l->conn == NULL && l->connecting == NULL && !list_linked(&l->node) && list_empty(&l->requests));
    mutex_lock(&l->bus->lock);
    list_remove(&l->all); /* before anything of it ends: bus_links looks at those in the list */
    mutex_unlock(&l->bus->lock);
    while ((n = list_pop_front(&l->requests_free)) != NULL)
        mem_free(LIST_ENTRY(n, struct bus_request, node));
    buf_fini(&l->out);
    buf_fini(&l->spare);
    buf_fini(&l->my_hello);
    buf_fini(&l->their_hello);
    mutex_fini(&l->lock);
    MAGIC_FINI(l, LINK_MAGIC);
    mem_free(l);
}

static uint32_t silence_max_ms(const struct link *l)
{
    uint32_t beat = MAX_OF(l->bus->options.heartbeat_ms, MIN_OF(l->theirs.heartbeat_ms, 60000u));

    return beat * (l->channel == BUS_CONTROL ? CONTROL_SILENT : DATA_SILENT);
}

/* A control connection also checks for the pong between two pings. */
static uint32_t timer_period_ms(const struct link *l)
{
    return MAX_OF(l->bus->options.heartbeat_ms / (l->channel == BUS_CONTROL ? 2 : 1), 1u);
}

/* Why it went, of a connection's closing reason. */
static enum bus_down down_of(int reason)
{
    return reason == ERR_TIMEOUT ? BUS_DOWN_TIMEOUT : BUS_DOWN_CLOSED;
}

static void dial_later(struct link *l, enum bus_down why)
{
    bool at_once = l->was_up || l->falls_back || l->retry.failures == 0; /* those after it wait */
    uint32_t delay;

    if (l->was_up)
        backoff_reset(&l->retry);
    delay = backoff_next_ms(&l->retry, BACKOFF_FIRST_MS, BACKOFF_MAX_MS);
    if (l->resting)
        delay += BACKOFF_IDLE_MS;
    else if (why == BUS_DOWN_REJECTED)
        delay += BACKOFF_REFUSED_MS;
    else if (at_once)
        delay = 0;
    io_timer_start(l->worker, &l->timer, delay, 0);
}

static void stop_connection(struct link *l, enum bus_down why)
{
    struct conn *c = l->conn;

    mutex_lock(&l->lock);
    l->up = false;
    mutex_unlock(&l->lock);
    if (l->connecting != NULL)
        conn_connect_cancel(l->connecting);
    l->connecting = NULL;
    if (c != NULL) {
        l->conn = NULL;
        c->session = NULL;
        if (why == BUS_DOWN_REJECTED)
            conn_close_soon(c, ERR_CLOSED); /* it is to read why */
        else
            conn_abort(c, ERR_CLOSED);
    }
    io_timer_stop(l->worker, &l->timer);
    flow_reset(l);
    calls_fail_link(l->bus, l, l->bus->closing ? ERR_CANCELLED : ERR_CLOSED);
}

static void leave(struct link *l)
{
    l->state = LINK_GONE;
    list_remove(&l->node);
    link_unref(l);
}

/* Its connection is of no use any more. */
static void link_end(struct link *l, enum bus_down why, const char *reason)
{
    CHECK(!l->loopback);
    if (l->state == LINK_IDLE || l->state == LINK_GONE)
        return;
    l->was_up = l->state == LINK_UP;
    stop_connection(l, why);
    if (!l->dialled) {
        leave(l);
        return;
    }
    l->state = LINK_IDLE;
    l->rotation += !l->was_up && !l->falls_back && !(l->other_secret && why == BUS_DOWN_CLOSED);
    if (l->was_up)
        atomic_fetch_add_explicit(&l->reconnects, 1, memory_order_relaxed);
    dial_later(l, why);
    peer_tell(l, EVENT_DOWN, why, reason);
}

void link_remove(struct link *l)
{
    if (l->state == LINK_GONE)
        return;
    stop_connection(l, BUS_DOWN_CLOSED);
    leave(l);
}

void link_rest(struct link *l)
{
    l->resting = true;
    if (l->state != LINK_IDLE && l->state != LINK_GONE)
        link_end(l, BUS_DOWN_CLOSED, "");
    else if (l->state == LINK_IDLE)
        dial_later(l, BUS_DOWN_CLOSED);
}

/* ---- refusing ---- */

static void say_refused(const struct link *l, const char *who, const char *reason, bool by_peer)
{
    if (l->dialled)
        return; /* the peer's own record tells once, peer.c */
    if (by_peer)
        DIAG_EVERY(DIAG_WARN, "a peer refused this node's connection", "peer=%s reason=\"%s\"", who, reason);
    else
        DIAG_EVERY(DIAG_WARN, "refused a node", "peer=%s reason=\"%s\"", who, reason);
}

/* A node that registers during a handshake has sent its previous epoch, and looks like an old copy of itself. The long backoff
 * would make a new leader stop waiting for the records that only this node has. True: the link reconnects at once. */
static bool retry_outdated_hello(struct link *l, unsigned code)
{
    if (code != REFUSAL_OLD || !l->dialled || l->state == LINK_UP || l->hello_retried)
        return false;
    l->hello_retried = true;
    backoff_reset(&l->retry);
    link_end(l, BUS_DOWN_CLOSED, "");
    return true;
}

static void refuse(struct link *l, enum bus_refusal code)
{
    uint8_t text[1] = {(uint8_t)code};
    char who[128] = "?";

    if (retry_outdated_hello(l, code))
        return;
    conn_peer_text(l->conn, who, sizeof(who));
    if (code != REFUSAL_OURSELVES)
        say_refused(l, who, refusal_text(code), false);
    /* A stranger who does not even speak the protocol gets no answer to amplify. */
    if (code != REFUSAL_MALFORMED)
        frame_put(conn_out(l->conn), FRAME_REFUSED, 0, 0, slice_of(text, sizeof(text)));
    link_end(l, BUS_DOWN_REJECTED, refusal_text(code));
}

/* While the secret is being changed there are two. Who dials tries one and, refused, the other; who answers takes either and proves the same. */
static bool has_former_secret(struct bus *b)
{
    bool has;

    mutex_lock(&b->lock);
    has = b->former_secret[0] != '\0';
    mutex_unlock(&b->lock);
    return has;
}

/* A reason is shown beside the peer's name, where REFUSAL_OLD's own text would have a sound node removed. */
#define OWN_DISK_IS_OLD "this node's disk is older than the cluster's record of it (an old copy?): run gomsgctl cluster remove for it on another node, then start it with an empty data directory"

static void take_refusal(struct link *l, struct slice payload)
{
    unsigned code = payload.len >= 1 ? payload.data[0] : 0;
    const char *text = code == REFUSAL_OLD ? OWN_DISK_IS_OLD : refusal_text(code);
    char who[128] = "?";

    if (retry_outdated_hello(l, code))
        return;
    if (code == REFUSAL_SECRET && l->dialled && has_former_secret(l->bus)) {
        l->former_secret = !l->former_secret;
        if (!l->other_secret) {
            l->other_secret = true;
            link_end(l, BUS_DOWN_CLOSED, "");
            return;
        }
    }
    conn_peer_text(l->conn, who, sizeof(who));
    if (code != REFUSAL_OURSELVES)
        say_refused(l, who, text, true);
    link_end(l, BUS_DOWN_REJECTED, text);
}

/* ---- the handshake ---- */

static void build_hello(struct link *l)
{
    bus_identity(l->bus, l->channel, &l->mine);
    if (l->dialled && l->additional) {
        l->mine.version = HELLO_SHARD_VERSION;
        l->mine.shard_position = (uint8_t)(((l->slot - BUS_DATA) * SHARD_POSITIONS + SHARD_POSITIONS / 2) / bus_shard_count(l->bus));
    }
    rand_secure(l->mine.nonce, sizeof(l->mine.nonce));
    buf_clear(&l->my_hello);
    hello_put(&l->my_hello, &l->mine);
}

static void say_hello(struct link *l)
{
    frame_put(conn_out(l->conn), FRAME_HELLO, 0, 0, buf_slice(&l->my_hello));
}

static void make_proof(struct link *l, bool of_acceptor, uint8_t ret[PROOF_SIZE])
{
    struct bus *b = l->bus;
    bool has_key = l->dialled && (l->method == BUS_BY_SECRET || l->method == BUS_BY_FORMER_SECRET);
    bool former = has_key ? l->method == BUS_BY_FORMER_SECRET : l->former_secret;

    mutex_lock(&b->lock);
    hello_proof(former && b->former_secret[0] != '\0' ? b->former_secret : b->secret, of_acceptor, buf_slice(l->dialled ? &l->my_hello : &l->their_hello),
                buf_slice(l->dialled ? &l->their_hello : &l->my_hello), ret);
    mutex_unlock(&b->lock);
}

static void say_proof(struct link *l)
{
    uint8_t proof[PROOF_SIZE];

    make_proof(l, !l->dialled, proof);
    frame_put(conn_out(l->conn), FRAME_PROOF, 0, 0, slice_of(proof, sizeof(proof)));
}

static bool proof_is_right(struct link *l, struct slice theirs)
{
    uint8_t proof[PROOF_SIZE];

    make_proof(l, l->dialled, proof);
    if (!proof_equal(proof, theirs) && !l->dialled && has_former_secret(l->bus)) {
        l->former_secret = true;
        make_proof(l, false, proof);
    }
    return proof_equal(proof, theirs);
}

/* Two processes with one identity would vote twice: whoever is here already stays. One that died has closed its connections, or they are silent and end soon. */
static bool is_copy(const struct link *l)
{
    LIST_FOREACH (n, &l->bus->links[l->slot]) {
        const struct link *o = LIST_ENTRY(n, struct link, node);

        if (o != l && o->state == LINK_UP && !o->loopback && memcmp(o->theirs.uuid, l->theirs.uuid, sizeof(o->theirs.uuid)) == 0 && o->theirs.process != l->theirs.process)
            return true;
    }
    return false;
}

/* A peer's level_min is the level that it has seen its cluster reach; 1: none. Once this node has seen a level that it supports, such a peer only lags. */
static bool is_of_older_cluster(const struct link *l)
{
    return !__atomic_load_n(&l->bus->knows_level, __ATOMIC_RELAXED) && l->theirs.level_min > 1 && l->theirs.level_min < l->mine.level_min;
}

static enum bus_refusal judge(struct link *l)
{
    enum bus_refusal code = hello_judge(&l->mine, &l->theirs);

    if (code == REFUSAL_NONE && is_of_older_cluster(l))
        code = REFUSAL_LEVEL;
    if (code == REFUSAL_NONE && l->state != LINK_UP && !conn_is_tls(l->conn) && encryption_is_required(l->bus, &l->theirs))
        code = REFUSAL_SECRET; /* with the same secret, the TLS handshake would have succeeded */
    if (code == REFUSAL_NONE && peers_id_taken(l->bus, &l->theirs))
        code = REFUSAL_DISK;
    if (code == REFUSAL_NONE && peers_knows_newer(l->bus, &l->theirs))
        code = REFUSAL_OLD;
    if (code == REFUSAL_NONE && is_copy(l))
        code = REFUSAL_COPY;
    return code;
}

/* Of one who does not say where it can be dialled: where it called from, with our port. */
static void guess_address(struct link *l)
{
    char *colon;

    conn_peer_text(l->conn, l->who_address, sizeof(l->who_address));
    colon = strrchr(l->who_address, ':');
    if (colon != NULL)
        snprintf(colon, sizeof(l->who_address) - (size_t)(colon - l->who_address), ":%u", l->bus->port);
}

/* Ends a dialled link that reached another node than its target. The handshake completes first, so that the
 * other node learns where this one is. */
static bool end_if_wrong_node(struct link *l)
{
    static const uint8_t any[16];

    mutex_lock(&l->lock);
    l->displaced = memcmp(l->expected_uuid, any, sizeof(any)) != 0 && memcmp(l->expected_uuid, l->theirs.uuid, sizeof(any)) != 0;
    mutex_unlock(&l->lock);
    if (l->displaced)
        link_end(l, BUS_DOWN_UNREACHABLE, WRONG_NODE_TEXT);
    return l->displaced;
}

static void go_up(struct link *l)
{
    l->state = LINK_UP;
    l->who.node_id = l->theirs.node_id;
    l->who.node_epoch = l->theirs.node_epoch;
    memcpy(l->who.uuid, l->theirs.uuid, sizeof(l->who.uuid));
    if (l->theirs.address[0] != '\0')
        snprintf(l->who_address, sizeof(l->who_address), "%s", l->theirs.address);
    else if (l->dialled)
        snprintf(l->who_address, sizeof(l->who_address), "%s", l->dial_address);
    else
        guess_address(l);
    backoff_reset(&l->retry);
    l->other_secret = l->hello_retried = false;
    l->hangups = 0;
    l->beat_us = worker_now_us(l->worker);
    l->half_beat = l->pinged = l->silent = false;
    l->doubts = 0;
    mutex_lock(&l->lock);
    l->up = true;
    l->up_method = !conn_is_tls(l->conn) ? BUS_PLAINTEXT : conn_peer_has_certificate(l->conn) ? BUS_BY_CERTIFICATE : BUS_BY_SECRET;
    conn_peer_text(l->conn, l->reached, sizeof(l->reached));
    memcpy(l->reached_as, l->dialled_as, sizeof(l->reached_as));
    l->up_node = l->theirs.node_id;
    l->up_wall_ms = clock_wall_ms();
    mutex_unlock(&l->lock);
    io_periodic_start(l->worker, &l->timer, timer_period_ms(l));
    peer_tell(l, l->dialled ? EVENT_UP : EVENT_CALLED, BUS_DOWN_CLOSED, "");
}

/* The hello named the data channel: the socket changes hands. Nothing but the hello can have been read, as the peer waits for ours. */
struct move {
    struct mail mail;
    struct link *link;
    struct conn_socket socket;
};

static void arrive(struct worker *w, struct mail *m)
{
    struct move *v = CONTAINER_OF(m, struct move, mail);
    struct link *l = v->link;
    struct conn_socket socket = v->socket;

    mem_free(v);
    if (l->bus->closing) {
        conn_socket_close(socket);
        l->state = LINK_GONE;
        link_unref(l);
        return;
    }
    link_ref(l);
    list_push_back(&l->bus->links[l->slot], &l->node);
    if (conn_adopt_socket(w, socket, &moved_ops, l) < 0 && l->state != LINK_GONE)
        leave(l); /* the worker stops: nobody would look after it */
    link_unref(l);
}

static void move_to_data(struct link *l)
{
    struct conn *c = l->conn;
    struct move *v;
    struct conn_socket socket = conn_take_socket(c);

    io_timer_stop(l->worker, &l->timer);
    io_timer_init(&l->timer, timer_fired);
    list_remove(&l->node);
    l->conn = NULL;
    c->session = NULL;
    l->channel = BUS_DATA;
    l->slot = BUS_DATA + l->theirs.shard_position * bus_shard_count(l->bus) / SHARD_POSITIONS;
    l->additional = l->theirs.shard_position != 0;
    l->worker = l->bus->workers[l->slot];
    v = mem_alloc(sizeof(*v));
    *v = (struct move){{.deliver = arrive}, l, socket};
    worker_post(l->worker, &v->mail);
}

static void answer_hello(struct link *l)
{
    enum bus_refusal code;

    build_hello(l);
    code = judge(l);
    if (code != REFUSAL_NONE) {
        refuse(l, code);
        return;
    }
    say_hello(l);
    l->state = LINK_PROOF;
}

/* 0, or <0: end the connection without an answer. */
static int take_hello(struct link *l, const struct frame *f, bool last)
{
    enum bus_refusal code;

    l->is_tunnel = f->type == FRAME_TUNNEL && !l->dialled && l->bus->tunnel_handler != NULL;
    if ((f->type != FRAME_HELLO && !l->is_tunnel) || f->flags != 0 || f->id != 0 || !last || hello_get(f->payload, &l->theirs) < 0)
        return ERR_MALFORMED;
    buf_clear(&l->their_hello);
    buf_put_slice(&l->their_hello, f->payload);
    if (!l->dialled) {
        if (l->theirs.channel == BUS_DATA && !l->is_tunnel)
            move_to_data(l);
        else
            answer_hello(l);
        return 0;
    }
    code = judge(l);
    if (code != REFUSAL_NONE) {
        refuse(l, code);
        return 0;
    }
    say_proof(l);
    l->state = LINK_PROOF;
    return 0;
}

/* Only links that are up hear of changes: those since the hellos are made up for. */
static void catch_up(struct link *l)
{
    struct hello now;

    bus_identity(l->bus, l->channel, &now);
    if (now.node_id != l->mine.node_id || now.node_epoch != l->mine.node_epoch ||
        memcmp(now.cluster_id, l->mine.cluster_id, sizeof(now.cluster_id)) != 0)
        link_say_identity(l);
    link_judge_again(l);
}

static int take_proof(struct link *l, const struct frame *f)
{
    if (f->type != FRAME_PROOF || f->flags != 0 || f->id != 0 || f->payload.len != PROOF_SIZE)
        return ERR_MALFORMED;
    if (!proof_is_right(l, f->payload)) {
        refuse(l, REFUSAL_SECRET);
        return 0;
    }
    if (!l->dialled)
        say_proof(l);
    if (end_if_wrong_node(l))
        return 0;
    go_up(l);
    catch_up(l);
    return 0;
}

static void hand_over_tunnel(struct link *l, const struct conn_origin *origin)
{
    struct conn *c = l->conn;
    struct buf greeting = {0};
    uint8_t proof[PROOF_SIZE];

    make_proof(l, true, proof);
    frame_put(&greeting, FRAME_PROOF, 0, 0, slice_of(proof, sizeof(proof)));
    l->conn = NULL;
    c->session = NULL;
    l->bus->tunnel_handler(l->bus->tunnel_arg, conn_take_socket(c), origin, buf_slice(&greeting));
    buf_fini(&greeting);
    io_timer_stop(l->worker, &l->timer);
    leave(l);
}

static int take_tunnel_proof(struct link *l, const struct frame *f, bool last)
{
    struct conn_origin origin;
    struct slice header;

    if (f->type != FRAME_PROOF || f->flags != 0 || f->id != 0 || f->payload.len <= PROOF_SIZE || !last)
        return ERR_MALFORMED;
    header = slice_of(f->payload.data + PROOF_SIZE, f->payload.len - PROOF_SIZE);
    buf_put_slice(&l->their_hello, header);
    if (!proof_is_right(l, slice_of(f->payload.data, PROOF_SIZE))) {
        refuse(l, REFUSAL_SECRET);
    } else if (!peers_is_member(l->bus, &l->theirs)) {
        refuse(l, REFUSAL_CLUSTER);
    } else if (tunnel_header_get(header, &origin) == 0) {
        origin.node_id = l->theirs.node_id;
        hand_over_tunnel(l, &origin);
    } else {
        return ERR_MALFORMED;
    }
    return 0;
}

static int take_handshake(struct link *l, const struct frame *f, bool last)
{
    if (f->type == FRAME_REFUSED) {
        take_refusal(l, f->payload);
        return 0;
    }
    if (l->is_tunnel)
        return take_tunnel_proof(l, f, last);
    return l->state == LINK_HELLO ? take_hello(l, f, last) : take_proof(l, f);
}

/* ---- the connection's callbacks ---- */

static int open_accepted(struct conn *c)
{
    struct bus *b = conn_listener_arg(c);
    struct link *l;

    MAGIC_CHECK(b, BUS_MAGIC);
    if (b->closing)
        return ERR_CLOSED;
    l = link_new(b, BUS_CONTROL);
    l->state = LINK_HELLO;
    l->conn = c;
    c->session = l;
    list_push_back(&b->links[BUS_CONTROL], &l->node);
    io_timer_start(l->worker, &l->timer, HANDSHAKE_MS, 0);
    return 0;
}

static int open_moved(struct conn *c)
{
    struct link *l = conn_listener_arg(c);

    MAGIC_CHECK(l, LINK_MAGIC);
    l->conn = c;
    c->session = l;
    io_timer_start(l->worker, &l->timer, HANDSHAKE_MS, 0);
    answer_hello(l);
    return 0;
}

static int open_dialled(struct conn *c)
{
    struct link *l = conn_listener_arg(c);

    MAGIC_CHECK(l, LINK_MAGIC);
    l->connecting = NULL;
    l->conn = c;
    l->state = LINK_HELLO;
    c->session = l;
    io_timer_start(l->worker, &l->timer, HANDSHAKE_MS, 0);
    build_hello(l);
    say_hello(l);
    return 0;
}

static int take_frame(struct link *l, struct frame *f, bool last)
{
    int err = 0;

    if (l->state != LINK_UP)
        return take_handshake(l, f, last);
    if (f->type == FRAME_REFUSED) { /* it learned meanwhile who we are, or who we should be */
        take_refusal(l, f->payload);
        return 0;
    }
    atomic_fetch_add_explicit(&l->frames_in, 1, memory_order_relaxed);
    if ((f->flags & FRAME_LZ4) != 0)
        err = l->channel == BUS_DATA ? flow_unpack(l->bus, l->slot, f) : ERR_MALFORMED;
    if (err == 0 && !link_dispatch(l, f))
        err = ERR_MALFORMED;
    return err;
}

static void bad_input(struct link *l, int err)
{
    char who[128] = "?";

    conn_peer_text(l->conn, who, sizeof(who));
    if (l->state == LINK_UP) {
        DIAG_EVERY(DIAG_ERROR, "cluster connection closed: invalid frame", "peer=%s node=%u error=%s", who, l->who.node_id, err_name(err));
        link_end(l, BUS_DOWN_CLOSED, "");
    } else {
        refuse(l, REFUSAL_MALFORMED);
    }
}

static ssize_t input(struct conn *c, const uint8_t *data, size_t len)
{
    struct link *l = c->session;
    size_t pos = 0;

    if (l == NULL)
        return (ssize_t)len;
    MAGIC_CHECK(l, LINK_MAGIC);
    link_ref(l);
    /* Asked of the connection: a link that has left it may belong to another worker. */
    while (c->session == l && pos < len) {
        size_t used = 0, max = l->state != LINK_UP ? (size_t)HELLO_FRAME_MAX : l->channel == BUS_CONTROL ? (size_t)CONTROL_FRAME_MAX : (size_t)DATA_FRAME_MAX;
        struct frame f;
        int err = frame_decode(data + pos, len - pos, max, &f, &used);

        if (err == ERR_MORE) {
            conn_want_input(c, used);
            break;
        }
        if (err == 0) {
            pos += used;
            err = take_frame(l, &f, pos == len);
        }
        if (err < 0 && c->session == l)
            bad_input(l, err);
    }
    atomic_fetch_add_explicit(&l->bytes_in, pos, memory_order_relaxed);
    link_unref(l);
    return (ssize_t)pos;
}

static void writable(struct conn *c)
{
    struct link *l = c->session;

    if (l != NULL)
        flow_continue(l);
}

/* This node dialled with TLS, and no hello came. A node of an older build closes the connection without an alert. So does a process that is ending, whose
 * "connection refused" must be seen at once (rule 20, leases). One such close is therefore no refusal. */
static void tls_handshake_failed(struct link *l, const char *failure, int reason)
{
    enum { HANGUPS_MAX = 3 };
    enum bus_encryption next = encryption_to_dial(l->bus, l->method + 1);
    char text[200];

    if (l->method != BUS_BY_CERTIFICATE && failure != NULL)
        snprintf(text, sizeof(text), "%s, and so must cluster.tls (TLS: %s)", refusal_text(REFUSAL_SECRET), failure);
    else
        snprintf(text, sizeof(text), "TLS: %s; is cluster.tls off there?", failure != NULL ? failure : "it disconnects during the handshake");
    if (next != BUS_ENCRYPTIONS) {
        if (failure != NULL && l->method == BUS_BY_CERTIFICATE)
            DIAG_EVERY(DIAG_WARN, "connecting to a node without certificates", "address=%s reason=\"%s\"", l->dialled_to, text);
        l->method = next;
        l->falls_back = true;
    } else if (failure != NULL || l->hangups == HANGUPS_MAX) {
        link_end(l, BUS_DOWN_REJECTED, text);
        return;
    } else {
        l->hangups++;
    }
    link_end(l, down_of(reason), "");
}

static void closed(struct conn *c, int reason)
{
    struct link *l = c->session;

    if (l == NULL)
        return;
    c->session = NULL;
    l->conn = NULL;
    if (l->dialled && l->state == LINK_HELLO && conn_is_tls(c))
        tls_handshake_failed(l, conn_tls_failure(c), reason);
    else
        link_end(l, down_of(reason), "");
}

#define LINK_OPS(opener, name_, max)                                                                                                                     \
    {                                                                                                                                                    \
        .protocol = CONN_BUS, .name = name_, .open = opener, .input = input, .writable = writable, .closed = closed, .input_max = max,                   \
        .output_soft_max = OUTPUT_SOFT_MAX, .output_hard_max = HELD_MAX                                                                                  \
    }
const struct conn_ops link_accept_ops = LINK_OPS(open_accepted, "bus", CONTROL_FRAME_MAX);
static const struct conn_ops moved_ops = LINK_OPS(open_moved, "bus-data", DATA_FRAME_MAX);
static const struct conn_ops dial_ops[BUS_CHANNELS] = {LINK_OPS(open_dialled, "bus", CONTROL_FRAME_MAX), LINK_OPS(open_dialled, "bus-data", DATA_FRAME_MAX)};

/* ---- dialling, heartbeats ---- */

/* "Connection refused" shows that a process has ended only at the IP address where it ran. A name may be stale. */
static bool dialled_last_known_ip(const struct link *l)
{
    struct address dialled, reached;
    struct resolved r;

    if (l->displaced || address_parse(l->dialled_to, &dialled) < 0)
        return false;
    if (address_parse(l->reached, &reached) < 0)
        return !address_host_is_name(dialled.host);
    return dialled.port == reached.port && resolver_lookup(dialled.host, &r) == 0 && resolved_contains(&r, reached.host);
}

static void dial_failed(void *arg, int sys_errno)
{
    struct link *l = arg;

    MAGIC_CHECK(l, LINK_MAGIC);
    l->connecting = NULL;
    l->hangups = 0;
    if (sys_errno == ECONNREFUSED && !dialled_last_known_ip(l))
        sys_errno = EHOSTUNREACH;
    link_end(l, sys_errno == ECONNREFUSED ? BUS_DOWN_REFUSED : sys_errno == ETIMEDOUT ? BUS_DOWN_TIMEOUT : BUS_DOWN_UNREACHABLE, "");
}

void link_dial(struct link *l)
{
    char address[sizeof(l->dial_address)];
    struct connect_options o = {.address = address,
                                .tls_address = l->dialled_as,
                                .rotation = l->rotation,
                                .timeout_ms = CONNECT_MS,
                                .user_timeout_ms = l->channel == BUS_CONTROL ? CONTROL_USER_TIMEOUT_MS : DATA_USER_TIMEOUT_MS,
                                .ops = &dial_ops[l->channel],
                                .arg = l,
                                .failed = dial_failed};

    CHECK(l->state == LINK_IDLE && l->dialled);
    mutex_lock(&l->lock);
    memcpy(address, l->dial_address, sizeof(address));
    memcpy(l->dialled_as, l->dial_seed[0] != '\0' ? l->dial_seed : address, sizeof(l->dialled_as));
    mutex_unlock(&l->lock);
    memcpy(l->dialled_to, address, sizeof(l->dialled_to));
    l->state = LINK_CONNECT;
    if (!l->falls_back)
        l->method = encryption_to_dial(l->bus, BUS_BY_CERTIFICATE);
    l->falls_back = false;
    o.tls = encryption_tls(l->bus, l->method);
    l->connecting = conn_connect(l->worker, &o);
}

/* A worker that was late itself (a stopped process) reads before it judges. */
static bool peer_is_silent(const struct link *l, uint64_t now)
{
    return now - l->conn->last_input_us > silence_max_ms(l) * 1000ull;
}

#define DOUBT_BEATS 2

/* Between two beats: an answer to the last ping would have come long ago. */
static void look_for_pong(struct link *l)
{
    if (!l->pinged || l->silent)
        return;
    l->silent = true;
    peer_tell(l, EVENT_SILENT, BUS_DOWN_CLOSED, "");
}

static void beat(struct link *l)
{
    uint64_t now = worker_now_us(l->worker);
    bool late = now - l->beat_us > l->bus->options.heartbeat_ms * 1500ull;
    uint8_t text[8];

    l->beat_us = now;
    if (!late && peer_is_silent(l, now)) {
        link_end(l, BUS_DOWN_TIMEOUT, "");
        return;
    }
    if (l->doubts > 0 && --l->doubts == 0 && peers_knows_newer(l->bus, &l->theirs)) {
        refuse(l, REFUSAL_OLD);
        return;
    }
    if (!l->dialled)
        return;
    l->pinged = true;
    be64_put(text, clock_mono_us());
    frame_put(conn_out(l->conn), l->channel == BUS_CONTROL ? BUS_PING : BUS_DATA_PING, 0, 0, slice_of(text, sizeof(text)));
}

static void timer_fired(struct worker *w, struct io_timer *t)
{
    struct link *l = CONTAINER_OF(t, struct link, timer);

    (void)w;
    switch (l->state) {
    case LINK_IDLE:
        link_dial(l);
        break;
    case LINK_HELLO:
    case LINK_PROOF:
        link_end(l, BUS_DOWN_TIMEOUT, "");
        break;
    case LINK_UP:
        l->half_beat = l->channel == BUS_CONTROL && !l->half_beat;
        if (l->half_beat)
            look_for_pong(l);
        else
            beat(l);
        break;
    case LINK_CONNECT:
    case LINK_GONE:
        break;
    }
}

/* ---- what arrives on a link that is up ---- */

void link_say_identity(struct link *l)
{
    struct buf text = {0};

    if (l->state != LINK_UP || l->loopback)
        return;
    bus_identity(l->bus, l->channel, &l->mine);
    hello_put(&text, &l->mine);
    frame_put(conn_out(l->conn), l->channel == BUS_CONTROL ? BUS_IDENTITY : BUS_DATA_IDENTITY, 0, 0, buf_slice(&text));
    buf_fini(&text);
}

void link_judge_again(struct link *l)
{
    if (l->state == LINK_UP && end_if_wrong_node(l))
        return;
    /* A node that has just registered says its new epoch on each connection itself, but the topology may be here first. */
    if (l->state == LINK_UP && !l->loopback && l->doubts == 0 && peers_knows_newer(l->bus, &l->theirs))
        l->doubts = DOUBT_BEATS;
}

/* The peer learned its id, or belongs to a cluster now. */
static bool take_identity(struct link *l, struct slice payload)
{
    enum bus_refusal code;

    if (hello_get(payload, &l->theirs) < 0)
        return false;
    bus_identity(l->bus, l->channel, &l->mine);
    code = judge(l);
    if (code != REFUSAL_NONE) {
        refuse(l, code);
        return true;
    }
    l->who.node_id = l->theirs.node_id;
    l->who.node_epoch = l->theirs.node_epoch;
    mutex_lock(&l->lock);
    l->up_node = l->theirs.node_id;
    mutex_unlock(&l->lock);
    if (l->dialled)
        peer_tell(l, EVENT_IDENTITY, BUS_DOWN_CLOSED, "");
    return true;
}

static bool take_ping(struct link *l, const struct frame *f, enum bus_type answer)
{
    if (f->payload.len != 8 || f->flags != 0 || l->dialled)
        return false;
    if (!conn_output_full(l->conn)) /* pongs pass by the outbox and its bound; whoever reads hears from us anyway */
        frame_put(conn_out(l->conn), (uint16_t)answer, 0, 0, f->payload);
    return true;
}

static bool take_pong(struct link *l, const struct frame *f)
{
    uint64_t now = clock_mono_us(), sent;

    if (f->payload.len != 8 || f->flags != 0 || !l->dialled)
        return false;
    sent = be64_get(f->payload.data);
    if (sent > now)
        return false;
    l->pinged = false;
    if (l->silent)
        peer_tell(l, EVENT_HEARD, BUS_DOWN_CLOSED, "");
    l->silent = false;
    atomic_store_explicit(&l->round_trip_us, (uint32_t)MIN_OF(now - sent, (uint64_t)UINT32_MAX), memory_order_relaxed);
    return true;
}

static bool take_reply(struct link *l, const struct frame *f)
{
    struct slice payload = f->payload;
    int err = 0;

    if (!l->dialled || f->id == 0)
        return false;
    if ((f->flags & (FRAME_INTERIM | FRAME_ERROR)) == FRAME_INTERIM) {
        calls_take_interim(l->bus, l, f);
        return true;
    }
    if ((f->flags & FRAME_ERROR) != 0) {
        struct reader r = reader_of(payload);

        struct slice name = reader_lslice(&r);

        err = err_of_name((const char *)name.data, name.len);
        if (r.bad)
            return false;
        payload = slice_of(r.p, reader_left(&r));
    }
    calls_complete(l->bus, l, f->id, err, payload);
    return true;
}

static struct bus_request *new_request(struct link *l, const struct frame *f)
{
    struct bus_request *r = NULL;
    struct list *n;

    mutex_lock(&l->lock);
    n = list_pop_front(&l->requests_free);
    if (n != NULL) {
        r = LIST_ENTRY(n, struct bus_request, node);
        l->requests_free_count--;
    } else {
        r = mem_zalloc(sizeof(*r));
    }
    *r = (struct bus_request){.link = link_ref(l), .id = f->id, .type = f->type};
    list_push_back(&l->requests, &r->node);
    mutex_unlock(&l->lock);
    return r;
}

void requests_drop(struct link *l)
{
    struct list *n;

    link_ref(l);
    while ((n = list_pop_front(&l->requests)) != NULL) {
        mem_free(LIST_ENTRY(n, struct bus_request, node));
        link_unref(l);
    }
    link_unref(l);
}

static bool take_message(struct link *l, const struct frame *f)
{
    struct bus *b = l->bus;
    struct bus_request *r;

    if (l->dialled || (f->flags & (FRAME_ERROR | FRAME_INTERIM)) != 0)
        return false;
    r = f->id != 0 ? new_request(l, f) : NULL;
    if (b->handlers[f->type].fn != NULL) {
        LOOP_WATCH("bus message", bus_type_name(f->type));
        shards_dispatch(l, &b->handlers[f->type], r, f->payload);
    } else {
        DIAG_EVERY(DIAG_WARN, "no handler for a message from another node", "node=%u type=%s", l->who.node_id, bus_type_name(f->type));
        if (r != NULL)
            bus_reply(b, r, ERR_UNSUPPORTED, SLICE_LIT("this node does not handle it"));
    }
    return true;
}

bool link_dispatch(struct link *l, const struct frame *f)
{
    const struct bus_row *row = bus_row(f->type);

    if (!row->known || row->channel != l->channel)
        return false;
    if ((f->flags & FRAME_CHUNK) != 0)
        return l->channel == BUS_DATA && !l->loopback && flow_take_chunk(l, f) == 0;
    switch (f->type) {
    case BUS_PING:
        return take_ping(l, f, BUS_PONG);
    case BUS_DATA_PING:
        return take_ping(l, f, BUS_DATA_PONG);
    case BUS_PONG:
    case BUS_DATA_PONG:
        return take_pong(l, f);
    case BUS_CREDIT:
        return flow_take_credit(l, f->payload) == 0;
    case BUS_IDENTITY:
    case BUS_DATA_IDENTITY:
        return take_identity(l, f->payload);
    default:
        return (f->flags & FRAME_REPLY) != 0 ? take_reply(l, f) : take_message(l, f);
    }
}

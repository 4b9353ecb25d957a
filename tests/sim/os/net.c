#include "net_private.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>

#include "base/check.h"

#define RETRY_NS 1000000000u     /* of a first packet that nobody answered */
#define GIVE_UP_NS 900000000000u /* tcp(7): tcp_retries2 */
#define RESEND_NS 200000000u     /* after a cut */
#define HELD (SCHED_FOREVER - 1) /* sent, and lost until a cut ends */

struct net *net_state(void)
{
    static struct net *state;

    if (state == NULL)
        state = sched_shared_of(SCHED_NET, sizeof(*state));
    return state;
}

size_t net_shared_bytes(void)
{
    return sizeof(struct net);
}

static struct sock *sock_at(uint32_t i)
{
    return i == 0 ? NULL : &net_state()->sock[i];
}

static uint32_t index_of(const struct sock *s)
{
    return s == NULL ? 0 : (uint32_t)(s - net_state()->sock);
}

/* ---- packets ---- */

static uint64_t delay(const struct sock *s)
{
    struct net *n = net_state();
    uint64_t ns;

    if (s->local.host == s->remote.host)
        return 5000 + sched_below(15000);
    ns = n->least + sched_below(n->most - n->least + 1);
    return sched_below(100) == 0 ? ns * 10 : ns;
}

static bool is_cut(uint32_t from, uint32_t to)
{
    const struct net *n = net_state();

    return from != to && (n->cut[from][to] || n->off[to] || n->off[from]);
}

/* When a packet that s sends now reaches its peer, behind all that went before it. */
static uint64_t arrival(struct sock *s, struct sock *peer)
{
    if (is_cut(s->local.host, s->remote.host)) {
        if (s->stuck_at == 0)
            s->stuck_at = sched_now_ns();
        peer->last_at = HELD;
    }
    if (peer->last_at == HELD)
        return HELD;
    peer->last_at = MAX_OF(peer->last_at, sched_now_ns() + delay(s));
    return peer->last_at;
}

void sock_notify(struct sock *s, uint64_t at)
{
    struct net *n = net_state();

    if (at >= HELD)
        return;
    if (s->channel != POLL_CHANNEL)
        sched_wake_at(&n->channel[s->process][s->channel], at);
    if (s->polled)
        sched_wake_at(&n->channel[s->process][POLL_CHANNEL], at);
    sched_wake_at(s, at);
}

static struct piece *piece_new(uint32_t *ret)
{
    struct net *n = net_state();
    uint32_t i = n->free_piece;

    if (i != 0) {
        n->free_piece = n->piece[i].next;
    } else {
        i = ++n->pieces;
        if (i == PIECES_MAX) {
            fprintf(stderr, "sim: the network is full\n");
            abort();
        }
    }
    *ret = i;
    n->piece[i].next = n->piece[i].from = n->piece[i].to = 0;
    return &n->piece[i];
}

static void piece_drop_first(struct sock *s)
{
    struct net *n = net_state();
    uint32_t i = s->first;

    s->first = n->piece[i].next;
    if (s->first == 0)
        s->last = 0;
    n->piece[i].next = n->free_piece;
    n->free_piece = i;
}

/* ---- ends ---- */

struct sock *sock_new(enum kind kind)
{
    struct net *n = net_state();

    for (uint32_t i = 1; i < SOCKS_MAX; i++) {
        struct sock *s = &n->sock[i];

        if (s->kind != FREE)
            continue;
        if (i > n->socks)
            n->socks = i;
        *s = (struct sock){
            .kind = (uint8_t)kind, .process = (int16_t)sched_process(), .channel = POLL_CHANNEL, .refs = 1};
        s->eof_at = s->reset_at = SCHED_FOREVER;
        return s;
    }
    fprintf(stderr, "sim: too many sockets\n");
    abort();
}

static void reset(struct sock *s, int error, uint64_t at)
{
    if (s->reset_at <= at)
        return;
    s->reset_at = at;
    s->error = error;
    sock_notify(s, at);
}

static void sock_free(struct sock *s)
{
    while (s->first != 0)
        piece_drop_first(s);
    s->kind = FREE;
}

void sock_close(struct sock *s)
{
    struct sock *peer = s->kind == OPEN || s->kind == CONNECTING ? sock_at(s->peer) : NULL;

    if (s->kind == LISTENING) {
        while (s->next != 0) {
            struct sock *waiting = sock_at(s->next);

            s->next = waiting->next;
            waiting->bytes = 1; /* as unread: its client gets a reset */
            sock_close(waiting);
        }
    }
    if (peer != NULL) {
        uint64_t at = arrival(s, peer);

        /* RFC 1122 4.2.2.13: unread data makes a close a reset. */
        if (s->bytes > 0) {
            reset(peer, ECONNRESET, at);
        } else if (peer->eof_at == SCHED_FOREVER) {
            peer->eof_at = at;
            sock_notify(peer, at);
        }
        peer->peer = 0;
    }
    sock_free(s);
}

void sock_shut(struct sock *s)
{
    struct sock *peer = sock_at(s->peer);

    if (s->kind != OPEN || s->shut)
        return;
    s->shut = true;
    if (peer != NULL) {
        peer->eof_at = arrival(s, peer);
        sock_notify(peer, peer->eof_at);
    }
}

/* ---- connecting ---- */

static bool same_place(const struct place *a, const struct place *b)
{
    return a->host == b->host && a->port == b->port && strcmp(a->path, b->path) == 0;
}

static struct sock *listener_at(const struct place *at)
{
    struct net *n = net_state();

    for (uint32_t i = 1; i <= n->socks; i++) {
        struct sock *s = &n->sock[i];

        if (s->kind == LISTENING && same_place(&s->local, at))
            return s;
    }
    return NULL;
}

int sock_bind(struct sock *s, const struct place *at)
{
    struct net *n = net_state();

    s->local = *at;
    if (at->path[0] == '\0' && at->port == 0)
        s->local.port = 20000 + ++n->next_port % 20000;
    return listener_at(&s->local) != NULL ? EADDRINUSE : 0;
}

static void try_to_connect(struct sock *s)
{
    struct sock *l = listener_at(&s->remote), *end;
    uint64_t now = sched_now_ns(), there, back;

    s->try_at = SCHED_FOREVER;
    if (net_state()->refuse[s->local.host][s->remote.host]) {
        reset(s, ECONNREFUSED, now + 2 * delay(s));
        return;
    }
    if (is_cut(s->local.host, s->remote.host) || is_cut(s->remote.host, s->local.host)) {
        s->try_at = now + RETRY_NS;
        return;
    }
    there = now + delay(s);
    back = there + delay(s);
    if (l == NULL) {
        reset(s, ECONNREFUSED, back);
        return;
    }
    end = sock_new(OPEN);
    end->process = l->process;
    end->refs = 0;
    end->local = s->remote;
    end->remote = s->local;
    end->peer = index_of(s);
    end->connected_at = end->last_at = there;
    s->peer = index_of(end);
    s->connected_at = s->last_at = back;
    while (l->next != 0) /* the end of the listener's queue */
        l = sock_at(l->next);
    l->next = index_of(end);
    sock_notify(listener_at(&s->remote), there);
}

void sock_connect(struct sock *s, const struct place *to)
{
    struct net *n = net_state();

    s->kind = CONNECTING;
    s->remote = *to;
    s->connected_at = SCHED_FOREVER;
    if (s->local.port == 0)
        s->local.port = 40000 + ++n->next_port % 20000;
    s->local.host = to->path[0] != '\0' ? 0 : n->host[s->process];
    try_to_connect(s);
}

void sock_pair(struct sock *ret[2])
{
    ret[0] = sock_new(OPEN);
    ret[1] = sock_new(OPEN);
    ret[0]->peer = index_of(ret[1]);
    ret[1]->peer = index_of(ret[0]);
    ret[0]->unix_name = ret[1]->unix_name = true;
}

struct sock *sock_accept(struct sock *listener)
{
    struct sock *s = sock_at(listener->next);

    if (s == NULL || s->connected_at > sched_now_ns())
        return NULL;
    listener->next = s->next;
    s->next = 0;
    s->refs = 1;
    return s;
}

/* ---- data ---- */

int64_t sock_send(struct sock *s, const void *data, size_t n)
{
    struct sock *peer = sock_at(s->peer);
    uint64_t at;
    size_t done = 0;

    if (s->reset_at <= sched_now_ns()) {
        errno = s->error == 0 ? EPIPE : s->error;
        s->error = 0;
        return -1;
    }
    if (s->kind != OPEN || s->shut) {
        errno = s->kind == CONNECTING ? EAGAIN : EPIPE;
        return -1;
    }
    if (net_state()->refuse[s->local.host][s->remote.host]) {
        reset(s, ECONNRESET, sched_now_ns() + 2 * delay(s));
        return (int64_t)n;
    }
    if (peer == NULL) {
        /* Nobody is there any more: a reset, or silence while the host is off or cut off. */
        if (!is_cut(s->local.host, s->remote.host))
            reset(s, ECONNRESET, sched_now_ns() + 2 * delay(s));
        else if (s->stuck_at == 0)
            s->stuck_at = sched_now_ns();
        return (int64_t)n;
    }
    if (peer->bytes >= WINDOW) {
        errno = EAGAIN;
        return -1;
    }
    n = MIN_OF(n, WINDOW - peer->bytes);
    at = arrival(s, peer);
    while (done < n) {
        struct net *net = net_state();
        uint32_t i;
        struct piece *p = piece_new(&i);

        p->at = at;
        p->to = (uint32_t)MIN_OF(n - done, (size_t)PIECE_BYTES);
        memcpy(p->data, (const uint8_t *)data + done, p->to);
        done += p->to;
        if (peer->last == 0)
            peer->first = i;
        else
            net->piece[peer->last].next = i;
        peer->last = i;
    }
    peer->bytes += (uint32_t)n;
    sock_notify(peer, at);
    return (int64_t)n;
}

int64_t sock_receive(struct sock *s, void *data, size_t n, bool peek)
{
    struct net *net = net_state();
    struct sock *peer = sock_at(s->peer);
    uint64_t now = sched_now_ns();
    bool was_full = s->bytes >= WINDOW;
    size_t done = 0;

    if (s->reset_at <= now && s->error != 0) {
        errno = s->error;
        s->error = 0;
        return -1;
    }
    while (done < n && s->first != 0 && net->piece[s->first].at <= now) {
        struct piece *p = &net->piece[s->first];
        size_t k = MIN_OF(n - done, (size_t)(p->to - p->from));

        memcpy((uint8_t *)data + done, p->data + p->from, k);
        done += k;
        if (peek)
            break;
        p->from += (uint32_t)k;
        s->bytes -= (uint32_t)k;
        if (p->from == p->to)
            piece_drop_first(s);
        /* Packets come one by one: a reader may be in between. */
        if (sched_below(16) == 0)
            break;
    }
    if (done > 0) {
        if (was_full && s->bytes < WINDOW && peer != NULL)
            sock_notify(peer, now + delay(s));
        return (int64_t)done;
    }
    if (s->first == 0 && (s->eof_at <= now || s->reset_at <= now))
        return 0;
    errno = EAGAIN;
    return -1;
}

/* ---- what poll sees ---- */

static void note_next(uint64_t *next, uint64_t at)
{
    if (at > sched_now_ns() && at < HELD && at < *next)
        *next = at;
}

uint32_t sock_events(struct sock *s, uint64_t *next)
{
    struct net *net = net_state();
    uint64_t now = sched_now_ns(), limit;
    struct sock *peer;
    uint32_t e = 0;

    switch (s->kind) {
    case EVENT:
        return (s->count > 0 ? EPOLLIN : 0u) | EPOLLOUT;
    case SIGNAL:
        return s->count > 0 ? EPOLLIN : 0u;
    case LISTENING:
        if (s->next == 0)
            return 0;
        note_next(next, sock_at(s->next)->connected_at);
        return sock_at(s->next)->connected_at <= now ? EPOLLIN : 0u;
    case CONNECTING:
        if (s->try_at <= now)
            try_to_connect(s);
        note_next(next, s->try_at);
        note_next(next, s->reset_at);
        note_next(next, s->connected_at);
        if (s->reset_at <= now)
            return EPOLLOUT | EPOLLIN | EPOLLERR | EPOLLHUP;
        if (s->connected_at > now)
            return 0;
        s->kind = OPEN;
        break;
    case OPEN:
        break;
    default:
        return EPOLLOUT | EPOLLHUP;
    }
    limit = s->user_timeout != 0 ? s->user_timeout : GIVE_UP_NS;
    if (s->stuck_at != 0) {
        if (now >= s->stuck_at + limit)
            reset(s, ETIMEDOUT, now);
        note_next(next, s->stuck_at + limit);
    }
    note_next(next, s->reset_at);
    if (s->reset_at <= now)
        return EPOLLIN | EPOLLOUT | EPOLLERR | EPOLLHUP | EPOLLRDHUP;
    if (s->first != 0) {
        note_next(next, net->piece[s->first].at);
        if (net->piece[s->first].at <= now)
            e |= EPOLLIN;
    }
    note_next(next, s->eof_at);
    if (s->eof_at <= now)
        e |= EPOLLIN | EPOLLRDHUP | (s->shut ? EPOLLHUP : 0u);
    peer = sock_at(s->peer);
    if (peer == NULL || peer->bytes < WINDOW)
        e |= EPOLLOUT;
    return e;
}

/* ---- the world's side ---- */

/* What is on its way to s is lost, and will be sent again. */
static void hold_back(struct sock *s)
{
    struct net *net = net_state();
    struct sock *peer = sock_at(s->peer);
    uint64_t now = sched_now_ns();
    bool any = false;

    for (uint32_t i = s->first; i != 0; i = net->piece[i].next) {
        if (net->piece[i].at > now) {
            net->piece[i].at = HELD;
            any = true;
        }
    }
    if (s->eof_at != SCHED_FOREVER && s->eof_at > now)
        s->eof_at = HELD;
    if (any) {
        s->last_at = HELD;
        if (peer != NULL && peer->stuck_at == 0)
            peer->stuck_at = now;
    }
}

static void send_again(struct sock *s)
{
    struct net *net = net_state();
    struct sock *peer = sock_at(s->peer);
    uint64_t at = sched_now_ns() + 1 + sched_below(RESEND_NS);

    for (uint32_t i = s->first; i != 0; i = net->piece[i].next) {
        if (net->piece[i].at == HELD)
            net->piece[i].at = at;
    }
    if (s->eof_at == HELD)
        s->eof_at = at;
    if (s->reset_at == HELD)
        s->reset_at = at;
    if (s->last_at == HELD)
        s->last_at = at;
    if (peer != NULL)
        peer->stuck_at = 0;
    sock_notify(s, at);
}

static void each_between(uint32_t from, uint32_t to, void (*fn)(struct sock *s))
{
    struct net *n = net_state();

    for (uint32_t i = 1; i <= n->socks; i++) {
        struct sock *s = &n->sock[i];

        /* The end that connects may not have looked yet whether it is through. */
        if ((s->kind == OPEN || s->kind == CONNECTING) && s->local.host == to && s->remote.host == from)
            fn(s);
    }
}

void net_cut(unsigned from, unsigned to, bool cut)
{
    struct net *n = net_state();

    if (from == to || n->cut[from][to] == cut)
        return;
    n->cut[from][to] = cut;
    n->refuse[from][to] = false;
    if (cut || !is_cut(from, to))
        each_between(from, to, cut ? hold_back : send_again);
}

void net_refuse(unsigned from, unsigned to)
{
    if (from == to)
        return;
    net_cut(from, to, true);
    net_state()->refuse[from][to] = true;
}

/* The other end forgot the connection: whoever sent something into the silence hears that now. */
static void answer_lost(struct sock *s)
{
    if (s->peer == 0 && s->stuck_at != 0)
        reset(s, ECONNRESET, sched_now_ns() + 1 + sched_below(RESEND_NS));
}

void net_power(unsigned host, bool on)
{
    struct net *n = net_state();

    n->off[host] = !on;
    for (uint32_t i = 1; i <= n->socks; i++) {
        struct sock *s = &n->sock[i];

        if (on) {
            if ((s->kind == OPEN || s->kind == CONNECTING) && s->remote.host == host)
                answer_lost(s);
        } else if (s->kind != FREE && n->host[s->process] == host) {
            struct sock *peer = s->kind == OPEN || s->kind == CONNECTING ? sock_at(s->peer) : NULL;

            if (peer != NULL)
                peer->peer = 0;
            sock_free(s);
        }
    }
}

static void process_ended(int process)
{
    struct net *n = net_state();

    for (uint32_t i = 1; i <= n->socks; i++) {
        struct sock *s = &n->sock[i];

        if (s->kind != FREE && s->process == process && s->kind != LISTENING && s->refs > 0)
            sock_close(s);
    }
    for (uint32_t i = 1; i <= n->socks; i++) {
        struct sock *s = &n->sock[i];

        if (s->kind != FREE && s->process == process)
            sock_close(s);
    }
}

static void __attribute__((constructor(102))) want_ends(void)
{
    sched_at_end(process_ended);
}

void net_begin(void)
{
    net_delay(20000, 400000);
}

void net_place(int process, unsigned host)
{
    net_state()->host[process] = (uint16_t)host;
}

void net_delay(uint64_t least_ns, uint64_t most_ns)
{
    net_state()->least = least_ns;
    net_state()->most = most_ns;
}

bool net_signal(int process, int signal)
{
    struct net *n = net_state();
    bool delivered = false;

    for (uint32_t i = 1; i <= n->socks; i++) {
        struct sock *s = &n->sock[i];

        if (s->kind == SIGNAL && s->process == process) {
            s->count |= 1ull << signal;
            sock_notify(s, sched_now_ns());
            delivered = true;
        }
    }
    return delivered;
}

/* Between net.c and net_calls.c. */
#ifndef GM_TESTS_SIM_OS_NET_PRIVATE_H
#define GM_TESTS_SIM_OS_NET_PRIVATE_H

#include "net.h"
#include "sched.h"

enum {
    SOCKS_MAX = 8192,
    PIECES_MAX = 32768,
    PIECE_BYTES = 4096 - 24,
    WINDOW = 256 << 10, /* bytes on their way or unread in one direction */
    CHANNELS = 32,      /* a process: one an epoll set, the last for poll with several descriptors */
    POLL_CHANNEL = CHANNELS - 1,
    PATH_BYTES = 108
};

/* Some bytes on their way. */
struct piece {
    uint64_t at; /* arrives; SCHED_FOREVER: held back by a cut */
    uint32_t next, from, to;
    uint8_t data[PIECE_BYTES];
};

struct place {
    uint32_t host; /* 0: a name in the file system */
    uint16_t port;
    char path[PATH_BYTES];
};

enum kind { FREE, FRESH, DATAGRAM, LISTENING, CONNECTING, OPEN, EVENT, SIGNAL, EPOLL, TIMER };

/* What a descriptor means. Connections have one for each end; 0 is nobody. */
struct sock {
    uint8_t kind, channel;
    int16_t process;
    uint32_t refs; /* descriptors; 0: it waits to be accepted */
    struct place local, remote;
    uint32_t peer;        /* the other end; 0: gone without a word */
    uint32_t first, last; /* pieces to read */
    uint32_t bytes;       /* in them */
    uint64_t last_at;     /* nothing sent later arrives earlier */
    uint64_t eof_at, reset_at;
    int error; /* comes with reset_at */
    uint64_t connected_at, try_at, stuck_at;
    uint64_t user_timeout;
    bool shut, unix_name, polled;
    uint32_t next;  /* in the queue of a listener */
    uint64_t count; /* EVENT: its value; SIGNAL: pending ones; TIMER: when it expires */
};

struct net {
    uint64_t least, most;
    uint16_t host[SCHED_PROCS_MAX], next_port;
    bool cut[NET_HOSTS_MAX][NET_HOSTS_MAX], refuse[NET_HOSTS_MAX][NET_HOSTS_MAX], off[NET_HOSTS_MAX];
    uint32_t socks, pieces, free_piece;
    uint8_t channel[SCHED_PROCS_MAX][CHANNELS]; /* only their addresses are used */
    struct sock sock[SOCKS_MAX];
    struct piece piece[PIECES_MAX];
};

struct net *net_state(void);
struct sock *sock_new(enum kind kind);
void sock_close(struct sock *s);
/* Something happens to it at that time: who polls it looks again. */
void sock_notify(struct sock *s, uint64_t at);
/* EPOLLIN and so on as they are now; *next: when they may change by themselves. */
uint32_t sock_events(struct sock *s, uint64_t *next);
int sock_bind(struct sock *s, const struct place *at); /* 0 or an errno */
void sock_connect(struct sock *s, const struct place *to);
void sock_pair(struct sock *ret[2]);
struct sock *sock_accept(struct sock *listener);
/* Number of bytes; -1 with errno. */
int64_t sock_send(struct sock *s, const void *data, size_t n);
int64_t sock_receive(struct sock *s, void *data, size_t n, bool peek);
void sock_shut(struct sock *s);

#endif

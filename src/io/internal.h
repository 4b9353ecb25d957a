/* The inside of src/io: struct worker and struct conn_impl, seen by this folder alone.
 *
 * Everything in struct worker belongs to the thread that acts as it (inline_mail.h), except what stands behind "any thread": the mailbox head,
 * the quiescent counter, the async watcher (ev_async_send is thread-safe) and the counters, which their owner
 * writes with relaxed stores and others read. */
#ifndef GM_IO_INTERNAL_H
#define GM_IO_INTERNAL_H

#include <ev.h>
#include <netinet/in.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/futex_lock.h"
#include "base/list.h"
#include "base/mutex.h"
#include "io/conn.h"
#include "io/conn_relay.h"
#include "io/inline_mail.h"
#include "io/listener.h"
#include "io/worker.h"

#define WORKER_MAGIC 0x776f726bu
#define CONN_MAGIC 0x636f6e6eu

enum {
    WORKERS_MAX = 256,
    WORKERS_EXTRA_MAX = 128,
    WORKERS_ALL = WORKERS_MAX + WORKERS_EXTRA_MAX, /* a multiple of 64 */
    WHEEL_SLOTS = 8,     /* a connection is looked at once a second, an eighth of them every 125 ms */
    WHEEL_AT_ONCE = 256, /* up to this many connections are checked in one tick */
    POOL_BUFS_MAX = 256, /* spare output buffers a worker keeps under load… */
    POOL_BUFS_IDLE = 16, /* …and when a second has passed */
    READ_BUF_SPARE = 192 << 10, /* after read_buf_size, for the rest of a long request */
    OUT_BUF_FIRST = 4096,
    OUT_BUF_KEEP =
        16384, /* larger ones are freed when drained (P8) */
    CLOSE_FLUSH_US = 5000000,
    LINGER_US = 500000,
    UNREAD_US = 10000000, /* a peer that takes nothing for so long does not read */
    AHEAD = 2,             /* reads that wait while the next are made, */
    AHEAD_BYTES = 4096,    /* each of fewer bytes than this */
};

/* ---- output chain (output.c) ---- */

enum seg_kind { SEG_MEM, SEG_REF, SEG_FILE };

struct seg {
    struct seg *next;
    enum seg_kind kind;
    int fd;             /* FILE: borrowed until release */
    struct buf mem;     /* MEM: owned */
    const uint8_t *ref; /* REF: borrowed until release */
    uint64_t pos;       /* FILE: where the first byte is */
    size_t len;         /* REF, FILE */
    size_t off;         /* bytes of it that were sent */
    void (*release)(void *arg);
    void *arg;
};

/* Output behind `pos` (a position in the stream of all bytes ever appended) stays while `open`. */
struct hold {
    uint64_t pos;
    bool open;
};

struct conn_impl {
    struct conn pub;
    int fd;
    bool dirty : 1;         /* in worker->dirty */
    bool write_blocked : 1; /* the socket was full; wio is active */
    bool read_stopped : 1;  /* rio is not active */
    bool in_input : 1;      /* `input` is on the stack */
    bool eof : 1;           /* the peer sends no more */
    bool closing : 1;
    bool endless : 1; /* conn_linger_briefly */
    bool shut : 1;   /* closing, all flushed, FIN sent: waiting for the peer's */
    bool dead : 1;   /* in worker->dead */
    bool opened : 1; /* `open` succeeded, so `closed` is due */
    bool want_writable : 1;
    bool counted : 1;    /* in its listener's count */
    bool collects : 1;   /* paused, and input is kept meanwhile (conn_pause_full) */
    bool watched : 1;    /* the same, so that the peer's end is seen (conn_watch_end) */
    bool behind : 1;     /* paused until no hold is open */
    bool kept : 1;       /* conn_keep */
    bool bulky : 1;      /* more comes at once than is worth reading ahead */
    bool away : 1;       /* conn_step_away */
    bool was_away : 1;   /* in this call of `input`: worker->away_out is its */
    bool local : 1;      /* peer_is_local */
    bool half_closes : 1;   /* conn_allow_half_close */
    bool output_ending : 1; /* conn_end_output */
    bool output_ended : 1;  /* its FIN was sent */
    uint8_t peer_family; /* AF_INET, AF_INET6, AF_UNIX */
    uint16_t peer_port;
    uint32_t pauses;
    int reason;
    int lost; /* kept, and this would have ended it; 0: nothing */
    struct tls_conn *tls; /* owned; NULL: plain */
    struct conn_impl *dirty_next;
    /* output */
    struct seg *head, *tail;
    uint64_t sealed; /* stream position of the tail segment's first byte, or behind the last when the tail is
                        no MEM */
    uint64_t sent;   /* stream position of the first byte not sent */
    struct hold *holds; /* owned ring of hold_cap (a power of two); hold h is at h % hold_cap */
    uint64_t hold_first, hold_next;
    uint32_t hold_cap;
    /* input */
    size_t want;
    struct buf in; /* bytes not consumed yet, behind `used` that are */
    size_t used;   /* not 0 only while much is behind it; closing: bytes thrown away */
    ev_io rio, wio;
    struct list all, wheel, resume, dead_node;
    uint64_t deadline_us;      /* of closing */
    uint64_t blocked_us;       /* since when write_blocked */
    struct listener *listener; /* borrowed; NULL when adopted */
    void *arg;
    uint8_t peer_addr[16];
    struct conn_origin *origin; /* owned; NULL unless another node relays the client */
    const struct listener_options *after_proxy_header; /* borrowed; NULL unless that header is pending */
    size_t hard_max; /* conn_set_output_hard_max */
    struct write_progress *progress; /* borrowed; NULL: writes are not reported */
};

static inline struct conn_impl *conn_impl(const struct conn *c)
{
    MAGIC_CHECK(c, CONN_MAGIC);
    return (struct conn_impl *)(uintptr_t)c;
}

/* ---- id -> connection: open addressing, linear probing ---- */
struct conn_map {
    struct conn_impl **slots;
    size_t mask; /* slots - 1; 0 = none allocated */
    size_t count;
};

/* ---- worker ---- */

/* Input that was read and not given to its connection yet (conn.c). */
struct ahead {
    struct conn_impl *c;
    const uint8_t *data;
    size_t len;
};

/* sleep_before_poll.c */
struct nap {
    unsigned oneway; /* messages of this turn */
    bool replied;
    bool expects;      /* a burst, in answer to this turn's output */
    bool dense;        /* this turn began less than coalesce_us after the last one ended */
    uint8_t vain_naps; /* in a row */
    uint16_t naps_to_skip;
    bool napped;                    /* in front of this turn */
    uint64_t began_us, gathered_us; /* this turn; how long after the last one began */
    uint64_t turn_end_ticks;
    uint64_t reads_before, bytes_before; /* the worker's, when this turn began */
    uint64_t hurried_us, torrent_until_us;
    _Atomic uint32_t asleep; /* a futex */
    struct list lull; /* hooks */
    uint64_t lull_by_us;
};
void nap_begin_turn(struct worker *w);
unsigned nap_plan(struct worker *w); /* once at a turn's end: microseconds, or 0 */
bool nap_is_lull(const struct worker *w); /* or it has been awaited long enough */
void nap_take(struct worker *w, unsigned us);
void nap_end(struct worker *w); /* on any thread, behind its mail */

struct timer_impl {
    ev_timer timer;
    struct worker *worker;
    struct periodic *periodic; /* owned by the worker; NULL unless it runs as a periodic timer */
};
_Static_assert(sizeof(struct timer_impl) <= sizeof(((struct io_timer *)NULL)->impl), "io_timer is too small");

static inline struct timer_impl *timer_impl(const struct io_timer *t)
{
    return (struct timer_impl *)(uintptr_t)t->impl;
}

/* periodic.c */
struct periodic_timers {
    uint64_t earliest_us; /* no timer may fire before this time */
    uint64_t origin_us, notified_until_us;
    struct list list;
    ev_timer wakeup;
    ev_async notification;
};
void periodic_init(struct worker *w);
void periodic_fini(struct worker *w);
void periodic_fire_due(struct worker *w); /* before the turn invokes pending watchers */
void periodic_stop(struct timer_impl *i);

struct worker {
    uint32_t magic;
    unsigned index;
    struct workers *set;
    struct ev_loop *loop;
    struct io_timer wheel_timer;
    pthread_t thread;
    bool started, running;
    bool stopping;
    bool allows_inline;
    enum inline_timing inline_timing;
    bool runs_inline;      /* another worker's thread acts as this one */
    bool watchers_changed; /* a watcher or timer was started, which a poll in progress does not see */

    uint64_t now_us;
    int64_t wall_ms;
    int64_t wall_offset_us; /* wall - mono */
    uint64_t wall_checked_us;
    int64_t wall_left_ms;
    struct periodic_timers periodic;

    struct nap nap;

    bool wakes;                      /* a bit of `wake` is set */
    uint64_t wake[WORKERS_ALL / 64]; /* workers to wake at the end of this turn */
    struct list once; /* hooks of this turn's end */

    /* connections */
    struct list conns, resumes, dead;
    struct list resuming; /* of `resumes`, those whose turn this is */
    struct conn_impl *dirty;
    struct list wheel[WHEEL_SLOTS];
    unsigned wheel_at, wheel_next;
    bool wheel_in_steps; /* one slot per tick; otherwise all slots once a second */
    struct conn_map map;
    uint8_t *read_buf;
    size_t read_buf_size;
    struct ahead ahead[AHEAD]; /* the older first */
    unsigned ahead_count, ahead_at;
    uint8_t *ahead_buf; /* owned: AHEAD + 1 pieces, used in turn */
    uint8_t *away_read_buf, *away_ahead_buf; /* owned: those two, put by while a connection is away */
    struct buf away_out;                     /* what others have written to that one */
    struct buf sink; /* output of the dead goes here */
    struct seg *pool_mem, *pool_plain;
    unsigned pool_mem_count, pool_plain_count;
    struct list unread;     /* sessions of TLS with input that waits inside OpenSSL, where no poll sees it */
    struct list reading;    /* of `unread`, those whose turn this is */
    struct list handshakes; /* of TLS, under way; the oldest first */
    unsigned handshake_count, handshake_steps;
    uint64_t handshake_turn; /* in which those steps were made */

    /* written by the owner, read by any thread */
    struct worker_stats stats;
    uint64_t bytes_tick, bytes_last_second;

    /* any thread */
    _Alignas(64) _Atomic uintptr_t mailbox; /* the newest struct mail, and MAILBOX_NOT_INLINE */
    struct futex_lock loop_lock;            /* with allows_inline: free only during the poll */
    ev_async async;
    _Alignas(64) _Atomic uint64_t quiescent; /* odd: inside a turn */
    _Atomic uint32_t conn_count[CONN_PROTOCOLS];
};

enum { MAILBOX_NOT_INLINE = 1 }; /* some of its mail needs the worker's own thread */

static inline struct mail *mailbox_newest(uintptr_t mailbox)
{
    return (struct mail *)(mailbox & ~(uintptr_t)MAILBOX_NOT_INLINE);
}

/* worker.c */
void worker_deliver_mail(struct worker *w, uintptr_t mailbox);
bool worker_has_local_work(const struct worker *w); /* other than mail */
void worker_run_inline(struct worker *w);           /* from another thread, under loop_lock */

/* inline_mail.c */
bool inline_mail_is_collected(struct worker *to); /* if so, the poster must not wake it */
void inline_mail_drain(struct worker *w);
void inline_mail_deliver_or_wake(struct worker *w); /* for each worker that `w` has posted to */

static inline void timer_start(struct worker *w, ev_timer *timer)
{
    if (!w->running || w->runs_inline)
        ev_now_update(w->loop);
    w->watchers_changed = true;
    ev_timer_start(w->loop, timer);
}

static inline void watcher_start(struct worker *w, ev_io *watcher)
{
    w->watchers_changed = true;
    ev_io_start(w->loop, watcher);
}

struct bg;

struct workers {
    uint32_t sockets_max;
    _Atomic uint32_t sockets; /* accepted and not closed */
    unsigned count;        /* all */
    unsigned client_count; /* the first of them, which get connections */
    unsigned coalesce_us;
    uint64_t coalesce_ticks;
    bool started;
    struct worker *list; /* owned array */
    struct bg *bg;       /* owned */
    struct ip_network *proxy_networks; /* owned array */
    unsigned proxy_network_count;
};

/* proxy_accept.c. Both return true if the connection waits for a PROXY protocol header. */
bool proxy_accept(struct conn_impl *c, const struct listener_options *options); /* conn_begin_accepted follows */
bool proxy_check_timeout(struct conn_impl *c, uint64_t now_us);

/* tls_handshake.c */
void tls_accept(struct conn_impl *c, struct tls *tls, enum tls_use use); /* conn_begin follows the handshake */
void tls_dial(struct conn_impl *c, struct tls *tls, const char *host);
bool tls_look_at_handshake(struct conn_impl *c, uint64_t now); /* once a second; false: it is over */

/* tls_read_write.c; all of a connection that has TLS */
ssize_t tls_read(struct conn_impl *c, void *data, size_t n, bool peek);
ssize_t tls_write(struct conn_impl *c, struct iovec *iov, int count, int file, uint64_t pos, bool more);
void tls_read_on(struct conn_impl *c); /* the read watcher was started: it will not tell of what OpenSSL holds */
void tls_run_unread(struct worker *w);
bool tls_has_room_to_end(const struct conn_impl *c); /* false: the socket is full */
void tls_say_end(struct conn_impl *c); /* close_notify, once */
void tls_omit_end(struct conn_impl *c); /* makes tls_say_end send nothing */
struct tls_conn *tls_detach(struct conn_impl *c); /* the session goes on with the socket */
void tls_attach(struct conn_impl *c, struct tls_conn *t);
void tls_conn_free(struct tls_conn *t); /* NULL is fine */

/* ---- the socket ----
 * Every byte of a connection goes through sock_read and sock_write: TLS costs a plain connection one branch in each.
 *
 * glibc's recv and send are cancellation points, which costs two atomic operations a call in a process with threads;
 * nobody here is ever cancelled. Sanitizers see the calls through glibc's names. */
static inline ssize_t sock_read_plain(const struct conn_impl *c, void *data, size_t n, int flags)
{
#ifdef GM_SANITIZE
    return recv(c->fd, data, n, flags | MSG_DONTWAIT);
#else
    return syscall(SYS_recvfrom, c->fd, data, n, flags | MSG_DONTWAIT, NULL, NULL);
#endif
}

static inline ssize_t sock_read(struct conn_impl *c, void *data, size_t n, int flags)
{
    if (GM_UNLIKELY(c->tls != NULL))
        return tls_read(c, data, n, flags == MSG_PEEK);
    return sock_read_plain(c, data, n, flags);
}

/* The bytes of `count` pieces of memory, or, without any, of `iov_len` bytes of `file` from pos. `more`: others follow at once. */
static inline ssize_t sock_write_plain(const struct conn_impl *c, struct iovec *iov, int count, int file, uint64_t pos, bool more)
{
    int flags = MSG_NOSIGNAL | MSG_DONTWAIT | (more ? MSG_MORE : 0);

    if (count == 1)
#ifdef GM_SANITIZE
        return send(c->fd, iov[0].iov_base, iov[0].iov_len, flags);
#else
        return syscall(SYS_sendto, c->fd, iov[0].iov_base, iov[0].iov_len, flags, NULL, 0);
#endif
    if (count == 0)
        return sendfile(c->fd, file, &(off_t){(off_t)pos}, iov[0].iov_len);
    return sendmsg(c->fd, &(struct msghdr){.msg_iov = iov, .msg_iovlen = (size_t)count}, flags);
}

static inline ssize_t sock_write(struct conn_impl *c, struct iovec *iov, int count, int file, uint64_t pos, bool more)
{
    if (GM_UNLIKELY(c->tls != NULL))
        return tls_write(c, iov, count, file, pos, more);
    return sock_write_plain(c, iov, count, file, pos, more);
}

/* A counter that its owner alone writes and others read. */
static inline void stat_add(uint64_t *counter, uint64_t n)
{
    __atomic_store_n(counter, *counter + n, __ATOMIC_RELAXED);
}

static inline bool worker_is_here(const struct worker *w)
{
    return !w->running || worker_current() == w;
}

/* bg.c */
struct bg *bg_new(struct workers *ws);
void bg_workers_ended(struct bg *bg); /* from now on the caller waits for what it submits */
void bg_free(struct bg *bg);          /* behind what is queued */

/* conn.c */
void conn_accept(struct worker *w, int fd, struct listener *l, const struct listener_options *o, const struct sockaddr_storage *peer);
void conn_begin_accepted(struct conn_impl *c, const struct listener_options *o);
void conn_adopt_dialled(struct worker *w, int fd, const struct conn_ops *ops, void *arg, struct tls *tls, const char *host);
int conn_begin(struct conn_impl *c);           /* runs `open` and begins to read; what `open` returned */
void conn_watch_as_usual(struct conn_impl *c); /* the watchers lead to reading and writing */
void conn_wheel_tick(struct worker *w);
void conn_run_ahead(struct worker *w); /* gives what was read ahead */
void conn_run_resumes(struct worker *w);
void conn_finish_dead(struct worker *w);
void conn_close_all(struct worker *w);

/* output.c */
void output_write_dirty(struct worker *w);
void output_write_large(struct conn_impl *c); /* after an input call */
void output_ready(struct conn_impl *c); /* the socket takes bytes again */
size_t output_hard_max(const struct conn_impl *c);
void output_look_at(struct conn_impl *c, uint64_t now); /* once a second: does the peer read? */
void output_mark_dirty(struct conn_impl *c);
void output_drop(struct conn_impl *c);
void output_flush_last(struct conn_impl *c);
void output_trim_pools(struct worker *w, unsigned keep);

/* write_progress.c */
/* sock_write of `len` bytes of memory, for a connection with `progress`. */
ssize_t write_with_progress(struct conn_impl *c, struct iovec *iov, int count, size_t len, bool more);
void write_poll_peer(struct conn_impl *c);         /* may abort the connection */
bool write_awaits_peer(const struct conn_impl *c); /* for the acknowledgement of reported bytes */

/* listener.c */
void listener_conn_closed(struct listener *l);
bool listener_is_closed(const struct listener *l); /* any thread */

#endif

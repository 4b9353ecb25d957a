/* Sockets, epoll, poll, eventfd, signalfd and timerfd for the processes of a run. A descriptor is a real
 * one that means nothing, so that numbers are the kernel's and close(2) is what it always was. */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/check.h"
#include "clock.h"
#include "net_private.h"
#include "real.h"

enum { FDS_MAX = 65536, ENTRIES_MAX = 4096 };

/* An epoll set; its memory is the process' own. */
struct set {
    bool used;
    int count;
    struct entry {
        int fd;
        uint32_t sock, events;
        epoll_data_t data;
    } entry[ENTRIES_MAX];
};

static uint16_t of_fd[FDS_MAX]; /* sock behind a descriptor; 0: a file */
static struct set *sets[CHANNELS];

static struct sock *sock_of(int fd)
{
    if (!sched_on() || fd < 0 || fd >= FDS_MAX || of_fd[fd] == 0)
        return NULL;
    return &net_state()->sock[of_fd[fd]];
}

static int fail(int error)
{
    errno = error;
    return -1;
}

static int new_fd(struct sock *s)
{
    static int nothing = -1;
    int fd;

    if (nothing < 0)
        nothing = (int)real_syscall(SYS_memfd_create, "socket", MFD_CLOEXEC);
    fd = (int)real_syscall(SYS_fcntl, nothing, F_DUPFD_CLOEXEC, 0);
    if (fd < 0 || fd >= FDS_MAX) {
        fprintf(stderr, "sim: no descriptor: %s\n", strerror(errno));
        abort();
    }
    of_fd[fd] = (uint16_t)(s - net_state()->sock);
    return fd;
}

/* ---- addresses ---- */

static struct place place_of(const struct sockaddr *a)
{
    const struct sockaddr_in *in = (const struct sockaddr_in *)a;
    struct place p = {0};
    uint32_t ip;

    if (a->sa_family == AF_UNIX) {
        snprintf(p.path, sizeof(p.path), "%s", ((const struct sockaddr_un *)a)->sun_path);
        return p;
    }
    ip = ntohl(in->sin_addr.s_addr);
    p.port = ntohs(in->sin_port);
    p.host = a->sa_family == AF_INET && ip >> 24 == 10 ? ip & 0xff : net_state()->host[sched_process()];
    return p;
}

static int put_address(const struct sock *s, const struct place *p, struct sockaddr *a, socklen_t *len)
{
    struct sockaddr_un un = {.sun_family = AF_UNIX};
    struct sockaddr_in in = {
        .sin_family = AF_INET, .sin_port = htons(p->port), .sin_addr.s_addr = htonl(0x0a000000u + p->host)};
    socklen_t size = s->unix_name || p->path[0] != '\0' ? sizeof(un) : sizeof(in);

    if (a == NULL)
        return 0;
    memcpy(un.sun_path, p->path, sizeof(un.sun_path));
    memcpy(a, size == sizeof(un) ? (void *)&un : (void *)&in, MIN_OF(*len, size));
    *len = size;
    return 0;
}

/* ---- sockets ---- */

int __real_socket(int domain, int type, int protocol);
int __real_socketpair(int domain, int type, int protocol, int *fds);
int __real_bind(int fd, const struct sockaddr *a, socklen_t len);
int __real_listen(int fd, int backlog);
int __real_accept4(int fd, struct sockaddr *a, socklen_t *len, int flags);
int __real_connect(int fd, const struct sockaddr *a, socklen_t len);
int __real_getsockopt(int fd, int level, int name, void *value, socklen_t *len);
int __real_setsockopt(int fd, int level, int name, const void *value, socklen_t len);
int __real_getsockname(int fd, struct sockaddr *a, socklen_t *len);
int __real_getpeername(int fd, struct sockaddr *a, socklen_t *len);
int __real_shutdown(int fd, int how);

int __wrap_socket(int domain, int type, int protocol)
{
    struct sock *s;

    if (!sched_on())
        return __real_socket(domain, type, protocol);
    if (domain != AF_INET && domain != AF_UNIX)
        return fail(EAFNOSUPPORT);
    sched_point("socket");
    s = sock_new((type & 0xf) == SOCK_STREAM ? FRESH : DATAGRAM);
    s->unix_name = domain == AF_UNIX;
    return new_fd(s);
}

int __wrap_socketpair(int domain, int type, int protocol, int *fds)
{
    struct sock *ends[2];

    if (!sched_on())
        return __real_socketpair(domain, type, protocol, fds);
    sched_point("socketpair");
    sock_pair(ends);
    fds[0] = new_fd(ends[0]);
    fds[1] = new_fd(ends[1]);
    return 0;
}

int __wrap_bind(int fd, const struct sockaddr *a, socklen_t len)
{
    struct sock *s = sock_of(fd);
    struct place p;
    int err;

    if (s == NULL)
        return __real_bind(fd, a, len);
    p = place_of(a);
    if (p.path[0] != '\0') {
        /* The name outlives its process, as it does outside. */
        int file = open(p.path, O_CREAT | O_EXCL | O_CLOEXEC, 0600);

        if (file < 0)
            return fail(errno == EEXIST ? EADDRINUSE : errno);
        close(file);
    }
    err = sock_bind(s, &p);
    return err == 0 ? 0 : fail(err);
}

int __wrap_listen(int fd, int backlog)
{
    struct sock *s = sock_of(fd);

    if (s == NULL)
        return __real_listen(fd, backlog);
    s->kind = LISTENING;
    return 0;
}

int __wrap_accept4(int fd, struct sockaddr *a, socklen_t *len, int flags)
{
    struct sock *s = sock_of(fd), *got;

    if (s == NULL)
        return __real_accept4(fd, a, len, flags);
    sched_point("accept4");
    got = sock_accept(s);
    if (got == NULL)
        return fail(EAGAIN);
    got->unix_name = s->unix_name;
    put_address(got, &got->remote, a, len);
    return new_fd(got);
}

int __wrap_connect(int fd, const struct sockaddr *a, socklen_t len)
{
    struct sock *s = sock_of(fd);
    struct place p;

    if (s == NULL)
        return __real_connect(fd, a, len);
    sched_point("connect");
    p = place_of(a);
    if (s->kind == DATAGRAM) {
        s->local.host = net_state()->host[s->process];
        s->remote = p;
        return 0;
    }
    sock_connect(s, &p);
    /* A name in the file system is refused at once, as in unix(7). */
    if (s->unix_name && s->reset_at != SCHED_FOREVER)
        return fail(ECONNREFUSED);
    return fail(EINPROGRESS);
}

int __wrap_getsockopt(int fd, int level, int name, void *value, socklen_t *len)
{
    struct sock *s = sock_of(fd);
    uint64_t next = SCHED_FOREVER;

    if (s == NULL)
        return __real_getsockopt(fd, level, name, value, len);
    if (level != SOL_SOCKET || name != SO_ERROR)
        return fail(ENOPROTOOPT);
    sock_events(s, &next);
    *(int *)value = s->reset_at <= sched_now_ns() ? s->error : 0;
    if (*(int *)value != 0)
        s->error = 0;
    return 0;
}

int __wrap_setsockopt(int fd, int level, int name, const void *value, socklen_t len)
{
    struct sock *s = sock_of(fd);

    if (s == NULL)
        return __real_setsockopt(fd, level, name, value, len);
    if (level == IPPROTO_TCP && name == TCP_USER_TIMEOUT)
        s->user_timeout = *(const unsigned *)value * 1000000ull;
    return 0;
}

int __wrap_getsockname(int fd, struct sockaddr *a, socklen_t *len)
{
    struct sock *s = sock_of(fd);

    return s == NULL ? __real_getsockname(fd, a, len) : put_address(s, &s->local, a, len);
}

int __wrap_getpeername(int fd, struct sockaddr *a, socklen_t *len)
{
    struct sock *s = sock_of(fd);

    return s == NULL ? __real_getpeername(fd, a, len) : put_address(s, &s->remote, a, len);
}

int __wrap_shutdown(int fd, int how)
{
    struct sock *s = sock_of(fd);

    if (s == NULL)
        return __real_shutdown(fd, how);
    sched_point("shutdown");
    if (how != SHUT_RD)
        sock_shut(s);
    return 0;
}

/* ---- data ---- */

ssize_t __real_recv(int fd, void *data, size_t n, int flags);
ssize_t __real_send(int fd, const void *data, size_t n, int flags);
ssize_t __real_sendto(int fd, const void *data, size_t n, int flags, const struct sockaddr *to,
                      socklen_t len);
ssize_t __real_sendmsg(int fd, const struct msghdr *m, int flags);
ssize_t __real_sendfile(int out, int in, off_t *at, size_t n);

ssize_t __wrap_recv(int fd, void *data, size_t n, int flags)
{
    struct sock *s = sock_of(fd);

    if (s == NULL)
        return __real_recv(fd, data, n, flags);
    sched_point("recv");
    return sock_receive(s, data, n, (flags & MSG_PEEK) != 0);
}

ssize_t __wrap_send(int fd, const void *data, size_t n, int flags)
{
    struct sock *s = sock_of(fd);

    if (s == NULL)
        return __real_send(fd, data, n, flags);
    sched_point("send");
    return sock_send(s, data, n);
}

ssize_t __wrap_sendto(int fd, const void *data, size_t n, int flags, const struct sockaddr *to, socklen_t len)
{
    return sock_of(fd) == NULL ? __real_sendto(fd, data, n, flags, to, len) : __wrap_send(fd, data, n, flags);
}

ssize_t __wrap_sendmsg(int fd, const struct msghdr *m, int flags)
{
    struct sock *s = sock_of(fd);
    ssize_t done = 0;

    if (s == NULL)
        return __real_sendmsg(fd, m, flags);
    sched_point("sendmsg");
    for (size_t i = 0; i < m->msg_iovlen; i++) {
        ssize_t n =
            m->msg_iov[i].iov_len == 0 ? 0 : sock_send(s, m->msg_iov[i].iov_base, m->msg_iov[i].iov_len);

        if (n < 0)
            return done > 0 ? done : n;
        done += n;
        if ((size_t)n < m->msg_iov[i].iov_len)
            break;
    }
    return done;
}

ssize_t __wrap_sendfile(int out, int in, off_t *at, size_t n)
{
    struct sock *s = sock_of(out);
    char data[16384];
    ssize_t got;

    if (s == NULL)
        return __real_sendfile(out, in, at, n);
    sched_point("sendfile");
    got = (ssize_t)real_syscall(SYS_pread64, in, data, MIN_OF(n, sizeof(data)), *at);
    if (got > 0)
        got = sock_send(s, data, (size_t)got);
    if (got > 0)
        *at += got;
    return got;
}

/* ---- descriptors ---- */

int __real_close(int fd);
int __real_fcntl(int fd, int cmd, ...);
ssize_t __real_read(int fd, void *data, size_t n);
ssize_t __real_write(int fd, const void *data, size_t n);

int __wrap_close(int fd)
{
    struct sock *s = sock_of(fd);
    uint32_t i;

    if (s == NULL)
        return __real_close(fd);
    sched_point("close");
    i = of_fd[fd];
    of_fd[fd] = 0;
    if (--s->refs == 0) {
        /* epoll(7): a socket leaves the sets with its last descriptor. */
        for (unsigned k = 0; k < CHANNELS; k++) {
            for (int e = 0; sets[k] != NULL && e < sets[k]->count; e++) {
                if (sets[k]->entry[e].sock == i)
                    sets[k]->entry[e--] = sets[k]->entry[--sets[k]->count];
            }
        }
        if (s->kind == EPOLL) {
            free(sets[s->channel]);
            sets[s->channel] = NULL;
        }
        sock_close(s);
    }
    return __real_close(fd);
}

int __wrap_fcntl(int fd, int cmd, ...)
{
    struct sock *s = sock_of(fd);
    va_list ap;
    long arg;
    int copy;

    va_start(ap, cmd);
    arg = va_arg(ap, long);
    va_end(ap);
    if (s == NULL || (cmd != F_DUPFD_CLOEXEC && cmd != F_DUPFD))
        return __real_fcntl(fd, cmd, arg);
    copy = __real_fcntl(fd, cmd, arg);
    if (copy >= 0) {
        of_fd[copy] = of_fd[fd];
        s->refs++;
    }
    return copy;
}

static ssize_t read_timer(struct sock *s, void *data)
{
    while (sched_now_ns() < s->count)
        sched_wait(s, s->count, "timerfd");
    s->count = SCHED_FOREVER;
    memcpy(data, &(uint64_t){1}, 8);
    return 8;
}

ssize_t __wrap_read(int fd, void *data, size_t n)
{
    struct sock *s = sock_of(fd);
    struct signalfd_siginfo info = {0};

    if (s == NULL)
        return __real_read(fd, data, n);
    sched_point("read");
    if (s->kind == TIMER)
        return read_timer(s, data);
    if (s->kind != EVENT && s->kind != SIGNAL)
        return sock_receive(s, data, n, false);
    if (s->count == 0)
        return fail(EAGAIN);
    if (s->kind == EVENT) {
        memcpy(data, &s->count, 8);
        s->count = 0;
        return 8;
    }
    info.ssi_signo = (uint32_t)__builtin_ctzll(s->count);
    s->count &= s->count - 1;
    memcpy(data, &info, MIN_OF(n, sizeof(info)));
    return sizeof(info);
}

ssize_t __wrap_write(int fd, const void *data, size_t n)
{
    struct sock *s = sock_of(fd);
    uint64_t more;

    if (s == NULL)
        return __real_write(fd, data, n);
    sched_point("write");
    if (s->kind != EVENT)
        return sock_send(s, data, n);
    memcpy(&more, data, 8);
    s->count += more;
    sock_notify(s, sched_now_ns());
    return 8;
}

int __real_eventfd(unsigned count, int flags);
int __real_eventfd_read(int fd, eventfd_t *value);
int __real_eventfd_write(int fd, eventfd_t value);
int __real_signalfd(int fd, const sigset_t *set, int flags);

int __wrap_eventfd(unsigned count, int flags)
{
    struct sock *s;

    if (!sched_on())
        return __real_eventfd(count, flags);
    s = sock_new(EVENT);
    s->count = count;
    return new_fd(s);
}

int __wrap_eventfd_read(int fd, eventfd_t *value)
{
    return sock_of(fd) == NULL ? __real_eventfd_read(fd, value) : __wrap_read(fd, value, 8) == 8 ? 0 : -1;
}

int __wrap_eventfd_write(int fd, eventfd_t value)
{
    return sock_of(fd) == NULL ? __real_eventfd_write(fd, value) : __wrap_write(fd, &value, 8) == 8 ? 0 : -1;
}

int __wrap_signalfd(int fd, const sigset_t *set, int flags)
{
    return sched_on() ? new_fd(sock_new(SIGNAL)) : __real_signalfd(fd, set, flags);
}

int __real_timerfd_create(int clock, int flags);
int __real_timerfd_settime(int fd, int flags, const struct itimerspec *value, struct itimerspec *old);

/* Only relative one-shot timers with blocking reads are simulated. */
int __wrap_timerfd_create(int clock, int flags)
{
    struct sock *s;

    if (!sched_on())
        return __real_timerfd_create(clock, flags);
    CHECK((flags & TFD_NONBLOCK) == 0);
    s = sock_new(TIMER);
    s->count = SCHED_FOREVER;
    return new_fd(s);
}

int __wrap_timerfd_settime(int fd, int flags, const struct itimerspec *value, struct itimerspec *old)
{
    struct sock *s = sock_of(fd);

    if (s == NULL)
        return __real_timerfd_settime(fd, flags, value, old);
    CHECK(flags == 0 && old == NULL && value->it_interval.tv_sec == 0 && value->it_interval.tv_nsec == 0);
    sched_point("timerfd_settime");
    s->count = clock_in(&value->it_value);
    sched_wake(s, 1);
    return 0;
}

/* ---- waiting for them ---- */

int __real_poll(struct pollfd *fds, nfds_t n, int timeout_ms);
int __real_epoll_create1(int flags);
int __real_epoll_ctl(int ep, int op, int fd, struct epoll_event *event);
int __real_epoll_wait(int ep, struct epoll_event *events, int max, int timeout_ms);

static uint64_t end_of(int timeout_ms)
{
    return timeout_ms < 0 ? SCHED_FOREVER : sched_now_ns() + (uint64_t)timeout_ms * 1000000;
}

/* The events of poll(2) and epoll(7) have the same numbers. */
int __wrap_poll(struct pollfd *fds, nfds_t n, int timeout_ms)
{
    uint64_t until;

    if (!sched_on())
        return __real_poll(fds, n, timeout_ms);
    sched_point("poll");
    until = end_of(timeout_ms);
    for (;;) {
        uint64_t next = until;
        int ready = 0;

        for (nfds_t i = 0; i < n; i++) {
            struct sock *s = sock_of(fds[i].fd);

            if (s != NULL && n > 1)
                s->polled = true;
            fds[i].revents =
                s == NULL ? 0
                          : (short)(sock_events(s, &next) & ((uint32_t)fds[i].events | EPOLLERR | EPOLLHUP));
            ready += fds[i].revents != 0;
        }
        if (ready > 0 || sched_now_ns() >= until)
            return ready;
        /* Who waits for one socket is not woken by others. */
        sched_wait(n == 1 && sock_of(fds[0].fd) != NULL
                       ? (void *)sock_of(fds[0].fd)
                       : &net_state()->channel[sched_process()][POLL_CHANNEL],
                   next, "poll");
    }
}

int __wrap_epoll_create1(int flags)
{
    struct sock *s;

    if (!sched_on())
        return __real_epoll_create1(flags);
    s = sock_new(EPOLL);
    for (s->channel = 0; sets[s->channel] != NULL; s->channel++)
        ;
    if (s->channel >= POLL_CHANNEL) {
        fprintf(stderr, "sim: too many epoll sets\n");
        abort();
    }
    sets[s->channel] = calloc(1, sizeof(struct set));
    return new_fd(s);
}

int __wrap_epoll_ctl(int ep, int op, int fd, struct epoll_event *event)
{
    struct sock *e = sock_of(ep), *s = sock_of(fd);
    struct set *set;
    int i = 0;

    if (e == NULL)
        return __real_epoll_ctl(ep, op, fd, event);
    if (s == NULL)
        return fail(real_syscall(SYS_fcntl, fd, F_GETFD) < 0 ? EBADF : EPERM);
    set = sets[e->channel];
    while (i < set->count && (set->entry[i].fd != fd || set->entry[i].sock != of_fd[fd]))
        i++;
    if (op == EPOLL_CTL_ADD ? i < set->count : i == set->count)
        return fail(op == EPOLL_CTL_ADD ? EEXIST : ENOENT);
    if (op == EPOLL_CTL_DEL) {
        set->entry[i] = set->entry[--set->count];
        return 0;
    }
    if (i == ENTRIES_MAX)
        return fail(ENOSPC);
    if (op == EPOLL_CTL_ADD)
        set->count++;
    set->entry[i] = (struct entry){fd, of_fd[fd], event->events, event->data};
    s->channel = e->channel;
    sock_notify(s, sched_now_ns());
    return 0;
}

int __wrap_epoll_wait(int ep, struct epoll_event *events, int max, int timeout_ms)
{
    struct sock *e = sock_of(ep);
    struct set *set;
    uint64_t until;

    if (e == NULL)
        return __real_epoll_wait(ep, events, max, timeout_ms);
    sched_point("epoll_wait");
    set = sets[e->channel];
    until = end_of(timeout_ms);
    for (;;) {
        uint64_t next = until;
        int n = 0, from = set->count == 0 ? 0 : (int)sched_below((uint64_t)set->count);

        for (int i = 0; i < set->count && n < max; i++) {
            struct entry *w = &set->entry[(from + i) % set->count];
            uint32_t now =
                sock_events(&net_state()->sock[w->sock], &next) & (w->events | EPOLLERR | EPOLLHUP);

            if (now != 0)
                events[n++] = (struct epoll_event){now, w->data};
        }
        if (n > 0 || sched_now_ns() >= until)
            return n;
        sched_wait(&net_state()->channel[sched_process()][e->channel], next, "epoll_wait");
    }
}

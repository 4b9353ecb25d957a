#include "client_connection.h"

#include <arpa/inet.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/check.h"
#include "world.h"

static bool wait_for(int fd, short events, uint64_t until)
{
    struct pollfd p = {fd, events, 0};
    uint64_t now = sched_now_ns();

    if (now >= until)
        return false;
    return poll(&p, 1, (int)((until - now) / 1000000) + 1) > 0;
}

bool link_open(struct link *l, unsigned host, uint16_t port, const char *path, uint64_t until)
{
    unsigned offset = host <= MACHINES_MAX ? world.host_offset : 0;
    struct sockaddr_in in = {.sin_family = AF_INET,
                             .sin_port = htons(port),
                             .sin_addr.s_addr = htonl(0x0a000000u + host + offset)};
    struct sockaddr_un un = {.sun_family = AF_UNIX};
    int error = 0;
    socklen_t len = sizeof(error);

    l->n = 0;
    l->fd = socket(host != 0 ? AF_INET : AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    CHECK(l->fd >= 0);
    if (host == 0)
        snprintf(un.sun_path, sizeof(un.sun_path), "%s", path);
    if ((connect(l->fd, host != 0 ? (struct sockaddr *)&in : (struct sockaddr *)&un,
                 host != 0 ? sizeof(in) : sizeof(un)) == 0 ||
         errno == EINPROGRESS) &&
        wait_for(l->fd, POLLOUT, until) && getsockopt(l->fd, SOL_SOCKET, SO_ERROR, &error, &len) == 0 &&
        error == 0)
        return true;
    link_close(l);
    return false;
}

void link_close(struct link *l)
{
    if (l->fd >= 0)
        close(l->fd);
    l->fd = -1;
    l->n = 0;
}

bool link_send(struct link *l, const void *data, size_t n, uint64_t until)
{
    for (size_t done = 0; done < n;) {
        ssize_t k = send(l->fd, (const uint8_t *)data + done, n - done, MSG_NOSIGNAL);

        if (k > 0)
            done += (size_t)k;
        else if (errno != EAGAIN || !wait_for(l->fd, POLLOUT, until))
            return false;
    }
    return true;
}

bool link_fill(struct link *l, uint64_t until)
{
    for (;;) {
        ssize_t k;

        CHECK(l->n < sizeof(l->in));
        k = recv(l->fd, l->in + l->n, sizeof(l->in) - l->n, 0);
        if (k > 0) {
            l->n += (size_t)k;
            return true;
        }
        if (k == 0 || errno != EAGAIN || !wait_for(l->fd, POLLIN, until))
            return false;
    }
}

void link_take(struct link *l, size_t n)
{
    memmove(l->in, l->in + n, l->n - n);
    l->n -= n;
}

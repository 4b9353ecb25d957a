#include "rig.h"

#include <criterion/criterion.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/fileio.h"
#include "cluster/login/login.h"
#include "io/conn.h"

static void recovered(void *arg)
{
    *(_Atomic bool *)arg = true;
}

static void adopt(struct worker *w, void *arg)
{
    struct rig *r = arg;

    cr_assert_eq(conn_adopt(w, r->theirs, resp_front_ops(r->front), r->front, NULL), 0);
}

void rig_init(struct rig *r)
{
    *r = (struct rig){.dir = "/tmp/gomsg-resp-XXXXXX", .po.count = 1, .worker_count = 1};
    cr_assert_not_null(mkdtemp(r->dir));
    r->lo.data_dir = r->po.data_dir = r->dir;
}

static void changed(void *arg, const struct topology_change *c)
{
    struct rig *r = arg;

    if (c->kind == TOPO_USER_CHANGED && r->fd > 0) {
        logins_users_changed(r->ro.logins);
        resp_front_users_changed(r->front, false);
    }
}

static void open_topology(struct rig *r)
{
    struct topology_options o = {.data_dir = r->dir,
                                 .workers = r->po.workers,
                                 .node_name = "n1",
                                 .total_partitions = 1,
                                 .changed = changed,
                                 .changed_arg = r};
    char why[256];

    cr_assert_eq(topology_open(&o, why, sizeof(why), &r->ro.topology), 0, "%s", why);
}

void rig_start(struct rig *r)
{
    _Atomic bool is_recovered = false;

    cr_assert_eq(workers_new(&(struct workers_options){.count = r->worker_count}, &r->po.workers), 0);
    if (r->has_users)
        open_topology(r);
    cr_assert_eq(log_store_open(&r->lo, r->po.workers, &r->po.store), 0);
    cr_assert_eq(partitions_new(&r->po, &r->ro.partitions), 0);
    r->ro.workers = r->po.workers;
    r->ro.store = r->po.store;
    r->ro.logins = logins_new(r->ro.workers, r->has_users ? r->ro.topology : NULL);
    cr_assert_eq(resp_front_new(&r->ro, &r->front), 0);
    cr_assert_eq(workers_start(r->po.workers), 0);
    if (r->has_users)
        cr_assert_eq(topology_start(r->ro.topology), 0);
    partitions_recover(r->ro.partitions, NULL, recovered, &is_recovered);
    while (!is_recovered)
        usleep(1000);
    rig_connect(r);
}

void rig_connect(struct rig *r)
{
    int fds[2];

    cr_assert_eq(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds), 0);
    r->fd = fds[0];
    r->theirs = fds[1];
    worker_run(workers_get(r->po.workers, r->worker), adopt, r);
}

void rig_stop(struct rig *r)
{
    close(r->fd);
    workers_stop(r->po.workers);
    if (r->has_users)
        topology_close(r->ro.topology);
    resp_front_free(r->front);
    logins_free(r->ro.logins);
    partitions_free(r->ro.partitions);
    log_store_close(r->po.store);
    workers_free(r->po.workers);
    file_remove_tree(r->dir);
}

void rig_say(const struct rig *r, const char *line)
{
    cr_assert_eq(write(r->fd, line, strlen(line)), (ssize_t)strlen(line));
}

void rig_send(const struct rig *r, struct slice bytes)
{
    for (size_t at = 0; at < bytes.len;) {
        struct pollfd p = {.fd = r->fd, .events = POLLOUT};
        ssize_t n;

        cr_assert_eq(poll(&p, 1, 30000), 1);
        n = write(r->fd, bytes.data + at, bytes.len - at);
        cr_assert_gt(n, 0);
        at += (size_t)n;
    }
}

const char *rig_hear(const struct rig *r, int ms)
{
    static char text[512];
    struct pollfd p = {.fd = r->fd, .events = POLLIN};
    ssize_t n = poll(&p, 1, ms) == 1 ? read(r->fd, text, sizeof(text) - 1) : 0;

    text[n > 0 ? n : 0] = '\0';
    return text;
}

/* Forks and supervises the child process of a debugging session whose changes are discarded.
 *
 * The child is a copy of the worker that has locked the script's partitions. It never unlocks them, so it
 * never appends, and it never runs the event loop. It could not affect the node anyway: it keeps only the
 * client's socket, stderr and a socket to the parent, cannot open descriptors, and does not inherit the log
 * mappings (hot.c).
 *
 * The parent watches the child through that socket pair, whose other end is a connection of the worker. When
 * that connection closes for any reason, the child is killed and reaped. */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/err.h"
#include "base/mem.h"
#include "io/conn_unbuffered.h"
#include "protocols/resp/scripting/debugger_private.h"

#define CHILDREN_MAX 4u
#define STUCK_MAX_S 60
#define LIFE_MAX_US (30 * 60 * 1000000ull)

/* ---- the child ---- */

static void close_between(unsigned first, unsigned last)
{
    if (first <= last && close_range(first, last, 0) != 0)
        _exit(EXIT_FAILURE);
}

/* Makes the OOM killer prefer the child to the node. */
static void offer_to_oom_killer(void)
{
    int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);

    if (fd < 0)
        return;
    (void)!write(fd, "1000", 4);
    close(fd);
}

/* The socket to the parent takes descriptor 0, the only one that the limit allows. */
static void isolate(int client, int to_parent, pid_t parent)
{
    if (client <= STDERR_FILENO || dup2(to_parent, STDIN_FILENO) < 0)
        _exit(EXIT_FAILURE);
    close(STDOUT_FILENO);
    close_between(STDERR_FILENO + 1, (unsigned)client - 1);
    close_between((unsigned)client + 1, INT32_MAX);
    offer_to_oom_killer();
    if (setrlimit(RLIMIT_NOFILE, &(struct rlimit){1, 1}) != 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 ||
        getppid() != parent)
        _exit(EXIT_FAILURE);
}

static bool is_child_process;

bool debugger_is_child_process(void)
{
    return is_child_process;
}

/* Disables monitoring and notifications, so that the child does not take their locks. */
static void disable_notify(struct resp_front *f)
{
    __atomic_store_n(&f->look_ns, UINT64_MAX, __ATOMIC_RELAXED);
    __atomic_store_n(&f->notify, 0, __ATOMIC_RELAXED);
}

/* Skips publishing for the same reason: pub/sub locks are often held on a busy node. */
bool debugger_intercept(const struct debugger *d, struct exec *x)
{
    if (!d->forked || (x->cmd->id != COMMAND_PUBLISH && x->cmd->id != COMMAND_SPUBLISH))
        return false;
    reply_int(&x->r, 0);
    return true;
}

void debugger_still_alive(void)
{
    alarm(STUCK_MAX_S);
}

/* A lock that another thread held at the fork stays locked here, and a command may wait for it. */
static void end_when_stuck(void)
{
    sigset_t set;

    sigemptyset(&set);
    sigaddset(&set, SIGALRM);
    signal(SIGALRM, SIG_DFL);
    pthread_sigmask(SIG_UNBLOCK, &set, NULL);
    debugger_still_alive();
}

void debugger_exit(struct debugger *d)
{
    direct_close_notify(d->c);
    _exit(EXIT_SUCCESS);
}

/* ---- the parent ---- */

struct child {
    struct resp_front *front; /* borrowed */
    pid_t pid;                /* <= 0: the fork failed */
    uint64_t client_id;
    bool scoped; /* the user comes from a token and is not stored */
    char *user;  /* owned */
};

static ssize_t watch_input(struct conn *c, const uint8_t *data, size_t len)
{
    (void)c;
    (void)data;
    return (ssize_t)len;
}

static bool user_is_deleted(const struct child *child)
{
    struct topology_store *t = child->front->o.topology;

    return t != NULL && !child->scoped && strcmp(child->user, "default") != 0 &&
           topo_user_find(topology_view(t), slice_str(child->user)) == NULL;
}

static void watch_tick(struct conn *c, uint64_t now_us)
{
    const struct child *child = c->session;

    if (child->pid > 0 && (now_us > c->opened_us + LIFE_MAX_US || user_is_deleted(child)))
        kill(child->pid, SIGKILL); /* reaped when its socket closes, after its memory is freed */
}

static void watch_closed(struct conn *c, int reason)
{
    struct child *child = c->session;

    (void)reason;
    if (child->pid > 0) {
        kill(child->pid, SIGKILL);
        while (waitpid(child->pid, NULL, 0) < 0 && errno == EINTR)
            continue;
    }
    __atomic_sub_fetch(&child->front->debug_children, 1, __ATOMIC_RELAXED);
    mem_free(child->user);
    mem_free(child);
}

static const struct conn_ops watch_ops = {
    .protocol = CONN_CTL,
    .name = "debugger",
    .input = watch_input,
    .tick = watch_tick,
    .closed = watch_closed,
    .input_max = 1,
};

bool debugger_kill(struct conn *c, struct slice user, const uint64_t *ids, uint32_t ids_count)
{
    const struct child *child = c->ops == &watch_ops ? c->session : NULL;
    bool named = ids_count == 0;

    if (child == NULL || child->pid <= 0 || (user.len != 0 && !slice_eq(user, slice_str(child->user))))
        return false;
    for (uint32_t i = 0; i < ids_count; i++)
        named = named || ids[i] == child->client_id;
    return named && kill(child->pid, SIGKILL) == 0;
}

/* Returns NULL if out of descriptors. *ret_fd is the child's end. */
static struct conn *watch_new(struct resp_worker *w, int *ret_fd)
{
    struct child *child;
    struct conn *c;
    int fds[2];

    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds) != 0)
        return NULL;
    if (conn_adopt(w->worker, fds[0], &watch_ops, NULL, &c) != 0) {
        close(fds[1]);
        return NULL;
    }
    c->session = child = mem_zalloc(sizeof(*child));
    child->front = w->front;
    *ret_fd = fds[1];
    return c;
}

bool debugger_fork(struct exec *x)
{
    struct resp_front *f = x->w->front;
    bool too_many = __atomic_add_fetch(&f->debug_children, 1, __ATOMIC_RELAXED) > CHILDREN_MAX;
    pid_t parent = getpid();
    int to_parent = -1;
    struct conn *watch = too_many ? NULL : watch_new(x->w, &to_parent);
    struct child *child;

    if (watch == NULL) {
        __atomic_sub_fetch(&f->debug_children, 1, __ATOMIC_RELAXED);
        if (too_many)
            reply_errorf(&x->r, "ERR %u scripts are being debugged on this node, which is the limit",
                         CHILDREN_MAX);
        else
            reply_error(&x->r, "ERR there is no file descriptor for the debugger");
        return false;
    }
    child = watch->session;
    child->client_id = x->s->c->id;
    child->scoped = x->s->login.scoped.len != 0;
    child->user = mem_strdup(x->s->user != NULL ? x->s->user : "default");
    child->pid = fork();
    if (child->pid == 0) {
        isolate(conn_fd(x->s->c), to_parent, parent);
        is_child_process = true;
        disable_notify(f);
        end_when_stuck();
        return true;
    }
    if (child->pid < 0)
        reply_errorf(&x->r, "ERR the debugger cannot fork: %s", strerror(errno));
    close(to_parent);
    if (child->pid < 0)
        conn_abort(watch, ERR_LIMIT);
    else /* send nothing to the client, not even a TLS close_notify */
        conn_socket_close(conn_take_socket(x->s->c));
    return false;
}

/* Passes GOMSG subcommands and SHUTDOWN, which is one of them, to the server's admin threads (admin.h). */
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/exec.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/admin/bgsave.h"
#include "protocols/resp/admin/cmd_gomsg.h"

struct admin_wait {
    struct resp_admin_call call;
    struct resp_worker *w;
    uint64_t conn_id;
    bool ends; /* on success the node exits without a reply */
};

static void close_file(void *fd)
{
    close(*(int *)fd);
    mem_free(fd);
}

/* Takes the file. */
static void send_file(struct conn *c, struct resp_admin_call *call)
{
    int *fd = mem_alloc(sizeof(*fd));

    *fd = call->file;
    buf_printf(conn_out(c), "$%llu\r\n", (unsigned long long)call->file_bytes + call->answer.len);
    conn_write_file(c, *fd, 0, call->file_bytes, close_file, fd);
    conn_write(c, call->answer.data, call->answer.len);
    conn_write(c, "\r\n", 2);
    call->file_bytes = 0;
}

/* The reply of a transaction is assembled in memory. */
static void copy_file(struct reply *r, const struct resp_admin_call *call)
{
    size_t mark = r->out->len, size = call->file_bytes + call->answer.len;
    int err = ERR_NOMEM;

    if (reply_has_room(r, 2 * size)) {
        reply_header(r, '$', (int64_t)size);
        err = file_pread_all(call->file, buf_reserve(r->out, size), call->file_bytes, 0);
    }
    if (err != 0) {
        r->out->len = mark;
        reply_err(r, err);
        return;
    }
    buf_advance(r->out, call->file_bytes);
    buf_put_slice(r->out, buf_slice(&call->answer));
    REPLY_LIT(r, "\r\n");
}

static void admin_done(struct resp_admin_call *call)
{
    struct admin_wait *a = CONTAINER_OF(call, struct admin_wait, call);
    struct session *s = session_find(a->w, a->conn_id);

    if (s != NULL && !(a->ends && call->err == 0)) {
        struct reply r = session_answer(s);

        if (call->err == 0 && call->by_redis_command)
            reply_ok(&r);
        else if (call->file_bytes != 0 && s->exec_reply == NULL && !s->silent)
            send_file(s->c, call);
        else if (call->file_bytes != 0)
            copy_file(&r, call);
        else if (call->err == 0)
            reply_bulk(&r, buf_slice(&call->answer));
        else
            reply_errorf(&r, "%s %.*s",
                         call->err == ERR_ACCESS     ? "NOPERM"
                         : call->err == ERR_NO_LEASE ? "CLUSTERDOWN"
                                                     : "ERR",
                         (int)MIN_OF(call->answer.len, (size_t)400), (const char *)call->answer.data);
        s->runs_admin_call = false;
        session_unblock(s);
    }
    if (call->file_bytes != 0)
        close(call->file);
    buf_fini(&call->answer);
    mem_free(call->argv);
    mem_free(a);
}

/* Copies the arguments. */
static void submit(struct exec *x, const struct slice *argv, uint32_t argc, bool ends)
{
    const struct resp_options *o = &x->w->front->o;
    struct admin_wait *a;
    struct slice user = x->s->user == NULL ? SLICE_NONE : acl_principal(x->s);
    size_t bytes = sizeof(struct slice) * argc + user.len;
    uint8_t *p;

    if (o->admin == NULL) {
        reply_error(&x->r, "ERR administration is off on this server");
        return;
    }
    for (uint32_t i = 0; i < argc; i++)
        bytes += argv[i].len;
    a = mem_zalloc(sizeof(*a));
    a->w = x->w;
    a->conn_id = x->s->c->id;
    a->ends = ends;
    a->call.worker = x->w->worker;
    a->call.done = admin_done;
    a->call.ctl = x->s->ctl;
    a->call.by_redis_command = x->cmd->id != COMMAND_GOMSG;
    /* A local client that has logged in, and whose ACL allows SHUTDOWN, needs no trust beyond that. */
    a->call.from_loopback =
        session_is_trusted(x->s) || (a->call.by_redis_command && login_lost_loopback_trust(&x->s->login));
    conn_peer_ip(x->s->c, a->call.host);
    a->call.by = audit_actor_of(x->s->c, SLICE_NONE);
    a->call.argc = argc;
    a->call.argv = mem_alloc(bytes);
    p = (uint8_t *)(a->call.argv + argc);
    for (uint32_t i = 0; i < argc; i++) {
        if (argv[i].len != 0)
            memcpy(p, argv[i].data, argv[i].len);
        a->call.argv[i] = slice_of(p, argv[i].len);
        p += argv[i].len;
    }
    if (user.data != NULL) {
        a->call.user = slice_of(p, user.len);
        memcpy(p, user.data, a->call.user.len);
    }
    session_block(x->s);
    x->s->runs_admin_call = true;
    x->outcome = EXEC_BLOCKED;
    o->admin(o->admin_arg, &a->call);
}

void gomsg_run_subcommand(struct exec *x, const struct slice *argv, uint32_t argc)
{
    submit(x, argv, argc, false);
}

void cmd_gomsg(struct exec *x)
{
    x->s->outlives_primary = true;
    submit(x, x->argv + 1, x->argc - 1, false);
}

/* All acknowledged writes are in the logs, so NOSAVE loses nothing and only SAVE takes a snapshot. NOW and
 * FORCE skip waits that this server does not have. As with SIGTERM, the node first hands over its
 * leaderships, for a few seconds at most; that is what Valkey's FAILOVER asks for. Valkey refuses SAFE on a master of a cluster. */
void cmd_shutdown(struct exec *x)
{
    static const char *const words[] = {"nosave", "save", "now", "force", "abort", "safe", "failover"};
    enum { NOSAVE = 1, SAVE = 2, FORCE = 8, ABORT = 16, SAFE = 32 };
    const struct slice argv[2] = {SLICE_LIT("shutdown"), SLICE_LIT("--snapshot")};
    unsigned options = 0;

    for (uint32_t i = 1; i < x->argc; i++) {
        unsigned k = 0;

        while (k < ARRAY_LEN(words) && !exec_arg_is(x, i, words[k]))
            k++;
        if (k == ARRAY_LEN(words)) {
            exec_syntax_error(x);
            return;
        }
        options |= 1u << k;
    }
    if (((options & ABORT) && options != ABORT) || ((options & NOSAVE) && (options & SAVE)))
        exec_syntax_error(x);
    else if (options & ABORT)
        reply_error(&x->r, "ERR No shutdown in progress.");
    else if ((options & (SAFE | FORCE)) == SAFE && cluster_has_slots(x->w->front))
        reply_error(
            &x->r,
            "ERR SHUTDOWN SAFE is refused in cluster mode: use gomsgctl cluster drain first, then SHUTDOWN");
    else if ((options & (SAVE | FORCE)) != SAVE || !save_refused_in_cache_mode(x))
        submit(x, argv, options & SAVE ? 2 : 1, true);
}

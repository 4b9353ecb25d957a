#include "protocols/resp/admin/config_commit.h"

#include "base/mem.h"
#include "cluster/topology/topology.h"
#include "config/config.h"

struct config_commit {
    struct config_waiter waiter;
    struct mail mail;
    struct resp_worker *w;
    uint64_t conn_id; /* of the blocked client; 0: none */
};

static void answer_client(struct worker *w, struct mail *m)
{
    struct config_commit *c = CONTAINER_OF(m, struct config_commit, mail);
    struct session *s = session_find(c->w, c->conn_id);

    (void)w;
    if (s != NULL) {
        struct reply r = session_answer(s);

        if (c->waiter.err == 0)
            reply_ok(&r);
        else
            reply_errorf(&r, "ERR %s", topology_answer_text(c->waiter.err));
        session_unblock(s);
    }
    mem_free(c);
}

static void all_answered(struct config_waiter *waiter)
{
    struct config_commit *c = CONTAINER_OF(waiter, struct config_commit, waiter);

    /* At shutdown, the last proposals are answered after the workers have ended. */
    if (c->conn_id != 0 && worker_current() != NULL)
        worker_post(c->w->worker, &c->mail);
    else
        mem_free(c);
}

void config_commit_begin(struct exec *x)
{
    struct config_commit *c;

    if (x->in_exec)
        return;
    c = mem_alloc(sizeof(*c));
    *c = (struct config_commit){
        .waiter = {.references = 1, .done = all_answered}, .mail = {.deliver = answer_client}, .w = x->w};
    x->config_waiter = &c->waiter;
}

bool config_commit_end(struct exec *x, bool may_reply)
{
    struct config_waiter *waiter = x->config_waiter;
    bool blocks = may_reply && waiter != NULL && waiter->proposed;

    if (blocks) {
        CONTAINER_OF(waiter, struct config_commit, waiter)->conn_id = x->s->c->id;
        session_block(x->s);
        x->outcome = EXEC_BLOCKED;
    }
    x->config_waiter = NULL;
    if (waiter != NULL)
        config_waiter_release(waiter, 0);
    return blocks;
}

#include "protocols/resp/topology_propose.h"

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/compare_and_set.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/transaction.h"

#define HOLD_MS 1000 /* longest that an EXEC pauses other clients while it waits for the cluster */

struct change *change_new(struct exec *x)
{
    struct change *c = mem_zalloc(sizeof(*c));

    c->w = x->w;
    c->conn_id = x->s->c->id;
    if (audit_is_on()) {
        c->user = mem_strdup(acl_name(x->s));
        c->by = audit_actor_of(x->s->c, slice_str(c->user));
    }
    return c;
}

void change_free(struct change *c)
{
    if (c->verifiers != NULL)
        login_verifiers_derive(c->verifiers, NULL);
    if (c->source != NULL)
        c->source->free(c->source);
    buf_fini(&c->p.command);
    buf_fini(&c->commands);
    buf_fini(&c->answer);
    mem_free(c->user);
    mem_free(c);
}

struct reply change_reply(struct exec *x, struct change *c)
{
    return (struct reply){.out = &c->answer, .proto = x->r.proto};
}

static void finish(struct change *c, int err)
{
    struct session *s = c->is_detached ? NULL : session_find(c->w, c->conn_id);

    if (s != NULL) {
        struct exec x = {.s = s, .w = c->w, .r = session_answer(s), .outcome = EXEC_DONE};

        if (err == ERR_TIMEOUT || err == ERR_NO_LEADER)
            transaction_give_up(s);
        if (err == ERR_MISMATCH)
            reply_error(&x.r, "ERR conflict with a concurrent change: try again");
        else if (err != 0)
            reply_errorf(&x.r, "ERR %s", topology_answer_text(err));
        else if (c->answer.len == 0 && c->source != NULL && c->source->reply != NULL)
            c->source->reply(c->source, &x);
        else
            buf_put_slice(x.r.out, buf_slice(&c->answer));
        if (x.outcome != EXEC_BLOCKED)
            session_unblock(s);
    }
    change_free(c);
}

static enum change_step next_of_source(struct change *c)
{
    struct buf why = {0};
    enum change_step step = c->source->next(c->source, &c->p.command, &why);

    if (step == CHANGE_REFUSE) {
        buf_clear(&c->answer);
        reply_errorf(&(struct reply){.out = &c->answer}, "ERR %.*s", (int)MIN_OF(why.len, (size_t)1000),
                     (const char *)why.data);
    }
    buf_fini(&why);
    return step;
}

static enum change_step next_of_list(struct change *c)
{
    struct reader r;

    if (c->at == c->commands.len)
        return CHANGE_DONE;
    r = reader_of(slice_of(c->commands.data + c->at, c->commands.len - c->at));
    buf_put_slice(&c->p.command, reader_lslice(&r));
    c->at = c->commands.len - reader_left(&r);
    return CHANGE_PROPOSE;
}

static void propose_next(struct change *c)
{
    buf_clear(&c->p.command);
    switch (c->source != NULL ? next_of_source(c) : next_of_list(c)) {
    case CHANGE_PROPOSE:
        if (c->user != NULL)
            audit_proposal_of(&c->p, topology_view(c->w->front->o.topology), &c->by);
        topology_propose(c->w->front->o.topology, &c->p);
        break;
    case CHANGE_YIELD:
        io_timer_start(c->w->worker, &c->resume, 1, 0);
        break;
    case CHANGE_REFUSE:
    case CHANGE_DONE:
        finish(c, 0);
        break;
    }
}

static void resume(struct worker *w, struct io_timer *t)
{
    (void)w;
    propose_next(CONTAINER_OF(t, struct change, resume));
}

static void proposed(struct topology_proposal *p)
{
    struct change *c = CONTAINER_OF(p, struct change, p);

    if (p->err == 0 || p->err == ERR_NOT_FOUND) { /* deleted concurrently */
        c->tries = 0;
        if (c->source != NULL)
            c->source->applied(c->source);
    } else if (p->err != ERR_MISMATCH || c->source == NULL || ++c->tries == TOPO_GUARD_TRIES) {
        finish(c, p->err);
        return;
    }
    propose_next(c);
}

static void derive(struct bg_job *job)
{
    struct change *c = CONTAINER_OF(job, struct change, job);

    login_verifiers_derive(c->verifiers, &c->p.command);
    c->verifiers = NULL;
    buf_put_lslice(&c->commands, buf_slice(&c->p.command));
}

static void derived(struct bg_job *job)
{
    propose_next(CONTAINER_OF(job, struct change, job));
}

static void prepare(struct change *c)
{
    c->p.worker = c->w->worker;
    c->p.done = proposed;
    io_timer_init(&c->resume, resume);
}

void change_start_detached(struct change *c)
{
    c->is_detached = true;
    prepare(c);
    propose_next(c);
}

void change_start(struct exec *x, struct change *c)
{
    if (x->w->front->o.topology == NULL) {
        reply_error(&x->r, "ERR this server keeps neither users nor functions");
        change_free(c);
        return;
    }
    /* Within EXEC, all other commands on the node are paused until the proposal completes. */
    if (transaction_in_pieces(x->s) && cluster_on(x->w->front)) {
        if (transaction_gave_up(x->s) || !partitions_lease_ok(x->w->front->o.partitions)) {
            reply_errorf(&x->r, "ERR %s", topology_answer_text(ERR_NO_LEADER));
            change_free(c);
            return;
        }
        c->p.until_us = clock_mono_us() + HOLD_MS * 1000;
    }
    prepare(c);
    if (!x->s->waiting)
        session_block(x->s);
    x->outcome = EXEC_BLOCKED;
    if (c->verifiers == NULL) {
        propose_next(c);
        return;
    }
    c->job = (struct bg_job){.reply_to = x->w->worker, .run = derive, .done = derived};
    bg_submit(x->w->front->o.workers, BG_LOGIN, &c->job);
}

/* Blocks a session while the cluster runs its search task. */
#include "base/mem.h"
#include "config/config.h"
#include "protocols/resp/search/private.h"
#include "protocols/resp/slowlog.h"
#include "protocols/resp/transaction.h"

enum { TRANSACTION_RETRY_US = 1000000 }; /* other clients of the node wait for an EXEC */
enum { WATCH_MS = 250 };

static void merge(struct search_scatter *s, const struct slice *parts, uint32_t count, struct search_meter *m)
{
    struct ft_call *c = CONTAINER_OF(s, struct ft_call, scatter);

    buf_clear(&c->reply);
    if (c->ops->merge != NULL)
        c->ops->merge(c, parts, count, &(struct reply){.out = &c->reply, .proto = c->proto}, m);
}

static void log_if_slow(const struct ft_call *c, struct exec x)
{
    const struct search_task *t = &c->scatter.task;
    uint64_t us = worker_now_us(c->w->worker) - c->began_us;
    struct reader r = reader_of(buf_slice(&t->arguments));
    struct slice argv[32];

    if (t->request == NULL || us < __atomic_load_n(&c->w->front->slow_us, __ATOMIC_RELAXED))
        return;
    argv[0] = slice_str(c->command->name);
    argv[1] = t->entry->definition.name;
    for (x.argv = argv, x.argc = 2; x.argc < ARRAY_LEN(argv) && reader_left(&r) != 0; x.argc++)
        argv[x.argc] = reader_lslice(&r);
    slowlog_add(&x, us);
}

static void call_free(struct ft_call *c)
{
    search_task_fini(&c->scatter.task);
    buf_fini(&c->reply);
    mem_free(c);
}

static void answer(struct ft_call *c, struct session *s, const char *error)
{
    struct exec x = {.s = s, .w = c->w, .cmd = c->command, .r = session_answer(s)};

    log_if_slow(c, x);
    if (error != NULL) {
        reply_error(&x.r, error);
        session_count_error(c->w, (const uint8_t *)"ERR ", 4); /* many messages begin with no code */
        metrics_count(c->w->front->failed, c->command->id, 1);
        if (c->scatter.retry_until_us != 0 && worker_now_us(c->w->worker) >= c->scatter.retry_until_us)
            transaction_give_up(s);
    } else if (c->ops->finish != NULL) {
        c->ops->finish(c, &x);
    } else {
        buf_put_slice(x.r.out, buf_slice(&c->reply));
    }
    if (x.outcome != EXEC_BLOCKED)
        session_unblock(s);
}

static void done(struct search_scatter *scatter, const char *error)
{
    struct ft_call *c = CONTAINER_OF(scatter, struct ft_call, scatter);
    struct session *s = session_find(c->w, c->conn_id);

    io_timer_stop(c->w->worker, &c->watch);
    if (s != NULL)
        answer(c, s, error);
    call_free(c);
}

static void cancel_if_closed(struct worker *w, struct io_timer *t)
{
    struct ft_call *c = CONTAINER_OF(t, struct ft_call, watch);
    struct session *s = session_find(c->w, c->conn_id);

    (void)w;
    /* An EXEC keeps its session, and blocks the node's other clients until it ends. */
    c->scatter.task.is_cancelled = s == NULL || conn_abort_is_deferred(s->c);
}

void ft_call_start(struct exec *x, const struct ft_call_ops *ops, struct catalog_entry *entry_take,
                   struct buf arguments_take)
{
    const struct resp_options *o = &x->w->front->o;
    struct ft_call *c = mem_alloc(sizeof(*c));

    *c = (struct ft_call){
        .scatter = {.task = {.kind = ops->kind, .entry = entry_take, .arguments = arguments_take},
                    .merge = merge,
                    .done = done},
        .ops = ops,
        .command = x->cmd,
        .w = x->w,
        .conn_id = x->s->c->id,
        .began_us = worker_now_us(x->w->worker),
        .seed = rand_u64(&x->w->rand),
        .proto = x->r.proto,
    };
    c->scatter.task.dialect = (uint32_t)CONFIG_GET(o->config, resp_search_dialect);
    c->scatter.task.timeout_ms = (uint32_t)CONFIG_GET(o->config, resp_search_timeout_ms);
    if (transaction_in_pieces(x->s))
        c->scatter.retry_until_us = c->began_us + (transaction_gave_up(x->s) ? 0 : TRANSACTION_RETRY_US);
    if (!search_scatter_start(o->search, &c->scatter, x->w->worker)) {
        reply_error(&x->r, SEARCH_STOPPING);
        call_free(c);
        return;
    }
    io_timer_init(&c->watch, cancel_if_closed);
    if (ops->kind != SEARCH_TASK_DELETE)
        io_timer_start(x->w->worker, &c->watch, WATCH_MS, WATCH_MS);
    session_block(x->s);
    x->outcome = EXEC_BLOCKED;
}

/* The cursors of FT.AGGREGATE. Each holds the encoded rows of a finished result, on the node that ran the
 * command. Any connection of that node may read them, if its user may search the index. */
#include "base/mem.h"
#include "base/memory_budget.h"
#include "cluster/topology/acl/rule.h"
#include "protocols/resp/search/private.h"

struct cursor {
    struct list node;
    uint64_t id, index_id, total, expires_us;
    uint32_t batch_rows, idle_ms;
    int proto;
    struct buf rows; /* lslices */
    struct reader unread;
};

struct search_cursors {
    struct mutex mutex;
    struct list idle GUARDED_BY(mutex); /* a reader takes its cursor out */
    _Atomic uint32_t count;
};

static void cursor_free(struct search_cursors *all, struct cursor *c)
{
    all->count--;
    buf_fini(&c->rows);
    mem_free(c);
}

struct search_cursors *search_cursors_new(void) NO_THREAD_SAFETY_ANALYSIS
{
    struct search_cursors *all = mem_zalloc(sizeof(*all));

    mutex_init(&all->mutex);
    list_init(&all->idle);
    return all;
}

void search_cursors_expire(struct search_cursors *all, uint64_t now_us)
{
    mutex_lock(&all->mutex);
    LIST_FOREACH_SAFE (n, &all->idle) {
        if (LIST_ENTRY(n, struct cursor, node)->expires_us <= now_us) {
            list_remove(n);
            cursor_free(all, LIST_ENTRY(n, struct cursor, node));
        }
    }
    mutex_unlock(&all->mutex);
}

void search_cursors_free(struct search_cursors *all)
{
    search_cursors_expire(all, UINT64_MAX);
    mutex_fini(&all->mutex);
    mem_free(all);
}

static struct cursor *take(struct search_cursors *all, uint64_t id, uint64_t index_id)
{
    struct cursor *found = NULL;

    mutex_lock(&all->mutex);
    LIST_FOREACH (n, &all->idle) {
        struct cursor *c = LIST_ENTRY(n, struct cursor, node);

        if (c->id == id && c->index_id == index_id) {
            list_remove(n);
            found = c;
            break;
        }
    }
    mutex_unlock(&all->mutex);
    return found;
}

static void put_back(struct exec *x, struct cursor *c)
{
    struct search_cursors *all = x->w->front->search_cursors;

    if (reader_left(&c->unread) == 0) {
        cursor_free(all, c);
        return;
    }
    c->expires_us = worker_now_us(x->w->worker) + (uint64_t)c->idle_ms * 1000;
    mutex_lock(&all->mutex);
    list_push_front(&all->idle, &c->node);
    mutex_unlock(&all->mutex);
}

static void reply_batch(struct reply *r, struct cursor *c)
{
    size_t count = 0;

    for (struct reader ahead = c->unread; count < c->batch_rows && reader_left(&ahead) != 0; count++)
        (void)reader_lslice(&ahead);
    reply_array(r, 2);
    ft_reply_rows_begin(r, c->total, count, 1);
    for (; count > 0; count--)
        buf_put_slice(r->out, reader_lslice(&c->unread));
    ft_reply_rows_end(r, c->total);
    reply_int(r, reader_left(&c->unread) == 0 ? 0 : (int64_t)c->id);
}

void ft_cursor_open(struct ft_call *call, struct exec *x)
{
    const struct search_task *t = &call->scatter.task;
    struct search_cursors *all = x->w->front->search_cursors;
    struct cursor *c = mem_alloc(sizeof(*c));
    struct search_error e = {0};

    *c = (struct cursor){
        .id = 1 + rand_below(&x->w->rand, UINT64_C(1) << 52), /* exact in JavaScript */
        .index_id = t->entry->definition.id,
        .total = call->total,
        .batch_rows = t->request->cursor_rows,
        .idle_ms = t->request->cursor_idle_ms,
        .proto = call->proto,
        .rows = call->reply,
        .unread = reader_of(buf_slice(&call->reply)),
    };
    call->reply = (struct buf){0};
    /* Readers must not fill the memory that writers need. */
    if (c->rows.len >= BUDGET_LARGE && budget_is_short())
        search_fail(&e, "OOM not enough memory for this cursor");
    if (!search_within(&e, SEARCH_LIMIT_CURSORS, ++all->count) || search_failed(&e)) {
        reply_error(&x->r, e.text);
        cursor_free(all, c);
        return;
    }
    reply_batch(&x->r, c);
    put_back(x, c);
}

static void use_cursor(struct exec *x, struct cursor *c, bool deletes, uint32_t rows)
{
    if (deletes) {
        c->unread = reader_of(SLICE_NONE);
        reply_ok(&x->r);
    } else if (c->proto != x->r.proto) {
        reply_errorf(&x->r, "ERR the cursor was opened with RESP%d", c->proto);
    } else {
        c->batch_rows = rows != 0 ? rows : c->batch_rows;
        reply_batch(&x->r, c);
    }
    put_back(x, c);
}

void cmd_ft_cursor(struct exec *x)
{
    static const char *const verbs[] = {"READ", "DEL", NULL};
    struct search_error error = {0};
    struct search_args a = {x->argv + 1, x->argc - 1, x->argv[0], &error};
    bool deletes = search_arg_choice(&a, verbs);
    struct slice name = search_arg_text(&a);
    int64_t id = search_arg_integer(&a, 0, INT64_MAX);
    int64_t rows = !deletes && search_arg_is(&a, "COUNT") ? search_arg_integer(&a, 0, UINT32_MAX) : 0;
    struct catalog_entry *e;
    struct cursor *c;

    if (search_args_left(&a))
        search_arg_unknown(&a);
    if (search_failed(&error)) {
        reply_error(&x->r, error.text);
        return;
    }
    e = ft_open(x, name, MAY_READ);
    if (e == NULL)
        return;
    c = take(x->w->front->search_cursors, (uint64_t)id, e->definition.id);
    catalog_entry_unref(e);
    if (c != NULL)
        use_cursor(x, c, deletes, (uint32_t)rows);
    else
        reply_errorf(&x->r, "Cursor %s, id: %lld", deletes ? "does not exist" : "not found", (long long)id);
}

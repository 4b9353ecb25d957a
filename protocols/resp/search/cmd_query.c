/* FT.SEARCH, FT.AGGREGATE and FT.TAGVALS. */
#include <stdlib.h>

#include "base/mem.h"
#include "cluster/topology/acl/rule.h"
#include "protocols/resp/search/private.h"

static void merge_rows(struct ft_call *c, const struct slice *parts, uint32_t count, struct reply *r,
                       struct search_meter *m)
{
    const struct search_request *request = c->scatter.task.request;
    struct search_result result;
    struct buf row = {0};

    search_result_init(&result, request, parts, count, c->seed, m);
    c->total = result.total;
    if (!request->with_cursor)
        ft_reply_rows_begin(r, result.total, result.count, ft_row_elements(request));
    for (size_t i = 0; i < result.count && search_meter_add(m, 16 + row.len / 8); i++) {
        buf_clear(&row);
        ft_reply_row(&(struct reply){.out = &row, .proto = r->proto}, request, &result.rows[i]);
        if (search_within(&m->error, SEARCH_LIMIT_REPLY_BYTES, r->out->len + row.len))
            (request->with_cursor ? buf_put_lslice : buf_put_slice)(r->out, buf_slice(&row));
    }
    if (!request->with_cursor)
        ft_reply_rows_end(r, result.total);
    buf_fini(&row);
    search_result_fini(&result);
}

static void start_query(struct exec *x, const struct ft_call_ops *ops)
{
    struct catalog_entry *e = ft_open(x, x->argv[1], MAY_READ);
    struct buf arguments = {0};

    if (e != NULL && ft_put_arguments(x, 2, &arguments))
        ft_call_start(x, ops, e, arguments);
    else
        catalog_entry_unref(e);
}

void cmd_ft_search(struct exec *x)
{
    static const struct ft_call_ops ops = {SEARCH_TASK_SEARCH, merge_rows, NULL};

    start_query(x, &ops);
}

static void finish_aggregate(struct ft_call *c, struct exec *x)
{
    if (c->scatter.task.request->with_cursor)
        ft_cursor_open(c, x);
    else
        buf_put_slice(x->r.out, buf_slice(&c->reply));
}

void cmd_ft_aggregate(struct exec *x)
{
    static const struct ft_call_ops ops = {SEARCH_TASK_AGGREGATE, merge_rows, finish_aggregate};

    start_query(x, &ops);
}

static void merge_tags(struct ft_call *c, const struct slice *parts, uint32_t count, struct reply *r,
                       struct search_meter *m)
{
    size_t at = reply_deferred_begin(r), distinct = 0;
    struct buf all = {0};
    struct slice *tags;
    uint64_t n;

    (void)c;
    for (uint32_t i = 0; i < count; i++)
        buf_put_slice(&all, parts[i]);
    tags = exec_gathered(&all, &n);
    qsort(tags, n, sizeof(*tags), slice_order);
    for (uint64_t i = 0; i < n && search_meter_add(m, 8); i++) {
        if (i == 0 || !slice_eq(tags[i - 1], tags[i])) {
            reply_bulk(r, tags[i]);
            distinct++;
        }
    }
    reply_deferred_set(r, at, distinct);
    mem_free(tags);
    buf_fini(&all);
}

void cmd_ft_tagvals(struct exec *x)
{
    static const struct ft_call_ops ops = {SEARCH_TASK_TAGS, merge_tags, NULL};

    start_query(x, &ops);
}

/* Shared by the handlers of the search commands. */
#ifndef GM_RESP_SEARCH_PRIVATE_H
#define GM_RESP_SEARCH_PRIVATE_H

#include "cluster/search/scatter.h"
#include "cluster/search/service.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/search/search.h"
#include "search/result.h"

/* ---- lookup.c. Those that fail have written an error. ---- */

const struct topology *ft_view(struct exec *x); /* NULL: this node cannot search */
/* Whether the user may perform MAY_… operations on all keys that the index can have. Writes no error. */
bool ft_may_use(const struct exec *x, const struct search_schema *s, uint32_t operations);
bool ft_authorize(struct exec *x, const struct search_schema *s, uint32_t operations);
/* A reference to the index with this name or alias, if the user may use it. */
struct catalog_entry *ft_open(struct exec *x, struct slice name, uint32_t operations);
/* Appends argv[from…] as lslices. */
bool ft_put_arguments(struct exec *x, uint32_t from, struct buf *out);

/* ---- call.c: a command that asks the leaders of all partitions ---- */

struct ft_call {
    struct search_scatter scatter;
    const struct ft_call_ops *ops;
    const struct command *command;
    struct resp_worker *w;
    uint64_t conn_id, began_us, seed;
    struct io_timer watch; /* for the end of the connection */
    int proto;
    struct buf reply;
    uint64_t total; /* for a cursor, whose rows are in `reply` */
};

struct ft_call_ops {
    enum search_task_kind kind;
    /* On a background thread; may be NULL. */
    void (*merge)(struct ft_call *c, const struct slice *parts, uint32_t count, struct reply *r,
                  struct search_meter *m);
    /* Replies as a handler does, but `x` has no arguments. NULL: what `merge` wrote is the reply. */
    void (*finish)(struct ft_call *c, struct exec *x);
};

void ft_call_start(struct exec *x, const struct ft_call_ops *ops, struct catalog_entry *entry_take,
                   struct buf arguments_take);

/* ---- result_reply.c; any thread ---- */

void ft_reply_rows_begin(struct reply *r, uint64_t total, size_t rows, size_t elements_per_row);
void ft_reply_row(struct reply *r, const struct search_request *request, const struct search_row *row);
void ft_reply_rows_end(struct reply *r, uint64_t total);
size_t ft_row_elements(const struct search_request *request); /* in RESP2 */
void ft_reply_names(struct reply *r, struct slice lslices, size_t count);

/* ---- cursors.c ---- */

/* Takes the call's rows, which are lslices, and replies with the first ones. */
void ft_cursor_open(struct ft_call *c, struct exec *x);

#endif

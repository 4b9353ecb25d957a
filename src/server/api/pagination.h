/* Filters, sorts and paginates lists by RabbitMQ's query parameters: columns, sort, sort_reverse, page,
 * page_size and, with pagination, name and use_regex.
 *
 *   listing_begin -> listing_add for each item -> listing_write -> listing_fini
 *
 * An item costs only one entry until it is written. Rows are built only for the requested page and columns,
 * so one page of a long list is fast. */
#ifndef GM_SERVER_API_PAGINATION_H
#define GM_SERVER_API_PAGINATION_H

#include "server/api/handler_util.h"

typedef void listing_fill(struct row *row, const void *item, void *arg);

struct listing_entry {
    const void *item; /* borrowed */
    /* Sort key: rank, then number or text, then insertion order. */
    enum listing_rank { LISTING_ABSENT, LISTING_NUMBER, LISTING_FALSE, LISTING_TRUE, LISTING_TEXT } rank;
    uint32_t place;
    union {
        double number;
        json_t *text; /* owned */
    };
};

struct listing {
    struct api_request *request;
    listing_fill *fill;
    void *arg;
    bool as_text; /* `fill` never reads row->object, so text mode is allowed */
    struct slice sort, name;
    struct row blank;        /* row template; its columns are `sort` until listing_open */
    struct pattern *pattern; /* owned */
    uint64_t steps;          /* regex steps used so far */
    json_t *scratch;         /* owned; for extracting sort keys */
    struct buf scratch_text; /* the same */
    bool keys_need_objects;  /* some key is not a top-level integer */
    int64_t page, page_size; /* 0: no pagination */
    struct listing_entry *entries;
    size_t total, count, cap; /* total: added; count: matched the name */
    size_t first, end;        /* of the page */
    size_t written;
};

/* Call listing_fini even if this fails. */
bool listing_begin(struct listing *l, struct api_request *r, listing_fill *fill, void *arg);
void listing_add(struct listing *l, struct slice name, const void *item);
void listing_write(struct listing *l);
void listing_fini(struct listing *l);

/* The steps of listing_write, for callers that must release the items in between. */
bool listing_open(struct listing *l); /* sorts, and sets `first` and `end` */
void listing_put(struct listing *l, const void *item);
void listing_close(struct listing *l);

/* Respond with a list or object that is small enough to build in memory. Both take ownership. */
void api_reply_rows(struct api_request *r, json_t *rows);
void api_reply_row(struct api_request *r, json_t *object); /* NULL: not found */

#endif

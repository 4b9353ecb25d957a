/* Lists with RabbitMQ's query parameters: columns; sort and sort_reverse; page and page_size, and
 * with these name and use_regex.
 *
 *   listing_begin -> listing_add for each item -> listing_write -> listing_fini
 *
 * An item costs an entry until it is written. Its row is made only if it is on the page, and of a
 * row only the columns that are wanted, so that a page of many items is quick. */
#ifndef GM_SERVER_API_LISTING_H
#define GM_SERVER_API_LISTING_H

#include "server/api/request.h"

typedef void listing_fill(struct row *row, const void *item, void *arg);

struct listing_entry {
    const void *item; /* borrowed */
    /* It is sorted by its rank, then by number or text, then by its place. */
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
    bool as_text; /* `fill` does not look at a row's object, so rows may be written at once */
    struct slice sort, name;
    struct row blank;        /* how each row begins: with `sort` for its columns until listing_open */
    struct pattern *pattern; /* owned */
    uint64_t steps;          /* that the pattern took */
    json_t *scratch;         /* owned; the row from which a key is taken */
    struct buf scratch_text; /* the same */
    bool keys_need_objects;  /* they are not all whole numbers in members of the row itself */
    int64_t page, page_size; /* 0: all at once */
    struct listing_entry *entries;
    size_t total, count, cap; /* added; of these, those that fit the name */
    size_t first, end;        /* of the page */
    size_t written;
};

/* It needs listing_fini in any case. */
bool listing_begin(struct listing *l, struct api_request *r, listing_fill *fill, void *arg);
void listing_add(struct listing *l, struct slice name, const void *item);
void listing_write(struct listing *l);
void listing_fini(struct listing *l);

/* The steps of listing_write, for a caller that has to let go of the items in between. */
bool listing_open(struct listing *l); /* sorts, and sets `first` and `end` */
void listing_put(struct listing *l, const void *item);
void listing_close(struct listing *l);

/* Answers with a list or an object that is small enough to be made whole; takes it. */
void api_answer_rows(struct api_request *r, json_t *rows);
void api_answer_row(struct api_request *r, json_t *object); /* NULL: not found */

#endif

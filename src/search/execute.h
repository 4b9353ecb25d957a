/* One node's part of a request. Any thread that may block. Errors are in the source's meter.
 *
 *   part   be64 matches | value highest score | rows
 *   row    lslice key | uvarint stamp | value score | value distance | a value for each column
 *
 * A source that is alone leaves out the rows before the request's offset. */
#ifndef GM_SEARCH_EXECUTE_H
#define GM_SEARCH_EXECUTE_H

#include "search/index.h"
#include "search/request.h"
#include "search/source.h"

void search_execute(struct search_index *x, const struct search_request *r, struct search_source *source,
                    struct buf *out);

/* listing.c */
uint64_t search_count_documents(struct search_index *x, struct search_source *source);
/* Appends the field's tags as lslices. */
void search_list_tags(struct search_index *x, const struct search_field *f, struct search_source *source,
                      struct buf *out);
/* Calls fn for each document, without the index's lock. */
void search_each_document(struct search_index *x, struct search_source *source,
                          void (*fn)(struct search_source *source, uint32_t partition, struct slice key));

#endif

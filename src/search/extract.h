/* Copies what an index needs from a key, so that the slow part of indexing runs without the partition's lock.
 *
 *   content   u8 language | value score | for each field: u8 is present | its values | a null value
 *
 * Values are encoded as in value.h. A vector is a string with its blob. */
#ifndef GM_SEARCH_EXTRACT_H
#define GM_SEARCH_EXTRACT_H

#include "search/schema.h"

/* Appends the content of the open key. False: the index's filter excludes the key, or the error says which
 * value is invalid. Nothing is appended then. */
bool search_extract(const struct search_schema *s, struct key_reader *k, struct buf *out,
                    struct search_error *e);

#endif

/* Redis' compact forms, made from words: what its versions write and ours do not. A word that is an integer
 * becomes a number, as there. */
#ifndef GM_TESTS_UNIT_RDB_ENCODING_BUILDERS_H
#define GM_TESTS_UNIT_RDB_ENCODING_BUILDERS_H

#include "rdb/rdb.h"

#define MAKE_MAX 16

/* Appends a string of an RDB value that holds the words, which a NULL ends, in a form. */
typedef void make_fn(struct buf *b, const char *const *words);
make_fn make_ziplist, make_listpack, make_intset, make_zipmap;
/* The same compressed: literals, and repetitions of one byte. */
void make_compressed(struct buf *b, struct slice text);

#endif

/* The value of a Redis module: an id, tagged fields, and an end mark. The id holds a type name of nine
 * characters and an encoding version. Readers set r->bad on a wrong tag or short input. Pure, any thread. */
#ifndef GM_RDB_MODULE_FIELDS_H
#define GM_RDB_MODULE_FIELDS_H

#include "base/buf.h"

enum { RDB_MODULE_NAME_LEN = 9 };

void rdb_module_put_begin(struct buf *b, const char *name, unsigned version); /* with the type byte */
void rdb_module_put_unsigned(struct buf *b, uint64_t n);
void rdb_module_put_double(struct buf *b, double v);
void rdb_module_put_string(struct buf *b, struct slice s);
void rdb_module_put_end(struct buf *b);

/* After the type byte. Returns the version. */
unsigned rdb_module_read_id(struct reader *r, char ret_name[RDB_MODULE_NAME_LEN + 1]);
uint64_t rdb_module_read_unsigned(struct reader *r);
double rdb_module_read_double(struct reader *r);
struct slice rdb_module_read_string(struct reader *r, struct buf *room); /* in the input or in `room` */
/* The same, after skipping numbers. Returns SLICE_NONE at the end mark. */
struct slice rdb_module_next_string(struct reader *r, struct buf *room);
void rdb_module_read_end(struct reader *r);

#endif

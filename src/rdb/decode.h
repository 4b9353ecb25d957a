/* Private to src/rdb: decodes the encodings of a value into elements.
 *
 * Each encoding yields a flat sequence of items: alternating fields and values for a hash, members and scores
 * for a sorted set. A struct feed assembles them into elements. */
#ifndef GM_RDB_DECODE_H
#define GM_RDB_DECODE_H

#include "rdb/rdb.h"

struct feed {
    enum rdb_kind kind;
    rdb_element_fn *fn;
    void *arg;
    struct rdb_element e;
    bool half;  /* e.name waits for its value or score */
    bool timed; /* each value is followed by an expiry time */
    bool whole; /* that time is the next item */
    uint64_t elements;
    uint8_t digits[2][24]; /* formatted numbers, indexed by `half` */
};

/* 0, ERR_MALFORMED, or what fn returned. Text stays valid until its element is complete. */
int feed_text(struct feed *f, struct slice text);
int feed_number(struct feed *f, int64_t n);

/* packed_encodings.c: encodings stored as one string. ERR_MALFORMED if incomplete. */
int packed_ziplist(struct feed *f, struct slice bytes);
int packed_listpack(struct feed *f, struct slice bytes);
int packed_intset(struct feed *f, struct slice bytes);
int packed_zipmap(struct feed *f, struct slice bytes);

/* Listpack iterator. Read items until ret->p points at the terminator, 255. */
struct packed_item {
    bool is_number;
    int64_t number;
    struct slice text;
};
int listpack_open(struct slice bytes, struct reader *ret); /* ERR_MALFORMED */
struct packed_item listpack_next(struct reader *r);        /* invalid if r->bad */
/* Append listpack entries; the caller writes the header and terminator. */
void listpack_put_number(struct buf *b, int64_t n);
void listpack_put_text(struct buf *b, struct slice s);

/* value.c: RDB length and string encodings. The returned string points into the input, into `room` (which is
 * overwritten) or, for an integer, into `digits`. */
uint64_t rdb_read_length(struct reader *r);
/* Reads a count of items of at least one byte each. Returns 0 and sets r->bad if the input is too short. */
uint64_t rdb_read_count(struct reader *r);
int rdb_read_string(struct reader *r, struct buf *room, uint8_t digits[24], struct slice *ret);

/* Redis and Valkey define type bytes from 22 on differently. Returns true if this reader would decode `type`
 * with the other product's meaning. */
bool rdb_type_is_foreign(uint8_t type, int version);
/* Opcode in Redis files and payloads for per-key module metadata. */
enum { RDB_KEY_META = 243 };
void rdb_skip_key_meta(struct reader *r);
void rdb_skip_producers(struct reader *r); /* at the end of a stream */

#endif

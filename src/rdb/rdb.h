/* Reader and writer for Redis' RDB format: DUMP and RESTORE payloads, and whole files.
 *
 * The reader supports versions 6 to 14 (Redis 2.6 to 8.8) and 80 (Valkey 9), with all their encodings of
 * strings, lists, sets, sorted sets and hashes. The writer uses the plain encodings, which Redis 5 and later
 * accept and convert on load according to their own settings.
 *
 *     file     "REDIS" version:4 (digits)  item…  255  CRC64 u64 (little endian; 0: not computed)
 *     item     254 database  |  [252 expiry ms u64]  type:1  key  value  |  250 name text  |  …
 *     payload  type:1  value  version u16  CRC64 u64                              (little endian)
 *
 * A Valkey file begins with "VALKEY" and three digits. Since version 13, opcode 243 and module metadata may
 * precede a type byte; they are skipped. For streams, see rdb/stream.h.
 *
 * Declared lengths are not trusted: allocations grow with the actual data. Pure, any thread. The input must
 * stay valid while a reader uses it. */
#ifndef GM_RDB_RDB_H
#define GM_RDB_RDB_H

#include "base/buf.h"

enum {
    RDB_VERSION_MIN = 6,
    RDB_VERSION_MAX = 14,
    RDB_VERSION_VALKEY = 80,
    RDB_VERSION_WRITTEN = 9,
    RDB_VERSION_TIMED = 12, /* for hashes with field TTLs */
};

enum rdb_kind {
    RDB_STRING,
    RDB_LIST,
    RDB_SET,
    RDB_ZSET,
    RDB_HASH,
    RDB_STREAM,
    RDB_MODULE,
    RDB_ARRAY,
    RDB_KINDS
};
const char *rdb_kind_name(enum rdb_kind k); /* "string", "list", … as in TYPE's reply */
/* Maps a type byte to its kind. ERR_UNSUPPORTED if it is unknown. */
int rdb_kind_of(uint8_t type, enum rdb_kind *ret);
/* Whether the type is a hash with per-field TTLs. */
bool rdb_has_field_times(uint8_t type);

/* ---- reading a value ---- */

struct rdb_element {
    struct slice name;    /* a string, an element of a list or set, a member, a field */
    struct slice value;   /* of a hash */
    double score;         /* of a sorted set; not NaN */
    int64_t expire_at_ms; /* of a hash's field; 0: never */
};
/* The element is valid only during the call. A nonzero result stops the iteration, which returns it. */
typedef int rdb_element_fn(const struct rdb_element *e, void *arg);

/* Calls fn for each element of the value at r, including duplicates, and advances r past the value.
 * ERR_MALFORMED: corrupt, truncated or empty. ERR_UNSUPPORTED: a stream, module value, array or unknown type.
 * fn may have been called before an error. */
int rdb_value_each(struct reader *r, uint8_t type, rdb_element_fn *fn, void *arg);
/* Advances r past a value of any kind without decoding its elements. *ret_bytes is the uncompressed size of
 * its strings. Fails with ERR_MALFORMED, or ERR_UNSUPPORTED if the length cannot be determined. */
int rdb_value_skip(struct reader *r, uint8_t type, uint64_t *ret_bytes);

/* ---- payloads of DUMP ---- */

/* Verifies version and checksum, or returns ERR_MALFORMED. *ret is positioned after the type byte. */
int rdb_payload_open(struct slice payload, uint8_t *ret_type, struct reader *ret);
/* Appends the footer to the payload whose type byte is at offset `from` in b. */
void rdb_payload_end(struct buf *b, size_t from);

/* ---- writing: a type byte and the parts of its value ---- */

/* After the type byte, write one string for a string value. For a collection, write a count and that many
 * strings (twice as many for a hash; each with a score for a sorted set). For a hash with field TTLs, write
 * rdb_put_time of the earliest expiry, a count, and per field rdb_put_time_after and two strings; this needs
 * Redis 7.4 or later. */
enum {
    RDB_PUT_STRING = 0,
    RDB_PUT_LIST = 1,
    RDB_PUT_SET = 2,
    RDB_PUT_HASH = 4,
    RDB_PUT_ZSET = 5,
    RDB_PUT_TIMED_HASH = 24,
};
void rdb_put_time(struct buf *b, int64_t ms);
void rdb_put_time_after(struct buf *b, int64_t first_ms, int64_t at_ms); /* at_ms 0: never */
void rdb_put_count(struct buf *b, uint64_t n);
void rdb_put_string(struct buf *b, struct slice s);
void rdb_put_score(struct buf *b, double score);

/* ---- files ---- */

struct rdb_file {
    struct reader r;
    int version;
    uint32_t db;
    struct buf key; /* holds a decompressed key */
    uint8_t digits[24];
};

enum rdb_item_kind {
    RDB_KEY,
    RDB_FUNCTION, /* value: source of a function library */
    RDB_OTHER,    /* data of a module that belongs to no key */
};
struct rdb_item {
    enum rdb_item_kind what;
    uint32_t db;
    uint8_t type;
    struct slice key;     /* valid until the next item */
    struct slice value;   /* still encoded: pass to rdb_value_each */
    uint64_t value_bytes; /* as rdb_value_skip */
    int64_t expire_at_ms; /* 0: never */
    bool annotated;       /* the key had module metadata */
};
/* Borrows `all`, the file's contents. ERR_MALFORMED: not an RDB file. ERR_LEVEL: unsupported version. */
int rdb_file_open(struct rdb_file *f, struct slice all);
/* Returns 1 with the next item in *ret, 0 at a regular end of file, ERR_MALFORMED, or ERR_UNSUPPORTED if *ret
 * is a key whose value cannot be skipped. */
int rdb_file_next(struct rdb_file *f, struct rdb_item *ret);
void rdb_file_close(struct rdb_file *f);

/* To write a file, call rdb_put_head, then rdb_put_database and rdb_put_key per database, then
 * rdb_put_end. */
void rdb_put_head(struct buf *b);
void rdb_put_database(struct buf *b, uint32_t db);
/* `value`: the type byte and what follows, as in a payload. expire_at_ms 0: never. */
void rdb_put_key(struct buf *b, struct slice key, int64_t expire_at_ms, struct slice value);
/* `crc` covers all preceding bytes. */
void rdb_put_end(struct buf *b, uint64_t crc);

#endif

/* Fields of hashes that have a time to live of their own.
 *
 * A hash keeps its form and has a mark (elements_timed); its fields' times stand here, in a table of their
 * database by key. Each such hash has a heap of its fields by time, and the database one of these hashes by
 * the first of their times: what is due is found at once, and a hash without such fields pays one test.
 *
 * A field that is due is missing for whoever reads; it goes with kv_times_expire, or when it is written. */
#ifndef GM_KV_FIELD_TTL_H
#define GM_KV_FIELD_TTL_H

#include "kv/kv.h"

struct kv_ref;
struct kv_db;

/* A time in a heap; part of what it belongs to. */
struct due {
    int64_t at_ms;
    uint32_t place;
};
struct due_heap {
    struct due **items; /* owned array, the first one due in front */
    uint32_t n, cap;
};

/* All look at r->e, a hash with the mark, unless they say otherwise. */
int64_t kv_times_get(const struct kv_ref *r, struct slice field); /* 0: none */
/* Of a field that is there, of a hash with or without the mark. at_ms 0: it has none any more. */
void kv_times_set(struct kv_ref *r, struct slice field, int64_t at_ms);
uint64_t kv_times_due(const struct kv_ref *r, int64_t now_ms); /* how many */
void kv_times_each(const struct kv_ref *r, void (*fn)(struct slice field, int64_t at_ms, void *arg),
                   void *arg);
uint64_t kv_times_bytes(const struct kv_ref *r);
/* The hash moves to a key that is missing. */
void kv_times_rename(const struct kv_ref *r, const struct kv_ref *to);
/* The key parts with the hash. */
void kv_times_drop(const struct kv_ref *r);

void kv_times_init(struct kv_db *d);
void kv_times_fini(struct kv_db *d);
/* Removes up to `max` fields of c->db that are due, each hash's as one effect. Returns how many. */
uint32_t kv_times_expire(struct kv_ctx *c, uint32_t max);

#endif

/* TTLs of individual hash fields.
 *
 * The hash keeps its encoding and gets a flag (elements_timed). The expiry times are in a per-database table
 * indexed by key. Each such hash has a min-heap of its fields, and each database a min-heap of those hashes
 * by earliest expiry. Expired fields are found immediately, and other hashes pay for one flag test.
 *
 * Reads treat an expired field as missing. kv_ttls_expire or a write to the field removes it. */
#ifndef GM_KV_FIELD_TTL_H
#define GM_KV_FIELD_TTL_H

#include "kv/kv.h"

struct kv_ref;
struct kv_db;

/* A heap node, embedded in its owner. */
struct due {
    int64_t at_ms;
    uint32_t index;
};
struct due_heap {
    struct due **items; /* owned array; earliest expiry first */
    uint32_t n, cap;
};

/* Unless noted otherwise, r->e must be a hash with the flag set. */
int64_t kv_ttls_get(const struct kv_ref *r, struct slice field); /* 0: none */
/* Sets an existing field's expiry time, or clears it if at_ms is 0. The hash need not have the flag. */
void kv_ttls_set(struct kv_ref *r, struct slice field, int64_t at_ms);
uint64_t kv_ttls_due(const struct kv_ref *r, int64_t now_ms); /* counts expired fields */
void kv_ttls_each(const struct kv_ref *r, void (*fn)(struct slice field, int64_t at_ms, void *arg),
                  void *arg);
uint64_t kv_ttls_bytes(const struct kv_ref *r);
/* Call when the hash moves to `to`, which must not exist. */
void kv_ttls_rename(const struct kv_ref *r, const struct kv_ref *to);
/* Call when the hash is removed from its key. */
void kv_ttls_drop(const struct kv_ref *r);

/* The earliest expiry time after c->now_ms among the key's fields. 0: none, or it is no hash. */
int64_t kv_ttls_next(struct kv_ctx *c, struct slice key);

void kv_ttls_init(struct kv_db *d);
void kv_ttls_fini(struct kv_db *d);
/* Removes up to `max` expired fields from c->db, with one effect per hash. Returns their number. */
uint32_t kv_ttls_expire(struct kv_ctx *c, uint32_t max);
/* The number of fields that it has removed in all keyspaces. Any thread. */
uint64_t kv_ttls_expired_total(void);
/* The number of hashes in a database that have field TTLs. */
uint64_t kv_ttls_hash_count(const struct kv *kv, uint32_t db);

#endif

/* SWAPDB: two databases exchange their contents, and the log gets the two numbers (KV_SWAP). Watches and
 * blocked clients stay with their number. Under the partition's lock. */
#ifndef GM_KV_SWAP_H
#define GM_KV_SWAP_H

#include "kv/kv.h"

/* Exchanges c->db and `other`. */
void kv_db_swap(struct kv_ctx *c, uint32_t other);
int kv_apply_swap(struct kv *kv, const struct effect *e);

/* A scan that releases the lock identifies a database by its original number, which moves with its contents.
 * That number exists only in this process. */
uint32_t kv_db_original(const struct kv *kv, uint32_t db);
uint32_t kv_db_current(const struct kv *kv, uint32_t original);

/* The swaps since some moment. Entries are stored XOR their index, so a zeroed one is the identity. */
struct db_permutation {
    uint8_t current[KV_DATABASES], original[KV_DATABASES];
};

void permutation_swap(struct db_permutation *p, uint32_t a, uint32_t b);

static inline uint32_t permutation_current(const struct db_permutation *p, uint32_t original)
{
    return original < KV_DATABASES ? original ^ p->current[original] : original;
}

static inline uint32_t permutation_original(const struct db_permutation *p, uint32_t db)
{
    return db < KV_DATABASES ? db ^ p->original[db] : db;
}

#endif

/* Counts the changes that leave data in the log or in a snapshot which the keyspace no longer has: overwrites,
 * deletions, expiry and eviction. Erasure rewrites a partition only after such a change (partition/erase.h).
 * Commands and replay count alike, so every replica decides for itself.
 *
 * New keys, new elements, appends, TTLs and the delivery state of stream groups supersede nothing. Neither does
 * a string or a field that is set to the value that it has. superseded.c has the rules for the internal database. */
#ifndef GM_KV_SUPERSEDED_H
#define GM_KV_SUPERSEDED_H

#include <stdint.h>

struct kv;

/* Never decreases. Under the partition's lock. */
uint64_t kv_superseded(const struct kv *kv);

#endif

/* MurmurHash64A by Austin Appleby (public domain), which Redis' HyperLogLog and Bloom filter formats prescribe. */
#ifndef GM_KV_MURMUR_HASH_H
#define GM_KV_MURMUR_HASH_H

#include "base/slice.h"

static inline uint64_t murmur_hash_64a(struct slice s, uint64_t seed)
{
    const uint64_t m = 0xc6a4a7935bd1e995;
    uint64_t h = seed ^ s.len * m, k;
    size_t i = 0;

    for (; i + 8 <= s.len; i += 8) {
        memcpy(&k, s.data + i, 8);
        k *= m;
        k ^= k >> 47;
        h = (h ^ k * m) * m;
    }
    if (i < s.len) {
        k = 0;
        memcpy(&k, s.data + i, s.len - i);
        h = (h ^ k) * m;
    }
    h = (h ^ h >> 47) * m;
    return h ^ h >> 47;
}

#endif

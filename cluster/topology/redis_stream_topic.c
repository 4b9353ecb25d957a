#include "cluster/topology/redis_stream_topic.h"

#include "base/check.h"
#include "base/hash.h"
#include "cluster/topology/stream_queue_topic_names.h"

enum { FILTER_BITS = 16, SLOTS = 16384 };

bool topo_redis_streams_seen;
static uint64_t filter[(1 << FILTER_BITS) / 64]; /* atomic */

bool topo_is_redis_stream(const struct topo_topic *t)
{
    return t != NULL && t->configs.len != 0 && slice_ieq(topo_topic_config(t, TOPO_REDIS_STREAM), "true");
}

const char *topo_redis_stream_refusal(const struct topo_topic *t, const struct topo_topic *was)
{
    if (was != NULL && topo_is_redis_stream(was) != topo_is_redis_stream(t))
        return TOPO_REDIS_STREAM " is chosen when a topic is created, and cannot be changed";
    if (!topo_is_redis_stream(t))
        return NULL;
    if (t->partitions != 1)
        return "a topic with " TOPO_REDIS_STREAM " has one partition, since a Redis stream has one order";
    if (topo_topic_is_compacted(t))
        return "a topic with " TOPO_REDIS_STREAM " cannot be compacted, since that would change its ids";
    return NULL;
}

/* Duplicates placement_of_key and placement_of_topic, which this layer does not link. A topic name has no
 * hash tag. */
uint32_t topo_topic_home(const struct topo_topic *t, uint32_t index)
{
    uint32_t partitions = t->hash_modulus;

    if (t->in_primary)
        return 0;
    if (index < t->homes.len / 2)
        return be16_get(t->homes.data + 2 * (size_t)index);
    if (topo_is_redis_stream(t))
        return crc16_xmodem(t->name.data, t->name.len) % SLOTS * partitions / SLOTS;
    return (uint32_t)(((uint64_t)fnv1a32(t->name.data, t->name.len) + index) % MAX_OF(partitions, 1u));
}

/* Hashes only the length and both ends, so the cost is constant. */
static uint32_t bit_of(struct slice name)
{
    uint64_t head = 0, tail = 0;

    if (name.len >= sizeof(head)) {
        memcpy(&head, name.data, sizeof(head));
        memcpy(&tail, name.data + name.len - sizeof(tail), sizeof(tail));
    } else {
        for (size_t i = 0; i < name.len; i++)
            head = head << 8 | name.data[i];
    }
    head = (head + name.len) * UINT64_C(0x9e3779b97f4a7c15);
    return (uint32_t)(((head ^ tail) * UINT64_C(0xff51afd7ed558ccd)) >> (64 - FILTER_BITS));
}

bool topo_may_be_redis_stream(struct slice name)
{
    uint32_t bit = bit_of(name);

    return name.len <= TOPO_STREAM_NAME_MAX &&
           (__atomic_load_n(&filter[bit / 64], __ATOMIC_RELAXED) >> bit % 64 & 1) != 0;
}

void topo_note_redis_stream(const struct topo_topic *t)
{
    uint32_t bit = bit_of(t->name);

    if (!topo_is_redis_stream(t))
        return;
    __atomic_or_fetch(&filter[bit / 64], UINT64_C(1) << bit % 64, __ATOMIC_RELAXED);
    __atomic_store_n(&topo_redis_streams_seen, true, __ATOMIC_RELAXED);
}

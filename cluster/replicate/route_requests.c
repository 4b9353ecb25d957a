/* Chooses the shard that handles a request from another node (payloads in codec.h). A malformed request may go
 * to any shard, whose handler rejects it. */
#include "cluster/replicate/link_private.h"
#include "cluster/replicate/private.h"

static unsigned valid_or_first(const struct replication *all, uint64_t shard)
{
    return shard < all->shard_count ? (unsigned)shard : 0;
}

static unsigned by_leader_shard(void *all, struct slice payload)
{
    struct reader in = reader_of(payload);
    struct fetch_request q;

    return fetch_request_get(&in, &q) == 0 ? valid_or_first(all, q.leader.index) : 0;
}

static unsigned by_handle(void *all, struct slice payload)
{
    struct reader in = reader_of(payload);

    return valid_or_first(all, reader_be64(&in) >> HANDLE_SHARD_SHIFT);
}

static unsigned by_varint_partition(void *all, struct slice payload)
{
    struct reader in = reader_of(payload);

    return rpart_owner(all, (uint32_t)reader_uvarint(&in))->index;
}

static unsigned by_be32_partition(void *all, struct slice payload)
{
    struct reader in = reader_of(payload);

    return rpart_owner(all, reader_be32(&in))->index;
}

void requests_register(struct replication *all)
{
    struct bus *bus = all->o.bus;

    bus_handle_sharded(bus, BUS_FETCH, by_leader_shard, session_handle_fetch, all);
    bus_handle_interim(bus, BUS_FETCH, fetcher_take_interim);
    bus_handle_sharded(bus, BUS_LOG_ENDS, by_varint_partition, ends_handle, all);
    bus_handle_sharded(bus, BUS_LOG_READ, by_varint_partition, pull_handle_read, all);
    bus_handle_sharded(bus, BUS_LINK_LOG, by_varint_partition, link_handle_log_request, all);
    bus_handle_sharded(bus, BUS_BODY_READ, by_be32_partition, bodies_handle_read, all);
    bus_handle_sharded(bus, BUS_QUEUE_CARRY, by_be32_partition, carry_handle, all);
    bus_handle_sharded(bus, BUS_SNAPSHOT_OPEN, by_varint_partition, ship_handle_open, all);
    bus_handle_sharded(bus, BUS_SNAPSHOT_READ, by_handle, ship_handle_read, all);
    bus_handle_sharded(bus, BUS_SNAPSHOT_CLOSE, by_handle, ship_handle_close, all);
}

struct repl_shard *requests_shard(struct replication *all)
{
    return all->shards[bus_current_shard(all->o.bus)];
}

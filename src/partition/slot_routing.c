#include "partition/slot_routing.h"

#include "base/mem.h"
#include "partition/private.h"

static void store_owners(struct slot_routing *r, const uint16_t *owners)
{
    uint16_t *table = r->owners != NULL ? r->owners : mem_calloc(SLOT_COUNT, sizeof(*table));

    for (uint32_t slot = 0; slot < SLOT_COUNT; slot++)
        ASTORE(&table[slot],
               owners != NULL ? owners[slot] : (uint16_t)placement_of_slot(slot, ALOAD(&r->formed)));
    ASTORE(&r->owners, table);
}

static void mark_owners(struct partitions *ps, uint32_t formed, const uint16_t *owners)
{
    uint32_t count = ps->count, limit = 0, owning = 0;
    struct {
        uint16_t now, formed;
    } *slots = mem_calloc(count, sizeof(*slots));

    for (uint32_t slot = 0; slot < SLOT_COUNT; slot++) {
        uint32_t first_owner = placement_of_slot(slot, formed);

        slots[first_owner].formed++;
        slots[owners != NULL ? owners[slot] : first_owner].now++;
    }
    for (uint32_t i = 0; i < count; i++) {
        bool owns = slots[i].now != 0;

        ASTORE(&ps->all[i].has_slots, owns);
        ASTORE(&ps->all[i].slots_gained, (uint16_t)(slots[i].now - slots[i].formed));
        owning += owns;
        limit = owns ? i + 1 : limit;
    }
    ASTORE(&ps->slots.owning, owning);
    ASTORE(&ps->slots.limit, limit);
    mem_free(slots);
}

void partitions_set_slots(struct partitions *ps, uint32_t formed, const uint16_t *owners)
{
    __atomic_add_fetch(&ps->slots.version, 1, __ATOMIC_SEQ_CST);
    mark_owners(ps, formed, owners);
    ASTORE(&ps->slots.formed, formed);
    if (owners != NULL || ps->slots.owners != NULL)
        store_owners(&ps->slots, owners);
    __atomic_add_fetch(&ps->slots.version, 1, __ATOMIC_SEQ_CST);
}

static uint32_t shard_of_slot(const struct partitions *ps, uint32_t slot)
{
    const uint16_t *owners = ALOAD(&ps->slots.owners);

    return owners != NULL ? ALOAD(&owners[slot]) : slot * ALOADX(&ps->slots.formed) / SLOT_COUNT;
}

uint32_t partitions_shard_of_key(const struct partitions *ps, struct slice key)
{
    return ALOAD(&ps->slots.limit) == 1 ? 0 : shard_of_slot(ps, placement_slot(key));
}

uint32_t partitions_index_of_slot(const struct partitions *ps, uint32_t slot)
{
    return ALOAD(&ps->primary_mode) ? PRIMARY_PARTITION : shard_of_slot(ps, slot);
}

uint32_t partitions_index_of_key(const struct partitions *ps, struct slice key)
{
    return ALOAD(&ps->primary_mode) ? PRIMARY_PARTITION : partitions_shard_of_key(ps, key);
}

uint32_t partitions_slot_version(const struct partitions *ps)
{
    return ALOAD(&ps->slots.version);
}

uint32_t partitions_formed_count(const struct partitions *ps)
{
    return ALOAD(&ps->slots.formed);
}

uint32_t partitions_shard_limit(const struct partitions *ps)
{
    return ALOAD(&ps->slots.limit);
}

uint32_t partitions_shard_count(const struct partitions *ps)
{
    return ALOAD(&ps->slots.owning);
}

bool partition_has_slots(const struct partition *p)
{
    return ALOAD(&p->has_slots);
}

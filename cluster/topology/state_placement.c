/* Chooses the partitions of new topic partitions and queues; see placement.h. Topics go by preferred
 * leaders, so that the result is even again after a failover has ended. */
#include "cluster/topology/state_placement.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "cluster/topology/offsets_topic_name.h"
#include "cluster/topology/reassignment.h"
#include "cluster/topology/redis_stream_topic.h"
#include "cluster/topology/slot_map.h"
#include "cluster/topology/topic_move.h"

enum { POOL_MIN = 12 }; /* pooled partitions per factor, so that added nodes can take a share */

struct topo_placement topo_read_placement(const struct topology *v, struct reader *r)
{
    struct topo_placement p = {0};

    if (v->level >= PLACEMENT_LEVEL && reader_left(r) != 0) {
        p.factor = reader_u8(r);
        p.dedicated_max = reader_be32(r);
        p.lists = reader_lslice(r);
    }
    return p;
}

struct topo_locator_request topo_read_locator(const struct topology *v, struct reader *r)
{
    struct topo_locator_request request = {TOPO_LOCATOR_HASH, 0};

    if (v->level >= PLACEMENT_LEVEL && reader_left(r) != 0) {
        request.locator = (enum topo_locator)reader_u8(r);
        request.node = reader_be32(r);
    }
    return request;
}

/* ---- what each partition holds ---- */

struct usage {
    uint32_t queues;
    uint32_t topic_partitions; /* only in dedicated and pooled partitions */
};

static struct usage *usage_of(struct topo_state *s, uint32_t partition)
{
    static const struct usage none;

    while (s->usage.len <= partition * sizeof(none))
        buf_put(&s->usage, &none, sizeof(none));
    return (struct usage *)s->usage.data + partition;
}

static bool is_for_topics(const struct topo_partition *p)
{
    return p != NULL && (p->use == TOPO_USE_DEDICATED || p->use == TOPO_USE_POOLED);
}

/* An exclusive queue is on its connection's node, whichever node leads its partition. */
void topo_count_queue(struct topo_state *s, const struct topo_queue *q, int change)
{
    if (!q->exclusive && q->partition < PARTITION_COUNT_MAX)
        usage_of(s, q->partition)->queues += (uint32_t)change;
}

void topo_count_topic(struct topo_state *s, const struct topo_topic *t, uint32_t first)
{
    for (uint32_t i = first; i < t->homes.len / 2; i++)
        if (is_for_topics(topo_partition_at(&s->v, topo_topic_home(t, i))))
            usage_of(s, topo_topic_home(t, i))->topic_partitions++;
}

void topo_release_topic(struct topo_state *s, const struct topo_topic *t)
{
    for (uint32_t i = 0; i < t->homes.len / 2; i++) {
        uint32_t home = topo_topic_home(t, i);

        if (is_for_topics(topo_partition_at(&s->v, home)) && --usage_of(s, home)->topic_partitions == 0)
            topo_free_partition(s, home);
    }
}

void topo_count_moved(struct topo_state *s, uint32_t source, uint32_t target, uint32_t count)
{
    usage_of(s, target)->topic_partitions += count;
    if (!is_for_topics(topo_partition_at(&s->v, source)))
        return;
    usage_of(s, source)->topic_partitions -= count;
    if (usage_of(s, source)->topic_partitions == 0)
        topo_free_partition(s, source);
}

uint32_t topo_topic_partitions_in(struct topo_state *s, uint32_t partition)
{
    return usage_of(s, partition)->topic_partitions;
}

/* ---- nodes and the partitions that they lead ---- */

struct candidate {
    const struct topo_node *node;
    uint32_t leads;             /* partitions of the topic that is being placed; or queues */
    uint32_t leaders, replicas; /* of all dedicated and pooled partitions */
    struct buf partitions;      /* be16: its partitions that may be used */
};

struct placer {
    struct topo_state *s;
    struct candidate *nodes;  /* owned; by ascending id */
    struct candidate **order; /* owned: those with `partitions`, as they were found */
    unsigned count, order_count;
    struct buf *homes; /* borrowed */
};

static bool add_candidate(const struct topo_node *n, void *arg)
{
    struct placer *p = arg;

    p->nodes[p->count++].node = n;
    return true;
}

static struct placer placer_of(struct topo_state *s, struct buf *homes)
{
    struct placer p = {.s = s, .homes = homes};

    p.nodes = mem_calloc(s->v.nodes.count + 1, sizeof(struct candidate));
    p.order = mem_calloc(s->v.nodes.count + 1, sizeof(struct candidate *));
    topo_each_node(&s->v, add_candidate, &p);
    return p;
}

static void placer_fini(struct placer *p)
{
    for (unsigned i = 0; i < p->count; i++)
        buf_fini(&p->nodes[i].partitions);
    mem_free(p->nodes);
    mem_free(p->order);
}

static int compare_id(const void *key, const void *candidate)
{
    uint32_t a = *(const uint32_t *)key, b = ((const struct candidate *)candidate)->node->id;

    return (a > b) - (a < b);
}

static struct candidate *candidate_of(const struct placer *p, uint32_t id)
{
    struct candidate *c = bsearch(&id, p->nodes, p->count, sizeof(*c), compare_id);

    CHECK(c != NULL); /* a removed node leaves all replica lists */
    return c;
}

static struct candidate *preferred_leader(const struct placer *p, uint32_t partition)
{
    return candidate_of(p, topo_partition_at(&p->s->v, partition)->members[0]);
}

static void offer(struct placer *p, struct candidate *c, uint32_t partition)
{
    if (c->partitions.len == 0)
        p->order[p->order_count++] = c;
    buf_put_be16(&c->partitions, (uint16_t)partition);
}

static uint32_t nth_offer(const struct candidate *c, uint32_t n)
{
    return be16_get(c->partitions.data + 2 * (n % (c->partitions.len / 2)));
}

static struct candidate *fewest_leads(const struct placer *p)
{
    struct candidate *best = p->order[0];

    for (unsigned i = 1; i < p->order_count; i++)
        if (p->order[i]->leads < best->leads)
            best = p->order[i];
    return best;
}

static uint32_t nth_general(const struct topology *v, uint64_t n)
{
    n %= topo_general_partitions(v);
    return n < v->formed_partitions ? (uint32_t)n : v->slots->splits[n - v->formed_partitions].target;
}

static void offer_general(struct placer *p, uint32_t hash)
{
    for (uint64_t i = 0; i < topo_general_partitions(&p->s->v); i++) {
        uint32_t partition = nth_general(&p->s->v, hash + i);

        offer(p, preferred_leader(p, partition), partition);
    }
}

/* Each topic partition goes to the node that leads the fewest of the topic. */
static void spread_over_offers(struct placer *p, uint32_t count)
{
    while (count-- > 0) {
        struct candidate *c = fewest_leads(p);

        buf_put_be16(p->homes, (uint16_t)nth_offer(c, c->leads++));
    }
}

/* ---- replica lists ---- */

static bool may_host(const struct topo_node *n)
{
    return n->state != TOPO_NODE_JOINING && !topo_node_leaves(n);
}

static void count_replicas(struct placer *p, const struct topo_partition *record)
{
    candidate_of(p, record->members[0])->leaders++;
    for (unsigned i = 0; i < record->replica_count; i++)
        candidate_of(p, record->members[i])->replicas++;
}

/* Lower is better. Criteria in order: node health; for a leader its share of the topic and then of all
 * leaders, for a follower its rack; the number of replicas. */
static uint64_t replica_cost(const struct placer *p, const struct candidate *c,
                             const struct topo_replica_set *list)
{
    uint64_t health = topo_node_alive(c->node) ? topo_node_unfitness(c->node) / 2 : 2;
    uint64_t crowding = list->count == 0 ? (uint64_t)c->leads << 16 | c->leaders : 0;

    for (unsigned i = 0; i < list->count && c->node->rack.len != 0; i++)
        crowding += slice_eq(candidate_of(p, list->nodes[i])->node->rack, c->node->rack);
    return health << 56 | crowding << 16 | c->replicas;
}

/* Shorter than `factor` if there are too few nodes. */
static struct topo_replica_set choose_replicas(const struct placer *p, unsigned factor)
{
    struct topo_replica_set list = {0};
    size_t start = 0;

    while (list.count < factor) {
        const struct candidate *best = NULL;

        for (unsigned i = 0; i < p->count; i++) {
            const struct candidate *c = &p->nodes[(start + i) % p->count];

            if (may_host(c->node) && !topo_set_has(&list, c->node->id) &&
                (best == NULL || replica_cost(p, c, &list) < replica_cost(p, best, &list)))
                best = c;
        }
        if (best == NULL)
            break;
        topo_set_add(&list, best->node->id);
        start = (size_t)(best - p->nodes) + 1 + best->leaders; /* varies a leader's successors */
    }
    return list;
}

static uint32_t count_use(const struct topology *v, enum topo_partition_use use)
{
    uint32_t count = 0;

    for (uint32_t i = v->formed_partitions; i < v->total_partitions; i++)
        count += topo_partition_at(v, i)->use == use;
    return count;
}

bool topo_has_room_for_pool(const struct topology *v)
{
    return count_use(v, TOPO_USE_POOLED) < TOPO_POOLED_MAX;
}

/* How many more partitions of this use the cluster can have. */
static uint32_t room_for(const struct topology *v, enum topo_partition_use use, uint32_t max)
{
    uint32_t used = count_use(v, use);

    return used >= max ? 0 : MIN_OF(max - used, PARTITION_COUNT_MAX - v->total_partitions);
}

/* Gives each of `count` topic partitions a free or new partition. */
static int acquire_by_factor(struct placer *p, enum topo_partition_use use, uint8_t factor, uint32_t count)
{
    const struct topology *v = &p->s->v;
    unsigned replicas = topo_effective_factor(v, factor != 0 ? factor : v->replication_factor);

    if (choose_replicas(p, 1).count == 0)
        return ERR_AGAIN;
    for (uint32_t i = v->formed_partitions; i < v->total_partitions; i++)
        if (is_for_topics(topo_partition_at(v, i)))
            count_replicas(p, topo_partition_at(v, i));
    while (count-- > 0) {
        struct topo_replica_set list = choose_replicas(p, replicas);
        uint32_t home = topo_acquire_partition(p->s, use, factor, &list, false);

        count_replicas(p, topo_partition_at(v, home));
        preferred_leader(p, home)->leads++;
        buf_put_be16(p->homes, (uint16_t)home);
    }
    return 0;
}

/* Lists the available pooled partitions of this factor that no administrator has placed. */
static uint32_t list_pool(const struct topology *v, uint8_t factor, uint16_t ret[TOPO_POOLED_MAX])
{
    uint32_t count = 0;

    for (uint32_t i = v->formed_partitions; i < v->total_partitions && count < TOPO_POOLED_MAX; i++) {
        const struct topo_partition *record = topo_partition_at(v, i);

        if (record->use == TOPO_USE_POOLED && record->factor == factor && !record->chosen &&
            record->leader != 0)
            ret[count++] = (uint16_t)i;
    }
    return count;
}

static int pool_by_factor(struct placer *p, uint8_t factor, uint32_t hash, uint32_t count)
{
    const struct topology *v = &p->s->v;
    uint16_t pool[TOPO_POOLED_MAX];
    uint32_t wanted = (POOL_MIN + p->count - 1) / p->count * p->count, size = list_pool(v, factor, pool);
    uint32_t room = room_for(v, TOPO_USE_POOLED, TOPO_POOLED_MAX);
    uint32_t added = size >= wanted ? 0 : MIN_OF(wanted - size, count);
    size_t first = p->homes->len;
    int err;

    added = MIN_OF(added, room);
    if (size + added == 0)
        return ERR_LIMIT;
    err = acquire_by_factor(p, TOPO_USE_POOLED, factor, added);
    if (err < 0)
        return err;
    for (size_t at = first; at < p->homes->len; at += 2)
        pool[size++] = be16_get(p->homes->data + at);
    for (uint64_t i = 0; i < size; i++)
        offer(p, preferred_leader(p, pool[(hash + i) % size]), pool[(hash + i) % size]);
    spread_over_offers(p, count - added);
    return 0;
}

/* ---- manual assignments ---- */

static struct topo_replica_set nth_list(const struct topo_placement *request, size_t n)
{
    struct topo_replica_set list = {0};

    for (unsigned i = 0; i < request->factor; i++)
        topo_set_add(&list, be32_get(request->lists.data + 4 * (n * request->factor + i)));
    return list;
}

static bool lists_are_valid(const struct topology *v, const struct topo_placement *request, uint32_t count)
{
    if (request->lists.len != (size_t)4 * request->factor * count)
        return false;
    for (size_t at = 0; at < request->lists.len; at += 4)
        if (topo_node_find(v, be32_get(request->lists.data + at)) == NULL)
            return false;
    for (uint32_t i = 0; i < count; i++)
        if (nth_list(request, i).count != request->factor)
            return false;
    return true;
}

/* A hash table from replica lists to pooled partitions. It is at most about half full. */
enum { LIST_SLOTS = 2 * TOPO_POOLED_MAX };
struct pooled_list {
    struct topo_replica_set list; /* empty: an unused slot */
    uint32_t partition;           /* 0: none yet */
};

static struct pooled_list *find_list(struct pooled_list *table, const struct topo_replica_set *list)
{
    uint32_t slot = fnv1a32(list->nodes, list->count * sizeof(list->nodes[0])) % LIST_SLOTS;

    while (table[slot].list.count != 0 && !topo_set_same_order(&table[slot].list, list))
        slot = (slot + 1) % LIST_SLOTS;
    return &table[slot];
}

static int pool_by_lists(struct placer *p, const struct topo_placement *request, uint32_t count)
{
    const struct topology *v = &p->s->v;
    struct pooled_list *table = mem_calloc(LIST_SLOTS, sizeof(*table));
    uint32_t room = room_for(v, TOPO_USE_POOLED, TOPO_POOLED_MAX), missing = 0;
    struct topo_reassignment pinned;

    for (uint32_t i = v->formed_partitions; i < v->total_partitions; i++)
        if (topo_partition_at(v, i)->use == TOPO_USE_POOLED && topo_transit_source(v, i) == TRANSIT_NONE &&
            topo_reassignment_get(v, i, 0, &pinned))
            *find_list(table, &pinned.replicas) = (struct pooled_list){pinned.replicas, i};
    for (uint32_t i = 0; i < count && missing <= room; i++) {
        struct topo_replica_set list = nth_list(request, i);
        struct pooled_list *entry = find_list(table, &list);

        missing += entry->list.count == 0;
        entry->list = list;
    }
    for (uint32_t i = 0; i < count && missing <= room; i++) {
        struct topo_replica_set list = nth_list(request, i);
        struct pooled_list *entry = find_list(table, &list);

        if (entry->partition == 0)
            entry->partition = topo_acquire_partition(p->s, TOPO_USE_POOLED, request->factor, &list, true);
        buf_put_be16(p->homes, (uint16_t)entry->partition);
    }
    mem_free(table);
    return missing <= room ? 0 : ERR_LIMIT;
}

static int place_manually(struct placer *p, const struct topo_placement *request, uint32_t count,
                          bool dedicated)
{
    if (!lists_are_valid(&p->s->v, request, count))
        return ERR_INVALID;
    if (!dedicated)
        return pool_by_lists(p, request, count);
    for (uint32_t i = 0; i < count; i++) {
        struct topo_replica_set list = nth_list(request, i);

        buf_put_be16(p->homes, (uint16_t)topo_acquire_partition(p->s, TOPO_USE_DEDICATED, request->factor,
                                                                &list, true));
    }
    return 0;
}

/* ---- topics and queues ---- */

/* Uses general partitions that the topic is not in yet. The audit topic needs one on every leader. */
static void fill_general(struct placer *p, uint32_t hash, uint32_t count)
{
    const struct topology *v = &p->s->v;
    bool *used = mem_calloc(v->total_partitions, sizeof(*used));

    for (size_t at = 0; at < p->homes->len; at += 2)
        used[be16_get(p->homes->data + at)] = true;
    for (uint64_t i = 0; count > 0; i++) {
        uint32_t partition = nth_general(v, hash + i);

        if (used[partition])
            continue;
        buf_put_be16(p->homes, (uint16_t)partition);
        count--;
    }
    mem_free(used);
}

static int place_partitions(struct placer *p, const struct topo_placement *request, uint32_t hash,
                            uint32_t count)
{
    const struct topology *v = &p->s->v;
    bool dedicated = count <= room_for(v, TOPO_USE_DEDICATED, request->dedicated_max);

    if (request->factor > TOPO_FACTOR_MAX)
        return ERR_INVALID;
    if (request->lists.len != 0)
        return place_manually(p, request, count, dedicated);
    if (dedicated)
        return acquire_by_factor(p, TOPO_USE_DEDICATED, request->factor, count);
    if (request->factor != 0 && request->factor != topo_effective_factor(v, v->replication_factor))
        return pool_by_factor(p, request->factor, hash, count);
    if (p->homes->len / 2 + count == topo_general_partitions(v)) {
        fill_general(p, hash, count);
        return 0;
    }
    offer_general(p, hash);
    spread_over_offers(p, count);
    return 0;
}

int topo_place_topic(struct topo_state *s, struct topo_topic *t, uint32_t first,
                     const struct topo_placement *request, struct buf *homes)
{
    struct placer p;
    int err = 0;

    if (s->v.level < PLACEMENT_LEVEL || s->v.partitions == NULL)
        return request->factor == 0 ? 0 : ERR_AGAIN;
    if (slice_eq(t->name, OFFSETS_TOPIC)) /* hashing gives each group coordinator one topic partition */
        return 0;
    p = placer_of(s, homes);
    for (uint32_t i = 0; i < first; i++) {
        buf_put_be16(homes, (uint16_t)topo_topic_home(t, i));
        preferred_leader(&p, topo_topic_home(t, i))->leads++;
    }
    if (topo_is_redis_stream(t)) /* a topic name has no hash tag */
        buf_put_be16(homes,
                     (uint16_t)topo_slot_owner(&s->v, crc16_xmodem(t->name.data, t->name.len) % SLOT_COUNT));
    else
        err = place_partitions(&p, request, fnv1a32(t->name.data, t->name.len), t->partitions - first);
    placer_fini(&p);
    if (err < 0)
        return err;
    t->homes = buf_slice(homes);
    topo_count_topic(s, t, first);
    return 0;
}

/* Goes by current leaders, as RabbitMQ does. */
uint32_t topo_place_queue(struct topo_state *s, uint32_t hash, struct topo_locator_request request)
{
    uint32_t partition = hash % s->v.formed_partitions;
    const struct candidate *local = NULL;
    struct placer p;

    if (request.locator == TOPO_LOCATOR_HASH || s->v.partitions == NULL)
        return partition;
    p = placer_of(s, NULL);
    for (uint32_t i = 0; i < topo_general_partitions(&s->v); i++) {
        const struct topo_partition *record = topo_partition_at(&s->v, nth_general(&s->v, i));
        struct candidate *c = record->leader == 0 ? NULL : candidate_of(&p, record->leader);

        if (c == NULL)
            continue;
        offer(&p, c, record->index);
        c->leads += usage_of(s, record->index)->queues;
        if (request.locator == TOPO_LOCATOR_CLIENT_LOCAL && record->leader == request.node)
            local = c;
    }
    if (p.order_count != 0)
        partition = nth_offer(local != NULL ? local : fewest_leads(&p), hash);
    placer_fini(&p);
    return partition;
}

/* A recovery point is a backup point without files (cluster/backup/protocol.h). The source takes it on its
 * own, so the pause does not depend on the standby. */
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/slot_map.h"
#include "cluster/topology/topic_move.h"
#include "server/link/private.h"

enum {
    PAUSE_MIN_MS = 20,
    PAUSE_MAX_MS = 320,
    REST_FACTOR = 30, /* the time between pauses, as a multiple of the last one */
    REST_MAX_US = 3000000,
    COMMIT_US = 2000000,
    ELECTION_US = 1000000,
};

/* Covers the metadata that says where keys are. It must be the same before and after the pause. */
static uint64_t placement_digest(const struct topology *v)
{
    return topo_settings_digest(v, SLICE_LIT("keys.")) + topo_settings_digest(v, SLICE_LIT("databases")) +
           topo_settings_digest(v, SLICE_LIT("capture/")) + (v->slots == NULL ? 0 : v->slots->attempt) +
           v->total_partitions + v->topic_move_index;
}

static int mark(struct links *l, enum link_role role, uint64_t point, struct buf *why)
{
    uint32_t limit_ms = MAX_OF(l->source.pause_ms, (uint32_t)PAUSE_MIN_MS);
    uint64_t begun_us = clock_mono_us(), paused_us;
    int err = link_mark_point(l, role, point, limit_ms, why);

    paused_us = MIN_OF(clock_mono_us() - begun_us, (uint64_t)limit_ms * 1000);
    l->source.next_us = clock_mono_us() + MIN_OF(paused_us * REST_FACTOR, (uint64_t)REST_MAX_US);
    l->source.pause_ms = err == 0 ? limit_ms - limit_ms / 8 : MIN_OF(2 * limit_ms, (uint32_t)PAUSE_MAX_MS);
    return err;
}

/* A switchover's point must be complete. Other points first wait for an election. */
static bool omits_offline_topics(struct links *l, enum link_role role, uint64_t waited_us,
                                 struct node_answers *ends)
{
    return role == LINK_SOURCE && ends->complete_where_led &&
           (l->source.has_offline_topics || waited_us >= ELECTION_US) &&
           link_mark_offline_partitions(l->server, &ends->result);
}

/* Also waits until this node knows every object that a leader knew. */
static int await_commit(struct links *l, enum link_role role, uint64_t point, struct node_answers *ends,
                        struct buf *why)
{
    uint64_t begun_us = clock_mono_us();

    for (uint64_t ms = 1;
         !ends->unreachable && clock_mono_us() < begun_us + COMMIT_US && links_sleep_ms(l, ms);
         ms += ms / 2 + 1) {
        if (!ends->complete)
            link_query_nodes(l, &(struct link_query){.kind = LINK_LIST_ENDS, .role = role, .point = point},
                             ends);
        if (link_topology_index(l->server) >= ends->newest_index &&
            sorted_pairs_are_valid(buf_slice(&ends->result)) &&
            (ends->complete || omits_offline_topics(l, role, clock_mono_us() - begun_us, ends))) {
            l->source.has_offline_topics = !ends->complete;
            return 0;
        }
    }
    return link_fail(why, ERR_AGAIN, "on the source, %s",
                     ends->problem[0] != '\0' ? ends->problem : "leaders are changing");
}

/* A leader whose view lags lists a moved log under its former partition. */
static bool names_current_homes(const struct topology *v, struct reader ends)
{
    for (struct link_end e; v->topic_move_index != 0 && link_end_next(&ends, &e);)
        if (e.kind == LOG_TOPIC && topo_topic_is_elsewhere(v, e.id, e.index, e.partition))
            return false;
    return true;
}

static int encode_definitions(struct links *l, enum link_role role, uint64_t digest, struct slice ends,
                              struct buf *why)
{
    const struct topology *v = topology_pin(l->server->topology);
    bool unchanged =
        placement_digest(v) == digest && v->link_role == role && names_current_homes(v, reader_of(ends));

    if (unchanged && v->index != l->source.definitions_index) {
        l->source.definitions_index = v->index;
        buf_clear(&l->source.definitions);
        topo_image_definitions(v, &l->source.definitions);
    }
    topology_unpin(l->server->topology);
    return unchanged ? 0 : link_fail(why, ERR_AGAIN, "the source is moving data between partitions");
}

int link_take_point(struct links *l, enum link_role role, struct recovery_point *ret, struct buf *why)
{
    struct node_answers ends = {0};
    uint64_t digest;
    int err;

    if (role == LINK_SOURCE && !service_thread_sleep(&l->serving, l->source.next_us))
        return ERR_CLOSED;
    digest = placement_digest(topology_pin(l->server->topology));
    topology_unpin(l->server->topology);
    ret->id = link_random_id();
    err = mark(l, role, ret->id, why);
    if (err == 0)
        err = await_commit(l, role, ret->id, &ends, why);
    if (err == 0)
        err = encode_definitions(l, role, digest, buf_slice(&ends.result), why);
    if (err == 0) {
        buf_put_slice(&ret->image, buf_slice(&l->source.definitions));
        buf_put_slice(&ret->image, buf_slice(&ends.result));
    }
    buf_fini(&ends.result);
    return err;
}

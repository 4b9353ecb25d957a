/* Applies LINK_UPDATE (cluster_link.h), and decides which other commands a standby accepts. */
#include "base/crc32c.h"
#include "base/err.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/object.h"
#include "cluster/topology/settings.h"
#include "cluster/topology/state_placement.h"
#include "cluster/topology/state_private.h"
#include "cluster/topology/state_topic_move.h"

/* The former source may keep issuing these after a promotion, and must not reach the promoted cluster's. */
enum { EPOCHS_SKIPPED = 1 << 16, IDS_SKIPPED = 1 << 30 };
#define PRODUCER_IDS_SKIPPED ((int64_t)1 << 40)

bool topo_standby_accepts(const struct topology *v, enum topo_command command, struct reader fields)
{
    switch (command) {
    case TOPO_CMD_CONFIG_PUT:
    case TOPO_CMD_CONFIG_EDIT:
    case TOPO_CMD_CONFIG_DELETE:
        return !topo_setting_is_copied(v->level, reader_lslice(&fields));
    case TOPO_CMD_GUARD:           /* the guarded command is checked next */
    case TOPO_CMD_SETTINGS_CHANGE: /* and so are its commands */
    case TOPO_CMD_LINK_UPDATE:
    case TOPO_CMD_UPGRADE:
    case TOPO_CMD_PARTITION_CHANGE:
    case TOPO_CMD_PARTITION_INSYNC:
    case TOPO_CMD_PARTITION_DAMAGED:
        return true;
    default:
        return command <= TOPO_CMD_NODE_TLS_ENDPOINTS;
    }
}

void topo_note_link_setting(struct topology *v)
{
    struct cluster_link link;

    topo_cluster_link(v, &link);
    v->link_role = (uint8_t)link.role;
    v->link_generation = link.generation;
}

/* ---- role changes ---- */

/* Replicas that have the new role must not fetch from one that still has the old. */
static void begin_epochs(struct topo_state *s, int32_t at_least)
{
    for (uint32_t i = 0; i < s->v.total_partitions; i++) {
        struct topo_partition p = *topo_partition_at(&s->v, i);
        struct topo_partition_change unchanged;

        topo_change_of(&unchanged, &p);
        p.epoch = MAX_OF(p.epoch + 1, at_least);
        topo_put_partition(s, &p, &unchanged);
    }
}

static bool clear_queue_count(struct slice name, void *vhost, void *arg)
{
    (void)name, (void)arg;
    ((struct topo_vhost *)vhost)->queue_count = 0;
    return true;
}

static bool count_queue(const struct topo_queue *q, void *state)
{
    struct topo_vhost *vhost = pmap_get(&((struct topo_state *)state)->v.vhosts, q->vhost);

    if (vhost != NULL)
        vhost->queue_count++;
    topo_count_queue(state, q, 1);
    return true;
}

static bool count_topic(const struct topo_topic *t, void *state)
{
    topo_count_topic(state, t, 0);
    return true;
}

/* Patches do not maintain the counts that limits and placement use. */
static void recount_objects(struct topo_state *s)
{
    buf_fini(&s->usage);
    pmap_each_prefix(&s->v.vhosts, SLICE_NONE, clear_queue_count, NULL);
    topo_each_queue_and_hidden(&s->v, count_queue, s);
    topo_each_topic(&s->v, count_topic, s);
}

static void promote(struct topo_state *s, struct cluster_link *link)
{
    int32_t latest = 0;

    for (uint32_t i = 0; i < s->v.total_partitions; i++)
        latest = MAX_OF(latest, topo_partition_at(&s->v, i)->epoch);
    link->generation++;
    link->first_epoch = latest + EPOCHS_SKIPPED;
    if (!link->lossless)
        link->lossy_epoch = link->first_epoch;
    s->v.next_id += IDS_SKIPPED;
    s->v.next_producer_id += PRODUCER_IDS_SKIPPED;
    recount_objects(s);
    begin_epochs(s, link->first_epoch);
}

static bool is_exclusive(const struct topo_queue *q, const void *arg)
{
    (void)arg;
    return q->exclusive;
}

/* An unrelated or rolled back source uses the same ids and offsets for other data. */
static void forget_own_history(struct topo_state *s)
{
    struct buf image = {0}, deletions = {0};
    struct key_value p;

    topo_image_definitions(&s->v, &image);
    topo_image_ends(&s->v, &image);
    for (struct reader in = reader_of(buf_slice(&image)); sorted_pairs_next(&in, &p);)
        if (p.key.data[0] >= IMAGE_EXCHANGE && p.key.data[0] != IMAGE_SETTING)
            sorted_pairs_put(&deletions, p.key, SLICE_NONE);
    topo_apply_image_patch(s, buf_slice(&deletions));
    buf_fini(&image);
    buf_fini(&deletions);
}

static void change_role(struct topo_state *s, enum link_role from, struct cluster_link *next)
{
    struct cluster_link stored;

    topo_cluster_link(&s->v, &stored);
    if (from == LINK_SOURCE)
        topo_remove_queues(s, is_exclusive, NULL);
    if (next->role == LINK_RESETTING && (stored.name[0] == '\0' || next->starts_over))
        forget_own_history(s);
    if (next->role == LINK_SOURCE && from != LINK_DEMOTED)
        promote(s, next);
    else
        begin_epochs(s, 0);
    topo_moves_change_role(s, from, next->role);
    topo_add_change(s, TOPO_CONFIG_CHANGED, SLICE_LIT(LINK_SETTING));
}

/* ---- the command ---- */

struct chunks {
    uint32_t wanted;
    struct buf bytes;
};

static bool append_chunk(struct slice name, struct slice value, void *arg)
{
    struct chunks *c = arg;

    (void)name;
    if (c->wanted == 0)
        return false;
    c->wanted--;
    buf_put_slice(&c->bytes, value);
    return true;
}

static bool remove_setting(struct slice name, void *item, void *state)
{
    topo_map_remove(state, &((struct topo_state *)state)->v.configs, name);
    topo_retire_object(state, item);
    return true;
}

static void store(struct topo_state *s, const struct cluster_link *link)
{
    struct buf value = {0};

    cluster_link_encode(link, &value);
    topo_insert_config(s, &(struct topo_config_item){SLICE_LIT(LINK_SETTING), buf_slice(&value)});
    buf_fini(&value);
}

static void update(struct topo_state *s, struct cluster_link *next, struct slice patch)
{
    const struct pmap settings = s->v.configs; /* retired nodes stay readable */

    pmap_each_prefix(&settings, SLICE_LIT(LINK_CHUNK_SETTING), remove_setting, s);
    topo_apply_image_patch(s, patch);
    if (next->role != s->v.link_role)
        change_role(s, (enum link_role)s->v.link_role, next);
    next->starts_over = false;
    next->version++;
    store(s, next);
}

int topo_apply_link_update(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct slice encoded = reader_lslice(r);
    struct chunks patch = {.wanted = reader_be32(r)};
    uint32_t crc = reader_be32(r);
    struct slice last_chunk = reader_lslice(r);
    struct cluster_link stored, next;
    bool matches;

    (void)ret;
    if (r->bad || !cluster_link_decode(encoded, &next))
        return ERR_CORRUPT;
    if (s->v.partitions == NULL)
        return ERR_AGAIN;
    topo_cluster_link(&s->v, &stored);
    (void)buf_reserve(&patch.bytes, 1);
    topo_each_config(&s->v, SLICE_LIT(LINK_CHUNK_SETTING), append_chunk, &patch);
    buf_put_slice(&patch.bytes, last_chunk);
    matches = stored.version == next.version && crc32c(0, patch.bytes.data, patch.bytes.len) == crc;
    if (matches)
        update(s, &next, buf_slice(&patch.bytes));
    buf_fini(&patch.bytes);
    return matches ? 0 : ERR_MISMATCH;
}

/* The generation stays: it keeps the ids of gateways apart from those of a former source, which the logs still
 * have (AMQP_PRODUCER_GENERATION). */
void topo_forget_link(struct topo_state *s)
{
    if (topo_config(&s->v, LINK_SETTING).data != NULL)
        store(s, &(struct cluster_link){.generation = s->v.link_generation});
}

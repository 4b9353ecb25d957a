/* A recovery point advances without the source's offline partitions if they hold only topics. The source marks
 * them in the point, and the standby keeps their logs at the positions that it has stored. */
#include "server/link/private.h"

static struct link_end main_log_of(uint32_t partition)
{
    return (struct link_end){.partition = partition, .kind = LOG_MAIN, .id = partition};
}

bool link_mark_offline_partitions(struct server *s, struct buf *ends)
{
    const struct topology *v = topology_pin(s->topology);
    bool *listed = mem_calloc(v->total_partitions, sizeof(*listed)), usable = true;
    struct buf marks = {0};
    struct link_end e;

    for (struct reader in = reader_of(buf_slice(ends)); link_end_next(&in, &e);)
        if (e.partition < v->total_partitions)
            listed[e.partition] = true;
    for (uint32_t i = 0; i < v->total_partitions; i++) {
        /* A leader may have failed after it listed only the committed ends. */
        usable &= listed[i] == (topo_partition_at(v, i)->leader != 0);
        if (listed[i])
            continue;
        usable &= !topo_partition_is_general(v, i);
        e = main_log_of(i);
        e.epoch = LINK_EPOCH_OFFLINE;
        link_end_put(&marks, &e);
    }
    topology_unpin(s->topology);
    if (usable)
        sorted_pairs_patch(ends, buf_slice(&marks));
    buf_fini(&marks);
    mem_free(listed);
    return usable;
}

void link_diff_points(struct slice stored, struct slice next, struct buf *out)
{
    struct reader old = reader_of(stored);
    struct buf kept = {0}, image = {0};
    struct link_end mark, e = {.kind = LOG_MAIN};
    bool more = true;

    for (struct reader in = reader_of(next); link_end_next(&in, &mark);)
        for (; mark.epoch == LINK_EPOCH_OFFLINE && more && e.partition <= mark.partition;
             more = link_end_next(&old, &e)) {
            if (e.kind == LOG_MAIN) /* it has share group state and sink progress */
                e.epoch = LINK_EPOCH_OFFLINE;
            if (e.partition == mark.partition)
                link_end_put(&kept, &e);
        }
    if (kept.len != 0) {
        buf_put_slice(&image, next);
        sorted_pairs_patch(&image, buf_slice(&kept));
        next = buf_slice(&image);
    }
    sorted_pairs_diff(stored, next, out);
    buf_fini(&kept);
    buf_fini(&image);
}

bool link_partition_is_behind(const struct topology *v, uint32_t partition)
{
    struct link_end e = main_log_of(partition);

    return v->link_role > LINK_DEMOTED && topo_link_end(v, &e) && e.epoch == LINK_EPOCH_OFFLINE;
}

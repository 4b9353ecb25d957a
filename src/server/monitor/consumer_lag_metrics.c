/* kafka_consumergroup_* metrics. A node reports the groups that it coordinates
 * (protocols/kafka/coordinator/group_offsets_report.h), and queries the leaders of their topic partitions for end
 * offsets. */
#include <stdlib.h>

#include "metrics/prometheus_format.h"
#include "protocols/kafka/coordinator/group_offsets_report.h"
#include "server/status/kafka_groups.h"
#include "server/monitor/monitor.h"

enum { COMMITTED, LAG, COLUMNS };

static const struct metrics_column members_column = {"kafka_consumergroup_members", "Members of a group"};
static const struct metrics_column offset_columns[] = {
    [COMMITTED] = {"kafka_consumergroup_current_offset", "The offset that a group has committed"},
    [LAG] = {"kafka_consumergroup_lag",
             "Consumer lag: offsets from the committed offset to the high watermark"},
};
static const struct metrics_column sum_columns[] = {
    [COMMITTED] = {"kafka_consumergroup_current_offset_sum", "Committed offsets, summed over a topic"},
    [LAG] = {"kafka_consumergroup_lag_sum", "Lags, summed over a topic"},
};

struct lags {
    struct metrics_table members, offsets, sums;
    struct buf parts;  /* struct groups_partition: by group, topic and index */
    struct buf owners; /* struct slice: the group of each */
    size_t kept;       /* partitions, including those of earlier pages */
    struct buf silent;
};

static int by_partition(const void *left, const void *right)
{
    const struct groups_partition *a = left, *b = right;

    if (a->topic_id != b->topic_id)
        return a->topic_id < b->topic_id ? -1 : 1;
    return (a->index > b->index) - (a->index < b->index);
}

/* Keeps all of a group's partitions or none, because its sums need them all. */
static void keep_partitions(struct lags *all, struct slice group, struct buf *found)
{
    struct groups_partition *parts = (void *)found->data;
    size_t count = found->len / sizeof(*parts);
    bool room = all->kept < all->offsets.rows_max;

    if (count != 0)
        qsort(parts, count, sizeof(*parts), by_partition);
    for (size_t i = 0; i < count; i++) {
        if (i != 0 && by_partition(&parts[i - 1], &parts[i]) == 0)
            continue;
        all->offsets.omitted += !room;
        if (room) {
            all->kept++;
            buf_put(&all->parts, &parts[i], sizeof(*parts));
            buf_put(&all->owners, &group, sizeof(group));
        }
    }
}

static void read_group(struct lags *all, struct reader *r, const struct groups_head *group)
{
    int64_t members = (int64_t)group->member_count;
    struct buf found = {0};

    if (metrics_table_has_room(&all->members)) {
        metrics_put_label(&all->members.labels, "consumergroup", group->id);
        metrics_table_add(&all->members, &members);
    }
    for (struct groups_partition p; groups_read_partition(r, group, &p);)
        if (p.share_group.len != 0 || p.committed >= 0)
            buf_put(&found, &p, sizeof(p));
    keep_partitions(all, group->id, &found);
    buf_fini(&found);
}

/* The sum is unknown if any part is. */
static int64_t add_known(int64_t sum, int64_t part)
{
    if (sum == METRICS_NO_VALUE || part == METRICS_NO_VALUE)
        return METRICS_NO_VALUE;
    return part > INT64_MAX - sum ? INT64_MAX : sum + part;
}

/* Adds one group's partitions of one topic. */
static void add_topic(struct lags *all, struct slice group, const struct groups_partition *parts,
                      size_t count)
{
    int64_t sums[COLUMNS] = {0};

    for (const struct groups_partition *p = parts; p < parts + count; p++) {
        int64_t row[COLUMNS] = {[COMMITTED] = p->committed < 0 ? METRICS_NO_VALUE : p->committed,
                                [LAG] = p->lag < 0 ? METRICS_NO_VALUE : p->lag};

        for (size_t i = 0; i < COLUMNS; i++)
            sums[i] = add_known(sums[i], row[i]);
        if (!metrics_table_has_room(&all->offsets))
            continue;
        metrics_put_label(&all->offsets.labels, "consumergroup", group);
        metrics_put_label(&all->offsets.labels, "topic", p->topic);
        metrics_put_label_number(&all->offsets.labels, "partition", p->index);
        metrics_table_add(&all->offsets, row);
    }
    if (metrics_table_has_room(&all->sums)) {
        metrics_put_label(&all->sums.labels, "consumergroup", group);
        metrics_put_label(&all->sums.labels, "topic", parts->topic);
        metrics_table_add(&all->sums, sums);
    }
}

static void add_offsets(struct server *s, struct lags *all)
{
    struct groups_partition *parts = (void *)all->parts.data;
    const struct slice *owners = (const void *)all->owners.data;
    size_t count = all->parts.len / sizeof(*parts);

    (void)server_groups_offsets_among(s, &all->silent, parts, count, -1); /* unanswered ones stay unknown */
    for (size_t first = 0, end = 0; first < count; first = end) {
        while (end < count && owners[end].data == owners[first].data &&
               parts[end].topic_id == parts[first].topic_id)
            end++;
        add_topic(all, owners[first], parts + first, end - first);
    }
    buf_clear(&all->parts);
    buf_clear(&all->owners);
}

static void read_pages(struct server *s, struct lags *all)
{
    struct buf page = {0}, first = {0};
    uint32_t partition = 0;
    struct reader r;

    do {
        buf_clear(&page);
        kafka_group_page(s->kafka, partition, buf_slice(&first), &page);
        for (r = reader_of(buf_slice(&page)); reader_left(&r) != 0 && reader_uvarint(&r) != GROUP_LIST_MORE;)
            for (struct groups_head group; groups_read_head(&r, &group);)
                read_group(all, &r, &group);
        add_offsets(s, all);
        partition = (uint32_t)reader_uvarint(&r);
        buf_clear(&first);
        buf_put_slice(&first, reader_lslice(&r));
    } while (!r.bad); /* the last page names no next group */
    buf_fini(&page);
    buf_fini(&first);
}

void monitor_collect_groups(struct server *s, struct monitor_result *f)
{
    struct lags all = {
        .members = {.columns = &members_column, .column_count = 1, .rows_max = f->objects_max},
        .offsets = {.columns = offset_columns, .column_count = COLUMNS, .rows_max = f->objects_max},
        .sums = {.columns = sum_columns, .column_count = COLUMNS, .rows_max = f->objects_max},
    };

    if (f->objects_max == 0)
        return;
    read_pages(s, &all);
    f->omitted[MONITOR_GROUPS] = all.members.omitted;
    f->omitted[MONITOR_OFFSETS] = all.offsets.omitted;
    metrics_table_put(&all.members, &f->text);
    metrics_table_put(&all.offsets, &f->text);
    metrics_table_put(&all.sums, &f->text);
    buf_fini(&all.parts);
    buf_fini(&all.owners);
    buf_fini(&all.silent);
}

/* kafka_consumergroup_*: a node tells of the groups that it coordinates (protocols/kafka/coordinator/group_list.h),
 * and asks the leaders of their topic partitions where those end. */
#include <stdlib.h>

#include "metrics/text.h"
#include "protocols/kafka/coordinator/group_list.h"
#include "server/status/groups.h"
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
    struct buf places; /* struct groups_place: by group, topic and index */
    struct buf owners; /* struct slice: the group of each */
};

static int by_place(const void *left, const void *right)
{
    const struct groups_place *a = left, *b = right;

    if (a->topic_id != b->topic_id)
        return a->topic_id < b->topic_id ? -1 : 1;
    return (a->index > b->index) - (a->index < b->index);
}

/* All of a group or none, since its sums need them all. */
static void keep_places(struct lags *all, struct slice group, struct buf *found)
{
    struct groups_place *places = (void *)found->data;
    size_t count = found->len / sizeof(*places);
    bool room = all->places.len / sizeof(*places) < all->offsets.rows_max;

    if (count != 0)
        qsort(places, count, sizeof(*places), by_place);
    for (size_t i = 0; i < count; i++) {
        if (i != 0 && by_place(&places[i - 1], &places[i]) == 0)
            continue;
        all->offsets.omitted += !room;
        if (room) {
            buf_put(&all->places, &places[i], sizeof(*places));
            buf_put(&all->owners, &group, sizeof(group));
        }
    }
}

static void read_group(struct lags *all, struct reader *r, const struct groups_head *group)
{
    int64_t members = (int64_t)group->member_count;
    struct buf found = {0};
    uint64_t member;

    if (metrics_table_has_room(&all->members)) {
        metrics_put_label(&all->members.labels, "consumergroup", group->id);
        metrics_table_add(&all->members, &members);
    }
    for (struct groups_place p; groups_read_place(r, group, &p, &member);)
        if (p.share_group.len != 0 || p.committed >= 0)
            buf_put(&found, &p, sizeof(p));
    keep_places(all, group->id, &found);
    buf_fini(&found);
}

/* A sum with a part that is not known is not known. */
static int64_t add_known(int64_t sum, int64_t part)
{
    if (sum == METRICS_NO_VALUE || part == METRICS_NO_VALUE)
        return METRICS_NO_VALUE;
    return part > INT64_MAX - sum ? INT64_MAX : sum + part;
}

/* The places of one group in one topic. */
static void add_topic(struct lags *all, struct slice group, const struct groups_place *places, size_t count)
{
    int64_t sums[COLUMNS] = {0};

    for (const struct groups_place *p = places; p < places + count; p++) {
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
        metrics_put_label(&all->sums.labels, "topic", places->topic);
        metrics_table_add(&all->sums, sums);
    }
}

static void add_offsets(struct server *s, struct lags *all)
{
    struct groups_place *places = (void *)all->places.data;
    const struct slice *owners = (const void *)all->owners.data;
    size_t count = all->places.len / sizeof(*places);

    (void)server_groups_measure(s, places, count, -1); /* what is not told stays unknown */
    for (size_t first = 0, end = 0; first < count; first = end) {
        while (end < count && owners[end].data == owners[first].data &&
               places[end].topic_id == places[first].topic_id)
            end++;
        add_topic(all, owners[first], places + first, end - first);
    }
}

void monitor_survey_groups(struct server *s, struct monitor_findings *f)
{
    struct lags all = {
        .members = {.columns = &members_column, .column_count = 1, .rows_max = f->objects_max},
        .offsets = {.columns = offset_columns, .column_count = COLUMNS, .rows_max = f->objects_max},
        .sums = {.columns = sum_columns, .column_count = COLUMNS, .rows_max = f->objects_max},
    };
    struct buf census = {0};

    if (f->objects_max == 0)
        return;
    kafka_group_list(s->kafka, SLICE_NONE, &census);
    for (struct reader r = reader_of(buf_slice(&census)); reader_left(&r) != 0;) {
        (void)reader_uvarint(&r); /* the partition */
        for (struct groups_head group; groups_read_head(&r, &group);)
            read_group(&all, &r, &group);
    }
    add_offsets(s, &all);
    f->omitted[MONITOR_GROUPS] = all.members.omitted;
    f->omitted[MONITOR_OFFSETS] = all.offsets.omitted;
    metrics_table_put(&all.members, &f->text);
    metrics_table_put(&all.offsets, &f->text);
    metrics_table_put(&all.sums, &f->text);
    buf_fini(&all.places);
    buf_fini(&all.owners);
    buf_fini(&census);
}

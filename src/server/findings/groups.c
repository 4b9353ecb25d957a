/* Findings about Kafka consumer groups. */
#include "base/clock.h"
#include "server/findings/private.h"
#include "server/status/kafka_groups.h"

#define ADVICE_MISSED                                                                                        \
    "increase the topic's retention; to set where the group resumes, run gomsgctl group reset GROUP TO"
#define ADVICE_UNUSED "if it is no longer used, run gomsgctl group delete GROUP"

static void explain_running_group(struct diagnosis *q, const json_t *group, const json_t *worst,
                                  const char *what)
{
    size_t members = (size_t)node_stats_number(group, "members"),
           partitions = (size_t)node_stats_number(group, "partitions");
    bool is_share = strcmp(node_stats_text(group, "type"), "share") == 0;
    enum finding_level level = node_stats_flag(group, "keeps_up") ? LEVEL_NOTE : LEVEL_WARN;

    if (strcmp(node_stats_text(group, "state"), "Stable") != 0)
        finding_add(q, FINDING_GROUP_LAG, level,
                    "if that lasts, look for a member that restarts or polls too seldom",
                    "%s and rebalances (%s)", what, node_stats_text(group, "state"));
    else if (node_stats_flag(worst, "awaits_transaction"))
        finding_add(q, FINDING_GROUP_LAG, level, "see gomsgctl why transactions",
                    "%s and waits for an open transaction in partition %lld of %s", what,
                    node_stats_number(worst, "partition"), node_stats_text(worst, "topic"));
    else if (partitions > 1 &&
             node_stats_number(worst, "lag") > node_stats_number(group, "known_lag") / 4 * 3)
        finding_add(q, FINDING_GROUP_LAG, level,
                    "look for a hot key or a stuck member; see gomsgctl group lag GROUP",
                    "%s, %lld of them in partition %lld of %s", what, node_stats_number(worst, "lag"),
                    node_stats_number(worst, "partition"), node_stats_text(worst, "topic"));
    else
        finding_add(q, FINDING_GROUP_LAG, level,
                    is_share || members < partitions
                        ? "if the lag grows, add consumers"
                        : "if the lag grows, add partitions or make the consumers faster",
                    "%s; members: %zu, partitions: %zu", what, members, partitions);
}

static void explain_group(struct diagnosis *q, const json_t *group)
{
    long long lag = node_stats_number(group, "known_lag"), missed = node_stats_number(group, "missed");
    bool has_members = node_stats_number(group, "members") != 0;
    char what[400];

    snprintf(what, sizeof(what), "group %.300s is %lld record%s behind", node_stats_text(group, "name"), lag,
             lag == 1 ? "" : "s");
    if (missed != 0)
        finding_add(q, FINDING_GROUP_MISSED, has_members ? LEVEL_BAD : LEVEL_WARN,
                    has_members ? ADVICE_MISSED : ADVICE_MISSED "; " ADVICE_UNUSED,
                    "%s; %lld of them were deleted before it read them", what, missed);
    else if (!has_members)
        finding_add(q, FINDING_GROUP_LAG, lag < BACKLOG ? LEVEL_NOTE : LEVEL_WARN,
                    "start its consumers; " ADVICE_UNUSED, "%s and has no members", what);
    else
        explain_running_group(q, group, json_object_get(group, "worst"), what);
}

struct group_walk {
    struct diagnosis *q;
    json_t *ranking, *keeping_up; /* the latter must not displace groups with a problem */
    unsigned reported;
    uint64_t read_us; /* spent in has_read_all */
};

/* The marker of a transaction remains for a consumer that has read everything. */
enum { MARKER_LAG = 1 };

/* Whether the group has read all that a read_committed consumer can. Markers and aborted records count as lag,
 * so the log is read up to the first other record. */
static bool has_read_all(struct group_walk *walk, const struct groups_partition *p)
{
    enum { READ_MAX_US = 1000000 };
    struct server *s = walk->q->server;
    int64_t below_stable = p->at_time - p->committed;
    uint64_t began_us = clock_mono_us();
    bool is_consumed;

    if (p->committed < p->start || below_stable < 0)
        return false;
    if (below_stable <= MARKER_LAG)
        return true;
    is_consumed = walk->read_us < READ_MAX_US && s->ops->is_consumed(s, p, began_us + READ_MAX_US);
    walk->read_us += clock_mono_us() - began_us;
    return is_consumed;
}

static int64_t time_at_ms(struct server *s, const struct group_status *g, const struct groups_partition *p,
                          int64_t offset)
{
    return progress_stalled_ms(s, FINDING_GROUP_STUCK, api_slice(json_object_get(g->summary, "name")),
                               p->topic_id << 20 | p->index, offset);
}

static int64_t stalled_ms(struct server *s, const struct group_status *g, const struct groups_partition *p)
{
    if (p->member == 0 || p->lag <= MARKER_LAG)
        return 0;
    return time_at_ms(s, g, p, p->committed);
}

static bool confirm_stall(struct group_walk *walk, const struct group_status *g,
                          const struct groups_partition *p)
{
    if (!has_read_all(walk, p))
        return true;
    (void)time_at_ms(walk->q->server, g, p, -1); /* the wait so far does not count */
    return false;
}

static const char *member_of(const struct group_status *g, const struct groups_partition *p, const char *key)
{
    return node_stats_text(json_array_get(g->members, p->member - 1), key);
}

static void report_partition(struct group_walk *walk, const struct group_status *g,
                             const struct groups_partition *p)
{
    const char *name = node_stats_text(g->summary, "name");
    long long records = groups_uncommitted(p);
    struct finding *f;

    if (p->committed >= 0)
        f = finding_add(walk->q, FINDING_GROUP_STUCK, LEVEL_WARN, ADVICE_GROUP_STUCK,
                        "group %.300s is stuck %lld records behind: it has stayed at offset %lld for %lld s",
                        name, (long long)p->lag, (long long)p->committed,
                        (long long)stalled_ms(walk->q->server, g, p) / 1000);
    else
        f = finding_add(
            walk->q, FINDING_LAG_UNKNOWN, records < BACKLOG ? LEVEL_NOTE : LEVEL_WARN, ADVICE_UNCOMMITTED,
            "group %.300s may be stuck %lld records behind: its lag is unknown, as it has committed nothing",
            name, records);
    buf_printf(&f->details, " in partition %u of %.*s", p->index, (int)p->topic.len,
               (const char *)p->topic.data);
    finding_add_detail(f, "the member is %.200s on %s", member_of(g, p, "client"), member_of(g, p, "host"));
    walk->reported++;
}

/* Reports the worst partition that makes no progress. True: there is one with a known lag. */
static bool check_progress(struct group_walk *walk, const struct group_status *g)
{
    const struct groups_partition *stuck = NULL, *unknown = NULL;
    struct server *s = walk->q->server;

    for (size_t i = 0; i < g->count; i++) {
        const struct groups_partition *p = &g->parts[i];

        if (stalled_ms(s, g, p) >= stall_limit_ms(s) && p->start <= p->committed &&
            (stuck == NULL || p->lag > stuck->lag) && walk->reported < 2 * NAMED_MAX &&
            confirm_stall(walk, g, p))
            stuck = p;
        if (groups_uncommitted(p) > (unknown == NULL ? 0 : groups_uncommitted(unknown)))
            unknown = p;
    }
    if (unknown != NULL && walk->reported < NAMED_MAX)
        report_partition(walk, g, unknown);
    if (stuck == NULL)
        return false;
    report_partition(walk, g, stuck);
    return true;
}

/* Whether a running group has a backlog only because aborted records count as lag. */
static bool is_lag_aborted(struct group_walk *walk, const struct group_status *g)
{
    int64_t unread = 0;

    if (json_array_size(g->members) == 0)
        return false;
    for (size_t i = 0; i < g->count && unread < BACKLOG; i++) {
        const struct groups_partition *p = &g->parts[i];

        if (p->lag > 0 && (p->at_time < p->end || !has_read_all(walk, p)))
            unread += p->lag;
    }
    return unread < BACKLOG;
}

/* Ranks a group that deserves a finding, and adds "missed", "keeps_up" and "worst" to its summary. */
static void note_lagging_group(const struct group_status *g, void *arg)
{
    struct group_walk *walk = arg;
    const struct groups_partition *worst = NULL;
    uint64_t missed = 0, ends = 0;
    bool keeps_up;

    for (size_t i = 0; i < g->count; i++) {
        const struct groups_partition *p = &g->parts[i];

        ends += p->lag < 0 ? 0 : (uint64_t)p->end;
        if (p->lag <= 0)
            continue;
        if (worst == NULL || p->lag > worst->lag)
            worst = p;
        if (p->start > p->committed)
            missed += (uint64_t)(p->start - p->committed);
    }
    if ((check_progress(walk, g) && missed == 0) || worst == NULL ||
        (missed == 0 && json_array_size(g->members) != 0 &&
         node_stats_number(g->summary, "known_lag") < BACKLOG))
        return;
    /* A fast group reads more than BACKLOG records between two commits. */
    keeps_up =
        missed == 0 && json_array_size(g->members) != 0 &&
        !progress_is_late(walk->q->server, FINDING_GROUP_LAG, api_slice(json_object_get(g->summary, "name")),
                          (int64_t)(ends & INT64_MAX), node_stats_number(g->summary, "known_lag"));
    if (!keeps_up && missed == 0 && is_lag_aborted(walk, g))
        return;
    json_object_set_new(g->summary, "keeps_up", json_boolean(keeps_up));
    json_object_set_new(g->summary, "missed", json_integer((json_int_t)missed));
    json_object_set_new(g->summary, "worst",
                        json_pack("{s:o, s:I, s:I, s:b}", "topic", admin_json_slice(worst->topic),
                                  "partition", (json_int_t)worst->index, "lag", (json_int_t)worst->lag,
                                  "awaits_transaction",
                                  worst->at_time < worst->end && has_read_all(walk, worst)));
    groups_rank_by_lag(keeps_up ? walk->keeping_up : walk->ranking, g->summary, NAMED_MAX + 1);
}

void diagnose_lag(struct diagnosis *q)
{
    json_t *groups = json_array(), *group;
    struct group_walk walk = {.q = q, .ranking = groups, .keeping_up = json_array()};
    bool whole =
        q->has_majority && server_groups_each(q->server, SLICE_NONE, note_lagging_group, &walk).whole;
    size_t i;

    json_array_extend(groups, walk.keeping_up);
    json_decref(walk.keeping_up);
    json_array_foreach (groups, i, group) {
        if (i < NAMED_MAX)
            explain_group(q, group);
        else if (i == NAMED_MAX)
            finding_add(q, FINDING_GROUP_LAG, LEVEL_NOTE, "see gomsgctl group list",
                        "further groups are behind");
    }
    if (!whole)
        finding_add(q, FINDING_LAG_UNKNOWN, LEVEL_WARN, "see gomsgctl why writes",
                    "the lag of some groups is not known: a leader does not answer");
    json_decref(groups);
}

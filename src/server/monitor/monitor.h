/* The page /metrics (docs/operate/monitoring.md): the registry's gomsg_*, and the names of other systems' exporters.
 *
 * The page's thread (protocols/http/scrapes.h) writes what can be read without waiting. A node in trouble
 * must have a page, too, so it takes no partition's lock, reads no disk and asks no node: that is the work
 * of a survey, on a thread of its own.
 *
 * Every object is told of by one node, so that sums over the nodes of a cluster are right. */
#ifndef GM_SERVER_MONITOR_MONITOR_H
#define GM_SERVER_MONITOR_MONITOR_H

#include "server/common/context.h"

/* ---- page.c ---- */
void monitor_render(void *arg, struct buf *out); /* an http_options.metrics; arg is the server */

/* ---- collector.c ---- */
/* Appends a survey: a new one if it is through in time, else the last. On the page's thread. */
void monitor_survey(struct server *s, struct buf *out);
/* Behind http_stop, before the management API's. */
void monitor_stop(struct server *s);

/* ---- a file a system: monitor_put_* on the page's thread, monitor_survey_* on the survey's ---- */
enum monitor_kind {
    MONITOR_QUEUES,
    MONITOR_TOPICS,
    MONITOR_PARTITIONS,
    MONITOR_GROUPS,
    MONITOR_OFFSETS,
    MONITOR_KINDS
};

struct monitor_findings {
    uint64_t objects_max; /* of each kind that get series of their own */
    uint64_t omitted[MONITOR_KINDS];
    struct buf text;
    bool unfinished; /* queues are left to open: the next survey follows at once */
};

static inline bool monitor_is_serving(const struct server *s)
{
    return __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY;
}

/* A node without a majority leads nothing: another may do so by now. */
static inline bool monitor_leads(struct server *s, uint32_t partition)
{
    return partition_role(partitions_get(s->partitions, partition)) >= PARTITION_LEADER &&
           server_has_majority(s);
}

void monitor_put_redis(struct server *s, struct buf *out);
void monitor_put_kafka(struct server *s, struct buf *out);
void monitor_put_rabbitmq(struct server *s, struct buf *out);
void monitor_survey_redis(struct server *s, struct monitor_findings *f);
void monitor_survey_kafka(struct server *s, struct monitor_findings *f);
void monitor_survey_groups(struct server *s, struct monitor_findings *f);
void monitor_survey_rabbitmq(struct server *s, struct monitor_findings *f);

#endif

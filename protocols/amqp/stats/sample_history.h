/* Past queue lengths and message counters of this node, for the `samples` of the management API. A value is
 * this node's share, so the sum over all nodes stays correct when a queue's leader changes.
 *
 * A series stores a point only when a value changes, and older points are thinned out. One thread adds and
 * commits; any thread reports. Times are monotonic, in ms. */
#ifndef GM_AMQP_STATS_SAMPLE_HISTORY_H
#define GM_AMQP_STATS_SAMPLE_HISTORY_H

#include "protocols/amqp/amqp.h"

/* These numbers are sent between nodes. */
enum history_kind {
    HISTORY_ALL_CHANNELS,
    HISTORY_ALL_QUEUES,
    HISTORY_VHOST,
    HISTORY_QUEUE,
    HISTORY_EXCHANGE
};
enum { HISTORY_READY = 11, HISTORY_UNACKED, HISTORY_VALUES }; /* after the AMQP_EVENT_* */
enum { HISTORY_PUBLISH_IN, HISTORY_PUBLISH_OUT };             /* the values of an exchange */
_Static_assert((int)AMQP_EVENTS == (int)HISTORY_READY, "a new event changes the format of history_report");

enum {
    HISTORY_SERIES_MAX = 4096,
    HISTORY_OBJECT_AGE_S = 3600, /* retention for queues and exchanges */
    HISTORY_TOTAL_AGE_S = 86400, /* and for the other kinds */
    HISTORY_REPORT_MAX = 100000, /* keys times samples */
};

static inline uint64_t history_key(enum history_kind kind, uint64_t id)
{
    return id << 3 | kind;
}

static inline enum history_kind history_kind_of(uint64_t key)
{
    return (enum history_kind)(key & 7);
}

static inline uint64_t history_id_of(uint64_t key)
{
    return key >> 3;
}

static inline uint64_t history_retention_ms(enum history_kind kind)
{
    return (kind >= HISTORY_QUEUE ? HISTORY_OBJECT_AGE_S : HISTORY_TOTAL_AGE_S) * UINT64_C(1000);
}

struct history;
struct history *history_new(void);
void history_free(struct history *h);

/* Adds to the values of the next point. The events of queues and their totals start from the previous point,
 * and all other values from zero. */
void history_add(struct history *h, uint64_t key, const uint64_t values[HISTORY_VALUES]);
/* Stores the next point of each series, and drops the series of deleted objects. */
void history_commit(struct history *h, uint64_t now_ms, bool (*exists)(uint64_t key, const void *arg),
                    const void *arg);

/* The question is uvarints: the age of the oldest sample, the step, the number of samples, then keys. The
 * answer has an lslice per key: HISTORY_VALUES uvarints per sample, oldest first. The lslice is empty if the
 * series may be missing because of HISTORY_SERIES_MAX. Returns 0 or ERR_MALFORMED. */
int history_report(struct history *h, uint64_t now_ms, struct reader *question, struct buf *out);

#endif

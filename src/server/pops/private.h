/* What the files of src/server/pops share. */
#ifndef GM_SERVER_POPS_PRIVATE_H
#define GM_SERVER_POPS_PRIVATE_H

#include <stdatomic.h>

#include "base/service_thread.h"
#include "base/slots.h"
#include "kv/pop_records.h"
#include "log/pop_outcomes.h"
#include "server/pops/pops.h"
#include "server/status/node_query.h"

/* Why a record is undecided. Sent to other nodes. */
enum pop_obstacle {
    OBSTACLE_NONE,
    OBSTACLE_NODE_ABSENT,
    OBSTACLE_OUTCOME_UNKNOWN,
    OBSTACLE_WRONG_TYPE,
    OBSTACLE_KEY_MOVED,
    OBSTACLES
};

struct pop_item {
    struct pop_id id;
    uint32_t partition;
    enum pop_outcome outcome;
    enum pop_obstacle obstacle;
};

/* An array of them, in a buffer. */
static inline struct pop_item *items_of(const struct buf *items)
{
    return (struct pop_item *)(void *)items->data;
}

static inline size_t items_count(const struct buf *items)
{
    return items->len / sizeof(struct pop_item);
}

struct pops {
    struct server *server;         /* borrowed */
    struct pop_outcomes *outcomes; /* owned */
    /* One thread settles this node's own pops, so that an unresponsive node never delays that. */
    struct service_thread own, all;
    _Atomic bool own_due[PARTITION_COUNT_MAX], all_due[PARTITION_COUNT_MAX];
    _Atomic bool is_started, is_own_woken;
    _Atomic uint64_t last_ended_us; /* about when a pop of this node last got its outcome; 0: never */
    uint64_t stopped_us;            /* the main thread only */
    struct buf absences;            /* ask_origin.c; the thread `all` only */
    struct mutex lock;
    struct buf undecided GUARDED_BY(lock); /* items */
};

/* ---- settle.c; on a thread that may block ---- */

/* 0: entered as its serving leader. ERR_NOT_LEADER; ERR_AGAIN: it may serve soon. */
int pops_enter(struct server *s, uint32_t partition, struct partition_guard *g);
/* By partition, and then the latest pop first, which is the order that restores a list. */
void items_sort(struct buf *items);

enum settle_result { SETTLE_DONE, SETTLE_UNDECIDED, SETTLE_AGAIN };
/* Settles what it can, and appends the undecided records to `undecided`. `silent` is for api_query_responsive;
 * NULL: no other node is asked. */
enum settle_result pops_settle(struct pops *pops, uint32_t partition, struct buf *silent,
                               struct buf *undecided);

/* ---- ask_origin.c ---- */

/* Sets the outcome of each item, or its obstacle. Items that cannot be asked about now are POP_WAITING. */
void pops_ask(struct pops *pops, struct buf *items, struct buf *silent);
node_query_fn pops_report_outcomes;

/* ---- undecided.c ---- */

/* Requests of API_QUERY_POPS. All but the first continue with be32 partition | id | u8 wait | record. Their
 * response is zigzag error | record. With `wait`, a change is at ack level synced before the response. */
enum pops_request {
    POPS_LIST,    /* n x (be32 partition | id | u8 obstacle | be32 key's partition | uvarint database |
                     uvarint elements | zigzag time | lslice key) */
    POPS_READ,    /* returns the record */
    POPS_ADOPT,   /* stores the record */
    POPS_RESTORE, /* pop_return */
    POPS_DISCARD,
};
node_query_fn pops_serve_request;

#endif

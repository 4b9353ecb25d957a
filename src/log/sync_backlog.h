/* Dirty logs that wait for a later sync round, because one round would take too long for all of them (rule 6,
 * sync rounds). Private to the sync thread, except for the functions named log_*.
 *
 * A broadcast makes thousands of logs dirty at once, and every commit of the node would wait for their round.
 * While commits wait, a round therefore takes a limited share of the *bulk* logs: replicated queues, and the
 * logs of topics with many partitions. A log that was synced a moment ago has a steady writer and is exempt.
 * Rounds follow each other until the backlog is empty.
 *
 * This is safe because a commit on a replicated log waits for that log's durable offset, not only for a round.
 * The round of sync_round_for_all takes the whole backlog. A log in the backlog stays DIRTY_LISTED. */
#ifndef GM_LOG_SYNC_BACKLOG_H
#define GM_LOG_SYNC_BACKLOG_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { SYNC_BACKLOG_SHARE_MIN = 64 }; /* logs with small appends, in one round */

enum { BULK_STEP_MIN = 8, BULK_STEP_MAX = 128 };

struct log;
struct log_store;

/* A zero-initialized backlog is empty. */
struct sync_backlog {
    struct {
        struct log *first, *last; /* counted; linked by dirty_next */
    } kinds[2];                   /* queues and topics take turns */
    unsigned turn;
    size_t count;
    uint64_t commit_us; /* when a round was last requested */
    uint64_t others_us; /* when a round last had records of a main log or a topic */
    uint64_t round_us;  /* the duration of a short round, which is mostly the disk's latency */
};

/* Marks the log of a topic with many partitions. Any thread. */
void log_set_bulk(struct log *l, bool bulk);

/* How many logs a broadcast should create or write at a time: few while Redis or Kafka clients write to this node,
 * and more on a slow disk. Any thread. */
unsigned log_store_bulk_step(const struct log_store *s);

/* A round had records of the log. */
void sync_backlog_note_synced(struct sync_backlog *b, struct log *l, uint64_t now_us);
unsigned sync_backlog_step(const struct sync_backlog *b, uint64_t now_us); /* for log_store_bulk_step */
/* True: the backlog has taken the log and its reference. */
bool sync_backlog_offer(struct sync_backlog *b, struct log *l, uint64_t now_us);
/* The share of a round that begins now. `previous_us` is the duration of the last one. */
size_t sync_backlog_share(struct sync_backlog *b, uint64_t now_us, uint64_t previous_us);
/* Returns the next log with its reference and reduces *share by its cost; NULL if either is used up. */
struct log *sync_backlog_pop(struct sync_backlog *b, size_t *share);

#endif

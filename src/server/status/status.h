/* Statistics of this node and of the cluster. Unless noted otherwise, these functions may block and
 * require a server that is ready. */
#ifndef GM_SERVER_STATUS_STATUS_H
#define GM_SERVER_STATUS_STATUS_H

#include "base/err.h"
#include "base/mem.h"
#include "server/status/node_query.h"
#include "server/status/queue_id_map.h"
#include "server/status/message_stats_json.h"

/* ---- queue_counts.c ---- */
struct api_levels {
    uint64_t ready, unacked, events[AMQP_EVENTS];
};
struct api_count {
    uint64_t id, failed, consumers, memory;
    uint64_t stream;  /* not 0: only `ready` is known */
    uint64_t span_ms; /* from `before` to `now`; 0: no earlier sample */
    struct api_levels now, before;
    uint64_t ready_bytes;   /* plus one; 0: not known, or nothing is ready */
    uint64_t idle_since_ms; /* 0: it is busy, or that is not known */
    uint64_t letters;       /* dead letters that wait in it */
    uint64_t retries;       /* messages that wait for a delayed retry */
};
struct api_counts {
    struct api_reports reports;
    struct api_by_id records; /* in the reports */
    uint64_t next_id;         /* queues from this id on are newer than the query */
};
/* `ids` NULL: of all queues. */
void api_counts_ask(struct server *s, const uint64_t *ids, size_t count, struct api_counts *ret);
bool api_counts_here(struct server *s, struct api_counts *ret); /* of this node; as api_counts_report */
bool api_counts_find(const struct api_counts *c, uint64_t id, struct api_count *ret);   /* false: zeros */
void api_counts_foresee(const struct api_counts *c, const uint64_t *ids, size_t count); /* are found next */
/* Like topo_each_queue, but also passes each queue's counters. Faster than api_counts_find per queue. */
typedef void api_count_fn(const struct topo_queue *q, const struct api_count *count, void *arg);
void api_counts_each(const struct api_counts *c, const struct topology *v, struct slice vhost,
                     api_count_fn *fn, void *arg);
void api_counts_fini(struct api_counts *c);

struct api_totals {
    uint64_t queues, unknown, ready, unacked, letters, retries;
    double ready_rate, unacked_rate;
    struct api_events events;
};
void api_totals_add(struct api_totals *sum, const struct api_count *count);
void api_counts_add(const struct api_counts *c, const struct topology *v, struct slice vhost,
                    struct api_totals *sum);
/* These put nothing if a count is unknown. */
void api_totals_put(const struct api_totals *sum, struct row *row);
void api_totals_put_events(const struct api_totals *sum, struct row *row);

struct api_noted {
    uint64_t id, opened;
    struct api_levels levels;
    int64_t since_ms; /* the time of the first note with these levels */
};
/* Appends a struct api_queue_sample for each open queue that this node leads. Returns the next queue id. */
uint64_t api_counts_note(struct server *s, struct buf *out);
/* Writes this node's response. Returns true if there was no time to open all requested queues. */
bool api_counts_report(struct server *s, struct reader *ids, struct buf *out);
uint32_t api_node_of_queue(const struct server *s, const struct topology *v, const struct topo_queue *q);
struct slice api_queue_type(const struct topo_queue *q);

/* ---- exchange_stats.c ---- */
struct api_flows {
    struct buf sums; /* the caller frees it; empty if a node does not answer */
    bool unrated;
};
void api_flows_ask(struct server *s, struct api_flows *ret);
void api_flows_put(const struct api_flows *flows, uint64_t exchange_id, struct row *row);

/* ---- rate_samples.c ---- */
struct api_notes *api_notes_of(const struct server *s);
struct api_notes *api_notes_new(void);
void api_notes_free(struct api_notes *n);
uint64_t api_notes_take(struct api_notes *n, struct server *s); /* returns the us until the next is due */
/* References to the current samples, readable without a lock. Lookups are fastest in sampling order. */
struct api_samples {
    struct api_bookmark {
        struct api_note *note; /* counted */
        size_t next;           /* the place of the queue that is expected */
        uint64_t age_ms;       /* 0: too young for a rate */
    } of[2];                   /* the latest first */
};
void api_samples_init(struct api_samples *past, struct api_notes *n);
void api_samples_fini(struct api_samples *past);
/* Sets now->since_ms (0 if the queue has changed) and puts its earlier values in *ret. Returns their age in
 * ms, or 0 if there are none. */
uint64_t api_samples_recall(struct api_samples *past, struct api_noted *now, struct api_levels *ret);
json_t *api_notes_of_node(struct api_notes *n, struct server *s);                /* its message_stats */
void api_notes_of_flows(struct api_notes *n, struct server *s, struct buf *out); /* its report */
node_query_fn api_history_report;

/* ---- node_info.c ---- */
#define CLUSTER_NAME SLICE_LIT("cluster_name") /* a global parameter */
json_t *api_cluster_name(const struct topology *v);
json_t *api_node_name(const struct topology *v, uint32_t node); /* JSON's null: there is none */
json_t *api_critical_partitions(struct server *s); /* those that lose their quorum without this node */
json_t *api_node_facts(struct server *s);
/* Returns api_node_info of every node that responded, each with "id". */
json_t *api_nodes_facts(struct server *s, bool *ret_whole);
/* Sums the connection, channel and queue churn in that list. */
json_t *api_nodes_churn(const json_t *facts);

/* ---- node_stats.c ---- */
/* Returns one row per node with "node", "name" and "state": "away" (fenced), "silent" (unresponsive),
 * "leaving" (permanently), "drained" or "active". Nodes that responded also have "uptime_ms" and the other
 * fields from node_stats.c. Owned. */
json_t *server_node_stats(struct server *s);
json_t *server_node_stats_with_facts(struct server *s); /* see server/findings/node_facts.c */
json_t *server_own_node_stats(struct server *s);        /* this node's row, without name and state */

/* Returns the ids of live nodes that this node has no connection to. Owned; any thread. */
json_t *server_unreached(struct server *s);
/* Given the rows of server_node_stats, returns a responding node that `row`'s node cannot reach, or 0. */
long long node_stats_cut_from(const json_t *nodes, const json_t *row);

/* Returns up to `most` queues with a positive weight, highest first: "vhost", "name", "ready", "unacked",
 * "consumers", and "in" and "out" per second (null until known). Owned. */
typedef double node_stats_weigh_fn(const struct api_count *count);
json_t *server_heaviest_queues(struct server *s, const struct api_counts *counts, node_stats_weigh_fn *weigh,
                               unsigned most);

static inline long long node_stats_number(const json_t *row, const char *key)
{
    return json_integer_value(json_object_get(row, key));
}
static inline bool node_stats_flag(const json_t *row, const char *key)
{
    return json_is_true(json_object_get(row, key));
}
static inline const char *node_stats_text(const json_t *row, const char *key)
{
    const char *text = json_string_value(json_object_get(row, key));

    return text == NULL ? "" : text;
}

admin_handler admin_top;

/* ---- outbox_stats.c: in any state; partitions that stay busy are omitted ---- */
admin_handler admin_outbox; /* a row a lane */
/* For node statistics: "waiting", "bytes", "full" (number of backlogs), and "worst", the row of a full
 * backlog or else the oldest one. Owned. */
json_t *server_outbox_summary(struct server *s);
void server_outbox_gauges(struct server *s);

/* ---- corruption.c: in any state; `v` is pinned ---- */
typedef void server_damage_fn(void *arg, const char *what); /* must not call functions of a log */
/* Describes each object that is unavailable because its only copy is corrupt. Returns their number. */
unsigned server_damage(struct server *s, const struct topology *v, server_damage_fn *fn, void *arg);
bool server_partition_is_lost(const struct server *s, const struct topology *v, uint32_t partition);

#endif

/* Statistics of this node and of the cluster. Unless noted otherwise, these functions may block and
 * require a server that is ready. */
#ifndef GM_SERVER_STATUS_STATUS_H
#define GM_SERVER_STATUS_STATUS_H

#include "base/err.h"
#include "base/mem.h"
#include "server/status/node_query.h"
#include "server/status/queue_index.h"
#include "server/status/rates.h"

/* ---- queue_counts.c ---- */
struct api_levels {
    uint64_t ready, unacked, events[AMQP_EVENTS];
};
struct api_count {
    uint64_t id, failed, consumers, memory;
    uint64_t stream;  /* not 0: only `ready` is known */
    uint64_t span_ms; /* from `before` to `now`; 0: its past is not known */
    struct api_levels now, before;
    uint64_t ready_bytes;   /* plus one; 0: not known, or nothing is ready */
    uint64_t idle_since_ms; /* 0: it is busy, or that is not known */
    uint64_t letters;       /* dead letters that wait in it */
};
struct api_counts {
    struct api_reports reports;
    struct api_by_id records; /* in the reports */
    uint64_t next_id;         /* queues from this one on were declared after the question */
};
/* `ids` NULL: of all queues. */
void api_counts_ask(struct server *s, const uint64_t *ids, size_t count, struct api_counts *ret);
bool api_counts_here(struct server *s, struct api_counts *ret); /* of this node; as api_counts_report */
bool api_counts_find(const struct api_counts *c, uint64_t id, struct api_count *ret);   /* false: zeros */
void api_counts_foresee(const struct api_counts *c, const uint64_t *ids, size_t count); /* are found next */
/* As topo_each_queue, with what api_counts_find says of each; quicker than one by one. */
typedef void api_count_fn(const struct topo_queue *q, const struct api_count *count, void *arg);
void api_counts_each(const struct api_counts *c, const struct topology *v, struct slice vhost,
                     api_count_fn *fn, void *arg);
void api_counts_fini(struct api_counts *c);

struct api_totals {
    uint64_t queues, unknown, ready, unacked;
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
/* Appends a struct api_noted for each open queue that this node leads; returns the next queue's id. */
uint64_t api_counts_note(struct server *s, struct buf *out);
/* This node's answer. True: there was no time to open all queues that were asked for. */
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

/* ---- samples.c ---- */
struct api_notes *api_notes_of(const struct server *s);
struct api_notes *api_notes_new(void);
void api_notes_free(struct api_notes *n);
uint64_t api_notes_take(struct api_notes *n, struct server *s); /* returns the us until the next is due */
/* The notes as they are at one moment, to be read without a lock. That is quickest in the order in
 * which the queues were noted. */
struct api_samples {
    struct api_bookmark {
        struct api_note *note; /* counted */
        size_t next;           /* the place of the queue that is expected */
        uint64_t age_ms;       /* 0: too young for a rate */
    } of[2];                   /* the latest first */
};
void api_samples_init(struct api_samples *past, struct api_notes *n);
void api_samples_fini(struct api_samples *past);
/* Sets now->since_ms, to 0 if the queue has changed. Returns how many ms ago it was as *ret says; 0: that
 * is not known. */
uint64_t api_samples_recall(struct api_samples *past, struct api_noted *now, struct api_levels *ret);
json_t *api_notes_of_node(struct api_notes *n, struct server *s);                /* its message_stats */
void api_notes_of_flows(struct api_notes *n, struct server *s, struct buf *out); /* its report */

/* ---- node_info.c ---- */
#define CLUSTER_NAME SLICE_LIT("cluster_name") /* a global parameter */
json_t *api_cluster_name(const struct topology *v);
json_t *api_node_name(const struct topology *v, uint32_t node); /* JSON's null: there is none */
json_t *api_critical_partitions(struct server *s); /* those that lose their quorum without this node */
json_t *api_node_facts(struct server *s);
/* The facts of all nodes that answered, each with "id". */
json_t *api_nodes_facts(struct server *s, bool *ret_whole);
/* Of these, the sums of connections, channels and queues that came and went. */
json_t *api_nodes_churn(const json_t *facts);

/* ---- node_stats.c ---- */
/* A row for each node: "node", "name" and "state", which is "away" (fenced), "silent", "leaving" (for
 * good), "drained" or "active". Those that answered have "uptime_ms" and all else that node_stats.c gathers.
 * Owned. */
json_t *server_node_stats(struct server *s);
json_t *server_own_node_stats(struct server *s); /* this node's row, without name and state */

/* The ids of the nodes that count as alive, and to which this one has no connection. Owned; any
 * thread. */
json_t *server_unreached(struct server *s);
/* Of the rows of server_node_stats: a node that answered, though `row`'s does not reach it; 0: none. */
long long node_stats_cut_from(const json_t *nodes, const json_t *row);

/* The `most` queues of the greatest weight above 0, the greatest first: "vhost", "name", "ready",
 * "unacked", "consumers", and "in" and "out" a second, null until they are known. Owned. */
typedef double node_stats_weigh_fn(const struct api_count *count);
json_t *server_heaviest_queues(struct server *s, const struct api_counts *counts, node_stats_weigh_fn *weigh,
                               unsigned most);
/* Of the answer of server_groups, the `most` groups with the greatest lag. Owned. */
json_t *server_laggards(const json_t *survey, unsigned most);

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
/* For the node's statistics: "waiting", "bytes", "full" (lanes), and "worst", the row of a lane that is full or
 * else has waited longest. Owned. */
json_t *server_outbox_summary(struct server *s);
void server_outbox_gauges(struct server *s);

/* ---- corruption.c: in any state; `v` is pinned ---- */
typedef void server_damage_fn(void *arg, const char *what); /* must not call functions of a log */
/* Describes each object that is unavailable because its only copy is corrupt. Returns their number. */
unsigned server_damage(struct server *s, const struct topology *v, server_damage_fn *fn, void *arg);
bool server_partition_is_lost(const struct server *s, const struct topology *v, uint32_t partition);

#endif

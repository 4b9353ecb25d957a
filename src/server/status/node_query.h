/* What only a node itself knows: the counts of the queues that it leads, its clients, its condition.
 * The node that was asked by HTTP puts one question to all that are not fenced, itself included.
 *
 *   question                                         answer
 *   API_ASK_COUNTS   ids (uvarints); none: all       queue_counts.c
 *   API_ASK_CENSUS   depth u8, name, user (lslices)  protocols/amqp/stats/client_list.h
 *   API_ASK_CLOSE    name, user, reason (lslices)    how many (uvarint)
 *   API_ASK_NODE                                     JSON: node.c
 *   API_ASK_FLOWS                                    exchange_stats.c
 *   API_ASK_GROUPS   server/status/groups.c                 protocols/kafka/coordinator/group_list.h
 *   API_ASK_NODE_STATS                                   JSON: server/status/node_stats.c
 *   API_ASK_SINKS    server/sink/sink_admin.c        the same
 *   API_ASK_CONSOLE  console.h                       JSON */
#ifndef GM_SERVER_STATUS_NODE_QUERY_H
#define GM_SERVER_STATUS_NODE_QUERY_H

#include "server/status/queue_index.h"
#include "server/api/listing.h"
#include "server/api/policy_cache.h"
#include "server/status/rates.h"

enum api_question {
    API_ASK_COUNTS = 1,
    API_ASK_CENSUS,
    API_ASK_CLOSE,
    API_ASK_NODE,
    API_ASK_FLOWS,
    API_ASK_GROUPS,
    API_ASK_NODE_STATS,
    API_ASK_CONSOLE,
    API_ASK_SINKS,
};

struct api_reports {
    struct api_report {
        uint32_t node;
        bool answered;
        struct buf bytes;
    } * of; /* owned */
    unsigned count;
    bool whole; /* all have answered */
};

/* Waits a second at most for the others. Takes the question. */
void api_ask_nodes(struct server *s, struct buf *question, struct api_reports *ret);
/* The same of one node; the reports of others are not answered. */
void api_ask_node(struct server *s, uint32_t node, struct buf *question, struct api_reports *ret);
void api_reports_fini(struct api_reports *reports);
struct api_notes *api_notes_of(const struct server *s);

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
/* Puts these in the place of those that are kept, which are the caller's then. Either may be NULL. */
struct api_matches *api_notes_swap_matches(struct api_notes *n, struct api_matches *matches);
json_t *api_notes_of_node(struct api_notes *n, struct server *s);                /* its message_stats */
void api_notes_of_flows(struct api_notes *n, struct server *s, struct buf *out); /* its report */

/* ---- health.c ---- */
json_t *api_critical_partitions(struct server *s); /* those that lose their quorum without this node */

/* ---- node.c ---- */
json_t *api_node_facts(struct server *s);
/* The facts of all nodes that answered, each with "id". */
json_t *api_nodes_facts(struct server *s, bool *ret_whole);
/* Of these, the sums of connections, channels and queues that came and went. */
json_t *api_nodes_churn(const json_t *facts);

#endif

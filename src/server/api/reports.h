/* What only a node itself knows: the counts of the queues that it leads, its clients, its condition.
 * The node that was asked by HTTP puts one question to all that are not fenced, itself included.
 *
 *   question                                         answer
 *   API_ASK_COUNTS   ids (uvarints); none: all       counts.c
 *   API_ASK_CENSUS   depth u8, name, user (lslices)  protocols/amqp/census.h
 *   API_ASK_CLOSE    name, user, reason (lslices)    how many (uvarint)
 *   API_ASK_NODE                                     JSON: node.c */
#ifndef GM_SERVER_API_REPORTS_H
#define GM_SERVER_API_REPORTS_H

#include "server/api/request.h"

enum api_question { API_ASK_COUNTS = 1, API_ASK_CENSUS, API_ASK_CLOSE, API_ASK_NODE };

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
void api_reports_fini(struct api_reports *reports);

/* ---- counts.c ---- */
struct api_count {
    uint64_t id; /* 0: a free place */
    uint64_t failed, ready, unacked, consumers, memory, published, delivered, redelivered, acked;
    uint64_t stream; /* not 0: only `ready` is known */
};
struct api_counts {
    struct api_count *places; /* owned; by id */
    size_t mask;
    uint64_t next_id; /* queues from this one on were declared after the question */
};
/* `ids` NULL: of all queues. */
void api_counts_ask(struct server *s, const uint64_t *ids, size_t count, struct api_counts *ret);
const struct api_count *api_counts_find(const struct api_counts *c, uint64_t id); /* NULL: not known */
void api_counts_fini(struct api_counts *c);

struct api_totals {
    uint64_t queues, unknown, ready, unacked;
};
void api_counts_add(const struct api_counts *c, const struct topology *v, struct slice vhost,
                    struct api_totals *sum);
void api_totals_put(const struct api_totals *sum, json_t *object); /* nothing, if a count is unknown */

/* This node's answer. True: there was no time to open all queues that were asked for. */
bool api_counts_report(struct server *s, struct reader *ids, struct buf *out);
uint32_t api_node_of_queue(const struct server *s, const struct topology *v, const struct topo_queue *q);
struct slice api_queue_type(const struct topo_queue *q);

/* ---- node.c ---- */
json_t *api_node_facts(struct server *s);
/* The facts of all nodes that answered, each with "id". */
json_t *api_nodes_facts(struct server *s, bool *ret_whole);

#endif

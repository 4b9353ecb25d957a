/* A command's question to the leader of a partition that another node leads (BUS_LEADER_QUERY).
 *
 *   request    be32 partition | for a page of SCAN: see remote_scan.c
 *   response   be32 leader epoch | be64 end of the main log | be64 its high watermark | the page
 *
 * The command is parked, and runs again when the answer has arrived. A session has one query at a time.
 * On the session's worker. */
#ifndef GM_RESP_LEADER_QUERY_H
#define GM_RESP_LEADER_QUERY_H

#include "protocols/resp/exec.h"

struct leader_answer {
    int32_t epoch;
    int64_t end, high_watermark;
    struct slice page; /* valid until the next query */
};

/* Before the workers and the bus start. */
void leader_queries_start(struct resp_front *f, struct bus *bus);
/* On each worker, before the bus closes. */
void leader_queries_stop(struct resp_worker *w);
/* Whether all nodes answer such queries. */
bool leader_queries_are_possible(const struct resp_worker *w);

/* The first call sends the query and returns ERR_PARKED. The call from the repeated command returns 0 with the
 * answer, or the reason why there is none. */
int leader_query(struct exec *x, uint32_t partition, struct slice page_request, struct leader_answer *ret);
/* Drops the session's query and an answer that was not taken. */
void leader_query_forget(struct session *s);

#endif

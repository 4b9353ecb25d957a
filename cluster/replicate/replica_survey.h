/* Asks several nodes at once how far the logs of a partition go there (LOG_ENDS). A node answers only after it
 * has left all earlier epochs, so no former leader can commit anything more with it. */
#ifndef GM_CLUSTER_REPLICATE_REPLICA_SURVEY_H
#define GM_CLUSTER_REPLICATE_REPLICA_SURVEY_H

#include "cluster/replicate/private.h"

enum survey_state { SURVEY_UNANSWERED, SURVEY_ASKED, SURVEY_ANSWERED, SURVEY_GIVEN_UP };

struct survey_node {
    struct bus_call call;
    struct replica_survey *survey; /* borrowed */
    uint32_t id;
    enum survey_state state;
    bool is_complete; /* it still has all that it ever fsynced */
    uint64_t not_before_us;
};

struct replica_survey {
    struct rpart *part;        /* borrowed */
    struct survey_node *nodes; /* owned */
    unsigned count;
    bool is_patient; /* an absent node may have acknowledged writes that no other has */
    bool asks_completeness;
    uint64_t begun_us;
    void (*found)(struct replica_survey *s, uint32_t node, const struct log_end_entry *e);
    void (*answered)(struct replica_survey *s); /* also after an error; may free the survey */
};

void replica_survey_add(struct replica_survey *s,
                        uint32_t node); /* before the first poll; ignores this node */
struct survey_node *replica_survey_find(struct replica_survey *s, uint32_t node);
/* Sends the requests that are due. True: every node has answered or was given up. */
bool replica_survey_poll(struct replica_survey *s);
/* Gives up the nodes that have not answered. */
void replica_survey_stop(struct replica_survey *s);
void replica_survey_restart(struct replica_survey *s);
void replica_survey_fini(struct replica_survey *s); /* after replica_survey_stop, or when the bus is closed */

#endif

/* The assignors of KIP-848: which member is to have which partition. They work on numbers alone:
 * members, topics and subscriptions count from 0, and the partitions of all topics stand in one
 * row. Pure. */
#ifndef GM_STREAM_GROUP_ASSIGN_H
#define GM_STREAM_GROUP_ASSIGN_H

#include <stdint.h>

#define ASSIGN_NOBODY UINT32_MAX

struct assign_subscription {
    const uint32_t *topics; /* ascending */
    uint32_t topic_count;
};

/* All arrays are borrowed. */
struct assign_job {
    uint32_t topic_count, subscription_count, member_count;
    const uint32_t *first;                           /* of each topic in the row; then the row's end */
    const struct assign_subscription *subscriptions; /* each has a member */
    const uint32_t *subscription_of;                 /* each member */
    uint32_t *holder;                                /* of each partition: before, and then after */
};

/* Evens out the number of partitions that members have, and moves as few as it can for that. */
void assign_uniform(const struct assign_job *job);
/* Cuts each topic into ranges for its subscribers, in their order: topics with the same number of
 * partitions and the same subscribers are cut alike, as joins need it. */
void assign_range(const struct assign_job *job);

#endif

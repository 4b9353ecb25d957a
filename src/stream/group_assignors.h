/* The KIP-848 assignors, which assign partitions to members. They work only on indexes: members, topics and
 * subscriptions are numbered from 0, and the partitions of all topics form one array. Pure. */
#ifndef GM_STREAM_GROUP_ASSIGNORS_H
#define GM_STREAM_GROUP_ASSIGNORS_H

#include <stdint.h>

#define ASSIGN_NOBODY UINT32_MAX

struct assign_subscription {
    const uint32_t *topics; /* ascending */
    uint32_t topic_count;
};

/* All arrays are borrowed. */
struct assign_job {
    uint32_t topic_count, subscription_count, member_count;
    const uint32_t *first;                           /* each topic's first partition, then the total */
    const struct assign_subscription *subscriptions; /* each has a member */
    const uint32_t *subscription_of;                 /* per member */
    uint32_t *holder;                                /* per partition; input and output */
};

/* Balances the members' partition counts, moving as few partitions as possible. */
void assign_uniform(const struct assign_job *job);
/* Splits each topic into ranges for its subscribers, in member order. Topics with equal partition counts and
 * subscribers are split identically, as joins require. */
void assign_range(const struct assign_job *job);

#endif

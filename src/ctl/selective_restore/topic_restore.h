/* Restores one topic of a backup through the Kafka protocol. Single-threaded. */
#ifndef GM_CTL_SELECTIVE_RESTORE_TOPIC_RESTORE_H
#define GM_CTL_SELECTIVE_RESTORE_TOPIC_RESTORE_H

#include "ctl/selective_restore/topic_source.h"

struct topic_target {
    const struct ctl_options *options; /* borrowed, like the strings */
    const char *name;
    const char *address; /* of a Kafka listener; NULL: the node is asked */
    bool no_redis_stream;
    bool no_retention;    /* the topic keeps its records whatever their age and size */
    bool is_stream_queue; /* its configs may come from the queue's declaration */
};

/* Returns the exit code. *ret_records is the number of records that this run wrote. */
int topic_restore(struct topic_source *source, const struct topic_target *target, uint64_t *ret_records);

#endif

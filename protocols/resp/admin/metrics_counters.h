/* The Redis front end's INFO counters, for /metrics. CONFIG RESETSTAT does not reset them. Any thread. */
#ifndef GM_RESP_ADMIN_METRICS_COUNTERS_H
#define GM_RESP_ADMIN_METRICS_COUNTERS_H

#include "protocols/resp/resp.h"

struct resp_stats {
    bool is_replica;
    uint64_t blocked, connections, commands, net_in, net_out;
    uint32_t databases[KV_DATABASES]; /* the keyspace database of each SELECT index */
};

void resp_front_stats(const struct resp_front *f, struct resp_stats *ret);

#endif

/* INFO's numbers that only the front end knows, for /metrics. CONFIG RESETSTAT leaves them. Any thread. */
#ifndef GM_RESP_ADMIN_STATS_H
#define GM_RESP_ADMIN_STATS_H

#include "protocols/resp/resp.h"

struct resp_stats {
    uint64_t blocked, connections, commands, net_in, net_out;
    uint32_t databases[KV_DATABASES]; /* the keyspace's database that each index of SELECT names */
};

void resp_front_figures(const struct resp_front *f, struct resp_stats *ret);

#endif

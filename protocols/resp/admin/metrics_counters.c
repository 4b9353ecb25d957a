#include "protocols/resp/admin/metrics_counters.h"
#include "protocols/resp/cluster.h"

#include "protocols/resp/primary/primary.h"
#include "protocols/resp/swapdb.h"

void resp_front_stats(const struct resp_front *f, struct resp_stats *ret)
{
    *ret = (struct resp_stats){.is_replica = cluster_on(f) && primary_mode(f) && !primary_at_last_check(f)};
    for (const struct resp_worker *w = f->workers; w < f->workers + f->workers_count; w++) {
        ret->blocked += __atomic_load_n(&w->blocked_now, __ATOMIC_RELAXED);
        ret->connections += __atomic_load_n(&w->connections_total, __ATOMIC_RELAXED);
        ret->commands += __atomic_load_n(&w->commands, __ATOMIC_RELAXED);
        ret->net_in += __atomic_load_n(&w->net_in, __ATOMIC_RELAXED);
        ret->net_out += __atomic_load_n(&w->net_out, __ATOMIC_RELAXED);
    }
    for (uint32_t i = 0; i < KV_DATABASES; i++)
        ret->databases[i] = database_of(f, i);
}

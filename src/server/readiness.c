#include "server/readiness.h"

#include "base/clock.h"
#include "cluster/rpc/connectivity.h"
#include "partition/replica_reads.h"
#include "partition/standby.h"
#include "protocols/resp/forward/forward.h"
#include "server/internal.h"
#include "server/redis_mode/layout.h"

static const char *state_name(enum server_state state)
{
    static const char *const names[] = {"starting", "recovering", "ready", "stopping"};

    return names[state];
}

#define WITHOUT_MAJORITY "without a majority"

const char *server_state_text(const struct server *s)
{
    enum server_state state = __atomic_load_n(&s->state, __ATOMIC_ACQUIRE);

    return state == SERVER_READY && !server_has_majority(s) ? WITHOUT_MAJORITY : state_name(state);
}

enum { FIRST_LEAD_US = 10000000 };

/* The only node of a cluster is elected a moment after its start, and no other serves meanwhile. A partition
 * that does not open then is a matter of `check healthy`. */
static bool is_about_to_lead(struct server *s)
{
    bool only;

    if (!server_is_clustered(s) || clock_mono_us() > s->started_us + s->internal->recovery_us + FIRST_LEAD_US)
        return false;
    only = topology_pin(s->topology)->nodes.count == 1 && !partitions_are_standby(s->partitions);
    topology_unpin(s->topology);
    for (uint32_t i = 0; only && i < partitions_count(s->partitions); i++)
        if (partition_role(partitions_get(s->partitions, i)) != PARTITION_LEADER)
            return true;
    return false;
}

bool server_is_ready(struct server *s, const char **ret_state)
{
    enum server_state state = __atomic_load_n(&s->state, __ATOMIC_ACQUIRE);

    *ret_state = state_name(state);
    if (state != SERVER_READY)
        return false;
    if (log_store_health(s->logs) != 0)
        *ret_state = "unable to write: a sync of its disk failed";
    else if (!server_has_majority(s))
        *ret_state = WITHOUT_MAJORITY;
    else if (connectivity_is_impaired(s->internal->connectivity))
        *ret_state = "partly disconnected from other active nodes";
    else if (is_about_to_lead(s))
        *ret_state = "about to lead its partitions";
    else if (layout_delays_startup(s))
        *ret_state = "applying resp.mode";
    else if (partitions_primary_replica_is_loading(s->partitions))
        *ret_state = "copying the keys from the primary";
    else
        return true;
    return false;
}

bool server_render_ready(void *arg, struct buf *out)
{
    struct server *s = arg;
    enum server_state state = __atomic_load_n(&s->state, __ATOMIC_ACQUIRE);
    const char *words;
    bool ready = server_is_ready(s, &words);

    buf_printf(out, "{\"ready\":%s,\"state\":\"%s\",\"partitions_recovered\":%u,\"partitions\":%lld",
               ready ? "true" : "false", words, __atomic_load_n(&s->recovered, __ATOMIC_RELAXED),
               (long long)MAX_OF(CONFIG_GET(s->config, cluster_total_partitions),
                                 (int64_t)__atomic_load_n(&s->recovered, __ATOMIC_RELAXED)));
    if (server_is_clustered(s) && state != SERVER_STARTING) {
        struct topology_group g;
        static const char *const phases[] = {"loading", "forming", "member", "failed"};

        topology_group_get(s->topology, &g);
        buf_printf(out, ",\"cluster\":\"%s: ", phases[g.phase]);
        for (const char *c = g.text; *c != '\0'; c++)
            buf_put_u8(out, *c == '"' || *c == '\\' || (unsigned char)*c < ' ' ? '\'' : (uint8_t)*c);
        buf_put_str(out, "\"");
    }
    buf_put_str(out, "}\n");
    return ready;
}

bool server_render_primary(void *arg, struct buf *out)
{
    struct server *s = arg;
    bool primary = __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) == SERVER_READY &&
                   forward_is_primary(s->internal->forward);

    buf_printf(out, "{\"primary\":%s}", primary ? "true" : "false");
    return primary;
}

/* Assembles the /metrics page. */
#include "metrics/metrics.h"
#include "server/monitor/monitor.h"

void monitor_render(void *arg, struct buf *out)
{
    struct server *s = arg;
    enum server_state state = __atomic_load_n(&s->state, __ATOMIC_ACQUIRE);

    metrics_render(out);
    if (state != SERVER_RECOVERING && state != SERVER_READY) /* starting or stopping */
        return;
    monitor_put_redis(s, out);
    if (state != SERVER_READY)
        return;
    monitor_put_kafka(s, out);
    monitor_put_rabbitmq_identity(s, "aggregated", out);
    monitor_put_rabbitmq(s, out);
    monitor_put_collected(s, out);
}

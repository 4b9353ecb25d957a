#include "base/mem.h"
#include "config/size.h"
#include "server/common/context.h"

bool server_is_clustered(const struct server *s)
{
    return s->config->cluster_seeds.count > 0;
}

bool server_has_majority(const struct server *s)
{
    return !server_is_clustered(s) || partitions_lease_ok(s->partitions);
}

uint32_t server_connections(struct server *s, const char *protocol)
{
    unsigned count = __atomic_load_n(&s->listener_count, __ATOMIC_ACQUIRE);
    uint32_t n = 0;

    for (unsigned i = 0; i < count; i++) {
        if (strcmp(s->listeners[i].protocol, protocol) == 0)
            n += listener_connections(s->listeners[i].listener);
    }
    return n;
}

bool admin_rate_arg(struct slice arg, int64_t *ret, struct buf *why)
{
    enum { THROTTLE_MIN = 64 << 10 };
    char *text = mem_strdup_slice(arg);
    int err;

    buf_put_str(why, "the rate ");
    err = config_parse_rate(text, ret, why);
    mem_free(text);
    if (err != 0)
        return false;
    if (*ret != 0 && *ret < THROTTLE_MIN) {
        buf_put_str(why, "must be at least 64KiB, or off");
        return false;
    }
    buf_clear(why);
    return true;
}

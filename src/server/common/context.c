#include "base/mem.h"
#include "base/thread.h"
#include "config/listener_policies.h"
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

bool server_await_current_view(const struct server *s, bool for_change)
{
    enum { FIRST_LEASE_MS = 1000, POLL_MS = 10 };
    unsigned wait_ms = for_change                             ? TOPOLOGY_PROPOSE_MS
                       : partitions_lease_over(s->partitions) ? 0
                                                              : FIRST_LEASE_MS;

    for (unsigned ms = 0; !partitions_view_is_current(s->partitions); ms += POLL_MS) {
        if (ms >= wait_ms || __atomic_load_n(&s->state, __ATOMIC_ACQUIRE) != SERVER_READY)
            return false;
        thread_sleep_ms(POLL_MS);
    }
    return true;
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

enum loopback_trust server_loopback_trust(const struct server *s)
{
    int64_t setting = CONFIG_GET(s->config, security_trust_loopback);

    if (setting == CONFIG_TRUST_FALSE)
        return LOOPBACK_IS_REMOTE;
    return setting == CONFIG_TRUST_AUTO && __atomic_load_n(&s->uses_passwords, __ATOMIC_RELAXED)
               ? LOOPBACK_NEEDS_LOGIN
               : LOOPBACK_TRUSTED;
}

bool server_trusts_http_loopback(const struct server *s)
{
    const struct listener_policy policy = config_policy_of(s->config, "http", false, NULL);

    return loopback_is_trusted(server_loopback_trust(s), &policy);
}

#include "protocols/resp/redisson.h"

#include <arpa/inet.h>

#include "cluster/topology/partition.h"
#include "cluster/topology/slot_map.h"
#include "config/config.h"

enum { WORKAROUNDS_AUTO, WORKAROUNDS_YES, WORKAROUNDS_NO }; /* as in options.def */
enum {
    OCTET_WIDTHS = 3,
    STAGGER_STEP_MS = 20, /* a pool opens its connections one by one, so the delays add up */
    STAGGER_STEPS = 5,
    STAGGER_PERIOD_MS = 10000, /* two topology scans */
};

static bool may_apply_to(const struct session *s)
{
    const struct config *c = s->w->front->o.config;

    return c != NULL && s->lib_name == NULL && c->resp_redisson_workarounds != WORKAROUNDS_NO;
}

/* Redisson sends no library name and begins every connection with PING. */
bool redisson_is_client(const struct session *s)
{
    return s->pinged && may_apply_to(s);
}

/* The preferred leader, if the controller is about to hand over to it (place_leader in plan.c). */
static uint32_t next_leader(const struct topology *v, const struct topo_partition *p)
{
    const struct topo_node *preferred = topo_node_find(v, p->members[0]);

    if (p->leader != 0 && topo_node_alive(preferred) && topo_node_unfitness(preferred) == 0 &&
        topo_is_insync(p, preferred->id))
        return preferred->id;
    return p->leader;
}

uint32_t redisson_listed_leader(const struct session *s, const struct topology *v,
                                const struct topo_partition *p)
{
    return redisson_is_client(s) ? next_leader(v, p) : p->leader;
}

/* Grows when the node may have gained slots. It depends only on the topology, so all nodes agree.
 *
 * A new alias makes Redisson reconnect, so the handover back to the preferred leader is counted in
 * advance, and that node does not count its own loss until it is listed again. */
static uint32_t generation_of(const struct topology *v, uint32_t node)
{
    uint32_t sum = 0;

    for (uint32_t slot = 0; slot < SLOT_COUNT; slot = topo_slot_run_end(v, slot)) {
        const struct topo_partition *p = topo_partition_at(v, topo_slot_owner(v, slot));

        if (p == NULL || !topo_is_replica(p, node))
            continue;
        sum += (uint32_t)p->epoch;
        if (p->leader != p->members[0])
            sum = node == p->members[0] && node != next_leader(v, p) ? sum - 1 : sum + 1;
    }
    return sum;
}

void redisson_append_alias(const struct session *s, const struct topology *v, uint32_t node, const char *host,
                           struct buf *b)
{
    uint8_t octets[4];
    uint32_t generation;

    /* An alias would not match the address in a certificate. */
    if (!redisson_is_client(s) || conn_is_tls(s->c) || inet_pton(AF_INET, host, octets) != 1)
        return;
    generation = generation_of(v, node);
    for (size_t i = 0; i < ARRAY_LEN(octets); i++) {
        int width = 1;

        /* inet_aton reads a leading zero as octal, which would make larger octets another host. */
        if (octets[i] < 8) {
            width += (int)(generation % OCTET_WIDTHS);
            generation /= OCTET_WIDTHS;
        }
        buf_printf(b, "%c%0*u", i == 0 ? ',' : '.', width, octets[i]);
    }
}

static bool alias_changed_recently(struct resp_front *f, uint32_t generation, uint64_t now_us)
{
    uint32_t before = __atomic_exchange_n(&f->alias_generation, generation, __ATOMIC_RELAXED);

    if (before != 0 && before != generation)
        __atomic_store_n(&f->stagger_until_us, now_us + STAGGER_PERIOD_MS * 1000ull, __ATOMIC_RELAXED);
    return now_us < __atomic_load_n(&f->stagger_until_us, __ATOMIC_RELAXED);
}

bool redisson_delay_first_ping(struct exec *x)
{
    struct resp_front *f = x->w->front;
    const struct topology *v;
    uint32_t node, delay_ms = 0;

    if (!cluster_has_slots(f) || x->in_exec || x->s->ctl || conn_is_tls(x->s->c))
        return false;
    v = topology_view(f->o.topology);
    node = topology_node_id(f->o.topology);
    if (may_apply_to(x->s) && alias_changed_recently(f, generation_of(v, node), worker_now_us(x->w->worker)))
        delay_ms = (node - 1) % STAGGER_STEPS * STAGGER_STEP_MS;
    return cluster_delay(x, delay_ms);
}

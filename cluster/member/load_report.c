/* Reports the size and load of the partitions that a node leads to the controller, in a heartbeat every few
 * seconds. For each partition: uvarint index | bytes | requests per second | written KiB per second. */
#include "base/check.h"
#include "base/mem.h"
#include "cluster/member/private.h"

enum { REPORT_US = 5000000 };
#define REPORTED_MAX (UINT64_C(1) << 44) /* sums over all replicas cannot overflow */

/* A counter decreases when a log is deleted. */
static uint64_t rate_of(uint64_t now, uint64_t before, uint64_t elapsed_us)
{
    return now > before ? (now - before) * 1000 / (elapsed_us / 1000) : 0;
}

static void put_report(struct member *m, const struct topology *v, const struct member_usage *usage,
                       uint64_t elapsed_us)
{
    for (uint32_t i = 0; i < m->usage_count; i++) {
        if (topo_partition_at(v, i)->leader != topology_node_id(m->o.topology))
            continue;
        buf_put_uvarint(&m->report, i);
        buf_put_uvarint(&m->report, usage[i].bytes);
        buf_put_uvarint(&m->report, rate_of(usage[i].requests, m->usage[i].requests, elapsed_us));
        buf_put_uvarint(&m->report, rate_of(usage[i].written, m->usage[i].written, elapsed_us) / 1024);
    }
}

struct slice load_report_make(struct member *m)
{
    const struct topology *v = topology_view(m->o.topology);
    uint64_t now = member_now_us();
    struct member_usage *usage;

    if (m->o.usage == NULL || m->alone || v->partitions == NULL || now - m->usage_us < REPORT_US)
        return SLICE_NONE;
    usage = mem_calloc(v->total_partitions, sizeof(*usage));
    if (!m->o.usage(m->o.arg, usage, v->total_partitions)) {
        mem_free(usage);
        return SLICE_NONE;
    }
    buf_clear(&m->report);
    put_report(m, v, usage, now - m->usage_us);
    mem_free(m->usage);
    m->usage = usage;
    m->usage_count = v->total_partitions;
    m->usage_us = now;
    return buf_slice(&m->report);
}

static uint64_t read_bounded(struct reader *r)
{
    uint64_t value = reader_uvarint(r);

    return MIN_OF(value, REPORTED_MAX);
}

void load_report_receive(struct member *m, uint32_t node, struct slice report)
{
    const struct topology *v = topology_view(m->o.topology);

    for (struct reader r = reader_of(report); reader_left(&r) != 0 && !r.bad;) {
        const struct topo_partition *p = topo_partition_at(v, (uint32_t)reader_uvarint(&r));
        struct partition_load load = {.bytes = read_bounded(&r)};

        load.requests = read_bounded(&r);
        load.written_kib = read_bounded(&r);
        if (!r.bad && p != NULL && p->leader == node)
            balancer_report(&m->balancer, v, p->index, &load);
    }
}

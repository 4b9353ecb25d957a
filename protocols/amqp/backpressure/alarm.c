#include "protocols/amqp/backpressure/alarm.h"

#include "base/mem.h"
#include "cluster/bus/bus.h"
#include "io/periodic.h"

enum {
    BROADCAST_MS = 500,
    ALARM_TTL_US = 2000000,
    RECHECK_US = 500000,
};

struct amqp_alarms {
    struct amqp_front *front; /* borrowed */
    struct mail start;
    struct io_timer timer;
    uint64_t until_us[AMQP_ALARMS]; /* atomic; expiry of other nodes' alarms */
};

/* A node with a full disk hands over the partitions that others have space for, and forwards publishes to
 * them. It keeps topics that have no other replica, which must not block the queues of the whole cluster. */
static bool leads_any(struct amqp_worker *aw, uint64_t now_us)
{
    const struct topology *v = topology_view(aw->front->o.topology);
    struct partitions *ps = aw->front->o.partitions;

    if (now_us - aw->leads_looked_us < RECHECK_US)
        return aw->leads_any;
    aw->leads_looked_us = now_us;
    aw->leads_any = false;
    for (uint32_t i = 0; !aw->leads_any && i < partitions_count(ps); i++)
        aw->leads_any =
            topo_partition_is_general(v, i) && partition_role(partitions_get(ps, i)) >= PARTITION_OPENING;
    return aw->leads_any;
}

static bool is_on_here(struct amqp_worker *aw, enum amqp_alarm alarm, uint64_t now_us)
{
    const struct amqp_front_options *o = &aw->front->o;

    if (alarm == AMQP_ALARM_MEMORY)
        return engine_memory_is_short(ENGINE_QUEUES);
    return !log_store_engine_may_grow(o->store, alarm == AMQP_ALARM_DISK ? ENGINE_QUEUES : ENGINE_TOPICS) &&
           (o->bus == NULL || leads_any(aw, now_us));
}

bool amqp_alarm_is_on(struct amqp_worker *aw, enum amqp_alarm alarm, uint64_t now_us)
{
    const struct amqp_alarms *a = aw->front->alarms;

    return is_on_here(aw, alarm, now_us) ||
           (a != NULL && __atomic_load_n(&a->until_us[alarm], __ATOMIC_RELAXED) > now_us);
}

static void broadcast(struct worker *w, struct io_timer *t)
{
    struct amqp_front *f = CONTAINER_OF(t, struct amqp_alarms, timer)->front;
    uint8_t bits = 0;

    for (enum amqp_alarm alarm = 0; alarm < AMQP_ALARMS; alarm++)
        bits |= (uint8_t)(is_on_here(&f->workers[worker_index(w)], alarm, worker_now_us(w)) << alarm);
    if (bits != 0)
        (void)bus_cast(f->o.bus, BUS_AMQP_ALARM, slice_of(&bits, 1));
}

static void on_alarm(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct amqp_alarms *a = arg;
    uint64_t until_us = worker_now_us(a->front->o.data) + ALARM_TTL_US;
    struct reader in = reader_of(payload);
    uint8_t bits = reader_u8(&in);

    (void)from;
    for (enum amqp_alarm alarm = 0; alarm < AMQP_ALARMS; alarm++)
        if (bits >> alarm & 1)
            __atomic_store_n(&a->until_us[alarm], until_us, __ATOMIC_RELAXED);
    if (r != NULL)
        bus_reply(a->front->o.bus, r, 0, SLICE_NONE);
}

static void start(struct worker *w, struct mail *m)
{
    io_periodic_start(w, &CONTAINER_OF(m, struct amqp_alarms, start)->timer, BROADCAST_MS);
}

struct amqp_alarms *amqp_alarms_new(struct amqp_front *f)
{
    struct amqp_alarms *a = mem_zalloc(sizeof(*a));

    a->front = f;
    io_timer_init(&a->timer, broadcast);
    bus_handle(f->o.bus, BUS_AMQP_ALARM, on_alarm, a);
    a->start.deliver = start;
    worker_post(f->o.data, &a->start);
    return a;
}

void amqp_alarms_stop(struct amqp_alarms *a)
{
    io_timer_stop(a->front->o.data, &a->timer);
}

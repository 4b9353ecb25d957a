#include "protocols/amqp/queue_locator.h"

#include "cluster/topology/placement.h"
#include "protocols/amqp/policy.h"

/* RabbitMQ 4 treats the older names as "balanced". False: the argument is absent or has an unknown value. */
static bool read_locator(struct slice arguments, const char *name, enum topo_locator *ret)
{
    static const char *const words[] = {"client-local", "balanced", "random", "least-leaders", "min-masters"};
    struct amqp_value value = {0};

    if (!amqp_table_find(arguments, name, &value))
        return false;
    for (size_t i = 0; i < ARRAY_LEN(words); i++) {
        if (slice_eq(value.bytes, slice_str(words[i]))) {
            *ret = i == 0 ? TOPO_LOCATOR_CLIENT_LOCAL : TOPO_LOCATOR_BALANCED;
            return true;
        }
    }
    return false;
}

void amqp_add_queue_locator(struct amqp_session *s, const struct topo_queue *q, struct buf *command)
{
    const struct topology *v = amqp_session_view(s);
    enum topo_locator locator = (enum topo_locator)AMQP_LIMIT(s, queue_leader_locator);
    struct buf space = {0};
    struct slice effective = amqp_queue_effective(v, q, &space).args;

    if (!read_locator(effective, "x-queue-leader-locator", &locator))
        (void)read_locator(effective, "x-queue-master-locator", &locator);
    topo_cmd_add_locator(command, locator, topology_node_id(s->front->o.topology));
    buf_fini(&space);
}

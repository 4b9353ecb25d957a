/* The share of a node's admission window (proposals.c) that a proposal takes until it is answered. */
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/private.h"

enum { BYTES_PER_UNIT = 4096, SMALL_LIBRARY_BYTES = 64 };
/* A lease is renewed only when the earlier entries are applied. A topic's entry takes several times as long
 * as a queue in a batch, and a single request can fill the window with them. */
enum { TOPIC_SURCHARGE = 7 };

/* Failovers or paused clients wait for these, and clients cannot multiply them. */
static bool is_urgent(enum topo_command command)
{
    return command <= TOPO_CMD_NODE_TLS_ENDPOINTS ||
           (command >= TOPO_CMD_PARTITIONS_PLACE && command <= TOPO_CMD_SPLIT_STEP) ||
           command == TOPO_CMD_LINK_UPDATE || command == TOPO_CMD_ALLOCATE_PRODUCER_IDS;
}

static enum topo_command type_of(struct slice command)
{
    struct reader r = reader_of(topo_command_unguarded(command));

    return (enum topo_command)reader_u8(&r);
}

uint32_t command_cost(struct slice command)
{
    switch (type_of(command)) {
    case TOPO_CMD_TOPIC_MOVE:
    case TOPO_CMD_QUEUES_DELETE:
        return 1 + (uint32_t)(command.len / sizeof(uint64_t));
    case TOPO_CMD_LIBRARIES_CHANGE:
        return 1 + (uint32_t)(command.len / SMALL_LIBRARY_BYTES);
    default:
        return 1 + (uint32_t)(command.len / BYTES_PER_UNIT);
    }
}

uint32_t proposal_cost(const struct topology_proposal *p)
{
    struct slice command = buf_slice(&p->command);

    if (p->only_term != 0 || p->until_us != 0 || is_urgent(type_of(command)))
        return 0;
    return command_cost(command) + (proposal_class(p) == PROPOSAL_TOPIC ? TOPIC_SURCHARGE : 0);
}

enum proposal_class proposal_class(const struct topology_proposal *p)
{
    switch (type_of(buf_slice(&p->command))) {
    case TOPO_CMD_QUEUE_DELETE:
    case TOPO_CMD_QUEUES_DELETE:
        return PROPOSAL_QUEUE_DELETION;
    case TOPO_CMD_TOPIC_CREATE:
    case TOPO_CMD_TOPIC_ADOPT:
    case TOPO_CMD_TOPIC_DELETE:
    case TOPO_CMD_TOPIC_PARTITIONS:
    case TOPO_CMD_TOPIC_CONFIGS:
    case TOPO_CMD_TOPIC_CONFIGS_EDIT:
        return PROPOSAL_TOPIC;
    default:
        return PROPOSAL_OTHER;
    }
}

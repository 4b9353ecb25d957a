/* Keeps topology settings that describe this node, such as an address, equal to what the node knows. */
#ifndef GM_SERVER_NODE_SETTING_H
#define GM_SERVER_NODE_SETTING_H

#include "cluster/topology/topology.h"

struct node_setting {
    bool proposing; /* atomic */
    struct topology_proposal proposal;
};

/* Proposes the value if the topology has another and no proposal is pending. An empty value deletes the
 * setting. Call it periodically on one worker, which also repeats a failed proposal. */
void node_setting_publish(struct node_setting *setting, struct topology_store *topology, const char *name,
                          const char *value);
/* Call after topology_close. */
void node_setting_fini(struct node_setting *setting);

#endif

/* The topology's state machine: apply(command) -> a new version of the maps. Private to cluster/topology. One thread writes; what a command makes unreachable is
 * gathered in `retired` and freed by the store after a grace period. Deterministic: no clock, no chance, no I/O. */
#ifndef GM_CLUSTER_TOPOLOGY_STATE_H
#define GM_CLUSTER_TOPOLOGY_STATE_H

#include "base/buf_stream.h"
#include "cluster/topology/commands.h"

struct topo_retired {
    struct pmap_retired nodes;
    void **objects;
    size_t count, cap;
    struct buf parameters; /* pointers; these own more than their one allocation */
};
void topo_retired_free(struct topo_retired *r);

struct topo_state {
    struct topology v;            /* the version being written */
    uint32_t self;                /* the node whose defaults topics inherit; nothing that is stored depends on it */
    struct topo_retired retired;
    struct topology_change *changes; /* since topo_state_clear_changes; names are owned copies */
    size_t change_count, change_cap;
    struct buf usage; /* state_placement.c: what each partition holds; not stored */
    struct pmap binding_counts; /* orphaned_bindings.c: owned counters by exchange id; not stored */
};

struct topo_result {
    int err;
    uint64_t id;
    int64_t producer_id;
};

/* Applies one command. ERR_CORRUPT: it cannot be read, by any state alike, and changed nothing. ERR_LEVEL: this build does not know it, so the caller stops. Every other error is the command's answer and changes nothing. */
int topo_state_apply(struct topo_state *s, struct slice command, struct topo_result *ret);
/* Whether topo_state_apply can read the command; before it is proposed, for what is committed is in every node's log for good. 0, ERR_MALFORMED, ERR_LEVEL. Any thread. */
int topo_command_check(struct slice command);
bool topo_command_is_above(struct slice command, uint32_t level); /* a state of that level refuses it */
void topo_state_clear_changes(struct topo_state *s);
/* Frees everything reachable; nobody reads any more. */
void topo_state_free(struct topo_state *s);

/* The whole state as bytes, and back into an empty state. ERR_CORRUPT, ERR_LEVEL. */
void topo_state_encode(const struct topology *v, struct buf *out);
/* The same for a copy that leaves the cluster. `fn` appends another value for a parameter, or nothing to keep it. */
struct topo_parameter;
typedef void topo_parameter_export_fn(const void *arg, const struct topo_parameter *p, struct buf *out);
void topo_state_export(const struct topology *v, topo_parameter_export_fn *fn, const void *arg, struct buf *out);
void topo_state_stream(const struct topology *v, struct buf_stream *stream);
int topo_state_decode(struct topo_state *s, struct slice in);
int topo_state_read(struct topo_state *s, struct reader *r); /* the same, with something behind it */

/* keys.c: how objects are found in the maps. Each appends to b. */
void topo_key_scoped(struct buf *b, struct slice vhost, struct slice name); /* exchanges, queues */
void topo_key_permission(struct buf *b, struct slice user, struct slice vhost);
void topo_key_routing(struct buf *b, struct slice routing_key); /* words ended by 01, the key by 00 */
void topo_key_binding(struct buf *b, const struct topo_binding *x);
void topo_key_binding_to(struct buf *b, const struct topo_binding *x);
void topo_key_word(struct buf *b, struct slice word); /* one word, escaped, no terminator */

#define TOPO_HISTORY_NAME_MAX 32
struct slice topo_history_name(char text[TOPO_HISTORY_NAME_MAX], uint64_t exchange_id); /* view.c */
struct slice topo_delays_name(char text[TOPO_HISTORY_NAME_MAX], uint64_t exchange_id);  /* delayed_exchange_queue_map.c */

struct topo_config_item {
    struct slice name, value;
};

#endif

/* Encrypts the URIs that are stored in clear text or with the former key. Only one node does so, because the
 * nodes have different keys during a rolling change. */
#include "base/diag.h"
#include "server/shovel/encryption.h"
#include "server/shovel/stored.h"

enum { BATCH_MAX = 32 };

struct batch {
    const struct config *config;
    const struct topology *view;
    struct topology_proposal proposals[BATCH_MAX];
    unsigned count;
};

static bool add_if_outdated(const struct topo_parameter *p, void *arg)
{
    struct batch *b = arg;
    json_t *stored = shovel_stored(p), *value = json_object_get(stored, "value"),
           *old = json_deep_copy(value);
    struct buf *command = &b->proposals[b->count].command, why = {0};

    shovel_encrypt(b->config, p, value);
    if (!json_equal(value, old)) {
        shovel_guard(command, b->view, p);
        if (shovel_stored_put_checked(command, p, stored, &why)) {
            b->count++;
        } else {
            buf_fini(command);
            DIAG_EVERY(DIAG_WARN, "a parameter is too large to encrypt", "name=\"%.*s\"", (int)p->name.len,
                       (const char *)p->name.data);
        }
    }
    buf_fini(&why);
    json_decref(old);
    json_decref(stored);
    return b->count < BATCH_MAX;
}

static bool is_responsible(const struct server *s, const struct topology *v)
{
    const struct topo_partition *first = topo_partition_at(v, 0);

    return !server_is_clustered(s) || (first != NULL && first->leader == topology_node_id(s->topology));
}

bool shovels_reencrypt(struct server *s)
{
    const struct slice components[] = {PARAMETER_SHOVEL, PARAMETER_UPSTREAM, PARAMETER_UPSTREAM_SET};
    struct batch b = {.config = s->config, .view = topology_pin(s->topology)};
    int err = 0;

    if (shovel_encryption_is_on(s->config) && is_responsible(s, b.view))
        for (size_t i = 0; i < ARRAY_LEN(components) && b.count < BATCH_MAX; i++)
            topo_each_parameter(b.view, components[i], SLICE_NONE, add_if_outdated, &b);
    topology_unpin(s->topology);
    for (unsigned i = 0; i < b.count; i++) {
        if (err == 0 || err == ERR_MISMATCH)
            err = topology_propose_wait(s->topology, &b.proposals[i]);
        buf_fini(&b.proposals[i].command);
        if (err == 0)
            DIAG_EVERY(DIAG_INFO, "encrypted a stored parameter", "option=%s", "security.encryption_key");
    }
    return b.count == 0;
}

/* node.id: who this node is, and what it was registered with. */
#include <string.h>

#include "cluster/topology/identity.h"
#include "storage.h"

struct identity_model {
    bool saved;
    struct identity sure, asked; /* asked: being written */
};

static void begin(struct run *r)
{
    (void)r;
}

static bool same(const struct identity *a, const struct identity *b)
{
    return memcmp(a->cluster_id, b->cluster_id, 16) == 0 && memcmp(a->node_uuid, b->node_uuid, 16) == 0 &&
           a->level == b->level && a->formed == b->formed && a->node_id == b->node_id && a->epoch == b->epoch;
}

static void live(struct run *r)
{
    struct identity_model *m = r->model;
    struct identity id;
    char why[512] = "";
    int err = identity_open(disk_root(r->disk), &id, why, sizeof(why));

    if (err != 0) {
        fprintf(stderr, "%s\n", why); /* as the server does */
        failed(r, err, "node.id");
    }
    if (m->saved && !same(&id, &m->sure) && !same(&id, &m->asked))
        violation(r, "node.id: it is another node, or of an earlier epoch: %llu, was %llu",
                  (unsigned long long)id.epoch, (unsigned long long)m->sure.epoch);
    m->saved = true;
    m->sure = m->asked = id;
    r->opened = true;
    for (unsigned n = (unsigned)draw(r, 6); n > 0; n--) {
        id.epoch++;
        id.formed = id.formed || chance(r, 50);
        id.node_id = id.formed ? 3 : 0;
        if (id.formed)
            memset(id.cluster_id, 7, sizeof(id.cluster_id));
        m->asked = id;
        err = identity_save(disk_root(r->disk), &id);
        if (err != 0)
            failed(r, err, "node.id");
        m->sure = id;
        r->totals.records++;
    }
}

const struct subject identity_subject = {
    .name = "identity", .model_bytes = sizeof(struct identity_model), .begin = begin, .live = live};

#include "cluster/topology/raft_progress.h"

#include "base/err.h"
#include "cluster/topology/private.h"

static void encode(const struct topology_group *g, struct buf *out)
{
    buf_put_uvarint(out, g->leader);
    buf_put_uvarint(out, g->term);
    buf_put_uvarint(out, g->commit);
    buf_put_uvarint(out, g->count);
    for (const struct topology_group_member *m = g->members; m < g->members + g->count; m++) {
        buf_put_uvarint(out, m->node_id);
        buf_put_uvarint(out, m->voter);
        buf_put_uvarint(out, m->match);
        buf_put_varint(out, m->heard_ms_ago);
    }
}

void raft_progress_handle(void *arg, const struct bus_peer *from, struct bus_request *r, struct slice payload)
{
    struct topology_store *t = arg;
    struct topology_group g;
    struct buf answer = {0};

    (void)from;
    (void)payload;
    if (r == NULL)
        return;
    topology_group_get(t, &g);
    encode(&g, &answer);
    bus_reply(t->o.bus, r, 0, buf_slice(&answer));
    buf_fini(&answer);
}

int raft_progress_decode(struct slice answer, struct topology_group *ret)
{
    struct reader r = reader_of(answer);
    uint64_t count;

    *ret = (struct topology_group){.leader = (uint32_t)reader_uvarint(&r)};
    ret->term = reader_uvarint(&r);
    ret->commit = reader_uvarint(&r);
    count = reader_uvarint(&r);
    if (count > ARRAY_LEN(ret->members))
        return ERR_MALFORMED;
    ret->count = (unsigned)count;
    for (struct topology_group_member *m = ret->members; m < ret->members + count; m++) {
        m->node_id = (uint32_t)reader_uvarint(&r);
        m->voter = reader_uvarint(&r) != 0;
        m->match = reader_uvarint(&r);
        m->heard_ms_ago = reader_varint(&r);
    }
    return r.bad ? ERR_MALFORMED : 0;
}

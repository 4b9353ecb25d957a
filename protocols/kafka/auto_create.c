/* See auto_create.h. */
#include "protocols/kafka/auto_create.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/acl/audit.h"

/* Pending auto-creations. The request reruns when all have succeeded or failed. */
struct auto_create {
    struct kafka_async async;
    unsigned open; /* proposals not answered yet */
    int err;
};

struct auto_topic {
    struct topology_proposal proposal;
    struct auto_create *all;
};

static void topic_was_created(struct topology_proposal *p)
{
    struct auto_topic *t = CONTAINER_OF(p, struct auto_topic, proposal);
    struct auto_create *all = t->all;

    if (p->err != 0 && p->err != ERR_EXISTS)
        all->err = p->err;
    buf_fini(&p->command);
    mem_free(t);
    if (--all->open != 0)
        return;
    kafka_retry(&all->async, all->err);
    mem_free(all);
}

void kafka_auto_create(struct kafka_session *s, struct auto_create **all, struct slice command)
{
    struct auto_topic *t = mem_zalloc(sizeof(*t));

    if (*all == NULL) {
        *all = mem_zalloc(sizeof(**all));
        kafka_retry_later(s, &(*all)->async);
    }
    t->all = *all;
    t->all->open++;
    t->proposal.worker = s->conn->worker;
    t->proposal.done = topic_was_created;
    buf_put_slice(&t->proposal.command, command);
    audit_proposal(&t->proposal, kafka_view(s), s->conn, kafka_user(s));
    topology_propose(s->front->options.topology, &t->proposal);
}

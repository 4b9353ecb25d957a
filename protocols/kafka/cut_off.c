/* This node without its lease, as its clients should see it.
 *
 * Cut off from the others (or resumed after a pause) a node does not know who leads what it led. Clients that are connected to it learn that only by going elsewhere, and some ask the
 * broker they are connected to for as long as they are (librdkafka: for good). So what would keep them is ended:
 *
 *   an answer that waits for a commit    will not come. The connection goes when the lease does, as the outcome is not known; the client repeats the request with the next leader, whatever
 *                                        timeouts it has.
 *   Metadata, FindCoordinator            are not answered; the connection goes. A name of a leader would be a guess, and no name makes librdkafka wait for a second.
 *   Produce                              is answered NOT_LEADER_OR_FOLLOWER, then the connection goes (produce.c).
 *   requests that list or look up        are not answered either, because the view may lack an object (rule 17, metadata). This
 *                                        also applies to a node that has no lease yet.
 *
 * Who reads from a follower stays and is served up to the last known high watermark. A starting node answers Metadata for the topics that it knows. */
#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "protocols/kafka/session.h"

bool kafka_is_cut_off(const struct kafka_session *s)
{
    return partitions_lease_over(s->front->options.partitions);
}

bool kafka_view_is_current(const struct kafka_session *s)
{
    return partitions_view_is_current(s->front->options.partitions);
}

bool kafka_needs_current_view(const struct kafka_session *s, int api_key)
{
    switch (api_key) {
    /* These use kafka_missing_code. */
    case KAFKA_API_PRODUCE:
    case KAFKA_API_FETCH:
    case KAFKA_API_LIST_OFFSETS:
    case KAFKA_API_OFFSET_FOR_LEADER_EPOCH:
    case KAFKA_API_METADATA:
    /* These look up nothing but their coordinator, which needs a lease. */
    case KAFKA_API_FIND_COORDINATOR:
    case KAFKA_API_JOIN_GROUP:
    case KAFKA_API_SYNC_GROUP:
    case KAFKA_API_HEARTBEAT:
    case KAFKA_API_LEAVE_GROUP:
    case KAFKA_API_CONSUMER_GROUP_HEARTBEAT:
    case KAFKA_API_SHARE_GROUP_HEARTBEAT:
    case KAFKA_API_DESCRIBE_GROUPS:
    case KAFKA_API_INIT_PRODUCER_ID:
    case KAFKA_API_ADD_OFFSETS_TO_TXN:
    case KAFKA_API_END_TXN:
    /* These do not depend on the view's objects. */
    case KAFKA_API_API_VERSIONS:
    case KAFKA_API_SASL_HANDSHAKE:
    case KAFKA_API_SASL_AUTHENTICATE:
    case KAFKA_API_DESCRIBE_CLUSTER:
    case KAFKA_API_DESCRIBE_QUORUM:
    case KAFKA_API_CREATE_TOPICS:
        return false;
    default: /* a request that has waited may have taken effect, and reports that */
        return !s->retried && s->turns == NULL && s->asked == NULL && !kafka_view_is_current(s);
    }
}

int16_t kafka_missing_code(const struct kafka_session *s, int16_t code)
{
    return kafka_view_is_current(s) ? code : (int16_t)KAFKA_ERR_NOT_LEADER_OR_FOLLOWER;
}

struct farewell {
    struct mail mail;
    struct kafka_front *front;
};

static void send_away(struct worker *w, struct mail *m)
{
    struct farewell *v = CONTAINER_OF(m, struct farewell, mail);
    struct kafka_front *f = v->front;
    unsigned count = 0;

    mem_free(v);
    if (partitions_lease_ok(f->options.partitions)) /* it came back meanwhile */
        return;
    LIST_FOREACH_SAFE (n, &f->scratch[worker_index(w)].sessions) {
        struct kafka_session *s = LIST_ENTRY(n, struct kafka_session, node);

        if (list_empty(&s->holds))
            continue;
        count++;
        conn_abort(s->conn, ERR_NO_LEASE);
    }
    if (count != 0)
        DIAG_EVERY(DIAG_WARN, "the lease has expired: Kafka clients that wait for replicas are disconnected", "count=%u", count);
}

void kafka_front_lease_ended(struct kafka_front *f)
{
    for (unsigned i = 0; i < workers_client_count(f->options.workers); i++) {
        struct farewell *v = mem_zalloc(sizeof(*v));

        v->mail.deliver = send_away;
        v->front = f;
        worker_post(workers_get(f->options.workers, i), &v->mail);
    }
}

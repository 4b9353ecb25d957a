/* Cancels consumers whose user may no longer read their queue. On the session's worker, except for
 * amqp_front_rights_changed. */
#include "base/mem.h"
#include "cluster/topology/acl/rule.h"
#include "protocols/amqp/consumer.h"
#include "protocols/amqp/remote.h"

static struct amqp_consumer *consumer_at(const struct amqp_channel *ch, uint32_t source)
{
    return ch->sources[source].used ? ch->sources[source].consumer : NULL;
}

/* Messages that another node has sent to an auto-ack consumer have left their queue. */
static bool closing_could_lose_messages(const struct amqp_channel *ch)
{
    for (uint32_t i = 0; i < ch->source_cap; i++)
        if (consumer_at(ch, i) != NULL && consumer_at(ch, i)->remote != NULL && consumer_at(ch, i)->qc.no_ack)
            return true;
    return false;
}

/* A client that does not understand basic.cancel learns of the end from its channel's error. */
static void end_consumer(struct amqp_consumer *c)
{
    struct amqp_channel *ch = c->channel;
    const struct topo_queue *queue = amqp_consumer_queue(c);

    if (queue != NULL && !(ch->session->capabilities & AMQP_CAP_CANCEL_NOTIFY) &&
        !closing_could_lose_messages(ch) &&
        (!amqp_permitted(ch, AMQP_READ, AMQP_QUEUE, queue->name) ||
         (queue->stream && !amqp_stream_permitted(ch, MAY_READ, queue))))
        return;
    c->revoked = true;
    if (c->remote != NULL)
        amqp_remote_consumer_revoke(c);
    else
        amqp_consumer_ready(c);
}

/* A cancellation may have to wait or follow the queue to another node, so the next call checks again. */
void amqp_end_denied_consumers(struct amqp_session *s)
{
    if (amqp_session_view(s)->rights_index == s->rights_index)
        return;
    s->rights_index = amqp_session_view(s)->rights_index;
    for (uint32_t i = 0; i < s->channel_count; i++) {
        struct amqp_channel *ch = s->channels[i];

        for (uint32_t k = 0; k < ch->source_cap && ch->state == AMQP_CHANNEL_OPEN; k++) {
            struct amqp_consumer *c = consumer_at(ch, k);

            if (c != NULL && (c->revoked || !amqp_consumer_permitted(c))) {
                s->rights_index = 0;
                end_consumer(c);
            }
        }
    }
}

static void recheck_connection(struct conn *c, void *arg)
{
    struct amqp_session *s = c->session;

    (void)arg;
    if (c->ops->protocol == CONN_AMQP && s != NULL && s->state == AMQP_RUNNING)
        amqp_end_denied_consumers(s);
}

static void recheck_worker(struct worker *w, struct mail *mail)
{
    worker_each_conn(w, recheck_connection, NULL);
    mem_free(mail);
}

void amqp_front_rights_changed(struct amqp_front *f)
{
    for (unsigned i = 0; i < workers_client_count(f->o.workers); i++) {
        struct mail *mail = mem_zalloc(sizeof(*mail));

        mail->deliver = recheck_worker;
        worker_post(workers_get(f->o.workers, i), mail);
    }
}

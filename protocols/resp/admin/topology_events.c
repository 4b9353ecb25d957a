/* Publishes topology events on their pub/sub channel. Pattern subscribers are skipped: their permission was
 * not checked, and they would not expect the events. */
#include "protocols/resp/admin/topology_events.h"

#include "base/err.h"
#include "base/mem.h"
#include "cluster/topology/acl/access.h"
#include "cluster/topology/events/events.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/pubsub.h"

struct delivery {
    struct mail mail;
    struct resp_worker *w;
    size_t len;
    uint8_t messages[];
};

bool resp_events_permitted(struct session *s)
{
    const struct topology *v;
    struct access_rights *rights;
    uint8_t host[16];
    bool allowed;

    if (s->ctl || s->w->front->o.topology == NULL)
        return true;
    v = topology_view(s->w->front->o.topology);
    conn_peer_ip(s->c, host);
    rights = access_rights_new(v, acl_principal(s));
    allowed = access_allows_events(rights, host, session_is_trusted(s));
    access_rights_free(rights);
    return allowed;
}

bool resp_events_wanted(struct resp_front *f)
{
    return pubsub_subscribers(f, PUBSUB_CHANNEL, SLICE_LIT(EVENTS_CHANNEL)) != 0;
}

/* A subscriber that has lost the right is disconnected, as from any channel. */
static void write_to(struct session *s, void *arg)
{
    const struct delivery *d = arg;
    struct reader messages = reader_of(slice_of(d->messages, d->len));

    if (!resp_events_permitted(s)) {
        conn_close_soon(s->c, ERR_AUTH);
        return;
    }
    while (reader_left(&messages) > 0 && session_may_push(s)) {
        struct reply r = session_reply(s);

        (void)reader_lslice(&messages); /* the text has id and type, too */
        (void)reader_lslice(&messages);
        reply_push(&r, 3);
        reply_bulk_str(&r, "message");
        reply_bulk_str(&r, EVENTS_CHANNEL);
        reply_bulk(&r, reader_lslice(&messages));
    }
}

static void deliver(struct worker *worker, struct mail *m)
{
    struct delivery *d = CONTAINER_OF(m, struct delivery, mail);

    (void)worker;
    pubsub_each_subscriber(d->w, SLICE_LIT(EVENTS_CHANNEL), write_to, d);
    mem_free(d);
}

void resp_events_publish(struct resp_front *f, struct slice messages)
{
    for (unsigned i = 0; i < f->workers_count; i++) {
        struct delivery *d = mem_alloc(sizeof(*d) + messages.len);

        *d = (struct delivery){.mail.deliver = deliver, .w = &f->workers[i], .len = messages.len};
        memcpy(d->messages, messages.data, messages.len);
        worker_post(d->w->worker, &d->mail);
    }
}

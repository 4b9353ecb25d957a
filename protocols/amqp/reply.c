#include "protocols/amqp/reply.h"

#include "base/memory_budget.h"
#include "base/mem.h"
#include "base/rand.h"
#include "cluster/bus/bus.h"
#include "protocols/amqp/forward.h"
#include "protocols/amqp/queues.h"

#define UNREAD_MAX (16u << 20)

struct amqp_reply_consumer {
    uint64_t id;      /* in the name; random, so that nobody guesses it */
    struct slice tag; /* owned */
};

/* A reply on its way to another worker; one allocation. */
struct reply_mail {
    struct mail mail;
    struct amqp_front *front;
    uint64_t id, conn_id;
    size_t key_len, properties_len, body_len;
    uint8_t bytes[];
};

bool amqp_reply_is_name(struct slice name)
{
    size_t n = sizeof(AMQP_REPLY_QUEUE) - 1;

    return name.len >= n && memcmp(name.data, AMQP_REPLY_QUEUE, n) == 0;
}

/* A dot and so many hex digits at *at, which moves behind them; 0: there is no such number. */
static uint64_t read_number(struct slice name, size_t *at, size_t digits)
{
    uint64_t number = 0;

    if (name.len - *at <= digits || name.data[(*at)++] != '.')
        return 0;
    while (digits-- > 0) {
        uint8_t c = name.data[(*at)++];

        if (!(c >= '0' && c <= '9') && !(c >= 'a' && c <= 'f'))
            return 0;
        number = number << 4 | (uint64_t)(c <= '9' ? c - '0' : c - 'a' + 10);
    }
    return number;
}

/* The id in "amq.rabbitmq.reply-to.0123456789abcdef[.00000002]"; 0: there is none. *ret_node is 0 for this node. */
static uint64_t name_id(const struct amqp_front *f, struct slice name, uint32_t *ret_node)
{
    size_t at = sizeof(AMQP_REPLY_QUEUE) - 1;
    uint64_t id = amqp_reply_is_name(name) ? read_number(name, &at, 16) : 0;
    uint32_t node = id != 0 && f->o.bus != NULL ? (uint32_t)read_number(name, &at, 8) : 0;

    *ret_node = node == topology_node_id(f->o.topology) ? 0 : node;
    return at == name.len && id != UINT64_MAX ? id : 0;
}

struct slice amqp_reply_queue_name(const struct amqp_channel *ch, char text[AMQP_REPLY_NAME_LEN + 1])
{
    const struct amqp_front *f = ch->session->front;
    int len = snprintf(text, AMQP_REPLY_NAME_LEN + 1, "%s.%016llx", AMQP_REPLY_QUEUE,
                       (unsigned long long)ch->reply->id);

    if (f->o.bus != NULL)
        snprintf(text + len, AMQP_REPLY_NAME_LEN + 1 - (size_t)len, ".%08x", topology_node_id(f->o.topology));
    return slice_str(text);
}

int amqp_reply_consume(struct amqp_channel *ch, const struct amqp_basic_consume *m)
{
    struct amqp_session *s = ch->session;
    char generated[AMQP_NAME_MAX];
    struct slice tag = m->consumer_tag;
    struct amqp_reply_consumer *r;

    if (!m->no_ack)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "reply consumer cannot acknowledge");
    if (ch->reply != NULL)
        return amqp_fail(ch, AMQP_PRECONDITION_FAILED, "reply consumer already set");
    if (tag.len == 0) {
        amqp_generate_name(generated, "amq.ctag-");
        tag = slice_str(generated);
    }
    r = mem_zalloc(sizeof(*r));
    do {
        rand_secure(&r->id, sizeof(r->id));
    } while (r->id == 0 ||
             !amqp_ids_claim(&s->front->replies, r->id, s->conn_id, worker_index(s->aw->worker)));
    r->tag = slice_of(mem_strdup_slice(tag), tag.len);
    ch->reply = r;
    if (!m->nowait)
        amqp_put_basic_consume_ok(conn_out(s->conn), ch->number, &(struct amqp_basic_consume_ok){r->tag});
    return 0;
}

void amqp_reply_free(struct amqp_channel *ch)
{
    if (ch->reply == NULL)
        return;
    amqp_ids_drop(&ch->session->front->replies, ch->reply->id);
    mem_free((void *)ch->reply->tag.data);
    mem_free(ch->reply);
    ch->reply = NULL;
}

bool amqp_reply_cancel(struct amqp_channel *ch, struct slice tag)
{
    if (ch->reply == NULL || !slice_eq(ch->reply->tag, tag))
        return false;
    amqp_reply_free(ch);
    return true;
}

static bool node_lives(const struct amqp_front *f, uint32_t id)
{
    const struct topo_node *n = topo_node_find(topology_view(f->o.topology), id);

    return n != NULL && n->state != TOPO_NODE_FENCED;
}

bool amqp_reply_lives(struct amqp_front *f, struct slice name)
{
    uint32_t node;
    uint64_t id = name_id(f, name, &node), conn_id;
    unsigned worker;

    if (slice_eq(name, SLICE_LIT(AMQP_REPLY_QUEUE))) /* Spring's clients declare it to see if it is served */
        return true;
    return id != 0 && (node != 0 ? node_lives(f, node) : amqp_ids_find(&f->replies, id, &conn_id, &worker));
}

/* Nothing holds a reply but the connection's output, so one long reply must not cost those behind it. */
static bool does_not_read(const struct conn *c)
{
    return conn_output_full(c) && (conn_output_pending(c) > UNREAD_MAX || budget_is_short());
}

/* On the worker of the channel that asked. */
static void deliver(struct worker *w, struct mail *mail)
{
    struct reply_mail *m = CONTAINER_OF(mail, struct reply_mail, mail);
    struct conn *c = worker_find_conn(w, m->conn_id);
    struct amqp_session *s = c == NULL || c->ops != &m->front->ops ? NULL : c->session;
    struct slice key = slice_of(m->bytes, m->key_len),
                 properties = slice_of(m->bytes + m->key_len, m->properties_len);

    for (uint32_t i = 0; s != NULL && s->state == AMQP_RUNNING && i < s->channel_count; i++) {
        struct amqp_channel *ch = s->channels[i];

        if (ch->reply == NULL || ch->reply->id != m->id || ch->state != AMQP_CHANNEL_OPEN ||
            does_not_read(c))
            continue;
        amqp_put_basic_deliver(conn_out(c), ch->number,
                               &(struct amqp_basic_deliver){.consumer_tag = ch->reply->tag,
                                                            .delivery_tag = amqp_unacked_skip(&ch->unacked),
                                                            .routing_key = key});
        amqp_put_content(conn_out(c), ch->number, s->frame_max, amqp_session_fit(s, properties),
                         slice_of(properties.data + properties.len, m->body_len));
        amqp_count(&s->aw->count.delivered, 1);
        amqp_count_event(ch, AMQP_EVENT_DELIVER_NO_ACK, 1);
        break;
    }
    mem_free(m);
}

static bool post(struct amqp_front *f, uint64_t id, struct slice key, struct slice properties, struct slice body)
{
    struct reply_mail *m;
    uint64_t conn_id;
    unsigned worker;
    uint8_t *p;

    if (!amqp_ids_find(&f->replies, id, &conn_id, &worker))
        return false;
    m = mem_alloc(sizeof(*m) + key.len + properties.len + body.len);
    *m = (struct reply_mail){.mail.deliver = deliver,
                             .front = f,
                             .id = id,
                             .conn_id = conn_id,
                             .key_len = key.len,
                             .properties_len = properties.len,
                             .body_len = body.len};
    p = m->bytes;
    memcpy(p, key.data, key.len);
    memcpy(p + key.len, properties.data, properties.len);
    if (body.len != 0)
        memcpy(p + key.len + properties.len, body.data, body.len);
    worker_post(f->workers[worker].worker, &m->mail);
    return true;
}

/* Replies leave room on the bus for the deliveries of queues. */
static bool pass_on(struct amqp_session *from, uint32_t node, const struct amqp_content *c)
{
    struct bus *bus = from->front->o.bus;
    struct buf text = {0};
    bool sent;

    if (from->aw->left_cluster || !node_lives(from->front, node) || bus_is_crowded(bus, BUS_QUEUE_DELIVER))
        return false;
    buf_put_lslice(&text, c->routing_key);
    buf_put_lslice(&text, c->properties);
    buf_put_lslice(&text, c->body);
    sent = bus_send(bus, node, BUS_QUEUE_DELIVER, buf_slice(&text));
    buf_fini(&text);
    return sent;
}

bool amqp_reply_send(struct amqp_session *from, const struct amqp_content *c)
{
    uint32_t node;
    uint64_t id = name_id(from->front, c->routing_key, &node);

    if (id == 0)
        return false;
    return node != 0 ? pass_on(from, node, c) : post(from->front, id, c->routing_key, c->properties, c->body);
}

void amqp_reply_arrived(struct amqp_front *f, struct slice payload)
{
    struct reader r = reader_of(payload);
    struct slice key = reader_lslice(&r), properties = reader_lslice(&r), body = reader_lslice(&r);
    struct amqp_properties p;
    uint32_t node;
    uint64_t id = name_id(f, key, &node);

    if (forward_is_whole(&r) && id != 0 && node == 0 && amqp_properties_read(properties, &p) == 0)
        (void)post(f, id, key, properties, body);
}

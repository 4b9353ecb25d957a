/* Manages the buffers of a message that is being received (struct amqp_content). */
#include "protocols/amqp/content.h"

void amqp_content_reset(struct amqp_channel *ch)
{
    struct amqp_session *s = ch->session;

    if (s->borrowing == ch)
        s->borrowing = NULL;
    ch->content.stage = AMQP_CONTENT_NONE;
    ch->content.borrowed = false;
}

void amqp_content_drop(struct amqp_channel *ch)
{
    ch->session->content_bytes -= ch->content.held.len;
    buf_fini(&ch->content.held);
    amqp_content_reset(ch);
}

void amqp_own_slice(struct buf *b, struct slice *s)
{
    struct slice copy = slice_of(b->data + b->len, s->len);

    buf_put_slice(b, *s);
    *s = copy;
}

/* Copies the exchange, routing key and properties to the start of `held`; the body is appended after them.
 * The buffer may move, so only the lengths stay valid, and the pointers are resolved when the message is
 * complete. */
void amqp_content_own(struct amqp_channel *ch)
{
    struct amqp_content *c = &ch->content;
    struct buf held = {0};

    if (!c->borrowed)
        return;
    CHECK(c->held.len == 0);
    buf_reserve(&held, c->exchange.len + c->routing_key.len + c->properties.len + c->body.len + 1);
    amqp_own_slice(&held, &c->exchange);
    amqp_own_slice(&held, &c->routing_key);
    amqp_own_slice(&held, &c->properties);
    buf_put_slice(&held, c->body);
    c->body = SLICE_NONE;
    buf_fini(&c->held);
    c->held = held;
    c->borrowed = false;
    ch->session->content_bytes += held.len;
    ch->session->borrowing = NULL;
}

/* Points the slices of owned content at the current location of `held`. */
void amqp_content_resolve(struct amqp_content *c)
{
    const uint8_t *p = c->held.data;

    c->exchange.data = p;
    p += c->exchange.len;
    c->routing_key.data = p;
    p += c->routing_key.len;
    c->properties.data = p;
    p += c->properties.len;
    c->body = slice_of(p, (size_t)(c->held.data + c->held.len - p));
}

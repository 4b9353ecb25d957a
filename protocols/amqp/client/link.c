#include "protocols/amqp/client/link.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"

enum {
    BODY_MAX = 512 << 20,     /* RabbitMQ's limit */
    FRAME_READ_MAX = 4 << 20, /* servers do not split headers that exceed the negotiated size */
    CLOSE_MS = 2000
};

bool amqp_link_fail(struct amqp_link *l, const char *format, ...)
{
    va_list ap;

    va_start(ap, format);
    vsnprintf(l->wire.why, sizeof(l->wire.why), format, ap);
    va_end(ap);
    if (l->code == 0)
        l->code = AMQP_UNEXPECTED_FRAME;
    return false;
}

bool amqp_link_may_recover(const struct amqp_link *l)
{
    return l->code == 0 || l->code == AMQP_CONNECTION_FORCED || l->code == AMQP_RESOURCE_LOCKED ||
           l->code == AMQP_RESOURCE_ERROR || l->code == AMQP_INTERNAL_ERROR;
}

/* ---- frames ---- */

static uint64_t deadline(const struct amqp_link *l, int ms)
{
    return clock_mono_us() + (uint64_t)(ms < 0 ? l->wire.timeout_ms : ms) * 1000;
}

/* Reads the next frame, skipping heartbeats. Its type is 0 on timeout. */
static bool next_frame(struct amqp_link *l, uint64_t until_us, struct amqp_frame *ret)
{
    struct buf *in = &l->wire.in;

    for (;;) {
        ssize_t len = l->at == in->len
                          ? 0
                          : amqp_frame_read(slice_of(in->data + l->at, in->len - l->at), FRAME_READ_MAX, ret);
        uint64_t now_us;

        if (len < 0 || (len > 0 && ret->type == 0))
            return amqp_link_fail(l, "the answer is not an AMQP 0-9-1 frame");
        l->at += (size_t)len;
        if (len > 0 && ret->type != AMQP_FRAME_HEARTBEAT)
            return true;
        if (len > 0)
            continue;
        buf_consume(in, l->at);
        l->at = 0;
        now_us = clock_mono_us();
        if (now_us >= until_us) {
            *ret = (struct amqp_frame){0};
            return true;
        }
        if (!wire_poll(&l->wire, (int)((until_us - now_us) / 1000) + 1))
            return l->open = false;
    }
}

static bool fail_timeout(struct amqp_link *l)
{
    return l->open = wire_timed_out(&l->wire);
}

static bool handle_close(struct amqp_link *l, const struct amqp_received *m)
{
    struct amqp_channel_close why; /* connection.close has the same fields */

    if (m->id == AMQP_ID_connection_close) {
        amqp_put_connection_close_ok(&l->wire.out, 0, &(struct amqp_connection_close_ok){});
        (void)wire_send(&l->wire);
        l->open = false;
    }
    if (amqp_get_channel_close(m->fields, &why) != 0)
        return amqp_link_fail(l, "the server closed the connection");
    l->code = why.reply_code;
    return amqp_link_fail(l, "%.*s", (int)why.reply_text.len, (const char *)why.reply_text.data);
}

static bool read_method(struct amqp_link *l, const struct amqp_frame *f, struct amqp_received *ret)
{
    if (f->type != AMQP_FRAME_METHOD || f->payload.len < 4 || be32_get(f->payload.data) == 0)
        return amqp_link_fail(l, "expected a method frame");
    *ret =
        (struct amqp_received){be32_get(f->payload.data), slice_of(f->payload.data + 4, f->payload.len - 4)};
    return (ret->id != AMQP_ID_connection_close && ret->id != AMQP_ID_channel_close) || handle_close(l, ret);
}

bool amqp_link_next_buffered(struct amqp_link *l, struct amqp_received *ret)
{
    struct amqp_frame f;

    *ret = (struct amqp_received){0};
    while (next_frame(l, 0, &f))
        if (f.type == 0 || f.type == AMQP_FRAME_METHOD)
            return f.type == 0 || read_method(l, &f, ret);
    return false;
}

bool amqp_link_recv(struct amqp_link *l, int ms, struct amqp_received *ret)
{
    uint64_t until_us = deadline(l, ms);
    struct amqp_received m = {0};
    struct amqp_frame f;

    *ret = (struct amqp_received){0};
    while (next_frame(l, until_us, &f)) {
        if (f.type == 0 && ms < 0 && l->blocked) {
            if (l->on_blocked == NULL)
                return l->open = wire_fail(&l->wire, "the server has blocked the connection");
            until_us = deadline(l, ms);
            continue;
        }
        if (f.type == 0)
            return ms >= 0 || fail_timeout(l);
        if (!read_method(l, &f, &m))
            return false;
        if (m.id != AMQP_ID_connection_blocked && m.id != AMQP_ID_connection_unblocked) {
            *ret = m;
            return true;
        }
        if (m.id == AMQP_ID_connection_blocked && !l->blocked && l->on_blocked != NULL)
            l->on_blocked();
        l->blocked = m.id == AMQP_ID_connection_blocked;
    }
    return false;
}

bool amqp_link_expect(struct amqp_link *l, uint32_t id, struct slice *ret)
{
    struct amqp_received m;

    if (!amqp_link_recv(l, -1, &m))
        return false;
    if (ret != NULL)
        *ret = m.fields;
    return m.id == id || amqp_link_fail(l, "received method %u.%u, expected %s", m.id >> 16, m.id & 0xffff,
                                        amqp_method_find(id)->name);
}

static bool content_frame(struct amqp_link *l, uint8_t type, struct slice *ret)
{
    struct amqp_frame f;

    if (!next_frame(l, deadline(l, -1), &f))
        return false;
    *ret = f.payload;
    if (f.type == 0)
        return fail_timeout(l);
    if (f.type == type && f.payload.len != 0)
        return true;
    snprintf(l->wire.why, sizeof(l->wire.why), "a message is truncated"); /* as when the server stops */
    return l->open = false;
}

bool amqp_link_content(struct amqp_link *l, struct buf *properties, struct buf *body)
{
    struct slice payload, raw;
    uint16_t class;
    uint64_t left;

    if (!content_frame(l, AMQP_FRAME_CONTENT_HEADER, &payload))
        return false;
    if (amqp_content_header_read(payload, &class, &left, &raw) != 0 || left > BODY_MAX)
        return amqp_link_fail(l, "a message is malformed or larger than 512 MiB");
    buf_put_slice(properties, raw);
    for (; left > 0; left -= payload.len) {
        if (!content_frame(l, AMQP_FRAME_BODY, &payload))
            return false;
        if (payload.len > left)
            return amqp_link_fail(l, "a message is larger than its declared size");
        buf_put_slice(body, payload);
    }
    return true;
}

/* ---- opening and closing ---- */

static void read_cluster_name(struct amqp_link *l, struct slice fields)
{
    struct amqp_connection_start start;
    struct amqp_value name;

    l->cluster_name[0] = '\0';
    if (amqp_get_connection_start(fields, &start) == 0 &&
        amqp_table_find(start.server_properties, "cluster_name", &name) && name.type == 'S')
        snprintf(l->cluster_name, sizeof(l->cluster_name), "%.*s", (int)name.bytes.len,
                 (const char *)name.bytes.data);
}

static void put_login(struct buf *out, const struct amqp_link_login *login)
{
    struct buf capabilities = {0}, properties = {0}, response = {0};

    if (!login->external)
        buf_printf(&response, "%c%s%c%s", 0, login->user, 0, login->password);
    if (login->cancel_notify)
        amqp_table_put_bool(&capabilities, "consumer_cancel_notify", true);
    if (login->keep_head)
        amqp_table_put_bool(&capabilities, "gomsg.keep_head", true);
    amqp_table_put_bool(&capabilities, "authentication_failure_close", true);
    amqp_table_put_bool(&capabilities, "connection.blocked", true);
    amqp_table_put_table(&properties, "capabilities", buf_slice(&capabilities));
    amqp_table_put_str(&properties, "product", slice_str(login->product));
    if (login->connection_name != NULL)
        amqp_table_put_str(&properties, "connection_name", slice_str(login->connection_name));
    amqp_put_connection_start_ok(
        out, 0,
        &(struct amqp_connection_start_ok){buf_slice(&properties),
                                           slice_str(login->external ? "EXTERNAL" : "PLAIN"),
                                           buf_slice(&response), SLICE_LIT("en_US")});
    buf_fini(&response);
    buf_fini(&capabilities);
    buf_fini(&properties);
}

static uint32_t put_tune(struct buf *out, const struct amqp_connection_tune *offer, uint16_t heartbeat_s)
{
    uint32_t limit = AMQP_LINK_FRAME_MAX;
    uint32_t size =
        offer->frame_max == 0 ? limit : MAX_OF(MIN_OF(offer->frame_max, limit), (uint32_t)AMQP_FRAME_MIN);

    amqp_put_connection_tune_ok(out, 0,
                                &(struct amqp_connection_tune_ok){AMQP_LINK_CHANNEL, size, heartbeat_s});
    return size;
}

static bool open_channel(struct amqp_link *l)
{
    amqp_put_channel_open(&l->wire.out, AMQP_LINK_CHANNEL, &(struct amqp_channel_open){0});
    return amqp_link_expect(l, AMQP_ID_channel_open_ok, NULL);
}

bool amqp_link_handshake(struct amqp_link *l, const struct amqp_link_login *login)
{
    struct amqp_connection_tune tune;
    struct slice fields;

    buf_put(&l->wire.out, "AMQP\0\0\11\1", 8);
    if (!amqp_link_expect(l, AMQP_ID_connection_start, &fields))
        return false;
    read_cluster_name(l, fields);
    put_login(&l->wire.out, login);
    if (!amqp_link_expect(l, AMQP_ID_connection_tune, &fields))
        return false;
    if (amqp_get_connection_tune(fields, &tune) != 0)
        return amqp_link_fail(l, "connection.tune is malformed");
    l->frame_max = put_tune(&l->wire.out, &tune, login->heartbeat_s);
    amqp_put_connection_open(&l->wire.out, 0,
                             &(struct amqp_connection_open){.virtual_host = slice_str(login->vhost)});
    if (!amqp_link_expect(l, AMQP_ID_connection_open_ok, NULL))
        return false;
    l->open = true;
    return open_channel(l);
}

bool amqp_link_reopen_channel(struct amqp_link *l)
{
    l->code = 0;
    amqp_put_channel_close_ok(&l->wire.out, AMQP_LINK_CHANNEL, &(struct amqp_channel_close_ok){});
    return open_channel(l);
}

void amqp_link_close(struct amqp_link *l)
{
    uint64_t until_us = deadline(l, CLOSE_MS);
    struct amqp_frame f;

    if (l->open)
        amqp_put_connection_close(&l->wire.out, 0, &(struct amqp_connection_close){.reply_code = 200});
    while (l->open && next_frame(l, until_us, &f) && f.type != 0 && clock_mono_us() < until_us)
        l->open = f.type != AMQP_FRAME_METHOD || f.payload.len < 4 ||
                  be32_get(f.payload.data) != AMQP_ID_connection_close_ok;
    wire_close(&l->wire);
    l->at = 0;
    l->open = l->blocked = false;
}

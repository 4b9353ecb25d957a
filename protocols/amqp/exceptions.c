/* Channel and connection exceptions (section 1.2). A handler only records the failure. The frame loop or the
 * end of the loop iteration performs the close (channel_close.c). Once it is recorded, all client input there
 * is ignored except the close handshake. */
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "protocols/amqp/channel_close.h"
#include "protocols/amqp/session.h"

static size_t reply_text(char text[256], unsigned code, const char *fmt, va_list ap)
{
    const char *name = amqp_reply_name(code);
    char whole[1024];
    int n = snprintf(whole, sizeof(whole), "%s - ", name == NULL ? "INTERNAL_ERROR" : name);

    n += vsnprintf(whole + n, sizeof(whole) - (size_t)n, fmt, ap);
    if (n > 255) {
        memcpy(text, whole, 252);
        memcpy(text + 252, "...", 4);
        return 255;
    }
    memcpy(text, whole, (size_t)n + 1);
    return (size_t)n;
}

#define CLIENT_FIELDS "conn=%llu peer=%s user=\"%.*s\" vhost=\"%.*s\""
#define TEXT_OF(slice) (int)(slice).len, (slice).len == 0 ? "" : (const char *)(slice).data
#define CLIENT_VALUES(s, peer) (unsigned long long)(s)->conn_id, peer, TEXT_OF((s)->user), TEXT_OF((s)->vhost)

/* Channel 0 is the connection. The management API reports its errors to the caller instead. */
static void log_exception(const struct amqp_session *s, unsigned channel, unsigned code, const char *text)
{
    char peer[128];

    if (s->visit)
        return;
    conn_peer_text(s->conn, peer, sizeof(peer));
    if (channel == 0)
        DIAG_BURST(DIAG_INFO, "amqp connection error", CLIENT_FIELDS " code=%u text=\"%s\"",
                   CLIENT_VALUES(s, peer), code, text);
    else
        DIAG_BURST(DIAG_INFO, "amqp channel error", CLIENT_FIELDS " channel=%u code=%u text=\"%s\"",
                   CLIENT_VALUES(s, peer), channel, code, text);
}

void amqp_log_lost_connection(const struct amqp_session *s, int reason)
{
    char peer[128];

    if (s->visit || s->state != AMQP_RUNNING || reason == ERR_CANCELLED)
        return;
    conn_peer_text(s->conn, peer, sizeof(peer));
    DIAG_BURST(DIAG_INFO, "amqp connection ended without connection.close", CLIENT_FIELDS " reason=\"%s\"",
               CLIENT_VALUES(s, peer), err_text(reason));
}

static void record_failure(struct amqp_session *s, struct amqp_failure **failure, unsigned code,
                           const char *text, size_t len)
{
    *failure = mem_alloc(sizeof(**failure));
    **failure = (struct amqp_failure){.code = (uint16_t)code, .method = s->method, .len = (uint8_t)len};
    memcpy((*failure)->text, text, len);
    amqp_stats_error(code);
    if (!list_linked(&s->failing))
        list_push_back(&s->aw->failing, &s->failing);
    worker_hook_once(s->aw->worker, &s->aw->hook);
}

static void connection_failed(struct amqp_session *s, unsigned code, const char *text, size_t len)
{
    if (s->conn == NULL || s->state >= AMQP_CLOSING)
        return;
    amqp_count(&s->aw->count.connection_errors, 1);
    s->state = AMQP_CLOSING;
    s->closing_since_us = worker_now_us(s->aw->worker);
    record_failure(s, &s->failure, code, text, len);
    log_exception(s, 0, code, text);
}

int amqp_connection_fail(struct amqp_session *s, unsigned code, const char *fmt, ...)
{
    char text[256];
    va_list ap;
    size_t n;

    va_start(ap, fmt);
    n = reply_text(text, code, fmt, ap);
    va_end(ap);
    connection_failed(s, code, text, n);
    return 0;
}

/* Clients reconnect after CONNECTION_FORCED, and may then reach another node. */
bool amqp_view_is_current(struct amqp_session *s)
{
    if (partitions_view_is_current(s->front->o.partitions))
        return true;
    amqp_connection_fail(s, AMQP_CONNECTION_FORCED, VIEW_OUTDATED);
    return false;
}

int amqp_fail(struct amqp_channel *ch, unsigned code, const char *fmt, ...)
{
    struct amqp_session *s = ch->session;
    char text[256];
    va_list ap;
    size_t n;

    if ((code == AMQP_NOT_FOUND || code == AMQP_ACCESS_REFUSED) && !amqp_view_is_current(s))
        return 0;
    va_start(ap, fmt);
    n = reply_text(text, code, fmt, ap);
    va_end(ap);
    if (amqp_reply_is_hard(code)) {
        connection_failed(s, code, text, n);
        return 0;
    }
    if (s->conn == NULL || ch->state != AMQP_CHANNEL_OPEN)
        return 0;
    amqp_count(&s->aw->count.channel_errors, 1);
    ch->state = AMQP_CHANNEL_CLOSING;
    record_failure(s, &ch->failure, code, text, n);
    log_exception(s, ch->number, code, text);
    return 0;
}

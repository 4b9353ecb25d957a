#include "protocols/resp/buffer_limits.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/diag.h"
#include "base/err.h"
#include "io/runtime_limits.h"
#include "kv/number.h"
#include "protocols/resp/session.h"
#include "protocols/resp/transaction.h"

static const char *const class_names[CLIENT_CLASSES] = {"normal", "slave", "pubsub"};

void buffer_limits_init(struct resp_front *f)
{
    for (unsigned i = 0; i < CLIENT_CLASSES; i++)
        f->limits.output[i].hard_bytes = f->ops.output_hard_max;
    f->limits.query_bytes = QUERY_BUFFER_DEFAULT;
}

static struct output_limit load_limit(const struct output_limit *l)
{
    return (struct output_limit){__atomic_load_n(&l->hard_bytes, __ATOMIC_RELAXED),
                                 __atomic_load_n(&l->soft_bytes, __ATOMIC_RELAXED),
                                 __atomic_load_n(&l->soft_seconds, __ATOMIC_RELAXED)};
}

static void store_limit(struct output_limit *to, struct output_limit l)
{
    __atomic_store_n(&to->hard_bytes, l.hard_bytes, __ATOMIC_RELAXED);
    __atomic_store_n(&to->soft_seconds, l.soft_seconds, __ATOMIC_RELAXED);
    __atomic_store_n(&to->soft_bytes, l.soft_bytes, __ATOMIC_RELAXED);
}

/* ---- CONFIG ---- */

static void format_limits(const struct output_limit *limits, char *text, size_t size)
{
    for (size_t i = 0, n = 0; i < CLIENT_CLASSES && n < size; i++) {
        struct output_limit l = load_limit(&limits[i]);

        n += (size_t)snprintf(text + n, size - n, "%s%s %" PRIu64 " %" PRIu64 " %" PRIu64, i == 0 ? "" : " ",
                              class_names[i], l.hard_bytes, l.soft_bytes, l.soft_seconds);
    }
}

void buffer_limits_format_output(const struct resp_front *f, char *text, size_t size)
{
    format_limits(f->limits.output, text, size);
}

enum client_class client_class_parse(struct slice name)
{
    for (unsigned i = 0; i < CLIENT_CLASSES; i++)
        if (slice_ieq(name, class_names[i]))
            return (enum client_class)i;
    return slice_ieq(name, "replica") ? CLIENT_REPLICA : CLIENT_CLASSES;
}

/* Stores the classes that `value` names in `limits`, unless that is NULL. */
static const char *parse_limits(struct slice value, struct output_limit *limits)
{
    uint8_t text[1024];
    struct slice words[48];
    int count = value.len > sizeof(text)
                    ? -1
                    : request_split_inline(value.data, value.len, text, words, ARRAY_LEN(words));

    if (count < 0 || count % 4 != 0)
        return "Wrong number of arguments in buffer limit configuration.";
    for (const struct slice *w = words; w < words + count; w += 4) {
        enum client_class which = client_class_parse(w[0]);
        struct output_limit l;
        int64_t seconds;

        if (which == CLIENT_CLASSES)
            return "Invalid client class specified in buffer limit configuration.";
        if (!number_parse_memory(w[1], &l.hard_bytes) || !number_parse_memory(w[2], &l.soft_bytes) ||
            !slice_to_i64(w[3], &seconds) || seconds < 0 || seconds > INT32_MAX)
            return "Error in hard, soft or soft_seconds setting in buffer limit configuration.";
        l.soft_seconds = (uint64_t)seconds;
        if (limits != NULL)
            store_limit(&limits[which], l);
    }
    return NULL;
}

const char *buffer_limits_set_output(struct resp_front *f, struct slice value, bool apply)
{
    const char *wrong = parse_limits(value, apply ? f->limits.output : NULL);

    if (wrong == NULL && apply && value.len != 0)
        __atomic_store_n(&f->limits.output_was_set, true, __ATOMIC_RELAXED);
    return wrong;
}

void buffer_limits_edit_output(struct slice value, char *text, size_t size)
{
    struct output_limit limits[CLIENT_CLASSES] = {0};

    (void)parse_limits(slice_str(text), limits);
    (void)parse_limits(value, limits);
    format_limits(limits, text, size);
}

/* ---- enforcement ---- */

enum client_class session_class(const struct session *s)
{
    return s->follower != NULL || s->sync != NULL ? CLIENT_REPLICA
           : session_is_subscribed(s)             ? CLIENT_PUBSUB
                                                  : CLIENT_NORMAL;
}

static void log_closed(const struct session *s, const char *parameter, uint64_t bytes)
{
    char peer[128];

    conn_peer_text(s->c, peer, sizeof(peer));
    DIAG_EVERY(DIAG_WARN, "resp: client closed: it exceeds a buffer limit", "client=%s limit=%s bytes=%llu",
               peer, parameter, (unsigned long long)bytes);
}

static bool exceeds_soft_limit(struct session *s, const struct output_limit *l, uint64_t pending)
{
    uint64_t now_us = worker_now_us(s->w->worker);

    if (l->soft_bytes == 0 || pending < l->soft_bytes) {
        s->over_soft_limit_us = 0;
        return false;
    }
    if (s->over_soft_limit_us == 0)
        s->over_soft_limit_us = now_us;
    return now_us - s->over_soft_limit_us > l->soft_seconds * 1000000;
}

void session_check_output(struct session *s)
{
    const struct resp_front *f = s->w->front;
    struct output_limit l;
    uint64_t pending;
    bool is_strict;

    if (GM_LIKELY(!__atomic_load_n(&f->limits.output_was_set, __ATOMIC_RELAXED)) || s->ctl ||
        conn_closing(s->c))
        return;
    l = load_limit(&f->limits.output[session_class(s)]);
    conn_set_output_hard_max(s->c, l.hard_bytes == 0 ? SIZE_MAX : (size_t)l.hard_bytes);
    pending = conn_output_in_memory(s->c);
    /* At the default, a client that keeps reading receives replies of any size. */
    is_strict = l.hard_bytes != 0 && l.hard_bytes != f->ops.output_hard_max;
    if ((is_strict && pending >= l.hard_bytes) || exceeds_soft_limit(s, &l, pending)) {
        log_closed(s, "client-output-buffer-limit", pending);
        conn_abort(s->c, ERR_LIMIT);
    }
}

bool session_may_push(struct session *s)
{
    session_check_output(s);
    return conn_may_push(s->c);
}

bool session_check_query(struct session *s, uint64_t bytes)
{
    uint64_t max = __atomic_load_n(&s->w->front->limits.query_bytes, __ATOMIC_RELAXED);

    /* From the default on, conn_ops.input_max and the size limit of a transaction apply. */
    if (GM_LIKELY(max >= QUERY_BUFFER_DEFAULT) || s->ctl || bytes + transaction_bytes(s) <= max)
        return true;
    log_closed(s, "client-query-buffer-limit", bytes + transaction_bytes(s));
    conn_close_soon(s->c, ERR_TOO_LARGE);
    return false;
}

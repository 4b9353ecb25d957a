#include "cluster/topology/acl/audit.h"

#include <pthread.h>
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "base/utf8.h"
#include "io/conn.h"

/* Any client can cause logins and denials, so half of the queue is reserved for changes. */
enum { QUEUE_MAX = 8 << 20, UNTRUSTED_MAX = 4 << 20, VALUE_MAX = 2048 };

static struct {
    bool on; /* atomic */
    const char *node;
    struct mutex mutex;
    pthread_cond_t cond;
    struct buf lines GUARDED_BY(mutex);
    uint64_t dropped GUARDED_BY(mutex);
} queue;

/* ---- the queue ---- */

bool audit_is_on(void)
{
    return __atomic_load_n(&queue.on, __ATOMIC_RELAXED);
}

void audit_open(const char *node)
{
    queue.node = node;
    mutex_init(&queue.mutex);
    cond_init_monotonic(&queue.cond);
    __atomic_store_n(&queue.on, true, __ATOMIC_RELAXED);
}

void audit_close(void)
{
    mutex_lock(&queue.mutex);
    __atomic_store_n(&queue.on, false, __ATOMIC_RELAXED);
    pthread_cond_signal(&queue.cond);
    mutex_unlock(&queue.mutex);
}

/* Frees the line. */
static void add(struct buf *line, size_t limit)
{
    mutex_lock(&queue.mutex);
    if (queue.lines.len + line->len > limit) {
        queue.dropped++;
    } else if (audit_is_on()) {
        buf_put_slice(&queue.lines, buf_slice(line));
        pthread_cond_signal(&queue.cond);
    }
    mutex_unlock(&queue.mutex);
    buf_fini(line);
}

bool audit_take(struct buf *lines, uint32_t wait_ms, uint64_t *ret_dropped)
{
    uint64_t until_us = clock_mono_us() + (uint64_t)wait_ms * 1000;
    bool more;

    buf_fini(lines);
    mutex_lock(&queue.mutex);
    if (queue.lines.len == 0 && audit_is_on())
        (void)cond_wait_until(&queue.cond, &queue.mutex, until_us);
    *lines = queue.lines;
    *ret_dropped = queue.dropped;
    queue.lines = (struct buf){0};
    queue.dropped = 0;
    more = audit_is_on();
    mutex_unlock(&queue.mutex);
    return more;
}

/* ---- JSON ---- */

/* Names come from clients, so escape every byte that could end the string or the line. */
static void put_field(struct buf *out, const char *name, struct slice value)
{
    size_t len = MIN_OF(value.len, (size_t)VALUE_MAX);

    buf_printf(out, ",\"%s\":\"", name);
    for (size_t i = 0, n; i < len; i += MAX_OF(n, (size_t)1)) {
        uint8_t c = value.data[i];

        n = c >= 0x80 ? utf8_char_len(slice_of(value.data + i, len - i))
                      : c >= ' ' && c != 0x7f && c != '"' && c != '\\';
        if (n != 0)
            buf_put(out, value.data + i, n);
        else
            buf_printf(out, "\\u%04x", c);
    }
    buf_put_str(out, len < value.len ? "...\"" : "\"");
}

static void put_head(struct buf *out, const char *event)
{
    int64_t now_ms = clock_wall_ms();
    time_t seconds = now_ms / 1000;
    struct tm t;

    gmtime_r(&seconds, &t);
    buf_printf(out, "{\"time\":\"%04d-%02d-%02dT%02d:%02d:%02d.%03dZ\"", t.tm_year + 1900, t.tm_mon + 1,
               t.tm_mday, t.tm_hour, t.tm_min, t.tm_sec, (int)(now_ms % 1000));
    put_field(out, "node", slice_str(queue.node));
    put_field(out, "event", slice_str(event));
}

static void put_action(struct buf *out, const struct audit_actor *who, const char *action,
                       struct slice resource)
{
    put_field(out, "user", who->user);
    put_field(out, "protocol", slice_str(who->protocol));
    put_field(out, "peer", slice_str(who->peer));
    put_field(out, "action", slice_str(action));
    put_field(out, "resource", resource);
}

static void put_verdict(struct buf *out, const char *verdict, const char *reason)
{
    put_field(out, "verdict", slice_str(verdict));
    if (reason != NULL)
        put_field(out, "reason", slice_str(reason));
    buf_put_str(out, "}\n");
}

void audit_put_dropped(struct buf *lines, uint64_t count)
{
    put_head(lines, "dropped");
    buf_printf(lines, ",\"count\":%llu}\n", (unsigned long long)count);
}

/* ---- events ---- */

struct audit_actor audit_actor_of(const struct conn *c, struct slice user)
{
    struct audit_actor who = {.protocol = c == NULL ? "" : c->ops->name, .user = user};

    if (c != NULL)
        conn_peer_text(c, who.peer, sizeof(who.peer));
    return who;
}

static void emit(const char *event, const struct audit_actor *who, const char *action, struct slice resource,
                 const char *verdict, const char *reason, size_t limit)
{
    struct buf line = {0};

    put_head(&line, event);
    put_action(&line, who, action, resource);
    put_verdict(&line, verdict, reason);
    add(&line, limit);
}

void audit_login(const char *protocol, const char *peer, struct slice user, const char *mechanism,
                 const char *refusal)
{
    struct audit_actor who = {.protocol = protocol, .user = user};

    if (!audit_is_on())
        return;
    snprintf(who.peer, sizeof(who.peer), "%s", peer);
    emit("login", &who, mechanism, SLICE_NONE, refusal == NULL ? "ok" : "denied", refusal, UNTRUSTED_MAX);
}

void audit_refusal(const struct conn *c, struct slice user, const struct access_request *q)
{
    struct topo_rule asked = {
        .kind = q->kind, .form = RULE_GLOB, .name = q->name, .vhost = q->vhost, .exchange = q->exchange};
    struct buf action = {0}, resource = {0};
    struct audit_actor who;

    if (!audit_is_on())
        return;
    who = audit_actor_of(c, user);
    asked.name.len = MIN_OF(asked.name.len, (size_t)VALUE_MAX);
    rule_write_operations(&action, q->operations);
    buf_put_u8(&action, 0);
    rule_write_resource(&resource, &asked);
    emit("refusal", &who, (const char *)action.data, buf_slice(&resource), "denied", NULL, UNTRUSTED_MAX);
    buf_fini(&action);
    buf_fini(&resource);
}

bool audit_is_secret_option(struct slice name)
{
    static const char *const patterns[] = {"*pass*",  "*secret*", "*auth",
                                           "*token*", "*key",     "resp.parameters"};

    for (size_t i = 0; i < ARRAY_LEN(patterns); i++)
        if (slice_glob(slice_str(patterns[i]), name, true))
            return true;
    return false;
}

void audit_change(const struct conn *c, struct slice user, const char *action, struct slice resource)
{
    struct audit_actor who;

    if (!audit_is_on())
        return;
    who = audit_actor_of(c, user);
    emit("change", &who, action, resource, "ok", NULL, QUEUE_MAX);
}

void audit_verb(const struct audit_actor *who, const char *verb, struct slice arguments, int err)
{
    const char *verdict = err == 0 ? "ok" : err == ERR_ACCESS ? "denied" : "failed";

    if (audit_is_on())
        emit("verb", who, verb, arguments, verdict, NULL, err == ERR_ACCESS ? UNTRUSTED_MAX : QUEUE_MAX);
}

/* The proposal stores the client fields of each line, since the client may disconnect before the result. */
struct save_ctx {
    struct buf *middles;
    const struct audit_actor *who;
};

static void save_fields(const char *action, struct slice resource, void *arg)
{
    struct save_ctx *n = arg;

    put_action(n->middles, n->who, action, resource);
    buf_put_u8(n->middles, '\n');
}

void audit_proposal_of(struct topology_proposal *p, const struct topology *v, const struct audit_actor *who)
{
    audit_describe(v, buf_slice(&p->command), save_fields, &(struct save_ctx){&p->audit, who});
}

void audit_proposal(struct topology_proposal *p, const struct topology *v, const struct conn *c,
                    struct slice user)
{
    struct audit_actor who;

    if (!audit_is_on())
        return;
    who = audit_actor_of(c, user);
    audit_proposal_of(p, v, &who);
}

void audit_proposal_done(struct topology_proposal *p)
{
    const char *verdict = p->err == 0 ? "ok" : p->err == ERR_TIMEOUT ? "unknown" : "failed";

    for (size_t at = 0, len; at < p->audit.len; at += len + 1) {
        const uint8_t *middle = p->audit.data + at;
        struct buf line = {0};

        len = (size_t)((const uint8_t *)memchr(middle, '\n', p->audit.len - at) - middle);
        put_head(&line, "change");
        buf_put(&line, middle, len);
        put_verdict(&line, verdict, p->err == 0 ? NULL : topology_answer_text(p->err));
        add(&line, QUEUE_MAX);
    }
    buf_fini(&p->audit);
}

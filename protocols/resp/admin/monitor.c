#include "protocols/resp/admin/monitor.h"

#include "base/clock.h"
#include "base/mem.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/scripting/lua_sandbox.h"
#include "protocols/resp/slowlog.h"

#define SHOWN_MAX (16u << 20) /* argument bytes; the rest is only counted */

/* One line for all workers. */
struct shared_line {
    uint32_t refs; /* atomic */
    struct resp_front *front;
    struct buf line; /* owned */
    struct line_mail {
        struct mail mail;
        struct shared_line *shared;
    } mails[];
};

static void line_unref(struct shared_line *m)
{
    if (__atomic_sub_fetch(&m->refs, 1, __ATOMIC_ACQ_REL) != 0)
        return;
    buf_fini(&m->line);
    mem_free(m);
}

static void deliver(struct worker *worker, struct mail *mail)
{
    struct shared_line *m = CONTAINER_OF(mail, struct line_mail, mail)->shared;
    struct resp_worker *w = &m->front->workers[worker_index(worker)];

    LIST_FOREACH_SAFE (n, &w->monitors) {
        struct session *s = LIST_ENTRY(n, struct session, monitoring);

        if (session_may_push(s))
            conn_write(s->c, m->line.data, m->line.len);
    }
    line_unref(m);
}

/* Quotes and escapes like Redis' sdscatrepr. */
static void put_quoted(struct buf *b, struct slice s)
{
    static const char digits[] = "0123456789abcdef";
    static const char plain[] = "\n\r\t\a\b\\\"", marks[] = "nrtab\\\"";

    buf_put_u8(b, '"');
    for (size_t i = 0; i < s.len; i++) {
        uint8_t c = s.data[i];
        const char *at = c == 0 ? NULL : strchr(plain, c);

        if (at != NULL) {
            buf_put_u8(b, '\\');
            buf_put_u8(b, (uint8_t)marks[at - plain]);
        } else if (c >= ' ' && c <= '~') {
            buf_put_u8(b, c);
        } else {
            uint8_t hex[4] = {'\\', 'x', (uint8_t)digits[c >> 4], (uint8_t)digits[c & 15]};

            buf_put(b, hex, 4);
        }
    }
    buf_put_u8(b, '"');
}

static void put_line(struct buf *b, struct exec *x)
{
    int64_t now = clock_wall_us();
    size_t left = SHOWN_MAX;
    char peer[128];

    if (x->in_exec && __atomic_load_n(&x->w->script_phase, __ATOMIC_RELAXED) != LUA_IDLE)
        strcpy(peer, "lua");
    else
        conn_peer_text(x->s->c, peer, sizeof(peer));
    buf_printf(b, "+%lld.%06lld [%u %s]", (long long)(now / 1000000), (long long)(now % 1000000),
               database_index(x->w->front, x->s->db), peer);
    for (uint32_t i = 0; i < x->argc; i++) {
        struct slice arg = slowlog_hides(x, i) ? SLICE_LIT("(redacted)") : x->argv[i];

        if (arg.len > left) {
            buf_printf(b, " \"... (%zu more bytes, %u more arguments)\"", arg.len, x->argc - i - 1);
            break;
        }
        left -= arg.len;
        buf_put_u8(b, ' ');
        put_quoted(b, arg);
    }
    buf_put_str(b, "\r\n");
}

void monitor_show(struct exec *x)
{
    struct resp_front *f = x->w->front;
    struct shared_line *m = mem_zalloc(sizeof(*m) + sizeof(m->mails[0]) * f->workers_count);

    m->refs = 1;
    m->front = f;
    put_line(&m->line, x);
    for (unsigned i = 0; i < f->workers_count; i++) {
        if (__atomic_load_n(&f->workers[i].monitors_now, __ATOMIC_ACQUIRE) == 0)
            continue;
        m->mails[i] = (struct line_mail){.mail.deliver = deliver, .shared = m};
        __atomic_add_fetch(&m->refs, 1, __ATOMIC_RELAXED);
        worker_post(f->workers[i].worker, &m->mails[i].mail);
    }
    line_unref(m);
}

static void count(struct session *s, int by)
{
    __atomic_add_fetch(&s->w->monitors_now, (uint32_t)by, __ATOMIC_RELEASE);
    __atomic_add_fetch(&s->w->front->monitors, (uint32_t)by, __ATOMIC_RELEASE);
    front_set_look(s->w->front);
}

void monitor_end(struct session *s)
{
    if (!monitor_active(s))
        return;
    list_remove(&s->monitoring);
    count(s, -1);
}

void cmd_monitor(struct exec *x)
{
    if (x->in_exec) {
        reply_error(&x->r, "ERR MONITOR isn't allowed for DENY BLOCKING client");
        return;
    }
    if (monitor_active(x->s)) /* Redis sends no reply either */
        return;
    list_push_back(&x->w->monitors, &x->s->monitoring);
    count(x->s, 1);
    reply_ok(&x->r);
}

/* CLIENT, about all connections: LIST, INFO, KILL, UNBLOCK. */
#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "protocols/resp/blocked.h"
#include "protocols/resp/swapdb.h"
#include "protocols/resp/scripting/debugger.h"
#include "protocols/resp/gather.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/admin/monitor.h"
#include "protocols/resp/admin/pause.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/transaction.h"

/* The letters of CLIENT LIST, in Redis' order. */
void session_describe_flags(const struct session *s, const char *peer, char flags[24])
{
    const struct track *tr = s->track;
    const struct {
        bool is;
        char letter;
    } all[] = {
        {monitor_active(s), 'O'},
        {s->follower != NULL, 'S'},
        {session_is_subscribed(s), 'P'},
        {s->in_multi, 'x'},
        {s->blocked != NULL || pause_waits(s), 'b'},
        {tr != NULL, 't'},
        {tr != NULL && tr->broken, 'R'},
        {tr != NULL && (tr->options & TRACK_BCAST), 'B'},
        {conn_closing(s->c), 'c'},
        {strncmp(peer, "unix:", 5) == 0, 'U'},
        {s->readonly, 'r'},
        {s->no_evict, 'e'},
        {s->no_touch, 'T'},
    };
    size_t n = 0;

    for (size_t i = 0; i < ARRAY_LEN(all); i++)
        if (all[i].is)
            flags[n++] = all[i].letter;
    if (n == 0)
        flags[n++] = 'N';
    flags[n] = '\0';
}

/* One line as CLIENT LIST of Redis 7.4 has it (catClientInfoString); sizes of buffers Redis has and this
 * server has not are 0. */
void session_describe(struct session *s, struct buf *out)
{
    struct conn *c = s->c;
    char peer[128], local[128], flags[24];
    uint64_t now = worker_now_us(s->w->worker);
    size_t room, input = conn_input_kept(c, &room);

    if (s == s->w->current) /* mostly in the buffer that connections share */
        input = s->w->current_len;
    conn_peer_text(c, peer, sizeof(peer));
    conn_local_text(c, local, sizeof(local));
    session_describe_flags(s, peer, flags);
    buf_printf(out,
               "id=%llu addr=%s laddr=%s fd=%d name=%s age=%llu idle=%llu flags=%s db=%u sub=%u psub=%u "
               "ssub=%u multi=%d watch=%u qbuf=%zu "
               "qbuf-free=%zu argv-mem=0 multi-mem=%llu rbs=0 rbp=0 obl=0 oll=0 omem=%zu tot-mem=%zu events=r "
               "cmd=%s user=%s redir=%lld resp=%d "
               "lib-name=%s lib-ver=%s\n",
               (unsigned long long)c->id, peer, local, conn_fd(c), s->name != NULL ? s->name : "",
               (unsigned long long)((now - MIN_OF(now, c->opened_us)) / 1000000),
               (unsigned long long)((now - MIN_OF(now, c->last_input_us)) / 1000000), flags, database_index(s->w->front, s->db),
               s->channels, s->patterns, s->shard_channels, transaction_count(s), transaction_watch_count(s), input, room, (unsigned long long)transaction_bytes(s), conn_output_pending(c),
               input + room + conn_output_pending(c) + transaction_bytes(s) + sizeof(*s), s->last_command != NULL ? s->last_command->fullname : "NULL",
               s->user != NULL ? s->user : "default", s->track != NULL ? (long long)s->track->redirect : -1LL, s->proto, s->lib_name != NULL ? s->lib_name : "",
               s->lib_ver != NULL ? s->lib_ver : "");
}

struct visit {
    struct gather *g;
    struct resp_worker *w;
    void (*fn)(struct gather *g, struct session *s);
};

static void visit_conn(struct conn *c, void *arg)
{
    struct visit *v = arg;
    struct session *s = session_find(v->w, c->id);

    if (s != NULL && client_filter_matches(&v->g->filter, s))
        v->fn(v->g, s);
}

static void visit_all(struct gather *g, struct resp_worker *w,
                      void (*fn)(struct gather *g, struct session *s))
{
    struct visit v = {g, w, fn};

    worker_each_conn(w->worker, visit_conn, &v);
}

/* ---- LIST, INFO ---- */

/* Lines gather as be64 id, lslice line, in the order of the workers. */
static void list_one(struct gather *g, struct session *s)
{
    struct buf line = {0};

    session_describe(s, &line);
    buf_put_be64(&g->text, s->c->id);
    buf_put_lslice(&g->text, buf_slice(&line));
    buf_fini(&line);
}

static void list_visit(struct gather *g, struct resp_worker *w)
{
    visit_all(g, w, list_one);
}

struct client_line {
    uint64_t id;
    struct slice text;
};

static int by_id(const void *a, const void *b)
{
    const struct client_line *x = a, *y = b;

    return x->id < y->id ? -1 : x->id > y->id;
}

/* In the order in which they came, or as they were asked for, again where they were asked for again. */
static void put_lines(const struct gather *g, struct client_line *lines, uint32_t n, struct buf *text)
{
    if (n > 1)
        qsort(lines, n, sizeof(lines[0]), by_id);
    for (uint32_t i = 0; i < n && g->filter.ids_count == 0; i++)
        buf_put_slice(text, lines[i].text);
    for (uint32_t i = 0; i < g->filter.ids_count; i++) {
        struct client_line wanted = {.id = g->filter.ids[i]}, *l = n == 0 ? NULL : bsearch(&wanted, lines, n, sizeof(lines[0]), by_id);

        if (l != NULL)
            buf_put_slice(text, l->text);
    }
}

static void list_finish(struct gather *g, struct session *s)
{
    struct reader r = reader_of(buf_slice(&g->text));
    struct reply reply = session_answer(s);
    struct client_line *lines = NULL;
    struct buf text = {0};
    uint32_t n = 0, cap = 0;

    while (reader_left(&r) > 0) {
        if (n == cap) {
            cap = MAX_OF(16u, cap * 2);
            lines = mem_realloc(lines, sizeof(lines[0]) * cap);
        }
        lines[n].id = reader_be64(&r);
        lines[n++].text = reader_lslice(&r);
    }
    put_lines(g, lines, n, &text);
    reply_verbatim(&reply, "txt", buf_slice(&text));
    mem_free(lines);
    buf_fini(&text);
}

void cmd_client_list(struct exec *x)
{
    struct gather *g = gather_new();

    g->visit = list_visit;
    g->clients_only = true;
    g->finish = list_finish;
    if (client_filter_parse(x, &g->filter))
        gather_start(x, g);
    else
        gather_free(g);
}

void cmd_client_info(struct exec *x)
{
    struct buf text = {0};

    session_describe(x->s, &text);
    reply_verbatim(&x->r, "txt", buf_slice(&text));
    buf_fini(&text);
}

/* ---- KILL ---- */

static void kill_one(struct gather *g, struct session *s)
{
    g->count++;
    /* The one that asked still gets its answer. */
    if (s->c->id != g->conn_id)
        conn_abort(s->c, ERR_CLOSED);
    else
        s->kill_me = true;
}

static void kill_debugged(struct conn *c, void *arg)
{
    struct gather *g = arg;

    g->count += debugger_kill(c, buf_slice(&g->filter.is[CLIENT_BY_USER].text), g->filter.ids, g->filter.ids_count);
}

static void kill_visit(struct gather *g, struct resp_worker *w)
{
    visit_all(g, w, kill_one);
    if (client_filter_is_by_identity(&g->filter))
        worker_each_conn(w->worker, kill_debugged, g);
}

static void kill_finish(struct gather *g, struct session *s)
{
    struct reply r = session_answer(s);

    if (!g->old_form)
        reply_int(&r, (int64_t)g->count);
    else if (g->count > 0)
        reply_ok(&r);
    else
        reply_error(&r, "ERR No such client");
    session_end_killed(s);
}

void cmd_client_kill(struct exec *x)
{
    struct gather *g = gather_new();

    g->visit = kill_visit;
    g->finish = kill_finish;
    g->old_form = x->argc == 3;
    if (client_filter_parse(x, &g->filter))
        gather_start(x, g);
    else
        gather_free(g);
}

/* ---- UNBLOCK ---- */

static void unblock_one(struct gather *g, struct session *s)
{
    g->count += blocked_end(s, g->with_error);
}

static void unblock_visit(struct gather *g, struct resp_worker *w)
{
    visit_all(g, w, unblock_one);
}

static void unblock_finish(struct gather *g, struct session *s)
{
    struct reply r = session_answer(s);

    reply_int(&r, g->count > 0);
}

void cmd_client_unblock(struct exec *x)
{
    struct gather *g = gather_new();
    int64_t id;

    if (x->argc > 4 || (x->argc == 4 && !exec_arg_is(x, 3, "timeout") && !exec_arg_is(x, 3, "error"))) {
        reply_error(&x->r, "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
        gather_free(g);
        return;
    }
    if (!exec_arg_int(x, 2, &id)) {
        gather_free(g);
        return;
    }
    g->visit = unblock_visit;
    g->finish = unblock_finish;
    g->with_error = x->argc == 4 && exec_arg_is(x, 3, "error");
    if (id > 0) {
        g->filter.ids = mem_alloc(sizeof(g->filter.ids[0]));
        g->filter.ids[g->filter.ids_count++] = (uint64_t)id;
        gather_start(x, g);
    } else {
        reply_int(&x->r, 0);
        gather_free(g);
    }
}

/* CLIENT TRACKING, CACHING, GETREDIR and TRACKINGINFO; see client_tracking.h. Errors and their order match
 * clientCommand in Redis' networking.c. */
#include "base/mem.h"
#include "protocols/resp/gather.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/client_tracking.h"

struct track_args {
    unsigned options;
    int64_t redirect;
    struct slice *prefixes; /* owned array of borrowed slices */
    uint32_t prefixes_count;
};

/* False: an error was written. */
static bool parse(struct exec *x, struct track_args *t)
{
    static const struct {
        const char *word;
        unsigned option;
    } words[] = {
        {"bcast", TRACK_BCAST}, {"optin", TRACK_OPTIN}, {"optout", TRACK_OPTOUT}, {"noloop", TRACK_NOLOOP}};

    for (uint32_t i = 3; i < x->argc; i++) {
        unsigned option = 0;

        for (unsigned k = 0; k < ARRAY_LEN(words); k++)
            if (exec_arg_is(x, i, words[k].word))
                option = words[k].option;
        t->options |= option;
        if (option != 0)
            continue;
        if (exec_arg_is(x, i, "redirect") && i + 1 < x->argc) {
            if (t->redirect != 0) {
                reply_error(&x->r, "ERR A client can only redirect to a single other client");
                return false;
            }
            if (!exec_arg_int(x, ++i, &t->redirect))
                return false;
        } else if (exec_arg_is(x, i, "prefix") && i + 1 < x->argc) {
            t->prefixes[t->prefixes_count++] = x->argv[++i];
        } else {
            exec_syntax_error(x);
            return false;
        }
    }
    return true;
}

static bool overlap(struct slice a, struct slice b)
{
    size_t n = MIN_OF(a.len, b.len);

    return n == 0 || memcmp(a.data, b.data, n) == 0;
}

static bool refuse_prefixes(struct exec *x, const struct track *tr, const struct track_args *t)
{
    for (uint32_t i = 0; i < t->prefixes_count; i++) {
        struct slice p = t->prefixes[i], with = SLICE_NONE;
        const char *what = "an existing";

        for (uint32_t k = 0; tr != NULL && k < tr->prefixes_count && with.data == NULL; k++)
            if (overlap(tr->prefixes[k], p))
                with = tr->prefixes[k];
        for (uint32_t k = i + 1; k < t->prefixes_count && with.data == NULL; k++) {
            if (overlap(t->prefixes[k], p)) {
                with = t->prefixes[k];
                what = "another provided";
            }
        }
        if (with.data == NULL)
            continue;
        reply_errorf(&x->r,
                     "ERR Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must "
                     "not overlap.",
                     (int)MIN_OF(p.len, (size_t)128), (const char *)p.data, what,
                     (int)MIN_OF(with.len, (size_t)128), (const char *)with.data);
        return true;
    }
    return false;
}

/* Writes an error and returns true if the options conflict with each other or with the current mode. */
static bool refuse_options(struct exec *x, const struct track_args *t)
{
    const struct track *tr = x->s->track;
    unsigned now = tr == NULL ? 0 : tr->options;
    const char *why = NULL;

    if (!(t->options & TRACK_BCAST) && t->prefixes_count != 0)
        why = "ERR PREFIX option requires BCAST mode to be enabled";
    else if (tr != NULL && ((now ^ t->options) & TRACK_BCAST))
        why = "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then "
              "re-enabling it with a different "
              "mode.";
    else if ((t->options & TRACK_BCAST) && (t->options & (TRACK_OPTIN | TRACK_OPTOUT)))
        why = "ERR OPTIN and OPTOUT are not compatible with BCAST";
    else if ((t->options & TRACK_OPTIN) && (t->options & TRACK_OPTOUT))
        why = "ERR You can't specify both OPTIN mode and OPTOUT mode";
    else if (((t->options & TRACK_OPTIN) && (now & TRACK_OPTOUT)) ||
             ((t->options & TRACK_OPTOUT) && (now & TRACK_OPTIN)))
        why = "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then "
              "re-enabling it with a different "
              "mode.";
    if (why != NULL)
        reply_error(&x->r, why);
    return why != NULL || ((t->options & TRACK_BCAST) && refuse_prefixes(x, tr, t));
}

/* ---- REDIRECT: the other connection may be on another worker ---- */

static void find_target(struct gather *g, struct resp_worker *w)
{
    if (session_find(w, g->filter.ids[0]) != NULL)
        g->count = worker_index(w->worker) + 1;
}

static void find_sentinel_target(struct gather *g, struct resp_worker *w)
{
    const struct session *target = session_find(w, g->filter.ids[0]);

    if (target != NULL && target->sentinel_port)
        find_target(g, w);
}

/* g->text has the options and the prefixes. */
static void begin_redirected(struct gather *g, struct session *s)
{
    struct reader r = reader_of(buf_slice(&g->text));
    struct reply reply = session_answer(s);
    unsigned options = reader_u8(&r);
    struct slice *prefixes;
    uint32_t n = 0;

    if (g->count == 0) {
        reply_error(&reply, "ERR The client ID you want redirect to does not exist");
        return;
    }
    prefixes = mem_alloc(sizeof(prefixes[0]) * (g->text.len + 1));
    while (reader_left(&r) > 0)
        prefixes[n++] = reader_lslice(&r);
    tracking_begin(s, options, g->filter.ids[0], (unsigned)g->count - 1, prefixes, n);
    mem_free(prefixes);
    reply_ok(&reply);
}

static void start_redirect(struct exec *x, const struct track_args *t)
{
    struct gather *g;

    if (x->in_exec && x->w->front->workers_count > 1) {
        reply_error(&x->r, "ERR CLIENT TRACKING with REDIRECT is not allowed inside a transaction");
        return;
    }
    g = gather_new();
    g->visit = x->s->sentinel_port ? find_sentinel_target : find_target;
    g->finish = begin_redirected;
    g->filter.ids = mem_alloc(sizeof(g->filter.ids[0]));
    g->filter.ids[g->filter.ids_count++] = (uint64_t)t->redirect;
    buf_put_u8(&g->text, (uint8_t)t->options);
    for (uint32_t i = 0; i < t->prefixes_count; i++)
        buf_put_lslice(&g->text, t->prefixes[i]);
    gather_start(x, g);
}

void cmd_client_tracking(struct exec *x)
{
    struct track_args t = {.prefixes = mem_alloc(sizeof(t.prefixes[0]) * x->argc)};

    if (!parse(x, &t))
        goto out;
    if (exec_arg_is(x, 2, "off")) {
        tracking_end(x->s);
        reply_ok(&x->r);
    } else if (!exec_arg_is(x, 2, "on")) {
        exec_syntax_error(x);
    } else if (!refuse_options(x, &t)) {
        if (t.redirect != 0) {
            start_redirect(x, &t);
        } else {
            tracking_begin(x->s, t.options, 0, 0, t.prefixes, t.prefixes_count);
            reply_ok(&x->r);
        }
    }
out:
    mem_free(t.prefixes);
}

/* ---- CACHING, GETREDIR, TRACKINGINFO ---- */

void cmd_client_caching(struct exec *x)
{
    struct track *tr = x->s->track;
    bool yes = exec_arg_is(x, 2, "yes");

    if (tr == NULL) {
        reply_error(&x->r, "ERR CLIENT CACHING can be called only when the client is in tracking mode with "
                           "OPTIN or OPTOUT mode enabled");
    } else if (!yes && !exec_arg_is(x, 2, "no")) {
        exec_syntax_error(x);
    } else if (yes && !(tr->options & TRACK_OPTIN)) {
        reply_error(&x->r, "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.");
    } else if (!yes && !(tr->options & TRACK_OPTOUT)) {
        reply_error(&x->r, "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.");
    } else {
        tr->caching = true;
        reply_ok(&x->r);
    }
}

static void reply_redirect(struct exec *x)
{
    reply_int(&x->r, x->s->track == NULL ? -1 : (int64_t)x->s->track->redirect);
}

void cmd_client_getredir(struct exec *x)
{
    reply_redirect(x);
}

void cmd_client_trackinginfo(struct exec *x)
{
    const struct track *tr = x->s->track;
    unsigned options = tr == NULL ? 0 : tr->options;
    const struct {
        bool is;
        const char *word;
    } flags[] = {
        {tr == NULL, "off"},
        {tr != NULL, "on"},
        {options & TRACK_BCAST, "bcast"},
        {options & TRACK_OPTIN, "optin"},
        {(options & TRACK_OPTIN) && tr->caching, "caching-yes"},
        {options & TRACK_OPTOUT, "optout"},
        {(options & TRACK_OPTOUT) && tr->caching, "caching-no"},
        {options & TRACK_NOLOOP, "noloop"},
        {tr != NULL && tr->broken, "broken_redirect"},
    };
    size_t at, n = 0;

    reply_map(&x->r, 3);
    reply_bulk_str(&x->r, "flags");
    at = reply_deferred_begin(&x->r);
    for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
        if (flags[i].is) {
            reply_bulk_str(&x->r, flags[i].word);
            n++;
        }
    }
    reply_deferred_set(&x->r, at, n);
    reply_bulk_str(&x->r, "redirect");
    reply_redirect(x);
    reply_bulk_str(&x->r, "prefixes");
    reply_array(&x->r, tr == NULL ? 0 : tr->prefixes_count);
    for (uint32_t i = 0; tr != NULL && i < tr->prefixes_count; i++)
        reply_bulk(&x->r, tr->prefixes[i]);
}

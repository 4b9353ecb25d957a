/* CONFIG GET, SET, REWRITE: https://redis.io/commands/config-get. config_parameters.def has the names; RESETSTAT is in
 * info.c. */
#include <stdio.h>

#include "base/err.h"
#include "base/mem.h"
#include "config/config.h"
#include "cluster/topology/acl/audit.h"
#include "partition/standby.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/admin/config_commit.h"
#include "protocols/resp/admin/config_parameters.h"
#include "protocols/resp/admin/maxmemory.h"
#include "protocols/resp/primary/shared_parameters.h"

/* ---- GET ---- */

/* Writes the name of a parameter that was asked for: as it was written, unless by a pattern. */
static bool reply_wanted(struct exec *x, const char *name, bool hidden)
{
    for (uint32_t i = 2; i < x->argc; i++) {
        if (hidden ? slice_ieq(x->argv[i], name) : slice_glob(x->argv[i], slice_str(name), true)) {
            reply_bulk(&x->r, slice_ieq(x->argv[i], name) ? x->argv[i] : slice_str(name));
            return true;
        }
    }
    return false;
}

/* Rules out most names by their first letter. */
static bool may_be_wanted(const struct exec *x, const char *name)
{
    for (uint32_t i = 2; i < x->argc; i++) {
        int first = x->argv[i].len == 0 ? 0 : x->argv[i].data[0] | 0x20;

        if (first < 'a' || first > 'z' || first == name[0])
            return true;
    }
    return false;
}

static size_t reply_parameter(struct exec *x, const char *name, const struct parameter *p)
{
    char text[PARAMETER_TEXT_MAX];

    if (name == NULL || !may_be_wanted(x, name) || !reply_wanted(x, name, p->hidden))
        return 0;
    parameter_text(x, p, text, sizeof(text));
    reply_bulk_str(&x->r, text);
    return 1;
}

void cmd_config_get(struct exec *x)
{
    size_t at = reply_deferred_begin(&x->r), n = 0;
    char name[128];
    const struct parameter *p;

    if (x->argc == 3 && (p = parameter_find(x->argv[2])) != NULL) {
        reply_deferred_map(&x->r, at, reply_parameter(x, p->name, p) + reply_parameter(x, p->old, p));
        return;
    }
    for (size_t i = 0; (p = parameter_at(i)) != NULL; i++) {
        n += reply_parameter(x, p->name, p);
        n += reply_parameter(x, p->old, p);
    }
    for (unsigned i = 0; x->w->front->o.config != NULL && i < config_option_count(); i++) {
        struct config_option o;
        struct buf value = {0};

        config_option_at(i, &o);
        if (!may_be_wanted(x, o.section))
            continue;
        snprintf(name, sizeof(name), "%s.%s", o.section, o.name);
        if (!reply_wanted(x, name, false))
            continue;
        (void)config_get(x->w->front->o.config, name, &value);
        reply_bulk(&x->r, buf_slice(&value));
        buf_fini(&value);
        n++;
    }
    reply_deferred_map(&x->r, at, n);
}

/* ---- SET ---- */

static void cannot_set(struct exec *x, struct slice name, struct slice why)
{
    reply_errorf(&x->r, "ERR CONFIG SET failed (possibly related to argument '%.*s') - %.*s",
                 (int)MIN_OF(name.len, (size_t)128), (const char *)name.data,
                 (int)MIN_OF(why.len, (size_t)200), (const char *)why.data);
}

/* The local value of a cluster-wide option may be uncommitted, so an equal one is proposed again. A standby
 * would refuse that. */
static bool is_unchanged(const struct resp_front *f, const char *name, struct slice value, struct slice now)
{
    return slice_eq(value, now) && (!config_is_shared(f->o.config, name) || partitions_are_standby(f->o.partitions));
}

/* An option of ours by its own name. */
static bool set_own(struct exec *x, struct slice name, struct slice value, bool apply)
{
    struct buf errors = {0}, now = {0};
    char *key = mem_strdup_slice(name), *word = mem_strdup_slice(value);
    int err = ERR_NOT_FOUND;

    if (x->w->front->o.config != NULL && config_get(x->w->front->o.config, key, &now) == 0)
        err = apply && !is_unchanged(x->w->front, key, value, buf_slice(&now))
                  ? config_set_awaited(x->w->front->o.config, key, word, x->config_waiter, &errors)
                  : 0;
    if (err == ERR_NOT_FOUND)
        reply_errorf(&x->r, "ERR Unknown option or number of arguments for CONFIG SET - '%.*s'",
                     (int)MIN_OF(name.len, (size_t)128), (const char *)name.data);
    else if (err != 0)
        cannot_set(x, name, buf_slice(&errors));
    buf_fini(&errors);
    buf_fini(&now);
    mem_free(key);
    mem_free(word);
    return err == 0;
}

/* One pair: checked, and with `apply` done. False: the error was written. */
static bool set_one(struct exec *x, struct slice name, struct slice value, bool apply)
{
    const struct parameter *p = parameter_find(name);
    const char *wrong;

    if (name.len > 9 && slice_ieq(slice_of(name.data, 9), "security.") && !acl_administers(x->s)) {
        cannot_set(x, name, SLICE_LIT("log in as a user with the tag administrator"));
        return false;
    }
    if (p == NULL && slice_glob(SLICE_LIT("*.*"), name, false) && !acl_may_set_option(x->s, name)) {
        cannot_set(x, name, SLICE_LIT("this option is not a Redis option: it needs the tag administrator, or a rule for verb:config.set"));
        return false;
    }
    if (p == NULL)
        return set_own(x, name, value, apply);
    wrong = parameter_set(x, p, value, apply);
    if (wrong != NULL)
        cannot_set(x, name, slice_str(wrong));
    return wrong == NULL;
}

static void tell_audit(struct exec *x, struct slice name, struct slice value)
{
    struct buf text = {0};

    buf_put_str(&text, "option:");
    buf_put_slice(&text, name);
    if (!audit_is_secret_option(name)) {
        buf_put_u8(&text, '=');
        buf_put_slice(&text, value);
    }
    audit_change(x->s->c, slice_str(acl_name(x->s)), "config-set", buf_slice(&text));
    buf_fini(&text);
}

static bool named_twice(struct exec *x)
{
    for (uint32_t i = 4; i < x->argc; i += 2) {
        for (uint32_t k = 2; k < i; k += 2) {
            const struct parameter *p = parameter_find(x->argv[i]);

            if (p != NULL && p == parameter_find(x->argv[k])) {
                cannot_set(x, x->argv[i], SLICE_LIT("duplicate parameter"));
                return true;
            }
        }
    }
    return false;
}

/* Adds the value that a parameter or an option has now to `values`, as an lslice. */
static void note_value(struct exec *x, struct slice name, struct buf *values)
{
    const struct parameter *p = parameter_find(name);
    char text[PARAMETER_TEXT_MAX], *key = mem_strdup_slice(name);
    struct buf now = {0};

    if (p != NULL)
        parameter_text(x, p, text, sizeof(text));
    else
        (void)config_get(x->w->front->o.config, key, &now);
    buf_put_lslice(values, p != NULL ? slice_str(text) : buf_slice(&now));
    buf_fini(&now);
    mem_free(key);
}

/* All pairs, or none: one that is refused only now takes back those in front of it. False: the error was written. */
static bool apply_all(struct exec *x)
{
    struct buf before = {0}, unused = {0};
    struct exec quiet = {.s = x->s, .w = x->w, .r = {.out = &unused, .proto = 2}};
    struct reader r;
    uint32_t at = 2;
    bool several = x->argc > 4;

    for (uint32_t i = 2; i < x->argc; i += 2)
        note_value(x, x->argv[i], &before);
    if (several)
        maxmemory_begin_change(x->w->front);
    while (at < x->argc && set_one(x, x->argv[at], x->argv[at + 1], true))
        at += 2;
    r = reader_of(buf_slice(&before));
    for (uint32_t i = 2; at < x->argc && i < at; i += 2)
        (void)set_one(&quiet, x->argv[i], reader_lslice(&r), true);
    if (several)
        maxmemory_end_change(x->w->front);
    buf_fini(&before);
    buf_fini(&unused);
    return at == x->argc;
}

void cmd_config_set(struct exec *x)
{
    uint32_t new_password = 0;
    bool blocked;

    if (x->argc % 2 != 0) {
        reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", x->cmd->fullname);
        return;
    }
    if (x->argc > 256) {
        exec_syntax_error(x);
        return;
    }
    /* All are checked before the first is changed. */
    if (named_twice(x))
        return;
    for (uint32_t i = 2; i < x->argc; i += 2)
        if (!set_one(x, x->argv[i], x->argv[i + 1], false))
            return;
    for (uint32_t i = 2; i < x->argc; i += 2)
        if (exec_arg_is(x, i, "requirepass") && !parameters_is_password(x, x->argv[i + 1]))
            new_password = i + 1;
    if (new_password != 0 && !acl_may_set_default_password(x))
        return;
    config_commit_begin(x);
    if (!apply_all(x)) {
        (void)config_commit_end(x, false);
        return;
    }
    for (uint32_t i = 2; i < x->argc && audit_is_on(); i += 2)
        tell_audit(x, x->argv[i], x->argv[i + 1]);
    /* Shared parameters and the password are proposed after the options, so their reply waits for those too. */
    blocked = shared_parameters_store(x, new_password == 0 && !x->in_exec);
    if (config_commit_end(x, !blocked && new_password == 0) || blocked)
        return;
    if (new_password != 0)
        acl_set_default_password(x, x->argv[new_password]);
    else
        reply_ok(&x->r);
}

/* ---- REWRITE ---- */

struct rewrite {
    struct bg_job job;
    struct resp_worker *w;
    uint64_t conn_id;
    struct buf pairs, errors; /* owned */
    int err;
};

static void rewrite_run(struct bg_job *job)
{
    struct rewrite *r = CONTAINER_OF(job, struct rewrite, job);
    const struct resp_options *o = &r->w->front->o;

    r->err = config_rewrite(o->config, o->config_file, "resp.parameters", (const char *)r->pairs.data, &r->errors);
}

static void rewrite_done(struct bg_job *job)
{
    struct rewrite *r = CONTAINER_OF(job, struct rewrite, job);
    struct session *s = session_find(r->w, r->conn_id);

    if (s != NULL) {
        struct reply reply = session_answer(s);

        buf_put_u8(&r->errors, 0);
        if (r->err == 0)
            reply_ok(&reply);
        else
            reply_errorf(&reply, "ERR Rewriting config file: %.*s", (int)strcspn((const char *)r->errors.data, "\n"),
                         (const char *)r->errors.data);
        session_unblock(s);
    }
    buf_fini(&r->pairs);
    buf_fini(&r->errors);
    mem_free(r);
}

void cmd_config_rewrite(struct exec *x)
{
    struct buf pairs = {0};
    struct rewrite *r;

    if (x->w->front->o.config_file == NULL) {
        reply_error(&x->r, "ERR The server is running without a config file");
        return;
    }
    if (!parameters_put_changed(x, &pairs)) {
        buf_fini(&pairs);
        return;
    }
    r = mem_zalloc(sizeof(*r));
    r->job = (struct bg_job){.run = rewrite_run, .done = rewrite_done, .reply_to = x->w->worker};
    r->w = x->w;
    r->conn_id = x->s->c->id;
    r->pairs = pairs;
    session_block(x->s);
    x->outcome = EXEC_BLOCKED;
    bg_submit(x->w->front->o.workers, BG_DISK, &r->job);
}

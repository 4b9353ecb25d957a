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
#include "protocols/resp/primary/shared_parameters.h"
#include "protocols/resp/transaction.h"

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

/* An option by its own name. Naming the current value is no error where the option cannot change. */
static bool collect_option(struct exec *x, struct slice name, struct slice value, struct config_values *values)
{
    const struct resp_front *f = x->w->front;
    struct buf errors = {0}, now = {0};
    char *key = mem_strdup_slice(name), *word = mem_strdup_slice(value);
    int err = f->o.config == NULL ? ERR_NOT_FOUND : config_get(f->o.config, key, &now);
    bool unchanged = slice_eq(value, buf_slice(&now));

    if (err == 0 && !(unchanged && config_is_shared(f->o.config, key) && partitions_are_standby(f->o.partitions)))
        err = config_change_set(&values->options, key, word, &errors);
    if (err == ERR_READ_ONLY && unchanged)
        err = 0;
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

static bool collect_parameter(struct exec *x, struct slice name, struct slice value, struct config_values *values)
{
    const struct parameter *p = parameter_find(name);
    bool is_shared = shared_parameters_cover(x->w->front, p);
    struct buf *list = is_shared ? &values->shared : &values->parameters;
    const char *wrong;

    x->config_change = is_shared ? NULL : &values->options; /* every node adopts a shared one from the topology */
    wrong = parameter_set(x, p, value, false);
    x->config_change = NULL;
    if (wrong != NULL) {
        cannot_set(x, name, slice_str(wrong));
        return false;
    }
    if (p->kept && !is_shared) /* its option is all there is to set */
        return true;
    buf_put_lslice(list, slice_str(p->name));
    buf_put_lslice(list, value);
    return true;
}

/* Validates one pair and adds it to `values`. False: the error was written. */
static bool collect_pair(struct exec *x, struct slice name, struct slice value, struct config_values *values)
{
    const struct parameter *p = parameter_find(name);

    if (name.len > 9 && slice_ieq(slice_of(name.data, 9), "security.") && !acl_administers(x->s)) {
        cannot_set(x, name, SLICE_LIT("log in as a user with the tag administrator"));
        return false;
    }
    if (p == NULL && slice_glob(SLICE_LIT("*.*"), name, false) && !acl_may_set_option(x->s, name)) {
        cannot_set(x, name, SLICE_LIT("this option is not a Redis option: it needs the tag administrator, or a rule for verb:config.set"));
        return false;
    }
    return (p == NULL ? collect_option : collect_parameter)(x, name, value, values);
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

/* Validates the whole command. `ret_password` is its new requirepass, if any. False: the error was written. */
static bool collect_command(struct exec *x, struct config_values *values, struct slice *ret_password)
{
    *ret_password = SLICE_NONE;
    if (x->argc % 2 != 0) {
        reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", x->cmd->fullname);
        return false;
    }
    if (x->argc > 256) {
        exec_syntax_error(x);
        return false;
    }
    if (named_twice(x))
        return false;
    for (uint32_t i = 2; i < x->argc; i += 2) {
        if (!collect_pair(x, x->argv[i], x->argv[i + 1], values))
            return false;
        if (exec_arg_is(x, i, "requirepass") && !parameters_is_password(x, x->argv[i + 1]))
            *ret_password = x->argv[i + 1].len == 0 ? SLICE_LIT("") : x->argv[i + 1];
    }
    return ret_password->data == NULL || acl_may_set_default_password(x);
}

/* Adds the later CONFIG SETs of the running EXEC, except those that will be refused. */
static void collect_transaction(struct exec *x, struct config_values *all)
{
    struct buf unsent = {0};
    struct exec later = {.s = x->s, .w = x->w, .r = {.out = &unsent, .proto = 2}};
    struct slice password;

    for (uint32_t ahead = 1; transaction_peek(&later, ahead); ahead++) {
        struct config_values values = {.options = config_change_of(all->options.cfg)};

        if (later.cmd->id == COMMAND_CONFIG_SET && !(x->s->restricted && acl_refuse_queued(&later)) &&
            collect_command(&later, &values, &password))
            config_values_add(all, &values);
        config_values_fini(&values);
        buf_clear(&unsent);
    }
    buf_fini(&unsent);
}

/* Within EXEC, replaces the values with those that this command is to apply. False: the error was written. */
static bool join_transaction(struct exec *x, struct config_values *values)
{
    enum transaction_config *state = x->cmd->id == COMMAND_CONFIG_SET ? transaction_config(x->s) : NULL;
    struct config_values all = {.options = config_change_of(values->options.cfg)};

    if (state == NULL || *state == TX_CONFIG_ONE_BY_ONE)
        return true;
    if (*state == TX_CONFIG_FAILED) {
        reply_error(&x->r, "ERR CONFIG SET failed together with an earlier one of this transaction");
        return false;
    }
    if (*state == TX_CONFIG_UNDECIDED) {
        config_values_add(&all, values);
        collect_transaction(x, &all);
        *state = config_values_need_cluster(&all) ? TX_CONFIG_FAILED : TX_CONFIG_ONE_BY_ONE; /* until it commits */
    }
    config_values_fini(*state == TX_CONFIG_ONE_BY_ONE ? &all : values);
    if (*state != TX_CONFIG_ONE_BY_ONE)
        *values = all;
    return true;
}

static bool options_fit_together(struct exec *x, const struct config_values *values)
{
    struct buf errors = {0};
    bool fit = values->options.entries == NULL || config_change_check(&values->options, &errors) == 0;

    if (!fit)
        cannot_set(x, x->argv[2], buf_slice(&errors));
    buf_fini(&errors);
    return fit;
}

void cmd_config_set(struct exec *x)
{
    struct config_values values = {.options = config_change_of(x->w->front->o.config)};
    struct slice password;

    if (!collect_command(x, &values, &password) || !join_transaction(x, &values) || !options_fit_together(x, &values)) {
        config_values_fini(&values);
        return;
    }
    for (uint32_t i = 2; i < x->argc && audit_is_on(); i += 2)
        tell_audit(x, x->argv[i], x->argv[i + 1]);
    config_commit(x, &values, password);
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

/* Loading, checking and printing. See config.h. */
#include "config/config.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/address.h"
#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/user_text.h"
#include "base/mutex.h"
#include "config/internal.h"
#include "config/kafka_listeners.h"
#include "config/listener_policies.h"

struct mutex config_values_lock = {.m = PTHREAD_MUTEX_INITIALIZER};

void config_error(struct buf *errors, unsigned *count, const char *where, const char *fmt, ...)
{
    char text[1024];
    va_list ap;

    if (++*count > CONFIG_ERRORS_MAX) {
        if (*count == CONFIG_ERRORS_MAX + 1)
            buf_put_str(errors, "more errors follow\n");
        return;
    }
    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    buf_printf(errors, "%s%s%s\n", where, where[0] == '\0' ? "" : ": ", text);
}

void config_set_source(struct config *cfg, unsigned index, enum source_kind kind, const char *file,
                       unsigned line)
{
    struct config_source *s = &cfg->sources[index];

    mem_free(s->file);
    mem_free(s->note);
    *s = (struct config_source){.kind = kind, .line = line, .file = file == NULL ? NULL : mem_strdup(file), .stored = s->stored};
}

void config_set_note(struct config *cfg, unsigned index, struct slice note)
{
    cfg->sources[index].note = note.len == 0 ? NULL : mem_strdup_slice(note);
}

struct config *config_new(void)
{
    struct config *cfg = mem_zalloc(sizeof(*cfg));

    cfg->sources = mem_calloc(option_count, sizeof(cfg->sources[0]));
    for (unsigned i = 0; i < option_count; i++) {
        struct buf why = {0};
        union value v;

        CHECK(value_parse(&options[i], options[i].def, &v, &why) == 0);
        value_store(&options[i], cfg, v);
        buf_fini(&why);
    }
    return cfg;
}

void config_free(struct config *cfg)
{
    if (cfg == NULL)
        return;
    for (unsigned i = 0; i < option_count; i++) {
        union value v = value_load(&options[i], cfg);

        value_fini(&options[i], &v);
        mem_free(cfg->sources[i].file);
        mem_free(cfg->sources[i].note);
    }
    mem_free(cfg->sources);
    mem_free(cfg);
}

/* ---- the command line ---- */

static void read_argument(struct config *cfg, const char *arg, struct buf *errors, unsigned *count)
{
    const char *equals = strchr(arg, '='), *near;
    struct buf why = {0};
    union value v;
    char *full;
    int index;

    if (arg[0] != '-' && equals == NULL) {
        config_error(errors, count, "command line", "%.80s is not an option; a configuration file is named with --config", arg);
        return;
    }
    if (strncmp(arg, "--", 2) != 0 || equals == NULL) {
        config_error(errors, count, "command line", "%.80s is not of the form --section.name=value", arg);
        return;
    }
    full = mem_strdup_slice(slice_of(arg + 2, (size_t)(equals - arg - 2)));
    index = option_find(full);
    if (index < 0) {
        near = option_nearest(full);
        if (near != NULL)
            config_error(errors, count, "command line", "unknown option --%.80s; did you mean --%s?", full,
                         near);
        else
            config_error(errors, count, "command line",
                         "unknown option --%.80s; gomsgd --print-config lists all", full);
    } else if (value_parse(&options[index], equals + 1, &v, &why) < 0) {
        buf_put_u8(&why, 0);
        config_error(errors, count, "command line", "%s %s", full, (char *)why.data);
    } else {
        value_store(&options[index], cfg, v);
        config_set_source(cfg, (unsigned)index, SOURCE_COMMAND_LINE, NULL, 0);
        config_set_note(cfg, (unsigned)index, buf_slice(&why));
    }
    buf_fini(&why);
    mem_free(full);
}

char *config_secret_in_argument(char *argument)
{
    char *equals = strchr(argument, '='), *full;
    int index;

    if (strncmp(argument, "--", 2) != 0 || equals == NULL)
        return NULL;
    full = mem_strdup_slice(slice_of(argument + 2, (size_t)(equals - argument - 2)));
    index = option_find(full);
    mem_free(full);
    return index >= 0 && options[index].type == OPT_SECRET ? equals + 1 : NULL;
}

static int config_check(const struct config *cfg, struct buf *errors);

static int load(const char *name, const char *text, size_t len, int argc, char **argv, bool on_host, struct config **ret,
                struct buf *errors)
{
    struct config *cfg = config_new();
    unsigned count = 0;

    if (text != NULL)
        yaml_read(cfg, name, text, len, errors, &count);
    if (on_host)
        environment_read(cfg, errors, &count);
    for (int i = 0; i < argc; i++)
        read_argument(cfg, argv[i], errors, &count);
    config_derive_timers(cfg);
    if (count == 0 && on_host)
        config_reach(cfg);
    for (unsigned i = 0; i < option_count; i++)
        cfg->sources[i].loaded_default = config_is_default(cfg, i);
    if (count == 0 && config_check(cfg, errors) == 0) {
        *ret = cfg;
        return 0;
    }
    config_free(cfg);
    return ERR_INVALID;
}

int config_load_text(const char *name, const char *text, size_t len, int argc, char **argv,
                     struct config **ret, struct buf *errors)
{
    return load(name, text, len, argc, argv, false, ret, errors);
}

int config_load(const char *file, int argc, char **argv, struct config **ret, struct buf *errors)
{
    char *text = NULL;
    int err;

    if (file == NULL)
        return load(NULL, NULL, 0, argc, argv, true, ret, errors);
    err = user_text_read(file, CONFIG_FILE_MAX, 0, &text, errors);
    if (err < 0)
        buf_put_u8(errors, '\n');
    else
        err = load(file, text, strlen(text), argc, argv, true, ret, errors);
    mem_free(text);
    return err;
}

/* ---- checks over several options ---- */

/* A file that shows the defaults, as conf/gomsg.yaml does, sets nothing. */
bool config_is_default(const struct config *cfg, unsigned index)
{
    const struct option *o = &options[index];
    union value is = value_load(o, cfg), def;
    struct buf why = {0};
    bool same;

    CHECK(value_parse(o, o->def, &def, &why) == 0);
    same = value_equal(o, &is, &def);
    value_fini(o, &def);
    buf_fini(&why);
    return same;
}

/* "conf/gomsg.yaml:12", "command line" or "" for a default. */
static void where_of(const struct config *cfg, const char *full, char *text, size_t size)
{
    int index = option_find(full);
    const struct config_source *s;

    CHECK(index >= 0);
    s = &cfg->sources[index];
    if (s->kind == SOURCE_SEEDS)
        s = &cfg->sources[option_find("cluster.seeds")];
    if (s->kind == SOURCE_FILE)
        snprintf(text, size, "%s:%u", s->file, s->line);
    else if (s->kind == SOURCE_ENVIRONMENT)
        snprintf(text, size, "%s", s->file);
    else
        snprintf(text, size, "%s", s->kind == SOURCE_COMMAND_LINE ? "command line" : "");
}

struct check {
    const struct config *cfg;
    struct buf *errors;
    unsigned count;
};

/* A process that knows the secret is trusted as a node. Without one, any account on the machine could be. */
static void check_bus(struct check *c)
{
    const struct config_list *list = &c->cfg->cluster_listen;
    char where[4200];

    if (c->cfg->cluster_secret[0] != '\0' || c->cfg->security_allow_unauthenticated != 0)
        return;
    where_of(c->cfg, "cluster.listen", where, sizeof(where));
    for (unsigned i = 0; i < list->count; i++) {
        struct address a;

        CHECK(address_parse(list->items[i], &a) == 0);
        if (!address_is_loopback(&a))
            config_error(c->errors, &c->count, where,
                         "cluster.listen %s can be reached from other machines, and any of them could act as a node: "
                         "give all nodes the same cluster.secret, long and random",
                         list->items[i]);
        else if (c->cfg->cluster_seeds.count != 0)
            config_error(c->errors, &c->count, where,
                         "a cluster needs cluster.secret, also on loopback, where any account of this machine could act as a "
                         "node: give all nodes the same one; openssl rand -hex 32 prints such a secret");
    }
}

/* The key is used without stretching, and a copy of the data allows unlimited guesses. */
static void check_encryption_key(struct check *c, const char *name, const char *key)
{
    char where[4200];

    where_of(c->cfg, name, where, sizeof(where));
    if (key[0] != '\0' && strlen(key) < 32)
        config_error(c->errors, &c->count, where, "%s needs at least 32 random characters; openssl rand -hex 32 prints such a key", name);
}

static void check_twice(struct check *c)
{
    const struct config_list *lists[] = {&c->cfg->resp_listen, &c->cfg->kafka_listen, &c->cfg->amqp_listen,
                                         &c->cfg->http_listen, &c->cfg->cluster_listen, &c->cfg->resp_tls_listen,
                                         &c->cfg->resp_forward_listen, &c->cfg->resp_forward_tls_listen,
                                         &c->cfg->kafka_tls_listen, &c->cfg->amqp_tls_listen, &c->cfg->http_tls_listen,
                                         &c->cfg->http_metrics_listen};
    static const char *const names[] = {"resp.listen", "kafka.listen", "amqp.listen", "http.listen",
                                        "cluster.listen", "resp.tls_listen", "resp.forward_listen", "resp.forward_tls_listen",
                                        "kafka.tls_listen", "amqp.tls_listen",
                                        "http.tls_listen", "http.metrics_listen"};
    char where[4200];

    for (unsigned a = 0; a < ARRAY_LEN(lists); a++) {
        for (unsigned i = 0; i < lists[a]->count; i++) {
            const char *text = lists[a]->items[i];

            if (strlen(text) > 2 && strcmp(text + strlen(text) - 2, ":0") == 0)
                continue;
            for (unsigned b = 0; b <= a; b++) {
                for (unsigned k = 0; k < (b == a ? i : lists[b]->count); k++) {
                    if (strcmp(lists[b]->items[k], text) != 0)
                        continue;
                    where_of(c->cfg, names[a], where, sizeof(where));
                    config_error(c->errors, &c->count, where, "%s and %s both use %s", names[b], names[a],
                                 text);
                }
            }
        }
    }
}

static void check_order(struct check *c, const char *low, int64_t low_ms, const char *high, int64_t high_ms)
{
    char where[4200];

    if (low_ms < high_ms)
        return;
    where_of(c->cfg, low, where, sizeof(where));
    if (where[0] == '\0')
        where_of(c->cfg, high, where, sizeof(where));
    config_error(c->errors, &c->count, where, "%s must be shorter than %s", low, high);
}

/* A smaller size is probably a number without its unit, and would cause a snapshot every second. */
static void check_snapshot_size(struct check *c, const char *option, int64_t bytes)
{
    char where[4200];

    if (bytes == 0 || bytes >= 1 << 20)
        return;
    where_of(c->cfg, option, where, sizeof(where));
    config_error(c->errors, &c->count, where, "%s must be 0 or at least 1MiB", option);
}

static void check_seeds(struct check *c)
{
    const struct config_list *seeds = &c->cfg->cluster_seeds;
    char where[4200];

    where_of(c->cfg, "cluster.seeds", where, sizeof(where));
    for (unsigned i = 0; i < seeds->count; i++) {
        struct address a;

        if (address_parse(seeds->items[i], &a) < 0 || a.is_unix || a.port == 0 || a.host[0] == '\0')
            config_error(c->errors, &c->count, where, "cluster.seeds takes HOST:PORT, where the others listen (cluster.listen), not \"%s\"", seeds->items[i]);
        for (unsigned k = 0; k < i; k++) {
            if (strcmp(seeds->items[i], seeds->items[k]) == 0)
                config_error(c->errors, &c->count, where, "cluster.seeds names %s twice", seeds->items[i]);
        }
    }
    if (seeds->count > 0 && c->cfg->cluster_listen.count == 0)
        config_error(c->errors, &c->count, where, "cluster.seeds is set, so cluster.listen must not be empty");
}

static void check_listeners(struct check *c)
{
    char where[4200];

    where_of(c->cfg, "kafka.listeners", where, sizeof(where));
    for (unsigned i = 0; i < c->cfg->kafka_listeners.count; i++) {
        struct config_listener l;
        const char *why = config_listener_at(c->cfg, i, &l);

        if (why != NULL)
            config_error(c->errors, &c->count, where, "kafka.listeners cannot take \"%s\": %s", c->cfg->kafka_listeners.items[i], why);
    }
}

static void check_listener_policies(struct check *c)
{
    char where[4200];

    where_of(c->cfg, "security.listeners", where, sizeof(where));
    for (unsigned i = 0; i < c->cfg->security_listeners.count; i++) {
        const char *why = config_policy_error(c->cfg, i);

        if (why != NULL)
            config_error(c->errors, &c->count, where, "security.listeners cannot take \"%s\": %s",
                         c->cfg->security_listeners.items[i], why);
    }
}

static void check_needs(struct check *c, const char *full, const char *needed)
{
    char where[4200];

    if (config_is_default(c->cfg, (unsigned)option_find(full)) || !config_is_default(c->cfg, (unsigned)option_find(needed)))
        return;
    where_of(c->cfg, full, where, sizeof(where));
    config_error(c->errors, &c->count, where, "%s needs %s; gomsgctl tls init makes certificates", full, needed);
}

static void check_tls(struct check *c)
{
    static const char *const names[] = {"resp.tls_listen", "kafka.tls_listen", "amqp.tls_listen", "http.tls_listen"};

    for (unsigned i = 0; i < ARRAY_LEN(names); i++)
        check_needs(c, names[i], "tls.certificate");
    check_needs(c, "resp.forward_tls_listen", "tls.certificate");
    check_needs(c, "cluster.tls", "tls.certificate");
    check_needs(c, "resp.sentinel_tls_listen", "tls.certificate");
    check_needs(c, "cluster.tls", "tls.ca");
    check_needs(c, "tls.client_certificates", "tls.ca");
    check_needs(c, "tls.crl", "tls.ca");
}

int config_check_limits(const struct config *cfg, struct buf *errors)
{
    struct check c = {.cfg = cfg, .errors = errors};
    char where[4200];

    check_order(&c, "cluster.health_check_interval", cfg->cluster_health_check_interval_ms, "cluster.lease",
                cfg->cluster_lease_ms);
    check_order(&c, "cluster.lease", cfg->cluster_lease_ms, "cluster.failure_timeout",
                cfg->cluster_failure_timeout_ms);
    check_order(&c, "cluster.raft_heartbeat", cfg->cluster_raft_heartbeat_ms, "cluster.raft_election_timeout",
                cfg->cluster_raft_election_timeout_ms);
    if (cfg->cluster_min_insync > cfg->cluster_replication_factor) {
        where_of(cfg, "cluster.min_insync", where, sizeof(where));
        if (where[0] == '\0')
            where_of(cfg, "cluster.replication_factor", where, sizeof(where));
        config_error(errors, &c.count, where,
                     "cluster.min_insync must not be above cluster.replication_factor (%lld)",
                     (long long)cfg->cluster_replication_factor);
    }
    check_snapshot_size(&c, "kv.snapshot_log_bytes", cfg->kv_snapshot_log_bytes);
    check_snapshot_size(&c, "kv.snapshot_keep_bytes", cfg->kv_snapshot_keep_bytes);
    return c.count == 0 ? 0 : ERR_INVALID;
}

/* The checks that involve several options. */
static int config_check(const struct config *cfg, struct buf *errors)
{
    struct check c = {.cfg = cfg, .errors = errors};

    check_bus(&c);
    check_twice(&c);
    check_tls(&c);
    c.count += config_check_limits(cfg, errors) < 0;
    check_encryption_key(&c, "security.encryption_key", cfg->security_encryption_key);
    check_encryption_key(&c, "security.former_encryption_key", cfg->security_former_encryption_key);
    check_seeds(&c);
    check_listeners(&c);
    check_listener_policies(&c);
    return c.count == 0 ? 0 : ERR_INVALID;
}

static void note_readable_secrets(const struct config *cfg, struct buf *out)
{
    for (unsigned i = 0; i < option_count; i++) {
        const struct config_source *s = &cfg->sources[i];
        struct stat st;

        if (options[i].type == OPT_SECRET && value_load(&options[i], cfg).s[0] != '\0' && s->kind == SOURCE_FILE && stat(s->file, &st) == 0 &&
            (st.st_mode & S_IROTH) != 0)
            buf_printf(out, "%s:%u: every account of this machine can read %s%s; chmod o-r %s, and let the server's group read it\n", s->file, s->line,
                       options[i].full, strcmp(options[i].section, "cluster") == 0 ? ", and with it act as a node" : "", s->file);
    }
}

void config_note_values(const struct config *cfg, struct buf *out)
{
    char where[4200];

    for (unsigned i = 0; i < option_count; i++) {
        union value v = value_load(&options[i], cfg);
        const char *note = value_looks_unexpanded(&options[i], &v) ? "looks like an unexpanded variable, ${VAR} or $(VAR), and is used as written" : cfg->sources[i].note;

        if (note == NULL)
            continue;
        where_of(cfg, options[i].full, where, sizeof(where));
        buf_printf(out, "%s: %s %s\n", where, options[i].full, note);
    }
}

void config_notes(const struct config *cfg, struct buf *out)
{
    char where[4200];

    note_readable_secrets(cfg, out);
    config_note_values(cfg, out);
    environment_notes(out);
    for (unsigned i = 0; i < option_count; i++) {
        if (!options[i].cluster_only || cfg->sources[i].kind == SOURCE_DEFAULT || cfg->sources[i].kind == SOURCE_DERIVED || cfg->sources[i].kind == SOURCE_UPGRADE ||
            cfg->cluster_seeds.count > 0)
            continue;
        if (config_is_default(cfg, i))
            continue;
        where_of(cfg, options[i].full, where, sizeof(where));
        buf_printf(out, "%s: %s has no effect on a standalone node\n", where, options[i].full);
    }
}

/* ---- printing ---- */

/* Plain where YAML reads it as the same text, else in single quotes. */
static void print_scalar(const char *text, struct buf *out)
{
    size_t n = strlen(text);
    bool plain = n > 0 && strcmp(text, "~") != 0 && strcmp(text, "null") != 0;

    for (size_t i = 0; i < n && plain; i++) {
        char ch = text[i];

        plain = (ch >= 'a' && ch <= 'z') || (ch >= 'A' && ch <= 'Z') || (ch >= '0' && ch <= '9') ||
                ch == '_' || ch == '/' || (ch == '.') || (ch == '-' && (i > 0 || n > 1)) ||
                (ch == ':' && i > 0 && i + 1 < n && text[i + 1] != ' ');
    }
    if (plain) {
        buf_put_str(out, text);
        return;
    }
    buf_put_u8(out, '\'');
    for (size_t i = 0; i < n; i++) {
        if (text[i] == '\'')
            buf_put_u8(out, '\'');
        buf_put_u8(out, (uint8_t)text[i]);
    }
    buf_put_u8(out, '\'');
}

void config_print_value(const struct option *o, const union value *v, struct buf *out)
{
    struct buf text = {0};

    if (o->type == OPT_LIST || o->type == OPT_LISTEN) {
        buf_put_str(out, "[");
        for (unsigned i = 0; i < v->list.count; i++) {
            buf_put_str(out, i == 0 ? "" : ", ");
            buf_put_u8(out, '"'); /* flow context: an address may hold brackets */
            for (const char *p = v->list.items[i]; *p != '\0'; p++) {
                if (*p == '"' || *p == '\\')
                    buf_put_u8(out, '\\');
                buf_put_u8(out, (uint8_t)*p);
            }
            buf_put_u8(out, '"');
        }
        buf_put_str(out, "]");
        return;
    }
    value_print(o, v, &text);
    buf_put_u8(&text, 0);
    print_scalar((char *)text.data, out);
    buf_fini(&text);
}

void config_print(const struct config *cfg, bool defaults, struct buf *out)
{
    struct config *fresh = defaults ? config_new() : NULL;
    const char *section = "";

    if (defaults)
        cfg = fresh;
    for (unsigned i = 0; i < option_count; i++) {
        const struct option *o = &options[i];
        union value v = value_load(o, cfg);
        bool hidden = o->type == OPT_SECRET && v.s[0] != '\0';

        if (strcmp(section, o->section) != 0) {
            buf_printf(out, "%s%s:\n", i == 0 ? "" : "\n", o->section);
            section = o->section;
        }
        buf_printf(out, "  # %s%s\n  %s%s: ", o->help,
                   o->shared && o->reloadable ? ". Reloadable, the same on all nodes"
                   : o->shared       ? ". In a cluster, the same on all nodes"
                   : o->reloadable   ? ". Reloadable"
                   : o->cluster_only ? ". In a cluster"
                                     : "",
                   hidden ? "# " : "", o->name);
        config_print_value(o, &v, out);
        buf_put_u8(out, '\n');
    }
    config_free(fresh);
}

/* ---- one option ---- */

int config_get(const struct config *cfg, const char *name, struct buf *out)
{
    int index = option_find(name);
    union value v;

    if (index < 0)
        return ERR_NOT_FOUND;
    v = value_load(&options[index], cfg);
    value_print(&options[index], &v, out);
    return 0;
}

static void print_source(const struct config_source *s, struct buf *out)
{
    static const char *const words[] = {[SOURCE_DEFAULT] = "default", [SOURCE_COMMAND_LINE] = "command line", [SOURCE_SEEDS] = "cluster.seeds", [SOURCE_RUNTIME] = "runtime", [SOURCE_DERIVED] = "derived", [SOURCE_UPGRADE] = "upgrade"};

    if (s->kind == SOURCE_FILE)
        buf_printf(out, "%s:%u", s->file, s->line);
    else if (s->kind == SOURCE_ENVIRONMENT)
        buf_printf(out, "environment %s", s->file);
    else
        buf_put_str(out, words[s->kind]);
}

int config_get_source(const struct config *cfg, const char *name, struct buf *out)
{
    int index = option_find(name);
    const struct config_source *s;

    if (index < 0)
        return ERR_NOT_FOUND;
    mutex_lock(&config_values_lock);
    s = &cfg->sources[index];
    if (s->shared)
        buf_put_str(out, "cluster");
    else
        print_source(s, out);
    mutex_unlock(&config_values_lock);
    return 0;
}

bool config_is_set(const struct config *cfg, const char *name)
{
    int index = option_find(name);
    bool set;

    CHECK(index >= 0);
    mutex_lock(&config_values_lock);
    set = cfg->sources[index].shared ? !config_is_default(cfg, (unsigned)index) : cfg->sources[index].kind != SOURCE_DEFAULT;
    mutex_unlock(&config_values_lock);
    return set;
}

bool config_is_shared(const struct config *cfg, const char *name)
{
    int index = option_find(name);

    return index >= 0 && options[index].shared && cfg->cluster != NULL;
}

bool config_changed_running(const struct config *cfg, unsigned index, union value *ret)
{
    bool changed;

    mutex_lock(&config_values_lock);
    changed = cfg->sources[index].kind == SOURCE_RUNTIME && !cfg->sources[index].shared;
    *ret = value_load(&options[index], cfg);
    mutex_unlock(&config_values_lock);
    return changed;
}

void config_get_own(const struct config *cfg, const char *name, struct buf *out)
{
    int index = option_find(name);
    union value own;

    CHECK(index >= 0);
    mutex_lock(&config_values_lock);
    own = value_load(&options[index], cfg);
    if (cfg->sources[index].shared)
        own.i = cfg->sources[index].own;
    mutex_unlock(&config_values_lock);
    value_print(&options[index], &own, out);
}

bool config_own_differs(const struct config *cfg, const char *name, const char *cluster, struct buf *value, struct buf *where)
{
    int index = option_find(name);
    const struct config_source *s;
    struct buf why = {0};
    union value is, own;
    bool differs;

    CHECK(index >= 0 && value_parse(&options[index], cluster, &is, &why) == 0);
    buf_fini(&why);
    s = &cfg->sources[index];
    mutex_lock(&config_values_lock);
    own = s->shared ? (union value){.i = s->own} : value_load(&options[index], cfg);
    differs = s->kind != SOURCE_DEFAULT && !value_equal(&options[index], &is, &own);
    if (differs) {
        value_print(&options[index], &own, value);
        print_source(s, where);
    }
    mutex_unlock(&config_values_lock);
    return differs;
}

bool config_differs(const struct config *cfg, const char *name, struct buf *value, struct buf *where)
{
    struct buf cluster = {0};
    bool differs;

    CHECK(config_get(cfg, name, &cluster) == 0);
    buf_put_u8(&cluster, 0);
    mutex_lock(&config_values_lock);
    differs = cfg->sources[option_find(name)].shared;
    mutex_unlock(&config_values_lock);
    differs = differs && config_own_differs(cfg, name, (const char *)cluster.data, value, where);
    buf_fini(&cluster);
    return differs;
}

#include "config/change.h"

#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "config/internal.h"

enum entry_kind {
    ENTRY_NONE,
    ENTRY_OWN,      /* for this node */
    ENTRY_PROPOSED, /* for all nodes, once it has committed */
    ENTRY_TAKEN,    /* the cluster's value */
};

/* Options that can change are numbers, so an entry owns nothing. */
struct config_entry {
    enum entry_kind kind;
    union value value;
    const struct config_source *source; /* borrowed; NULL: set while running */
};

/* Held while a change is stored and applied. Taken before any other lock. */
static struct mutex apply_lock = {.m = PTHREAD_MUTEX_INITIALIZER};

/* ---- collecting ---- */

static enum entry_kind kind_at(const struct config_change *c, unsigned index)
{
    return c == NULL || c->entries == NULL ? ENTRY_NONE : c->entries[index].kind;
}

static void put(struct config_change *c, unsigned index, struct config_entry entry)
{
    if (c->entries == NULL)
        c->entries = mem_calloc(option_count, sizeof(*c->entries));
    c->entries[index] = entry;
}

void config_change_fini(struct config_change *c)
{
    mem_free(c->entries);
    c->entries = NULL;
}

static int refuse_unknown(const char *name, struct buf *errors)
{
    const char *near = option_nearest(name);

    buf_printf(errors, "unknown option %.80s", name);
    if (near != NULL)
        buf_printf(errors, "; did you mean %s?", near);
    buf_put_u8(errors, '\n');
    return ERR_NOT_FOUND;
}

int config_change_set(struct config_change *c, const char *name, const char *value, struct buf *errors)
{
    struct config_entry entry = {.kind = config_is_shared(c->cfg, name) ? ENTRY_PROPOSED : ENTRY_OWN};
    int index = option_find(name), err;
    struct buf why = {0};

    if (index < 0)
        return refuse_unknown(name, errors);
    if (!options[index].reloadable && entry.kind == ENTRY_OWN) {
        buf_printf(errors, "%s can be changed by a restart only\n", name);
        return ERR_READ_ONLY;
    }
    err = value_parse(&options[index], value, &entry.value, &why);
    if (err == 0)
        put(c, (unsigned)index, entry);
    else
        buf_printf(errors, "%s %.*s\n", name, (int)why.len, (const char *)why.data);
    buf_fini(&why);
    return err;
}

int config_change_take(struct config_change *c, const char *name, const char *value)
{
    struct config_entry entry = {.kind = ENTRY_TAKEN};
    int index = option_find(name), err;
    struct buf why = {0};
    union value was;
    bool in_force;

    if (index < 0)
        return ERR_NOT_FOUND;
    err = value_parse(&options[index], value, &entry.value, &why);
    buf_fini(&why);
    if (err != 0)
        return err;
    mutex_lock(&config_values_lock);
    was = value_load(&options[index], c->cfg);
    in_force = c->cfg->sources[index].shared && value_equal(&options[index], &was, &entry.value);
    mutex_unlock(&config_values_lock);
    if (!in_force)
        put(c, (unsigned)index, entry);
    return in_force;
}

void config_change_add(struct config_change *c, const struct config_change *later)
{
    for (unsigned i = 0; i < option_count; i++)
        if (kind_at(later, i) != ENTRY_NONE)
            put(c, i, later->entries[i]);
}

bool config_change_is_shared(const struct config_change *c)
{
    for (unsigned i = 0; i < option_count; i++)
        if (kind_at(c, i) == ENTRY_PROPOSED)
            return true;
    return false;
}

int config_change_check(const struct config_change *c, struct buf *errors)
{
    struct config would;

    mutex_lock(&config_values_lock);
    would = *c->cfg;
    mutex_unlock(&config_values_lock);
    for (unsigned i = 0; i < option_count; i++)
        if (kind_at(c, i) != ENTRY_NONE)
            value_store(&options[i], &would, c->entries[i].value);
    return config_check_limits(&would, errors);
}

void config_change_each(const struct config_change *c, config_change_fn *fn, void *arg)
{
    struct buf text = {0};

    for (unsigned i = 0; i < option_count; i++) {
        if (kind_at(c, i) == ENTRY_NONE)
            continue;
        buf_clear(&text);
        value_print(&options[i], &c->entries[i].value, &text);
        buf_put_u8(&text, 0);
        fn(arg, options[i].full, (const char *)text.data, c->entries[i].kind != ENTRY_OWN);
    }
    buf_fini(&text);
}

/* ---- publishing ---- */

/* A stored default replaces an unset or automatic value. Returns the source of the resulting value. */
static enum source_kind apply_stored_default(const struct config *cfg, unsigned index, enum source_kind kind,
                                             union value *v)
{
    const struct option *o = &options[index];
    bool automatic = o->type == OPT_ENUM ? v->i == 0 : v->i == -1; /* "auto" is the first word */

    if (!cfg->sources[index].stored.exists || (kind != SOURCE_DEFAULT && !automatic))
        return kind;
    v->i = cfg->sources[index].stored.value;
    return SOURCE_UPGRADE;
}

static void store(struct config *cfg, unsigned index, const struct config_entry *entry)
{
    const struct config_source *from = entry->source;
    struct config_source *s = &cfg->sources[index];
    union value v = entry->value;

    CHECK(entry->kind == ENTRY_OWN || entry->kind == ENTRY_TAKEN);
    if (entry->kind == ENTRY_TAKEN) {
        if (!s->shared)
            s->own = value_load(&options[index], cfg).i;
        s->shared = true;
    } else if (from == NULL) {
        config_set_source(cfg, index, apply_stored_default(cfg, index, SOURCE_RUNTIME, &v), NULL, 0);
    } else {
        config_set_source(cfg, index, apply_stored_default(cfg, index, from->kind, &v), from->file,
                          from->line);
    }
    value_store_only(&options[index], cfg, v);
}

void config_publish(struct config *cfg, const struct config_change *c)
{
    if (c->entries == NULL)
        return;
    mutex_lock(&apply_lock);
    mutex_lock(&config_values_lock);
    for (unsigned i = 0; i < option_count; i++)
        if (kind_at(c, i) != ENTRY_NONE)
            store(cfg, i, &c->entries[i]);
    value_derive(cfg);
    mutex_unlock(&config_values_lock);
    if (cfg->changed != NULL)
        cfg->changed(cfg->changed_arg);
    mutex_unlock(&apply_lock);
}

bool config_while_stable(void (*fn)(void *arg), void *arg)
{
    if (!mutex_trylock(&apply_lock))
        return false;
    fn(arg);
    mutex_unlock(&apply_lock);
    return true;
}

void config_on_change(struct config *cfg, void (*changed)(void *arg), void *arg)
{
    mutex_lock(&apply_lock);
    cfg->changed = changed;
    cfg->changed_arg = arg;
    mutex_unlock(&apply_lock);
}

void config_on_share(struct config *cfg, const struct config_cluster *cluster, void *arg)
{
    mutex_lock(&apply_lock);
    cfg->cluster_arg = arg;
    cfg->cluster = cluster;
    mutex_unlock(&apply_lock);
}

/* ---- single options ---- */

int config_set(struct config *cfg, const char *name, const char *value, struct buf *errors)
{
    struct config_change c = config_change_of(cfg);
    int err = config_change_set(&c, name, value, errors);

    if (err == 0)
        err = config_change_check(&c, errors);
    if (err == 0 && config_change_is_shared(&c))
        err = cfg->cluster->commit(cfg->cluster_arg, &c, errors);
    else if (err == 0)
        config_publish(cfg, &c);
    config_change_fini(&c);
    return err;
}

int config_override(struct config *cfg, const char *name, const char *value)
{
    struct config_change c = config_change_of(cfg);
    int result = config_change_take(&c, name, value);

    config_publish(cfg, &c);
    config_change_fini(&c);
    return result;
}

int config_take(struct config *cfg, const char *name, const char *value)
{
    int index = option_find(name);

    return index < 0 || !options[index].shared ? ERR_NOT_FOUND : config_override(cfg, name, value);
}

void config_set_stored_default(struct config *cfg, const char *name, struct slice value)
{
    int index = option_find(name);
    struct config_change c = config_change_of(cfg);
    struct config_source *s, source = {0};
    struct config_entry entry = {.kind = ENTRY_OWN, .source = &source};
    char *text = mem_strdup_slice(value);
    struct stored_default stored = {0};
    struct buf why = {0};
    union value parsed;

    CHECK(index >= 0 && !options[index].shared);
    s = &cfg->sources[index];
    if (value.data != NULL && value_parse(&options[index], text, &parsed, &why) == 0)
        stored = (struct stored_default){true, parsed.i};
    mutex_lock(&config_values_lock);
    if (stored.exists != s->stored.exists || stored.value != s->stored.value) {
        s->stored = stored;
        entry.value = value_load(&options[index], cfg);
        if (s->kind == SOURCE_UPGRADE)
            CHECK(value_parse(&options[index], options[index].def, &entry.value, &why) == 0);
        source.kind = s->kind == SOURCE_UPGRADE ? SOURCE_DEFAULT : s->kind;
        if (apply_stored_default(cfg, (unsigned)index, source.kind, &(union value){.i = entry.value.i}) !=
                s->kind ||
            s->kind == SOURCE_UPGRADE)
            put(&c, (unsigned)index, entry);
    }
    mutex_unlock(&config_values_lock);
    config_publish(cfg, &c);
    config_change_fini(&c);
    mem_free(text);
    buf_fini(&why);
}

/* ---- reloading ---- */

static void report_difference(const struct option *o, const union value *was, const union value *is,
                              const char *remark, struct buf *report)
{
    buf_printf(report, "%s: ", o->full);
    value_print(o, was, report);
    buf_put_str(report, " -> ");
    value_print(o, is, report);
    buf_printf(report, "%s\n", remark);
}

static const char *remark_of_fixed(const struct option *o)
{
    if (strcmp(o->full, "cluster.total_partitions") == 0)
        return " (ignored: only gomsgctl config set raises it)";
    if (strcmp(o->full, "cluster.secret") == 0 || strcmp(o->full, "cluster.former_secret") == 0)
        return " (for new connections)";
    return " (at the next start)";
}

/* A cluster-wide option is proposed only if the file has changed it, because another node may have set it since. */
static bool file_changes_shared(const struct config *cfg, const struct config *next, unsigned index)
{
    union value is = value_load(&options[index], next), own = {.i = cfg->sources[index].own};

    return options[index].shared && cfg->sources[index].shared && cfg->cluster != NULL &&
           !value_equal(&options[index], &own, &is);
}

static void compare_option(struct config_change *c, const struct config *next, unsigned index,
                           struct buf *report)
{
    const struct option *o = &options[index];
    const struct config_source *s = &c->cfg->sources[index], *from = &next->sources[index];
    union value was = value_load(o, c->cfg), is = value_load(o, next), in_effect = is;

    (void)apply_stored_default(c->cfg, index, from->kind, &in_effect);
    if (value_equal(o, &was, &in_effect))
        return;
    if (file_changes_shared(c->cfg, next, index)) {
        put(c, index, (struct config_entry){ENTRY_PROPOSED, is, from});
        report_difference(o, &was, &is, " (on all nodes)", report);
    }
    /* A value that both loads left at its default was found out at the start, as the node's name is. */
    if (s->shared || (s->loaded_default && from->loaded_default))
        return;
    if (o->reloadable)
        put(c, index, (struct config_entry){ENTRY_OWN, is, from});
    report_difference(o, &was, &in_effect, o->reloadable ? "" : remark_of_fixed(o), report);
}

/* Records the file's values of cluster-wide options, and leaves only this node's options in the change. */
static void settle_shared(struct config *cfg, const struct config *next, struct config_change *c)
{
    mutex_lock(&config_values_lock);
    for (unsigned i = 0; i < option_count; i++) {
        const struct config_source *from = &next->sources[i];

        if (kind_at(c, i) == ENTRY_PROPOSED)
            c->entries[i].kind = ENTRY_NONE;
        if (!file_changes_shared(cfg, next, i))
            continue;
        config_set_source(cfg, i, from->kind, from->file, from->line);
        cfg->sources[i].shared = true;
        cfg->sources[i].own = value_load(&options[i], next).i;
    }
    mutex_unlock(&config_values_lock);
}

int config_reload(struct config *cfg, const struct config *next, const struct config_change *kept,
                  struct buf *report)
{
    struct config_change c = config_change_of(cfg);
    struct buf differences = {0};
    int err = 0;

    config_note_values(next, report);
    mutex_lock(&config_values_lock);
    for (unsigned i = 0; i < option_count; i++)
        if (kind_at(kept, i) == ENTRY_NONE)
            compare_option(&c, next, i, &differences);
    mutex_unlock(&config_values_lock);
    if (config_change_is_shared(&c) && (err = config_change_check(&c, report)) == 0)
        err = cfg->cluster->commit(cfg->cluster_arg, &c, report);
    if (err == 0) {
        settle_shared(cfg, next, &c);
        config_publish(cfg, &c); /* after a commit, this only corrects the sources */
        buf_put_slice(report, buf_slice(&differences));
    }
    buf_fini(&differences);
    config_change_fini(&c);
    return err;
}

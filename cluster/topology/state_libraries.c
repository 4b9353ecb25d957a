/* Applies LIBRARIES_CHANGE (libraries.h). It reports no topology_change, because workers read the view. */
#include <stdlib.h>

#include "base/err.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/libraries.h"
#include "cluster/topology/state_private.h"

static bool is_well_formed(struct slice edits)
{
    struct reader r = reader_of(edits);
    enum library_edit edit;
    struct topo_library l;

    while (topo_library_edit_next(&r, &edit, &l)) {
        struct reader functions = reader_of(l.functions);
        struct topo_function f;
        struct library_key key;

        if (edit < LIBRARY_ADD || edit > LIBRARY_DELETE || !slice_eq(l.name, library_key(&key, "", l.name)))
            return false;
        if (edit != LIBRARY_DELETE && (l.name.len == 0 || l.name.len > LIBRARY_NAME_MAX))
            return false;
        while (topo_function_next(&functions, &f))
            if (f.name.len > LIBRARY_NAME_MAX)
                return false;
        if (functions.bad)
            return false;
    }
    return !r.bad;
}

/* `edited` has the sorted names of the command's libraries, which give up their functions. */
static bool names_are_free(const struct topology *v, enum library_edit edit, const struct topo_library *l,
                           const struct buf *edited)
{
    struct topo_library other;
    struct topo_function f;

    if (edit == LIBRARY_ADD && topo_library_find(v, l->name, &other) && !slice_eq(other.source, l->source))
        return false;
    for (struct reader r = reader_of(l->functions); topo_function_next(&r, &f);)
        if (topo_library_of(v, f.name, &other) &&
            bsearch(&other.name, edited->data, edited->len / sizeof(other.name), sizeof(other.name),
                    slice_order) == NULL)
            return false;
    return true;
}

static bool may_apply(const struct topology *v, const struct topo_library_totals *totals,
                      const struct topo_libraries_change *c)
{
    struct buf edited = {0};
    enum library_edit edit;
    struct topo_library l;
    bool ok = true;

    for (struct reader r = reader_of(c->edits); topo_library_edit_next(&r, &edit, &l);)
        buf_put(&edited, &l.name, sizeof(l.name));
    if (edited.len == 0)
        return true;
    qsort(edited.data, edited.len / sizeof(l.name), sizeof(l.name), slice_order);
    for (struct reader r = reader_of(c->edits); ok && topo_library_edit_next(&r, &edit, &l);)
        if (edit != LIBRARY_DELETE)
            ok = c->unindexed_added == totals->unindexed_added &&
                 (l.functions.len != 0 || c->version == totals->version) &&
                 names_are_free(v, edit, &l, &edited);
    buf_fini(&edited);
    return ok;
}

static void remove_setting(struct topo_state *s, const char *prefix, struct slice name)
{
    struct library_key key;

    topo_retire_object(s, pmap_remove(&s->v.configs, library_key(&key, prefix, name), &s->retired.nodes));
}

static void put_setting(struct topo_state *s, const char *prefix, struct slice name, struct slice value)
{
    struct library_key key;

    topo_insert_config(s, &(struct topo_config_item){library_key(&key, prefix, name), value});
}

static void remove_library(struct topo_state *s, struct topo_library_totals *totals, struct slice name)
{
    struct topo_library l;
    struct topo_function f;

    if (!topo_library_find(&s->v, name, &l))
        return;
    if (l.functions.len == 0) {
        totals->unindexed_digest -= topo_setting_digest(name, l.source);
        remove_setting(s, UNINDEXED_LIBRARY_SETTING, name);
        return;
    }
    for (struct reader r = reader_of(l.functions); topo_function_next(&r, &f); totals->functions--)
        remove_setting(s, LIBRARY_OF_SETTING, f.name);
    totals->libraries--;
    totals->source_bytes -= l.source.len;
    remove_setting(s, LIBRARY_SETTING, name);
}

static void put_library(struct topo_state *s, struct topo_library_totals *totals,
                        const struct topo_library *l)
{
    struct buf value = {0};
    struct topo_function f;

    if (l->functions.len == 0) {
        uint64_t digest = topo_setting_digest(l->name, l->source);

        totals->unindexed_digest += digest;
        totals->unindexed_added += digest;
        put_setting(s, UNINDEXED_LIBRARY_SETTING, l->name, l->source);
        return;
    }
    for (struct reader r = reader_of(l->functions); topo_function_next(&r, &f); totals->functions++)
        put_setting(s, LIBRARY_OF_SETTING, f.name, l->name);
    totals->libraries++;
    totals->source_bytes += l->source.len;
    buf_put_be64(&value, totals->version);
    buf_put_lslice(&value, l->source);
    buf_put_slice(&value, l->functions);
    put_setting(s, LIBRARY_SETTING, l->name, buf_slice(&value));
    buf_fini(&value);
}

static void put_totals(struct topo_state *s, const struct topo_library_totals *t)
{
    struct buf value = {0};

    buf_put_be64(&value, t->version);
    buf_put_be64(&value, t->libraries);
    buf_put_be64(&value, t->functions);
    buf_put_be64(&value, t->source_bytes);
    buf_put_be64(&value, t->unindexed_digest);
    buf_put_be64(&value, t->unindexed_added);
    topo_insert_config(s, &(struct topo_config_item){SLICE_LIT(LIBRARY_TOTALS_SETTING), buf_slice(&value)});
    buf_fini(&value);
}

int topo_apply_libraries_change(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct topo_libraries_change c = topo_libraries_change_read(r);
    struct topo_library_totals totals;
    enum library_edit edit;
    struct topo_library l;

    (void)ret;
    if (r->bad || !is_well_formed(c.edits))
        return ERR_CORRUPT;
    totals = topo_library_totals(&s->v);
    if (!may_apply(&s->v, &totals, &c))
        return ERR_MISMATCH;
    totals.version++;
    pmap_batch_begin(&s->retired.nodes);
    for (struct reader edits = reader_of(c.edits); topo_library_edit_next(&edits, &edit, &l);)
        remove_library(s, &totals, l.name);
    for (struct reader edits = reader_of(c.edits); topo_library_edit_next(&edits, &edit, &l);)
        if (edit != LIBRARY_DELETE)
            put_library(s, &totals, &l);
    put_totals(s, &totals);
    pmap_batch_end(&s->retired.nodes);
    return 0;
}

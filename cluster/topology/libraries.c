/* Reads and encodes function libraries; see libraries.h. */
#include "cluster/topology/libraries.h"

#include <ctype.h>

#include "base/check.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/state.h"

struct slice library_key(struct library_key *space, const char *prefix, struct slice name)
{
    size_t at = strlen(prefix), len = MIN_OF(name.len, (size_t)LIBRARY_NAME_MAX + 1);

    CHECK(at + len <= sizeof(space->bytes));
    memcpy(space->bytes, prefix, at);
    for (size_t i = 0; i < len; i++)
        space->bytes[at + i] = (uint8_t)tolower(name.data[i]);
    return slice_of(space->bytes, at + len);
}

/* ---- views ---- */

static const struct topo_config_item *setting_of(const struct topology *v, const char *prefix,
                                                 struct slice name)
{
    struct library_key key;

    return pmap_get(&v->configs, library_key(&key, prefix, name));
}

static struct topo_library decode(const struct topo_config_item *item)
{
    struct topo_library l = {.name = item->name, .source = item->value};
    struct reader r = reader_of(item->value);

    (void)slice_cut(&l.name, ':');
    if (slice_begins_with(item->name, SLICE_LIT(LIBRARY_SETTING))) {
        l.version = reader_be64(&r);
        l.source = reader_lslice(&r);
        l.functions = reader_slice(&r, reader_left(&r));
    }
    return l;
}

bool topo_library_find(const struct topology *v, struct slice name, struct topo_library *ret)
{
    const struct topo_config_item *item = setting_of(v, LIBRARY_SETTING, name);

    if (item == NULL)
        item = setting_of(v, UNINDEXED_LIBRARY_SETTING, name);
    if (item != NULL)
        *ret = decode(item);
    return item != NULL;
}

bool topo_library_of(const struct topology *v, struct slice function, struct topo_library *ret)
{
    const struct topo_config_item *item = setting_of(v, LIBRARY_OF_SETTING, function);

    return item != NULL && topo_library_find(v, item->value, ret);
}

bool topo_library_after(const struct topology *v, struct slice name, struct topo_library *ret)
{
    static const char *const prefixes[] = {UNINDEXED_LIBRARY_SETTING, LIBRARY_SETTING};
    bool found = false;

    for (size_t i = 0; i < ARRAY_LEN(prefixes); i++) {
        struct library_key space;
        struct slice key = library_key(&space, prefixes[i], name);
        void *item;

        space.bytes[key.len++] = 0;
        if (!pmap_seek(&v->configs, key, &key, &item) || !slice_begins_with(key, slice_str(prefixes[i])))
            continue;
        if (!found || slice_cmp(decode(item).name, ret->name) < 0)
            *ret = decode(item);
        found = true;
    }
    return found;
}

struct walk {
    void (*fn)(const struct topo_library *l, void *arg);
    void *arg;
};

static bool visit(const void *item, void *arg)
{
    const struct walk *walk = arg;
    struct topo_library l = decode(item);

    walk->fn(&l, walk->arg);
    return true;
}

void topo_each_library(const struct topology *v, void (*fn)(const struct topo_library *l, void *arg),
                       void *arg)
{
    pmap_sweep(&v->configs, SLICE_LIT(UNINDEXED_LIBRARY_SETTING), visit, &(struct walk){fn, arg});
    pmap_sweep(&v->configs, SLICE_LIT(LIBRARY_SETTING), visit, &(struct walk){fn, arg});
}

struct topo_library_totals topo_indexed_totals(const struct topology *v)
{
    struct reader r = reader_of(topo_config(v, LIBRARY_TOTALS_SETTING));
    struct topo_library_totals t;

    t.version = reader_be64(&r);
    t.libraries = reader_be64(&r);
    t.functions = reader_be64(&r);
    t.source_bytes = reader_be64(&r);
    t.unindexed_digest = reader_be64(&r);
    t.unindexed_added = reader_be64(&r);
    return t;
}

struct topo_library_totals topo_library_totals(const struct topology *v)
{
    struct topo_library_totals t = topo_indexed_totals(v);

    if (t.version == 0)
        t.unindexed_added = t.unindexed_digest =
            topo_settings_digest(v, SLICE_LIT(UNINDEXED_LIBRARY_SETTING));
    return t;
}

bool topo_setting_bypasses_index(const struct topology *v, struct slice setting)
{
    return slice_begins_with(setting, SLICE_LIT(UNINDEXED_LIBRARY_SETTING)) &&
           topo_config(v, LIBRARY_TOTALS_SETTING).data != NULL;
}

/* ---- encodings ---- */

void topo_function_put(struct buf *out, const struct topo_function *f)
{
    buf_put_lslice(out, f->name);
    buf_put_be32(out, f->flags);
    buf_put_u8(out, f->description.data != NULL);
    buf_put_lslice(out, f->description);
}

bool topo_function_next(struct reader *r, struct topo_function *ret)
{
    bool described;

    if (reader_left(r) == 0)
        return false;
    ret->name = reader_lslice(r);
    ret->flags = reader_be32(r);
    described = reader_u8(r) != 0;
    ret->description = reader_lslice(r);
    if (!described)
        ret->description = SLICE_NONE;
    return !r->bad;
}

void topo_library_edit_put(struct buf *edits, enum library_edit edit, const struct topo_library *l)
{
    buf_put_u8(edits, (uint8_t)edit);
    buf_put_lslice(edits, l->name);
    buf_put_lslice(edits, edit == LIBRARY_DELETE ? SLICE_NONE : l->source);
    buf_put_lslice(edits, edit == LIBRARY_DELETE ? SLICE_NONE : l->functions);
}

bool topo_library_edit_next(struct reader *edits, enum library_edit *ret_edit, struct topo_library *ret)
{
    if (reader_left(edits) == 0)
        return false;
    *ret_edit = reader_u8(edits);
    *ret = (struct topo_library){.name = reader_lslice(edits)};
    ret->source = reader_lslice(edits);
    ret->functions = reader_lslice(edits);
    return !edits->bad;
}

void topo_cmd_libraries_change(struct buf *out, const struct topology *v, struct slice edits)
{
    struct topo_library_totals totals = topo_library_totals(v);

    buf_put_u8(out, TOPO_CMD_LIBRARIES_CHANGE);
    buf_put_be64(out, totals.version);
    buf_put_be64(out, totals.unindexed_added);
    buf_put_lslice(out, edits);
}

struct topo_libraries_change topo_libraries_change_read(struct reader *r)
{
    struct topo_libraries_change c = {.version = reader_be64(r)};

    c.unindexed_added = reader_be64(r);
    c.edits = reader_lslice(r);
    return c;
}

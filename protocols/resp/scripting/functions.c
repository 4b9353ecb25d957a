#include "protocols/resp/scripting/functions.h"

#include "base/diag.h"
#include "base/mem.h"

enum {
    SWEEP_STEP = 4, /* cached libraries checked at each synchronization and load */
    TRIAL_MEMORY_MAX = 1 << 20,
};

static struct functions *cache_of(struct resp_worker *w)
{
    if (w->functions == NULL) {
        w->functions = mem_zalloc(sizeof(*w->functions));
        list_init(&w->functions->libraries);
        w->functions->home = lua_vm_new(w, w->functions);
    }
    return w->functions;
}

void functions_free(struct functions *fs)
{
    struct list *n;

    if (fs == NULL)
        return;
    while ((n = list_pop_front(&fs->libraries)) != NULL)
        library_free(LIST_ENTRY(n, struct library, list));
    strmap_fini(&fs->by_library);
    strmap_fini(&fs->by_name);
    lua_vm_free(fs->home);
    lua_vm_free(fs->trial);
    mem_free(fs);
}

void functions_drop(struct resp_worker *w)
{
    functions_free(w->functions);
    w->functions = NULL;
}

const struct topology *functions_view(const struct resp_worker *w)
{
    static const struct topology empty;

    return w->front->o.topology == NULL ? &empty : topology_view(w->front->o.topology);
}

/* ---- the cache ---- */

static struct library *cached_library(const struct functions *fs, struct slice lowercase)
{
    struct strnode *n = strmap_find(&fs->by_library, lowercase);

    return n == NULL ? NULL : CONTAINER_OF(n, struct library, node);
}

static struct function *cached_function(const struct functions *fs, struct slice name)
{
    struct library_key key;
    struct strnode *n = strmap_find(&fs->by_name, library_key(&key, "", name));

    return n == NULL ? NULL : CONTAINER_OF(n, struct function, node);
}

static void insert(struct functions *fs, struct library *l)
{
    LIST_FOREACH (n, &l->functions)
        strmap_add(&fs->by_name, &LIST_ENTRY(n, struct function, list)->node);
    strmap_add(&fs->by_library, &l->node);
    list_push_back(&fs->libraries, &l->list);
}

static void evict(struct functions *fs, struct library *l)
{
    CHECK(fs->home->x == NULL);
    LIST_FOREACH (n, &l->functions)
        strmap_remove(&fs->by_name, &LIST_ENTRY(n, struct function, list)->node);
    strmap_remove(&fs->by_library, &l->node);
    list_remove(&l->list);
    if (l->version == 0) /* it may come back before the next synchronization, with the same digest */
        fs->incomplete = true;
    library_unref(fs->home, l);
    library_free(l);
}

/* Returns false after evicting a library that was deleted or replaced. */
static bool revalidate(struct functions *fs, const struct topology *v, struct library *l)
{
    struct topo_library stored;

    if (GM_LIKELY(l->checked_index == v->index))
        return true;
    l->checked_index = v->index;
    if (topo_library_find(v, l->node.key, &stored) && stored.version == l->version &&
        slice_eq(stored.source, l->code))
        return true;
    evict(fs, l);
    return false;
}

/* Checks more libraries than a load adds, so that deleted ones cannot accumulate. */
static void sweep(struct functions *fs, const struct topology *v)
{
    for (unsigned i = 0; i < SWEEP_STEP && !list_empty(&fs->libraries); i++) {
        struct list *n = list_pop_front(&fs->libraries);

        list_push_back(&fs->libraries, n);
        (void)revalidate(fs, v, LIST_ENTRY(n, struct library, list));
    }
}

/* Two unindexed libraries can have the same function, if their FUNCTION RESTORE was interrupted. */
static bool has_clash(struct functions *fs, const struct topology *v, const struct library *l)
{
    LIST_FOREACH (n, &l->functions) {
        struct function *other = cached_function(fs, LIST_ENTRY(n, struct function, list)->node.key);

        if (other != NULL && revalidate(fs, v, other->library)) {
            DIAG_EVERY(DIAG_WARN, "two libraries have the same function, so only one is usable",
                       "function=%s", other->name);
            return true;
        }
    }
    return false;
}

static const struct library *load(struct functions *fs, const struct topology *v,
                                  const struct topo_library *stored)
{
    struct library *l = cached_library(fs, stored->name);
    struct buf why = {0};

    if (l != NULL && revalidate(fs, v, l))
        return l;
    sweep(fs, v);
    l = library_load(fs->home, stored->source, true, &why);
    if (l == NULL) {
        DIAG_EVERY(DIAG_ERROR, "a function library cannot be used", "name=%.*s error=\"%.*s\"",
                   (int)stored->name.len, (const char *)stored->name.data, (int)MIN_OF(why.len, (size_t)400),
                   (const char *)why.data);
        buf_fini(&why);
        return NULL;
    }
    if (has_clash(fs, v, l)) {
        library_unref(fs->home, l);
        library_free(l);
        return NULL;
    }
    l->version = stored->version;
    l->checked_index = v->index;
    insert(fs, l);
    return l;
}

/* ---- unindexed libraries ---- */

struct walk {
    struct functions *fs;
    const struct topology *v;
    bool failed;
};

static bool load_unindexed(struct slice name, struct slice source, void *arg)
{
    struct walk *walk = arg;
    const struct library *l = load(walk->fs, walk->v, &(struct topo_library){.name = name, .source = source});

    walk->failed |= l == NULL;
    walk->fs->unindexed.libraries++;
    walk->fs->unindexed.functions += l == NULL ? 0 : l->count;
    walk->fs->unindexed.source_bytes += source.len;
    return true;
}

bool functions_sync(struct resp_worker *w, const struct topology *v)
{
    struct functions *fs = cache_of(w);
    struct topo_library any;
    uint64_t digest;

    if (fs->home->x != NULL)
        return false;
    if (fs->index == v->index)
        return true;
    if (!list_empty(&fs->libraries) && !topo_library_after(v, SLICE_NONE, &any)) {
        functions_drop(w);
        fs = cache_of(w);
    }
    sweep(fs, v);
    digest = topo_library_totals(v).unindexed_digest;
    if (fs->incomplete || digest != fs->unindexed_digest) {
        struct walk walk = {.fs = fs, .v = v};

        fs->unindexed = (struct functions_totals){0};
        topo_each_config(v, SLICE_LIT(UNINDEXED_LIBRARY_SETTING), load_unindexed, &walk);
        fs->incomplete = walk.failed;
    }
    fs->unindexed_digest = digest;
    fs->index = v->index;
    return true;
}

bool functions_find_owner(const struct resp_worker *w, const struct topology *v, struct slice function,
                          struct topo_library *ret)
{
    const struct function *f;

    if (topo_library_of(v, function, ret))
        return true;
    f = cached_function(w->functions, function);
    return f != NULL && topo_library_find(v, f->library->node.key, ret) &&
           slice_eq(ret->source, f->library->code);
}

struct slice functions_of_library(const struct resp_worker *w, const struct topo_library *l)
{
    const struct library *cached = l->functions.len != 0 ? NULL : cached_library(w->functions, l->name);

    return cached == NULL ? l->functions : buf_slice(&cached->encoded);
}

/* ---- for commands ---- */

const struct function *function_find(struct resp_worker *w, struct slice name)
{
    const struct topology *v = functions_view(w);
    struct functions *fs = cache_of(w);
    const struct function *f = cached_function(fs, name);
    struct topo_library stored;

    if (fs->home->x != NULL || (f != NULL && revalidate(fs, v, f->library)))
        return f;
    if (topo_library_of(v, name, &stored))
        (void)load(fs, v, &stored);
    else
        (void)functions_sync(w, v);
    return cached_function(w->functions, name);
}

struct functions_totals functions_totals(struct resp_worker *w)
{
    const struct topology *v = functions_view(w);
    struct topo_library_totals indexed = topo_indexed_totals(v);
    struct functions_totals sum;

    (void)functions_sync(w, v);
    sum = w->functions->unindexed;
    sum.libraries += indexed.libraries;
    sum.functions += indexed.functions;
    sum.source_bytes += indexed.source_bytes;
    return sum;
}

uint64_t functions_version(const struct resp_worker *w)
{
    struct topo_library_totals totals = topo_library_totals(functions_view(w));

    return totals.version + totals.unindexed_digest;
}

struct library *functions_validate(struct resp_worker *w, struct slice code, struct buf *why)
{
    struct functions *fs = cache_of(w);
    struct library *l;

    CHECK(fs->home->x == NULL);
    if (fs->trial == NULL)
        fs->trial = lua_vm_new(w, fs);
    l = library_load(fs->trial, code, false, why);
    if (l != NULL && fs->trial->memory <= TRIAL_MEMORY_MAX) {
        library_unref(fs->trial, l);
    } else {
        lua_vm_free(fs->trial);
        fs->trial = NULL;
    }
    return l;
}

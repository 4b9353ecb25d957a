#include "protocols/resp/scripting/library_change.h"

#include "base/clock.h"
#include "base/mem.h"
#include "protocols/resp/scripting/functions.h"

enum {
    STEP_NAMES = 512, /* libraries and functions in one step, unless one library has more */
    STEP_NS = 5000000,
    INDEXED_FUNCTIONS_MAX = 10000, /* of one library; bounds the time to apply it */
};

struct progress {
    const struct list *stored;  /* borrowed: the last stored library, or the list's head */
    struct library_key flushed; /* the last name that the flush has passed */
    size_t flushed_len;
    bool done;
};

struct library_change {
    struct change_source source;
    struct resp_worker *w;
    enum library_policy policy;
    bool restores, deletes;
    struct buf input;                  /* lslices of the sources, or the name to delete */
    struct reader unread;              /* the sources that are not validated yet */
    struct list libraries;             /* owned: the validated ones */
    struct strmap by_library, by_name; /* those, and their functions */
    const struct list *checked;        /* borrowed: the last library checked against the view, or the head */
    uint64_t version;                  /* at the start: a flush keeps libraries that are stored later */
    struct progress applied, proposed;
};

struct edit_batch {
    const struct topology *v;
    struct buf edits;
    size_t names;
};

/* ---- validating ---- */

static bool refuse_library(const struct library_change *c, const struct library *l, struct buf *why)
{
    const char *quote = c->restores ? "" : "'";
    struct slice name;

    CHECK(library_name(l->code, &name, why));
    buf_printf(why, "Library %s%.*s%s already exists", quote, (int)name.len, (const char *)name.data, quote);
    return false;
}

static bool refuse_function(const struct function *f, struct buf *why)
{
    buf_printf(why, "Function %s already exists", f->name);
    return false;
}

static bool add_library(struct library_change *c, struct slice code, struct buf *why)
{
    struct library *l = functions_validate(c->w, code, why);
    struct topo_library existing;

    if (l == NULL)
        return false;
    list_push_back(&c->libraries, &l->list);
    if (strmap_find(&c->by_library, l->node.key) != NULL)
        return refuse_library(c, l, why);
    if (c->restores && c->policy == LIBRARIES_APPEND &&
        topo_library_find(functions_view(c->w), l->node.key, &existing) && existing.version <= c->version)
        return refuse_library(c, l, why);
    strmap_add(&c->by_library, &l->node);
    LIST_FOREACH (n, &l->functions) {
        struct function *f = LIST_ENTRY(n, struct function, list);

        if (strmap_find(&c->by_name, f->node.key) != NULL)
            return refuse_function(f, why);
        strmap_add(&c->by_name, &f->node);
    }
    return true;
}

/* Whether this change replaces or deletes another library, so that its function names become free. */
static bool supersedes(const struct library_change *c, const struct topo_library *l)
{
    if (c->policy == LIBRARIES_APPEND || l->version > c->version)
        return false;
    return c->policy == LIBRARIES_FLUSH || strmap_find(&c->by_library, l->name) != NULL;
}

/* Finds the library with another name that has the function now. */
static bool find_other_owner(const struct library_change *c, const struct topology *v,
                             const struct function *f, struct topo_library *ret)
{
    return functions_find_owner(c->w, v, f->node.key, ret) && !slice_eq(ret->name, f->library->node.key);
}

static bool check_names(const struct library_change *c, const struct topology *v, const struct library *l,
                        struct buf *why)
{
    struct topo_library other;

    /* Cluster clients send the same library to every node concurrently. */
    if (c->policy == LIBRARIES_APPEND && topo_library_find(v, l->node.key, &other) &&
        !slice_eq(other.source, l->code))
        return refuse_library(c, l, why);
    LIST_FOREACH (n, &l->functions) {
        const struct function *f = LIST_ENTRY(n, struct function, list);

        if (find_other_owner(c, v, f, &other) && !supersedes(c, &other))
            return refuse_function(f, why);
    }
    return true;
}

static enum change_step validate(struct library_change *c, const struct topology *v, struct buf *why)
{
    uint64_t until_ns = clock_mono_ns() + STEP_NS;

    if (!functions_sync(c->w, v))
        return CHANGE_YIELD;
    while (reader_left(&c->unread) != 0) {
        if (!add_library(c, reader_lslice(&c->unread), why))
            return CHANGE_REFUSE;
        if (reader_left(&c->unread) != 0 && clock_mono_ns() > until_ns)
            return CHANGE_YIELD;
    }
    for (size_t names = 0; c->checked->next != &c->libraries; c->checked = c->checked->next) {
        const struct library *l = LIST_ENTRY(c->checked->next, struct library, list);

        if (names >= STEP_NAMES)
            return CHANGE_YIELD;
        if (!check_names(c, v, l, why))
            return CHANGE_REFUSE;
        names += 1 + l->count;
    }
    return CHANGE_DONE;
}

/* ---- batches ---- */

/* Returns false if the batch is full. An empty one takes any edit. */
static bool add_edit(struct edit_batch *b, enum library_edit edit, const struct topo_library *l)
{
    size_t bytes = edit == LIBRARY_DELETE ? 0 : l->source.len + l->functions.len;
    struct topo_library former;
    struct topo_function f;

    if (b->edits.len != 0 && b->edits.len + bytes > LIBRARY_MAX)
        return false;
    topo_library_edit_put(&b->edits, edit, l);
    if (topo_library_find(b->v, l->name, &former))
        for (struct reader r = reader_of(former.functions); topo_function_next(&r, &f);)
            b->names++;
    return true;
}

/* A function has one owner, so a superseded library that has one of l's is deleted with it or before it. */
static bool delete_other_owners(const struct library_change *c, struct edit_batch *b, const struct library *l)
{
    struct slice deleted = SLICE_NONE;
    struct topo_library other;

    LIST_FOREACH (n, &l->functions) {
        if (!find_other_owner(c, b->v, LIST_ENTRY(n, struct function, list), &other) ||
            slice_eq(other.name, deleted))
            continue;
        if (b->names > STEP_NAMES + INDEXED_FUNCTIONS_MAX || !add_edit(b, LIBRARY_DELETE, &other))
            return false;
        deleted = other.name;
    }
    return true;
}

static bool add_stores(struct library_change *c, struct edit_batch *b, struct buf *why)
{
    struct progress *p = &c->proposed;

    for (; p->stored->next != &c->libraries && b->names < STEP_NAMES; p->stored = p->stored->next) {
        const struct library *l = LIST_ENTRY(p->stored->next, struct library, list);
        struct topo_library stored = {.name = l->node.key, .source = l->code};
        size_t before = b->edits.len;

        if (!check_names(c, b->v, l, why))
            return false;
        if (l->code.len + l->encoded.len <= LIBRARY_MAX && l->count <= INDEXED_FUNCTIONS_MAX)
            stored.functions = buf_slice(&l->encoded);
        if (!delete_other_owners(c, b, l) ||
            !add_edit(b, c->policy == LIBRARIES_APPEND ? LIBRARY_ADD : LIBRARY_REPLACE, &stored)) {
            if (before != 0) /* the deletions move to the next batch with the library */
                b->edits.len = before;
            break;
        }
        b->names += 1 + l->count;
    }
    return true;
}

/* Returns true after the last library. */
static bool add_flush(struct library_change *c, struct edit_batch *b)
{
    struct progress *p = &c->proposed;
    struct topo_library l;

    for (; b->names < STEP_NAMES; b->names++) {
        if (!topo_library_after(b->v, slice_of(p->flushed.bytes, p->flushed_len), &l))
            return true;
        if (supersedes(c, &l) && strmap_find(&c->by_library, l.name) == NULL &&
            !add_edit(b, LIBRARY_DELETE, &l))
            break;
        p->flushed_len = library_key(&p->flushed, "", l.name).len;
    }
    return false;
}

static enum change_step fill_batch(struct library_change *c, struct edit_batch *b, struct buf *why)
{
    c->proposed = c->applied;
    if (c->deletes)
        CHECK(add_edit(b, LIBRARY_DELETE, &(struct topo_library){.name = buf_slice(&c->input)}));
    if (!add_stores(c, b, why))
        return CHANGE_REFUSE;
    if (c->proposed.stored->next == &c->libraries)
        c->proposed.done = c->policy != LIBRARIES_FLUSH || add_flush(c, b);
    if (b->edits.len != 0)
        return CHANGE_PROPOSE;
    c->applied = c->proposed;
    return c->applied.done ? CHANGE_DONE : CHANGE_YIELD;
}

/* ---- the source of commands ---- */

static enum change_step next_command(struct change_source *source, struct buf *out, struct buf *why)
{
    struct library_change *c = CONTAINER_OF(source, struct library_change, source);
    const struct topology *v = functions_view(c->w);
    struct edit_batch b = {.v = v};
    enum change_step step;

    if (c->applied.done)
        return CHANGE_DONE;
    if (reader_left(&c->unread) != 0 || c->applied.stored->next != &c->libraries) {
        step = validate(c, v, why);
        if (step != CHANGE_DONE)
            return step;
    }
    step = fill_batch(c, &b, why);
    if (step == CHANGE_PROPOSE)
        topo_cmd_libraries_change(out, v, buf_slice(&b.edits));
    buf_fini(&b.edits);
    return step;
}

static void command_applied(struct change_source *source)
{
    struct library_change *c = CONTAINER_OF(source, struct library_change, source);

    c->applied = c->proposed;
}

static void source_free(struct change_source *source)
{
    struct library_change *c = CONTAINER_OF(source, struct library_change, source);
    struct list *n;

    while ((n = list_pop_front(&c->libraries)) != NULL)
        library_free(LIST_ENTRY(n, struct library, list));
    strmap_fini(&c->by_library);
    strmap_fini(&c->by_name);
    buf_fini(&c->input);
    mem_free(c);
}

static struct library_change *source_new(struct resp_worker *w, enum library_policy policy)
{
    struct library_change *c = mem_zalloc(sizeof(*c));

    c->source = (struct change_source){.next = next_command, .applied = command_applied, .free = source_free};
    c->w = w;
    c->policy = policy;
    c->version = topo_indexed_totals(functions_view(w)).version;
    list_init(&c->libraries);
    c->checked = c->applied.stored = &c->libraries;
    return c;
}

static struct change_source *start_validation(struct library_change *c, struct buf *why)
{
    c->unread = reader_of(buf_slice(&c->input));
    if (validate(c, functions_view(c->w), why) != CHANGE_REFUSE)
        return &c->source;
    source_free(&c->source);
    return NULL;
}

struct change_source *library_change_load(struct resp_worker *w, struct slice code, bool replace,
                                          struct buf *why)
{
    struct library_change *c = source_new(w, replace ? LIBRARIES_REPLACE : LIBRARIES_APPEND);

    buf_put_lslice(&c->input, code);
    return start_validation(c, why);
}

struct change_source *library_change_restore(struct resp_worker *w, struct buf *codes,
                                             enum library_policy policy, struct buf *why)
{
    struct library_change *c = source_new(w, policy);

    c->restores = true;
    c->input = *codes;
    *codes = (struct buf){0};
    return start_validation(c, why);
}

struct change_source *library_change_flush(struct resp_worker *w)
{
    return &source_new(w, LIBRARIES_FLUSH)->source;
}

struct change_source *library_change_delete(struct resp_worker *w, struct slice name)
{
    struct library_change *c = source_new(w, LIBRARIES_APPEND);
    struct library_key key;

    c->deletes = true;
    buf_put_slice(&c->input, library_key(&key, "", name));
    return &c->source;
}

#include "protocols/resp/scripting/library_check.h"

#include <ctype.h>
#include <strings.h>

#include "base/mem.h"
#include "cluster/topology/compare_and_set.h"
#include "protocols/resp/scripting/functions.h"

struct check {
    struct change_guard guard;
    struct resp_worker *w;
    enum library_policy policy;
    struct slice *codes; /* owned, as is each entry */
    struct slice *names; /* likewise: the new libraries, then those to delete */
    uint64_t *digests;   /* owned: expected digest of all libraries before each store */
    uint32_t count, name_count;
};

void library_setting(struct buf *out, struct slice library)
{
    buf_put_str(out, FUNCTION_SETTING);
    for (size_t i = 0; i < library.len; i++)
        buf_put_u8(out, (uint8_t)tolower(library.data[i]));
}

bool library_is_among(const struct slice *names, uint32_t count, struct slice name)
{
    for (uint32_t i = 0; i < count; i++)
        if (names[i].len == name.len &&
            strncasecmp((const char *)names[i].data, (const char *)name.data, name.len) == 0)
            return true;
    return false;
}

static const struct topology *view_of(const struct check *t)
{
    return t->w->front->o.topology == NULL ? NULL : topology_view(t->w->front->o.topology);
}

/* Computes the expected digests from `first` on. Earlier libraries are already stored. */
static bool expect_digests(struct check *t, const struct topology *v, uint32_t first, struct buf *why)
{
    const struct slice prefix = SLICE_LIT(FUNCTION_SETTING);
    uint64_t digest = topo_settings_digest(v, prefix);
    struct buf setting = {0};
    bool good = true;

    for (uint32_t i = first; i < t->count && good; i++) {
        struct slice key, was;

        buf_clear(&setting);
        library_setting(&setting, t->names[i]);
        buf_put_u8(&setting, 0);
        key = slice_of(setting.data + prefix.len, t->names[i].len);
        was = topo_config(v, (const char *)setting.data);
        good = was.data == NULL || t->policy != LIBRARIES_APPEND || slice_eq(was, t->codes[i]);
        if (!good)
            buf_printf(why, "Library '%.*s' already exists", (int)key.len, (const char *)t->names[i].data);
        t->digests[i] = digest;
        digest += topo_setting_digest(key, t->codes[i]);
        digest -= was.data == NULL ? 0 : topo_setting_digest(key, was);
    }
    buf_fini(&setting);
    return good;
}

static bool try_together(const struct check *t, struct buf *why)
{
    struct functions *now = functions_now(t->w), *all = functions_new(t->w);
    bool good = true;

    LIST_FOREACH (node, &now->libraries) {
        const struct library *l = LIST_ENTRY(node, struct library, node);

        if (!library_is_among(t->names, t->name_count, l->name))
            (void)library_load(all, l->code, true, why);
    }
    buf_clear(why);
    for (uint32_t i = 0; i < t->count && good; i++)
        good = library_load(all, t->codes[i], false, why) != NULL;
    functions_free(all);
    return good;
}

/* Computes the digests first, so that their view is not newer than the validated one. */
static bool run(struct check *t, uint32_t first, struct buf *why)
{
    const struct topology *v = view_of(t);

    return (v == NULL || expect_digests(t, v, first, why)) && try_together(t, why);
}

static bool put_guard(struct change *c, struct buf *why)
{
    struct check *t = CONTAINER_OF(c->guard, struct check, guard);

    if (c->done >= t->count)
        return true;
    if (c->tries != 0 && !run(t, c->done, why))
        return false;
    topo_cmd_guard_digest(&c->p.command, view_of(t), SLICE_LIT(FUNCTION_SETTING), t->digests[c->done]);
    return true;
}

static void check_free(struct change_guard *g)
{
    struct check *t = CONTAINER_OF(g, struct check, guard);

    for (uint32_t i = 0; i < t->count; i++)
        mem_free((void *)t->codes[i].data);
    for (uint32_t i = 0; i < t->name_count; i++)
        mem_free((void *)t->names[i].data);
    mem_free(t->codes);
    mem_free(t->names);
    mem_free(t->digests);
    mem_free(t);
}

static struct slice copy_of(struct slice s)
{
    return slice_of(memcpy(mem_alloc(s.len), s.data, s.len), s.len);
}

struct change_guard *library_check(struct resp_worker *w, const struct slice *codes, uint32_t count,
                                   enum library_policy policy, struct buf *why)
{
    const struct functions *now = functions_now(w);
    struct check *t = mem_alloc(sizeof(*t));

    *t = (struct check){.guard = {put_guard, check_free}, .w = w, .policy = policy, .count = count};
    t->codes = mem_calloc((size_t)count + 1, sizeof(*t->codes));
    t->digests = mem_calloc((size_t)count + 1, sizeof(*t->digests));
    t->names = mem_calloc((size_t)count + now->libraries_count + 1, sizeof(*t->names));
    for (uint32_t i = 0; i < count; i++) {
        struct slice name;

        CHECK(library_name(codes[i], &name, why));
        t->codes[i] = copy_of(codes[i]);
        t->names[t->name_count++] = copy_of(name);
    }
    if (policy == LIBRARIES_FLUSH)
        LIST_FOREACH (node, &now->libraries)
            t->names[t->name_count++] = copy_of(LIST_ENTRY(node, struct library, node)->name);
    if (run(t, 0, why))
        return &t->guard;
    check_free(&t->guard);
    return NULL;
}

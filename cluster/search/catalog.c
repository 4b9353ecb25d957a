#include "cluster/search/catalog.h"

#include <stdlib.h>

#include "base/diag.h"
#include "base/vec.h"

struct update {
    const struct catalog *old;
    struct catalog *next;
    struct workers *workers;
    bool are_new;
    uint32_t cap;
};

static void free_entry(struct bg_job *job)
{
    struct catalog_entry *e = CONTAINER_OF(job, struct catalog_entry, free_job);

    search_index_free(e->index);
    search_schema_free(e->schema);
    mem_free(e);
}

void catalog_entry_unref(struct catalog_entry *e)
{
    if (e != NULL && --e->refs == 0)
        bg_submit(e->workers, BG_FREE, &e->free_job);
}

static struct catalog_entry *entry_new(struct update *u, struct search_definition d, bool is_altered)
{
    struct search_error why = {0};
    struct search_schema *schema = search_schema_new(d.arguments, &why);
    struct catalog_entry *e;

    if (schema == NULL) {
        diag_error("the definition of a search index is invalid", "id=%016llx", (unsigned long long)d.id);
        return NULL;
    }
    d.name = search_copy(&schema->arena, d.name);
    d.arguments = search_copy(&schema->arena, d.arguments);
    e = mem_alloc(sizeof(*e));
    *e = (struct catalog_entry){
        .definition = d,
        .schema = schema,
        .index = search_index_new(schema),
        .serial = ++u->next->last_serial,
        .skips_scan = schema->skips_initial_scan && !is_altered && u->are_new,
        .workers = u->workers,
        .free_job.run = free_entry,
    };
    return e;
}

static bool add_entry(struct slice name, struct slice value, void *arg)
{
    struct update *u = arg;
    struct search_definition d = search_definition_decode(name, value);
    struct catalog_entry *e = catalog_find(u->old, name);
    bool is_known = e != NULL && e->definition.id == d.id;

    if (!is_known || e->definition.arguments.len != d.arguments.len)
        e = entry_new(u, d, is_known);
    if (e == NULL)
        return true;
    e->refs++;
    VEC_RESERVE(u->next->entries, u->next->count, u->cap, 4);
    u->next->entries[u->next->count++] = e;
    u->next->db = d.db;
    return true;
}

static const struct catalog_prefix *longest_prefix(const struct catalog_prefix *p, struct slice key)
{
    while (p != NULL && !slice_begins_with(key, p->text))
        p = p->parent;
    return p;
}

/* Leaves out a prefix if the index has a shorter one that covers it. */
static void add_prefixes(struct catalog *c, struct catalog_entry *e)
{
    struct catalog_prefix *own = c->prefixes + c->prefix_count;

    for (uint32_t i = 0; i < e->schema->prefix_count; i++)
        own[i] = (struct catalog_prefix){.text = e->schema->prefixes[i], .entry = e};
    qsort(own, e->schema->prefix_count, sizeof(*own), slice_order);
    for (uint32_t i = 0; i < e->schema->prefix_count; i++)
        if (i == 0 || !slice_begins_with(own[i].text, c->prefixes[c->prefix_count - 1].text))
            c->prefixes[c->prefix_count++] = own[i];
}

static void index_prefixes(struct catalog *c)
{
    size_t count = 1;

    for (uint32_t i = 0; i < c->count; i++)
        count += c->entries[i]->schema->prefix_count;
    c->prefixes = mem_calloc(count, sizeof(*c->prefixes));
    for (uint32_t i = 0; i < c->count; i++)
        add_prefixes(c, c->entries[i]);
    qsort(c->prefixes, c->prefix_count, sizeof(*c->prefixes), slice_order);
    for (uint32_t i = 1; i < c->prefix_count; i++)
        c->prefixes[i].parent = longest_prefix(&c->prefixes[i - 1], c->prefixes[i].text);
}

struct catalog *catalog_new_empty(void)
{
    return catalog_ref(mem_zalloc(sizeof(struct catalog)));
}

struct catalog *catalog_update(const struct catalog *old, const struct topology *v, struct workers *workers,
                               bool are_new)
{
    struct update u = {.old = old, .next = catalog_new_empty(), .workers = workers, .are_new = are_new};

    u.next->last_serial = old->last_serial;
    topo_each_config(v, SLICE_LIT(SEARCH_INDEX_SETTING), add_entry, &u);
    if (u.next->last_serial == old->last_serial && u.next->count == old->count) {
        catalog_unref(u.next);
        return NULL;
    }
    index_prefixes(u.next);
    return u.next;
}

struct catalog *catalog_ref(struct catalog *c)
{
    c->refs++;
    return c;
}

void catalog_unref(struct catalog *c)
{
    if (c == NULL || --c->refs != 0)
        return;
    for (uint32_t i = 0; i < c->count; i++)
        catalog_entry_unref(c->entries[i]);
    mem_free(c->entries);
    mem_free(c->prefixes);
    mem_free(c);
}

static int compare_name(const void *name, const void *entry)
{
    return slice_cmp(*(const struct slice *)name, (*(struct catalog_entry *const *)entry)->definition.name);
}

struct catalog_entry *catalog_find(const struct catalog *c, struct slice name)
{
    struct catalog_entry **found =
        c->count == 0 ? NULL : bsearch(&name, c->entries, c->count, sizeof(*c->entries), compare_name);

    return found == NULL ? NULL : *found;
}

const struct catalog_prefix *catalog_match(const struct catalog *c, struct slice key)
{
    uint32_t low = 0;

    for (uint32_t high = c->prefix_count; low < high;) {
        uint32_t mid = (low + high) / 2;

        if (slice_cmp(c->prefixes[mid].text, key) <= 0)
            low = mid + 1;
        else
            high = mid;
    }
    return low == 0 ? NULL : longest_prefix(&c->prefixes[low - 1], key);
}

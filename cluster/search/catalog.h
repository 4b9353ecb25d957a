/* A node's indexes for one version of the definitions. Immutable and reference-counted; any thread. */
#ifndef GM_CLUSTER_SEARCH_CATALOG_H
#define GM_CLUSTER_SEARCH_CATALOG_H

#include "cluster/search/definitions.h"
#include "search/index.h"

/* It passes from one catalog to the next while its definition stays the same. */
struct catalog_entry {
    _Atomic uint32_t refs;
    struct search_definition definition; /* in the schema's arena */
    struct search_schema *schema;        /* owned */
    struct search_index *index;          /* owned */
    uint64_t serial;                     /* later entries of this node have higher ones */
    bool skips_scan;
    struct workers *workers;
    struct bg_job free_job;
};

struct catalog_prefix {
    struct slice text;
    struct catalog_entry *entry;         /* borrowed */
    const struct catalog_prefix *parent; /* the previous one that this one begins with */
};

struct catalog {
    _Atomic uint32_t refs;
    uint32_t count, prefix_count;
    uint32_t db;
    uint64_t last_serial;
    struct catalog_entry **entries;  /* counted; by name */
    struct catalog_prefix *prefixes; /* owned; sorted */
};

struct catalog *catalog_new_empty(void);
/* NULL: `old` is up to date. SKIPINITIALSCAN applies only if `are_new`: no write for the added indexes has arrived yet. */
struct catalog *catalog_update(const struct catalog *old, const struct topology *v, struct workers *workers,
                               bool are_new);
struct catalog *catalog_ref(struct catalog *c);
void catalog_unref(struct catalog *c); /* NULL is fine */

struct catalog_entry *catalog_find(const struct catalog *c, struct slice name); /* borrowed, or NULL */
/* The key begins with the result and its parents, and with no other prefix. Each index occurs at most once. */
const struct catalog_prefix *catalog_match(const struct catalog *c, struct slice key);

void catalog_entry_unref(struct catalog_entry *e); /* NULL is fine; a background thread frees it */

#endif

/* Search indexes and their aliases in the topology. Pure; any thread. They are settings, so backups and standby
 * clusters have them:
 *
 *   search-index:NAME    be64 id | u8 database | the arguments of FT.CREATE after the name, as lslices
 *   search-alias:ALIAS   be64 id | the index's name
 *
 * FT.ALTER appends arguments. The id is random and tells an index from an earlier one of that name. */
#ifndef GM_CLUSTER_SEARCH_DEFINITIONS_H
#define GM_CLUSTER_SEARCH_DEFINITIONS_H

#include "cluster/topology/topology.h"

#define SEARCH_INDEX_SETTING "search-index:"
#define SEARCH_ALIAS_SETTING "search-alias:"

struct search_definition {
    struct slice name, arguments;
    uint64_t id;
    uint8_t db; /* the keyspace's number for database 0 */
};

struct search_definition search_definition_decode(struct slice name, struct slice value);
bool search_definition_find(const struct topology *v, struct slice name, struct search_definition *ret);
bool search_alias_find(const struct topology *v, struct slice alias, struct search_definition *ret);
bool search_definition_resolve(const struct topology *v, struct slice name_or_alias,
                               struct search_definition *ret);
/* These append names as lslices and return their number. `out` may be NULL. */
uint32_t search_list_indexes(const struct topology *v, struct buf *out);
uint32_t search_list_aliases(const struct topology *v, const struct search_definition *of,
                             struct buf *out); /* NULL: all */

/* These commands fail with ERR_MISMATCH if the setting has changed since `v`. `d` NULL deletes it. */
void search_cmd_index(struct buf *out, const struct topology *v, struct slice name,
                      const struct search_definition *d);
void search_cmd_alias(struct buf *out, const struct topology *v, struct slice alias,
                      const struct search_definition *d);

#endif

/* Glob patterns, indexed by their literal prefix. A search tries only the patterns whose prefix begins the text. It
 * counts its steps, and can be interrupted at any of them. Not synchronized. */
#ifndef GM_RESP_PATTERN_INDEX_H
#define GM_RESP_PATTERN_INDEX_H

#include "base/glob.h"
#include "base/list.h"
#include "protocols/resp/strmap.h"

enum { PATTERN_PREFIX_MAX = 255 }; /* the rest of a longer prefix is not indexed */

/* All zero is empty, and an empty index owns no memory. */
struct pattern_index {
    struct strmap groups; /* by prefix */
    uint32_t groups_of_length[PATTERN_PREFIX_MAX + 1];
};

/* Embedded in its owner; private. */
struct pattern_entry {
    struct list node;
    struct pattern_group *group;
    struct slice rest; /* borrowed: the pattern behind its prefix */
};

/* All zero except for `text`. */
struct pattern_search {
    struct slice text; /* borrowed */
    bool is_done;
    /* private */
    size_t next_length;          /* of the prefix to look up next */
    struct pattern_entry *entry; /* being tried; NULL: between two groups */
    struct glob glob;
};

/* `pattern` is borrowed until the entry is removed. An interrupted search may miss the new entry. */
void pattern_index_add(struct pattern_index *index, struct pattern_entry *e, struct slice pattern);
/* `interrupted` is the one search that will be continued, or NULL. */
void pattern_index_remove(struct pattern_index *index, struct pattern_entry *e,
                          struct pattern_search *interrupted);
/* Returns the next matching entry, or NULL if the search is done or *steps is used up. */
struct pattern_entry *pattern_search_next(const struct pattern_index *index, struct pattern_search *search,
                                          int64_t *steps);

#endif

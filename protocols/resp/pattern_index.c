#include "protocols/resp/pattern_index.h"

#include "base/mem.h"

enum { LOOKUP_STEPS = 16, ENTRY_STEPS = 8 }; /* relative to one step of glob_continue */

/* The patterns with one prefix. */
struct pattern_group {
    struct strnode node;
    struct list entries; /* newest first, so that additions cannot prolong a search */
    uint8_t prefix[];
};

/* Moves *pattern behind its literal prefix, and returns that without escapes. */
static struct slice cut_prefix(struct slice *pattern, uint8_t prefix[PATTERN_PREFIX_MAX])
{
    size_t at = 0, len = 0;

    while (at < pattern->len && len < PATTERN_PREFIX_MAX) {
        uint8_t c = pattern->data[at];

        if (c == '*' || c == '?' || c == '[')
            break;
        at += c == '\\' && at + 1 < pattern->len;
        prefix[len++] = pattern->data[at++];
    }
    if (at != 0)
        *pattern = slice_of(pattern->data + at, pattern->len - at);
    return slice_of(prefix, len);
}

void pattern_index_add(struct pattern_index *index, struct pattern_entry *e, struct slice pattern)
{
    uint8_t bytes[PATTERN_PREFIX_MAX] = {0};
    struct slice prefix = cut_prefix(&pattern, bytes);
    struct strnode *n = strmap_find(&index->groups, prefix);
    struct pattern_group *g;

    if (n != NULL) {
        g = CONTAINER_OF(n, struct pattern_group, node);
    } else {
        g = mem_alloc(sizeof(*g) + prefix.len);
        memcpy(g->prefix, prefix.data, prefix.len);
        g->node.key = slice_of(g->prefix, prefix.len);
        list_init(&g->entries);
        strmap_add(&index->groups, &g->node);
        index->groups_of_length[prefix.len]++;
    }
    e->group = g;
    e->rest = pattern;
    list_push_front(&g->entries, &e->node);
}

static void move_to(struct pattern_search *search, const struct pattern_group *g, struct list *node)
{
    search->entry = node == &g->entries ? NULL : LIST_ENTRY(node, struct pattern_entry, node);
    search->glob = (struct glob){.text_at = g->node.key.len};
}

void pattern_index_remove(struct pattern_index *index, struct pattern_entry *e,
                          struct pattern_search *interrupted)
{
    struct pattern_group *g = e->group;

    if (interrupted != NULL && interrupted->entry == e)
        move_to(interrupted, g, e->node.next);
    list_remove(&e->node);
    if (!list_empty(&g->entries))
        return;
    index->groups_of_length[g->node.key.len]--;
    strmap_remove(&index->groups, &g->node);
    mem_free(g);
}

static void enter_next_group(const struct pattern_index *index, struct pattern_search *search, int64_t *steps)
{
    size_t longest = MIN_OF(search->text.len, (size_t)PATTERN_PREFIX_MAX), len = search->next_length;
    struct strnode *n;

    while (len <= longest && index->groups_of_length[len] == 0)
        len++;
    *steps -= (int64_t)(LOOKUP_STEPS + len / 4);
    search->next_length = len + 1;
    search->is_done = len > longest;
    n = search->is_done ? NULL : strmap_find(&index->groups, slice_of(search->text.data, len));
    if (n != NULL) {
        const struct pattern_group *g = CONTAINER_OF(n, struct pattern_group, node);

        move_to(search, g, g->entries.next);
    }
}

struct pattern_entry *pattern_search_next(const struct pattern_index *index, struct pattern_search *search,
                                          int64_t *steps)
{
    while (!search->is_done && *steps > 0) {
        struct pattern_entry *e = search->entry;
        enum glob_result result;

        if (e == NULL) {
            enter_next_group(index, search, steps);
            continue;
        }
        result = glob_continue(&search->glob, e->rest, search->text, steps);
        if (result == GLOB_UNFINISHED)
            break;
        *steps -= ENTRY_STEPS;
        move_to(search, e->group, e->node.next);
        if (result == GLOB_MATCH)
            return e;
    }
    return NULL;
}

/* The lists of nodes and the array of unlinked vectors. Adding and removing take constant time. */
#include "search/vector/hnsw.h"

enum { UNLINKED_CAP_MIN = 4 };

void hnsw_list_add(struct vector_index *v, uint32_t *list, uint32_t handle)
{
    struct hnsw_node *node = hnsw_node(v, handle);

    node->prev = HNSW_NONE;
    node->next = *list;
    if (*list != HNSW_NONE)
        hnsw_node(v, *list)->prev = handle;
    *list = handle;
}

void hnsw_list_remove(struct vector_index *v, uint32_t *list, uint32_t handle)
{
    const struct hnsw_node *node = hnsw_node(v, handle);

    if (node->prev == HNSW_NONE)
        *list = node->next;
    else
        hnsw_node(v, node->prev)->next = node->next;
    if (node->next != HNSW_NONE)
        hnsw_node(v, node->next)->prev = node->prev;
}

void hnsw_unlinked_add(struct vector_index *v, uint32_t handle)
{
    VEC_RESERVE(v->unlinked, v->unlinked_count, v->unlinked_cap, UNLINKED_CAP_MIN);
    *hnsw_node(v, handle) = (struct hnsw_node){.position = v->unlinked_count};
    v->unlinked[v->unlinked_count++] = handle;
}

void hnsw_unlinked_remove(struct vector_index *v, uint32_t handle)
{
    uint32_t position = hnsw_node(v, handle)->position, last = v->unlinked[--v->unlinked_count];

    v->unlinked[position] = last;
    hnsw_node(v, last)->position = position;
    if (v->unlinked_cap > UNLINKED_CAP_MIN && v->unlinked_count < v->unlinked_cap / 4) {
        v->unlinked_cap /= 2;
        v->unlinked = mem_realloc(v->unlinked, v->unlinked_cap * sizeof(*v->unlinked));
    }
}

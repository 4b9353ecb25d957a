/* The versions of an index's documents. */
#include "base/mem.h"
#include "base/vec.h"
#include "search/index_private.h"

enum { STEP_DOCUMENTS = 64, STEP_SLOTS = 65536 };

static uint64_t hash_document(const void *document)
{
    struct slice key = document_key(document);

    return hash_bytes(key.data, key.len);
}

/* Two partitions have the same key while it moves. */
static bool is_document_of(const void *document, const void *change)
{
    const struct search_document *d = document;
    const struct search_change *c = change;

    return d->partition == c->partition && slice_eq(document_key(d), c->key);
}

struct search_index *search_index_new(const struct search_schema *schema) NO_THREAD_SAFETY_ANALYSIS
{
    struct search_index *x = mem_zalloc(sizeof(*x));

    x->schema = schema;
    x->first_free = SEARCH_NO_ID;
    x->fields = mem_calloc(schema->field_count, sizeof(*x->fields));
    for (uint32_t i = 0; i < schema->field_count; i++) {
        const struct search_field *f = &schema->fields[i];

        if (f->flags & SEARCH_INDEXMISSING)
            x->fields[i].missing = term_new(i, SLICE_NONE);
        if (f->type == SEARCH_VECTOR)
            x->fields[i].vectors = vector_index_new(&f->vector, i);
        x->has_vectors |= f->type == SEARCH_VECTOR;
    }
    table_init(&x->by_key, hash_document);
    mutex_init(&x->mutex);
    pthread_cond_init(&x->turn, NULL);
    list_init(&x->snapshots);
    return x;
}

static void free_retired_terms(struct search_index *x, uint64_t oldest)
{
    while (x->retired_terms != NULL && x->retired_terms->until <= oldest) {
        struct retired_term *r = x->retired_terms;

        x->retired_terms = r->next;
        mem_free(r->term);
        mem_free(r);
    }
}

void search_index_free(struct search_index *x)
{
    if (x == NULL)
        return;
    CHECK(index_oldest_version(x) == SEARCH_CURRENT);
    free_retired_terms(x, SEARCH_CURRENT);
    for (uint32_t id = 0; id < x->slot_count; id++)
        if (x->slots[id].until != 0)
            mem_free(x->slots[id].document);
    for (struct field_index *f = x->fields; f < x->fields + x->schema->field_count; f++) {
        dictionary_fini(&f->terms);
        dictionary_fini(&f->stems);
        if (f->missing != NULL)
            sorted_fini(&f->missing->postings);
        mem_free(f->missing);
        vector_index_free(f->vectors);
        mem_free(f->owners);
    }
    sorted_fini(&x->by_stale_time);
    table_fini(&x->by_key, NULL, NULL);
    search_stemmers_fini(&x->stemmers);
    pthread_cond_destroy(&x->turn);
    mutex_fini(&x->mutex);
    mem_free(x->slots);
    mem_free(x->fields);
    mem_free(x);
}

/* Frees up to `max` retired documents. True: there may be more. */
static bool collect(struct search_index *x, unsigned max)
{
    uint64_t oldest = index_oldest_version(x);

    for (; max > 0 && x->retired != NULL && x->slots[x->retired->id].until <= oldest; max--) {
        struct search_document *d = x->retired;

        x->retired = d->next_retired;
        x->slots[d->id] = (struct document_slot){.next_free = x->first_free};
        x->first_free = d->id;
        document_unlink(x, d);
    }
    free_retired_terms(x, oldest);
    if (x->stats.documents == 0 && x->retired == NULL && oldest == SEARCH_CURRENT) {
        mem_free(x->slots);
        x->slots = NULL;
        x->slot_count = x->slot_cap = 0;
        x->first_free = SEARCH_NO_ID;
        x->total_length = 0;
    }
    return max == 0;
}

static void count(struct search_index *x, const struct search_document *d, int64_t sign)
{
    x->stats.documents += (uint64_t)sign;
    x->stats.words += (uint64_t)(sign * d->word_count);
    x->stats.key_bytes += (uint64_t)(sign * d->key_len);
    x->stats.bytes += (uint64_t)(sign * d->bytes);
    x->total_length += (double)sign * x->slots[d->id].length;
}

static void retire(struct search_index *x, struct search_document *d)
{
    x->slots[d->id].until = x->version;
    *(x->retired == NULL ? &x->retired : &x->last_retired->next_retired) = d;
    x->last_retired = d;
    document_set_stale_time(x, d, 0);
    count(x, d, -1);
}

static struct search_document *add(struct search_index *x, const struct search_change *c,
                                   struct search_document *older)
{
    uint32_t id = x->first_free;
    struct search_document *d;

    if (id != SEARCH_NO_ID) {
        x->first_free = x->slots[id].next_free;
    } else {
        CHECK(x->slot_count < INT32_MAX);
        VEC_RESERVE(x->slots, x->slot_count, x->slot_cap, 4);
        id = x->slot_count++;
    }
    x->slots[id] = (struct document_slot){.since = x->version,
                                          .until = SEARCH_CURRENT,
                                          .expire_ms = c->expire_ms,
                                          .partition = (uint16_t)c->partition,
                                          .slot = (uint16_t)c->slot};
    d = document_link(x, id, c, older);
    document_set_stale_time(x, d, c->stale_ms);
    x->stats.added++;
    count(x, d, 1);
    return d;
}

uint64_t search_index_cost(struct search_index *x, const struct search_change *c)
{
    table_slot *entry = table_find(&x->by_key, hash_bytes(c->key.data, c->key.len), is_document_of, c);
    const struct search_document *old = entry == NULL ? NULL : table_slot_entry(*entry);

    if (c->content.len == 0 || (old != NULL && old->fingerprint == document_fingerprint(c->content)))
        return 0;
    return document_cost(x->schema, c->content);
}

int64_t search_index_apply(struct search_index *x, const struct search_change *c)
{
    uint64_t hash = hash_bytes(c->key.data, c->key.len), before = x->stats.bytes;
    uint64_t fingerprint = c->content.len == 0 ? 0 : document_fingerprint(c->content);
    table_slot *entry = table_find(&x->by_key, hash, is_document_of, c);
    struct search_document *old = entry == NULL ? NULL : table_slot_entry(*entry);

    /* A snapshot must not see an expired document return, so only then does a new time need a new version. */
    if (old != NULL && old->fingerprint == fingerprint &&
        (x->slots[old->id].expire_ms == c->expire_ms || index_oldest_version(x) == SEARCH_CURRENT)) {
        x->slots[old->id].expire_ms = c->expire_ms;
        document_set_stale_time(x, old, c->stale_ms);
        return 0;
    }
    x->version++;
    if (old != NULL) {
        table_remove(&x->by_key, hash, entry, true);
        retire(x, old);
    }
    if (c->content.len != 0) {
        struct search_document *d = add(x, c, old);

        d->fingerprint = fingerprint;
        if (old != NULL && old->fingerprint == fingerprint)
            d->stamp = old->stamp;
        table_insert(&x->by_key, hash, d);
    }
    if (old != NULL)
        (void)collect(x, 2);
    if (x->has_vectors || x->retired != NULL || x->retired_terms != NULL)
        x->has_backlog = true;
    return (int64_t)(x->stats.bytes - before);
}

uint64_t search_index_purge(struct search_index *x, uint32_t partition, uint32_t *cursor)
{
    uint64_t before = x->stats.bytes;
    uint32_t id = *cursor;

    for (unsigned removed = 0; id < x->slot_count && id - *cursor < STEP_SLOTS && removed < STEP_DOCUMENTS;
         id++) {
        if (x->slots[id].until == SEARCH_CURRENT && x->slots[id].partition == partition) {
            (void)search_index_apply(x, &(struct search_change){.partition = partition,
                                                                .key = document_key(x->slots[id].document)});
            removed++;
        }
    }
    *cursor = id < x->slot_count ? id : 0;
    return before - x->stats.bytes;
}

bool search_index_maintain(struct search_index *x)
{
    bool more;

    search_index_lock(x);
    more = collect(x, STEP_DOCUMENTS);
    for (uint32_t i = 0; i < x->schema->field_count; i++)
        more |= x->fields[i].vectors != NULL && vector_index_maintain(x->fields[i].vectors);
    x->has_backlog = more || x->retired != NULL || x->retired_terms != NULL;
    search_index_unlock(x);
    return more;
}

bool search_index_has_backlog(const struct search_index *x)
{
    return x->has_backlog;
}

struct search_index_stats search_index_stats(struct search_index *x)
{
    struct search_index_stats stats;

    index_lock_shared(x);
    stats = x->stats;
    for (uint32_t i = 0; i < x->schema->field_count; i++) {
        if (x->schema->fields[i].type == SEARCH_TEXT)
            stats.terms += x->fields[i].terms.entries.count;
        if (x->fields[i].vectors != NULL)
            stats.unlinked_vectors += vector_index_unlinked(x->fields[i].vectors);
    }
    search_index_unlock(x);
    return stats;
}

/* The structures of an index (index.h). */
#ifndef GM_SEARCH_INDEX_PRIVATE_H
#define GM_SEARCH_INDEX_PRIVATE_H

#include "base/hash.h"
#include "base/mutex.h"
#include "kv/table.h"
#include "search/dictionary.h"
#include "search/index.h"
#include "search/text.h"

#define SEARCH_NO_ID UINT32_MAX
#define SEARCH_CURRENT UINT64_MAX

struct document_vector {
    uint32_t field, handle;
};

/* One allocation. Only the three links and stale_ms change. */
struct search_document {
    struct search_document *older, *newer; /* versions of the key, which may share vectors */
    struct search_document *next_retired;
    uint64_t stamp, fingerprint;
    uint64_t stale_ms; /* 0: it is not in by_stale_time */
    uint32_t id, partition, bytes;
    uint32_t key_len, stored_len, vector_count, value_count, word_count;
    float max_frequency;
    /* The terms of other fields than TEXT. Then the words in order, with NULL between a field's values.
     * Then the vectors, the key and the stored value of each field. */
    struct search_term *terms[];
};

static inline const struct document_vector *document_vectors(const struct search_document *d)
{
    return (const void *)(d->terms + d->value_count + d->word_count);
}

static inline struct slice document_key(const struct search_document *d)
{
    return slice_of(document_vectors(d) + d->vector_count, d->key_len);
}

static inline uint64_t document_fingerprint(struct slice content)
{
    return siphash13(content.data, content.len, hash_bytes("", 0), 0);
}

/* What a query needs of every candidate, by document id. */
struct document_slot {
    union {
        struct search_document *document; /* owned */
        uint32_t next_free;               /* if `until` is 0 */
    };
    uint64_t since, until; /* the versions of the index that have it */
    int64_t expire_ms;
    float length, score;
    uint16_t partition, slot;
};

struct field_index {
    struct search_dictionary terms;
    struct search_dictionary stems; /* "stem NUL word" for each word that differs from its stem */
    struct search_term *missing;    /* owned; with INDEXMISSING */
    struct vector_index *vectors;   /* owned */
    uint32_t *owners;               /* owned: by handle, the newest document with the vector */
    uint32_t owners_cap;
};

struct retired_term {
    struct retired_term *next;
    struct search_term *term; /* owned */
    uint64_t until;
};

struct search_index {
    const struct search_schema *schema;
    struct field_index *fields;  /* owned */
    struct document_slot *slots; /* owned */
    uint32_t slot_count, slot_cap, first_free;
    struct table by_key;               /* current documents */
    struct sorted_array by_stale_time; /* field_expiry.c */
    uint64_t version;
    double total_length;
    struct search_index_stats stats;
    struct search_stemmers stemmers;
    /* oldest first */
    struct search_document *retired, *last_retired;
    struct retired_term *retired_terms, *last_retired_term;
    bool has_vectors;
    _Atomic bool has_backlog, had_stale_times;
    /* snapshot.c */
    struct mutex mutex;
    pthread_cond_t turn;
    _Atomic uint32_t tickets, admitted;
    int32_t holders GUARDED_BY(mutex);       /* readers, or -1 for a writer */
    struct list snapshots GUARDED_BY(mutex); /* oldest first */
};

/* document.c; the first two with the exclusive lock. */
/* Enters the content into the dictionaries and fills the slot. It takes equal vectors from `older`, which may be NULL. */
struct search_document *document_link(struct search_index *x, uint32_t id, const struct search_change *c,
                                      struct search_document *older);
void document_unlink(struct search_index *x, struct search_document *d); /* and frees it */
uint64_t document_cost(const struct search_schema *s, struct slice content);
struct search_value document_stored(const struct search_document *d, uint32_t field);

/* field_expiry.c; with the exclusive lock. 0: never. */
void document_set_stale_time(struct search_index *x, struct search_document *d, int64_t at_ms);

/* snapshot.c */
void index_lock_shared(struct search_index *x);
uint64_t index_oldest_version(struct search_index *x); /* that a snapshot reads; SEARCH_CURRENT: none */

#endif

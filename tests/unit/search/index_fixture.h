/* A keyspace with one index. In argument strings, blanks separate arguments and backticks quote one. */
#ifndef GM_TESTS_UNIT_SEARCH_INDEX_FIXTURE_H
#define GM_TESTS_UNIT_SEARCH_INDEX_FIXTURE_H

#include "search/execute.h"
#include "search/result.h"
#include "log/batch.h"

enum { INDEXED_PARTITIONS = 6 };

struct indexed {
    struct kv_ctx keys; /* owns the keyspace */
    struct batch_builder batch;
    struct effects effects;
    struct search_schema *schema; /* owned */
    struct search_index *index;   /* owned */
    struct search_error error;    /* of the schema or the last document */
    uint64_t stamp;
    int64_t bytes;
    void (*before_load)(void);             /* may be NULL; it may change keys */
    void (*check)(struct search_meter *m); /* may be NULL */
};

bool indexed_init(struct indexed *f,
                  struct slice schema); /* false: see the error; there is nothing to free */
void indexed_fini(struct indexed *f);
/* Replaces the key with JSON text, or with a hash of these arguments. An empty value deletes it. */
void indexed_write(struct indexed *f, const char *key, struct slice value);
void indexed_update(struct indexed *f, const char *key); /* the index; the caller has its lock */
void indexed_put(struct indexed *f, const char *key, struct slice value); /* both, with the lock */

struct answer {
    struct search_request *request; /* owned; NULL: it is invalid */
    struct buf parts[INDEXED_PARTITIONS];
    struct search_result result;
    struct search_error error;
};

/* Divides the partitions among `nodes`, and merges their parts. */
struct answer indexed_query(struct indexed *f, bool is_aggregate, unsigned nodes, struct slice arguments);
struct search_value answer_value(const struct answer *a, size_t row, const char *column);
void answer_fini(struct answer *a);

#endif

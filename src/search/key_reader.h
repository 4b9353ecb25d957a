/* Reads the fields of a hash or the values of a JSON document. The caller holds the partition's lock. */
#ifndef GM_SEARCH_KEY_READER_H
#define GM_SEARCH_KEY_READER_H

#include "kv/json.h"
#include "kv/json_path.h"
#include "search/error.h"
#include "search/value.h"

/* The name of a hash field, or a JSONPath. Threads may share it. */
struct search_path {
    struct slice text;          /* borrowed; data NULL: none */
    struct path_node *compiled; /* owned */
    bool is_compiled;
};

/* False: it is no valid JSONPath, and will match nothing. */
bool search_path_init(struct search_path *p, struct slice text, bool on_json);
void search_path_fini(struct search_path *p);

/* Zero-initialized, and reused for many keys. */
struct key_reader {
    struct kv_ctx *kv; /* borrowed */
    struct slice key;
    const struct kv_json *json; /* NULL: a hash */
    struct doc_matches matches;
    struct buf text;
};

bool key_reader_open(struct key_reader *k, struct kv_ctx *kv, struct slice key,
                     bool on_json); /* false: no such key of this type */
void key_reader_fini(struct key_reader *k);

/* Of a JSON document: sets k->matches and returns their number. */
uint32_t key_reader_match(struct key_reader *k, const struct search_path *p, struct search_error *e);

enum key_format {
    KEY_AS_TEXT,   /* the first match: a string as it is, others as JSON */
    KEY_AS_TYPED,  /* the same, but a JSON number is a number */
    KEY_AS_NUMBER, /* also a string that is a number */
    KEY_AS_LIST,   /* all matches as a JSON array */
};
/* Valid until the next call. */
struct search_value key_reader_get(struct key_reader *k, const struct search_path *p, enum key_format format,
                                   struct search_error *e);
/* Appends the whole value as an encoded array of names and values. A JSON document has the name "$". */
void key_reader_put_all(struct key_reader *k, enum key_format format, struct buf *out,
                        struct search_error *e);

#endif

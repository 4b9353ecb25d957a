/* Edits of a JSON document, as KV_JSON_EDIT stores them. A command encodes its edits and then applies them with
 * the function that replay uses.
 *
 *     edit   u8 operation, CBOR path, CBOR argument
 *
 * The path is an array of member names and array indexes. */
#ifndef GM_KV_JSON_EDIT_H
#define GM_KV_JSON_EDIT_H

#include "kv/json_path.h"

/* The numbers are stored. */
enum doc_operation {
    DOC_PUT = 1,    /* a value, which replaces the target or becomes a new member */
    DOC_MERGE = 2,  /* a merge patch (RFC 7396) */
    DOC_APPEND = 3, /* a string, appended to the target */
    DOC_INSERT = 4, /* an array of elements; the last index of the path is that of the first new one */
    DOC_DELETE = 5, /* null; the target is a member of an object */
    DOC_REMOVE = 6, /* [index, count, ...]: ascending runs of the target array's elements */
};

struct doc_edit {
    enum doc_operation operation;
    struct doc_value path, argument;
};

/* The path leads to `at`, and on to the name or index `last` unless that is NULL. */
void doc_edit_write(struct buf *out, enum doc_operation operation, const struct doc_matches *m,
                    const struct doc_location *at, const struct doc_value *last,
                    const struct doc_value *argument);
/* ERR_CORRUPT. The caller frees *ret in either case. */
int doc_edit_read(struct reader *r, struct doc_edit *ret);
void doc_edit_fini(struct doc_edit *e);
/* Applies edits in order and keeps *bytes, which includes doc_bytes(root), current. ERR_CORRUPT. ERR_MISMATCH:
 * an edit does not fit the document; those before it were applied. Edits that may replace or remove data are
 * added to *superseded. */
int doc_apply_edits(struct doc_value *root, struct slice edits, uint64_t *bytes, uint64_t *superseded);

#endif

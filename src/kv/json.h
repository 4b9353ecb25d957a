/* Keys that hold a JSON document.
 *
 * Edits such as an insert into an array are not idempotent, but replay over a fuzzy snapshot needs that
 * (invariant 5). A document therefore has a version, which each KV_JSON_EDIT names and increments, and a
 * snapshot stores each document at exactly one version. Replay skips the edits of other versions.
 *
 * A snapshot may instead hold a later document of the same name, whose version matches by chance. The result of
 * the edit does not matter then, because the log goes on to replace the document. */
#ifndef GM_KV_JSON_H
#define GM_KV_JSON_H

#include "kv/json_value.h"
#include "kv/kv.h"

struct kv_json {
    struct doc_value root;
    uint64_t version;
    uint64_t bytes; /* including this struct */
};

/* ERR_NOT_FOUND, ERR_WRONG_TYPE; *ret is NULL then. */
int kv_json_get(struct kv_ctx *c, struct slice key, const struct kv_json **ret);
/* The caller of these two has checked the key's type and the room in the log. */
/* Creates or replaces the document, and keeps the TTL. Takes the value and leaves null. */
void kv_json_set_take(struct kv_ctx *c, struct slice key, struct doc_value *value);
/* The edits (json_edit.h) must fit the key's document. */
void kv_json_edit(struct kv_ctx *c, struct slice key, struct slice edits);
/* The size of the copy that an edit would make now, because a snapshot is reading the document. */
uint64_t kv_json_copy_bytes(const struct kv_ctx *c, const struct kv_json *document);

/* ---- within src/kv ---- */
struct kv_ref;
void kv_json_free(void *document);
void kv_json_encode(struct buf *out, const struct kv_json *document); /* the value of a KV_JSON_SET */
int kv_json_apply(struct kv_ref *r, enum effect_kind kind,
                  struct slice value); /* r->e is a document or NULL */

#endif

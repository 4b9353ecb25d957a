#include "kv/json.h"

#include "base/mem.h"
#include "base/memory_budget.h"
#include "kv/json_edit.h"
#include "kv/state.h"

void kv_json_free(void *document)
{
    doc_fini(&((struct kv_json *)document)->root);
    mem_free(document);
}

uint64_t kv_json_copy_bytes(const struct kv_ctx *c, const struct kv_json *document)
{
    return kv_is_pinned(c->kv, document) ? document->bytes : 0;
}

void kv_json_encode(struct buf *out, const struct kv_json *document)
{
    buf_put_uvarint(out, document->version);
    doc_put_cbor(out, &document->root);
}

static struct kv_json *store(struct kv_ref *r, struct doc_value root, uint64_t version)
{
    struct kv_json *document = mem_alloc(sizeof(*document));

    *document = (struct kv_json){root, version, sizeof(*document) + doc_bytes(&root)};
    if (r->e == NULL) {
        kv_ref_insert(r, entry_new(KV_JSON, ENC_JSON, r->key, 0, 0));
    } else {
        kv_ref_supersede(r);
        kv_entry_release_object(r->kv, r->e);
    }
    entry_object_set(r->e, document);
    *r->kv->bytes += document->bytes;
    return document;
}

static int edit(struct kv_ref *r, struct slice edits)
{
    struct kv_json *document = entry_object(r->e);
    int err;

    if (kv_is_pinned(r->kv, document)) { /* a snapshot is reading it without the lock */
        budget_charge(document->bytes);
        document = store(r, doc_clone(&document->root), document->version);
    }
    *r->kv->bytes -= document->bytes;
    err = doc_apply_edits(&document->root, edits, &document->bytes, &r->kv->superseded);
    *r->kv->bytes += document->bytes;
    document->version++;
    return err;
}

static uint64_t version_of(const struct kv_ref *r)
{
    return ((const struct kv_json *)entry_object(r->e))->version;
}

int kv_json_apply(struct kv_ref *r, enum effect_kind kind, struct slice value)
{
    struct reader rd = reader_of(value);
    uint64_t version = reader_uvarint(&rd);
    struct doc_value root;

    if (rd.bad)
        return ERR_CORRUPT;
    if (kind == EFFECT_KV_JSON_EDIT) {
        int err = r->e != NULL && version_of(r) == version ? edit(r, reader_slice(&rd, reader_left(&rd))) : 0;

        return err == ERR_MISMATCH ? 0 : err;
    }
    if (doc_read_cbor(&rd, NULL, &root) != 0)
        return ERR_CORRUPT;
    store(r, root, version);
    return 0;
}

int kv_json_get(struct kv_ctx *c, struct slice key, const struct kv_json **ret)
{
    struct kv_ref r;

    *ret = kv_ref_read(c, key, &r) && entry_type(r.e) == KV_JSON ? entry_object(r.e) : NULL;
    return *ret != NULL ? 0 : r.e == NULL ? ERR_NOT_FOUND : ERR_WRONG_TYPE;
}

void kv_json_set_take(struct kv_ctx *c, struct slice key, struct doc_value *value)
{
    struct kv_ref r;
    bool exists = kv_ref_write(c, key, &r);

    CHECK(!exists || entry_type(r.e) == KV_JSON);
    kv_json_encode(kv_value_begin(c->kv), store(&r, *value, exists ? version_of(&r) + 1 : 0));
    *value = (struct doc_value){0};
    effect_add(c->fx, EFFECT_KV_JSON_SET, c->db, key, buf_slice(&c->kv->value));
    kv_value_done(c->kv);
    kv_ref_touch(&r);
}

void kv_json_edit(struct kv_ctx *c, struct slice key, struct slice edits)
{
    uint8_t version[VARINT_MAX];
    struct slice parts[] = {SLICE_NONE, edits};
    struct kv_ref r;

    CHECK(kv_ref_write(c, key, &r) && entry_type(r.e) == KV_JSON);
    parts[0] = slice_of(version, uvarint_put(version, version_of(&r)));
    CHECK(edit(&r, edits) == 0);
    effect_add_parts(c->fx, EFFECT_KV_JSON_EDIT, c->db, key, parts, ARRAY_LEN(parts));
    kv_ref_touch(&r);
}

/* Active expiry: samples keys with a TTL as Redis does (expire.c: twenty a round, again while more than a tenth of them were expired) and removes
 * those that are due as one effect of up to 1,000 names. Fields of hashes that are due are known: field_ttl.c. */
#include "kv/state.h"

#define SAMPLE 20
#define BYTES (64u << 10) /* of names in an effect, and one more */
#define BATCH 64 /* names gathered from one look at the index */

struct sample {
    int64_t now_ms;
    uint32_t seen, n;
    struct kv_entry *due[BATCH];
};

static void look(void *entry, void *arg)
{
    struct sample *s = arg;

    s->seen++;
    if (s->n < BATCH && entry_is_expired(entry, s->now_ms))
        s->due[s->n++] = entry;
}

uint32_t kv_expire_cycle(struct kv_ctx *c, uint32_t max)
{
    struct kv *kv = c->kv;
    uint32_t total = 0, fields = 0, saved = c->db;

    max = MIN_OF(max, 1000u);
    for (struct kv_db *d = &kv->first; d != NULL && total < max; d = d->next) {
        uint32_t db = d->number, seen, gone, in_db = 0;

        c->db = db;
        if (GM_UNLIKELY(d->timed_due.n != 0))
            fields += kv_ttls_expire(c, max - total);
        if (d->expires.count == 0)
            continue;
        kv_value_begin(kv);
        do {
            unsigned buckets = 0;

            seen = gone = 0;
            do {
                struct sample s = {.now_ms = c->now_ms};

                d->expire_cursor = table_scan(&d->expires, d->expire_cursor, look, &s);
                seen += s.seen;
                for (uint32_t i = 0; i < s.n && total < max && kv->value.len < BYTES; i++, total++, gone++, in_db++) {
                    struct slice key = entry_key(s.due[i]);
                    struct kv_ref r;

                    kv_value_room(c, EFFECT_KV_DEL_MANY, SLICE_NONE, kv_lslice_size(key));
                    buf_put_lslice(&kv->value, key);
                    kv_ref_find(kv, db, key, &r);
                    CHECK(r.e == s.due[i]);
                    kv_ref_lapse(&r);
                }
            } while (seen < SAMPLE && ++buckets < SAMPLE * 10 && d->expire_cursor != 0 && total < max);
        } while (gone * 10 > seen && total < max && d->expires.count != 0);
        if (in_db != 0)
            effect_add(c->fx, EFFECT_KV_DEL_MANY, db, SLICE_NONE, buf_slice(&kv->value));
        kv_value_done(kv);
    }
    kv->expired_total += total;
    c->db = saved;
    return MIN_OF(max, total + fields);
}

/* ---- keys that readers meet ---- */

/* Those that find no room are left to the sweep. */
void kv_note_met(struct kv_ctx *c, struct slice key)
{
    struct buf *b = &c->kv->met;

    if (c->spares)
        return;
    c->met = true;
    if (b->len + (c->db < 128 ? 1 : 2) + kv_lslice_size(key) > KV_MET_BYTES)
        return;
    buf_put_uvarint(b, c->db);
    buf_put_lslice(b, key);
}

void kv_expire_met(struct kv_ctx *c, bool may_delete)
{
    struct reader rd = reader_of(buf_slice(&c->kv->met));

    while (may_delete && reader_left(&rd) > 0) {
        uint32_t db = (uint32_t)reader_uvarint(&rd);
        struct kv_ref r;

        kv_ref_find(c->kv, db, reader_lslice(&rd), &r);
        if (r.e != NULL && entry_is_expired(r.e, c->now_ms))
            kv_ref_expired(c, &r);
    }
    buf_fini(&c->kv->met);
    c->met = false;
}

#include "kv/replica_events.h"

#include "kv/state.h"

/* Commands reserve no room for events. A subscriber's default output limit is 32 MiB. */
enum { BATCH_BYTES_WITH_EVENTS_MAX = 256 << 20 };

void kv_log_event(const struct kv_ctx *c, struct slice key, char class_letter, const char *event)
{
    struct slice parts[] = {slice_of(&class_letter, 1), slice_str(event)};

    if (c->db < KV_DATABASES && c->fx->batch->bytes.len + key.len < BATCH_BYTES_WITH_EVENTS_MAX)
        effect_add_parts(c->fx, EFFECT_KEY_EVENT, c->db, key, parts, ARRAY_LEN(parts));
}

void kv_set_reports_events(struct kv *kv, bool on)
{
    kv->reports_events = on && kv->o.replicated != NULL;
}

void kv_report_event(struct kv *kv, uint32_t db, struct slice key, char class_letter, struct slice event)
{
    if (kv->reports_events && db < KV_DATABASES)
        kv->o.replicated(kv->o.replicated_arg, db, key, class_letter, event);
}

int kv_apply_event(struct kv *kv, const struct effect *e)
{
    if (e->value.len < 2)
        return ERR_CORRUPT;
    kv_report_event(kv, e->db, e->name, (char)e->value.data[0],
                    slice_of(e->value.data + 1, e->value.len - 1));
    return 0;
}

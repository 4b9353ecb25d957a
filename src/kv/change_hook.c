#include "kv/change_hook.h"

#include "kv/state.h"

bool kv_taps_in_use;
static __thread uint64_t commands, running;

void kv_tap_command_begin(void)
{
    running = ++commands;
}

void kv_tap_command_end(void)
{
    running = 0;
}

uint64_t kv_tap_command(void)
{
    return running;
}

void kv_set_tap(struct kv *kv, struct kv_tap *tap)
{
    kv->tap = tap;
}

/* State that a tap's reads overwrite but the interrupted function still needs. */
struct saved_state {
    uint64_t *bytes;
    struct buf scratch;
};

static struct saved_state save_state(struct kv *kv)
{
    struct saved_state saved = {kv->bytes, kv->scratch};

    kv->scratch = (struct buf){0};
    return saved;
}

static void restore_state(struct kv *kv, const struct saved_state *saved)
{
    buf_fini(&kv->scratch);
    kv->scratch = saved->scratch;
    kv->bytes = saved->bytes;
}

bool kv_tap_wants(const struct kv *kv, uint32_t db, struct slice key)
{
    const struct kv_tap *t = kv->tap;

    return t != NULL && (key.len == 0 || t->initials[key.data[0]]) && t->wants(t, db, key);
}

uint32_t kv_tap_copies(const struct kv *kv, uint32_t db, struct slice key)
{
    return kv_tap_wants(kv, db, key) ? kv->tap->copies(kv->tap, db, key) : 0;
}

void kv_tap_writing(struct kv *kv, uint32_t db, struct slice key)
{
    if (kv_tap_wants(kv, db, key)) {
        struct saved_state saved = save_state(kv);

        kv->tap->writing(kv->tap, db, key);
        restore_state(kv, &saved);
    }
}

void kv_tap_lapsing(struct kv *kv, uint32_t db, struct slice key, enum kv_lapse how)
{
    if (kv_tap_wants(kv, db, key)) {
        struct saved_state saved = save_state(kv);

        kv->tap->lapsing(kv->tap, db, key, how);
        restore_state(kv, &saved);
    }
}

bool kv_tap_refuses(struct kv *kv, uint32_t db, struct slice key, struct buf *why)
{
    struct saved_state saved;
    bool refuses;

    if (!kv_tap_wants(kv, db, key))
        return false;
    saved = save_state(kv);
    refuses = kv->tap->refuses(kv->tap, db, key, why);
    restore_state(kv, &saved);
    return refuses;
}

bool kv_tap_blocks(struct kv *kv, uint32_t db, struct slice key)
{
    struct buf why = {0};
    bool refuses = kv_tap_refuses(kv, db, key, &why);

    buf_fini(&why);
    return refuses;
}

void kv_tap_leave(struct kv *kv)
{
    if (kv->tap != NULL)
        kv->tap->leaving(kv->tap);
}

int64_t kv_list_first_index(struct kv_ctx *c, struct slice key)
{
    struct kv_ref r;

    return kv_ref_read(c, key, &r) && entry_type(r.e) == KV_LIST ? list_head(entry_object(r.e)) : 0;
}

/* Keyspace change hooks ("taps"). A tap is called before any key changes, while it still has its old value;
 * the effects then describe the new value. Replay does not call it.
 *
 * The callbacks run inside keyspace functions. They may read through kv_peek_ctx, but must not write before
 * `leaving`. All run under the partition lock, on any thread. */
#ifndef GM_KV_CHANGE_HOOK_H
#define GM_KV_CHANGE_HOOK_H

#include "base/check.h"
#include "kv/kv.h"

#define KV_DB_ANY UINT32_MAX

struct kv_tap {
    const bool *initials; /* borrowed; 256 flags that prefilter keys by their first byte */
    /* The next four callbacks run only for keys that this one accepts. */
    bool (*wants)(const struct kv_tap *t, uint32_t db, struct slice key);
    /* Returns how many copies of a change to the key are recorded. It may have to route a message. */
    uint32_t (*copies)(const struct kv_tap *t, uint32_t db, struct slice key);
    /* The key is looked up for writing, but may not end up changed. */
    void (*writing)(struct kv_tap *t, uint32_t db, struct slice key);
    /* The key, or with KV_LAPSE_FIELDS some of its fields, is about to be removed without a command. */
    void (*lapsing)(struct kv_tap *t, uint32_t db, struct slice key, enum kv_lapse how);
    /* Returns true, and appends the reason to `why`, if the tap cannot accept a change to this key now. */
    bool (*refuses)(struct kv_tap *t, uint32_t db, struct slice key, struct buf *why);
    void (*flushing)(struct kv_tap *t, uint32_t db);
    /* The last chance to add effects to the batch. */
    void (*leaving)(struct kv_tap *t);
};

void kv_set_tap(struct kv *kv, struct kv_tap *tap); /* borrowed; NULL: none */
void kv_tap_leave(struct kv *kv);
/* `db` may be KV_DB_ANY in these. */
bool kv_tap_wants(const struct kv *kv, uint32_t db, struct slice key);
uint32_t kv_tap_copies(const struct kv *kv, uint32_t db, struct slice key); /* 0: it is not wanted */
bool kv_tap_refuses(struct kv *kv, uint32_t db, struct slice key, struct buf *why);
/* The same without the reason, for a writer that waits instead of failing. */
bool kv_tap_blocks(struct kv *kv, uint32_t db, struct slice key);

/* Returns a read context that also sees expired keys and does not count accesses. */
static inline struct kv_ctx kv_peek_ctx(struct kv *kv, uint32_t db)
{
    return (struct kv_ctx){.kv = kv, .db = db, .uses = KV_USES_UNTOLD, .spares = true};
}
/* The index that effects give the first element of a list. */
int64_t kv_list_first_index(struct kv_ctx *c, struct slice key);

/* ---- commands ----
 *
 * Several writes to a key within one command count as one change. Outside a command, each write is a change.
 * Front ends need to mark command boundaries only while some keyspace of the process may have a tap. */
extern bool kv_taps_in_use; /* atomic */
static inline bool kv_taps_exist(void)
{
    return GM_UNLIKELY(__atomic_load_n(&kv_taps_in_use, __ATOMIC_RELAXED));
}
void kv_tap_command_begin(void);
void kv_tap_command_end(void);
uint64_t kv_tap_command(void); /* this thread's current command number, or 0 */

#endif

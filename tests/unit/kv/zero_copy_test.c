/* Values that are shared with replies, or that move to another keyspace, without being copied. */
#include <criterion/criterion.h>
#include <stdio.h>

#include "fixture.h"
#include "kv/shared_string.h"
#include "kv/state.h"

static uint64_t entry_bytes(const struct fixture *f)
{
    struct kv_stats stats;

    kv_stats(f->kv, &stats);
    return stats.entry_bytes;
}

/* Replay gives the same state, and deleting `key` leaves no bytes counted. */
static void verify_and_finish(struct fixture *f, struct slice key)
{
    struct kv *replayed = kv_new(NULL);

    fixture_commit(f);
    fixture_replay(f, 0, replayed);
    cr_assert_eq(kv_state_hash(replayed), kv_state_hash(f->kv));
    kv_free(replayed);
    kv_key_del(&f->c, key);
    cr_assert_eq(entry_bytes(f), 0);
    fixture_fini(f);
}

Test(zero_copy, a_referenced_string_outlives_every_change_of_its_key)
{
    enum { SET, SETRANGE, APPEND, DEL, FLUSH, CHANGES };
    static uint8_t before[KV_SHARED_STRING_MIN] = "before", after[KV_SHARED_STRING_MIN] = "after";

    for (int change = 0; change < CHANGES; change++) {
        struct fixture f;
        struct slice value;
        uint64_t len;
        void *ref;

        fixture_init(&f, NULL);
        kv_string_set(&f.c, S("k"), slice_of(before, sizeof(before)), 0);
        cr_assert_eq(kv_string_get(&f.c, S("k"), &value), 0);
        ref = kv_string_ref(value);
        if (change == SETRANGE)
            kv_string_set_range(&f.c, S("k"), 1, S("x"), &len);
        else if (change == APPEND)
            kv_string_append(&f.c, S("k"), slice_of(after, sizeof(after)), &len);
        else if (change == DEL)
            kv_key_del(&f.c, S("k"));
        else if (change == FLUSH)
            kv_db_flush(&f.c);
        if (change != SETRANGE && change != APPEND) /* it would reuse freed memory */
            kv_string_set(&f.c, S("k"), slice_of(after, sizeof(after)), 0);
        verify_and_finish(&f, S("k"));
        cr_assert(slice_eq(value, slice_of(before, sizeof(before))), "change %d", change);
        kv_string_unref(ref);
    }
}

static void fill(struct fixture *f, struct slice key, enum kv_type type)
{
    for (int i = 0; i < 3000; i++) {
        char name[200];
        uint8_t score[8];
        struct slice parts[] = {slice_of(name, (size_t)sprintf(name, "m%0*d", i % 150, i)),
                                zset_score_bytes(i, score)};
        uint64_t n;

        cr_assert_eq(type == KV_LIST
                         ? kv_list_push(&f->c, key, i % 2 ? KV_HEAD : KV_TAIL, parts, 1, false, &n)
                         : kv_elements_put(&f->c, key, type, parts, 1, &n),
                     0);
    }
    cr_assert(kv_key_expire_at(&f->c, key, f->c.now_ms + 1000));
}

static void *object_of(struct fixture *f, struct slice key)
{
    struct kv_ref r;

    cr_assert(kv_ref_read(&f->c, key, &r));
    return entry_object(r.e);
}

static void rename_between_keyspaces(enum kv_type type, bool pinned)
{
    struct fixture from, to;
    struct kv_watch watch = {0};
    struct buf popped = {0};
    uintptr_t object;

    fixture_init(&from, NULL);
    fixture_init(&to, NULL);
    fill(&from, S("a"), type);
    kv_string_set(&to.c, S("b"), S("old"), 0);
    kv_watch_add(&from.c, &watch, S("a"));
    object = (uintptr_t)object_of(&from, S("a"));
    if (pinned)
        kv_pin(from.kv, "an element");
    cr_assert_eq(kv_key_rename(&from.c, S("a"), &to.c, S("b"), SIZE_MAX), 0);
    cr_assert_eq((uintptr_t)object_of(&to, S("b")) == object, !pinned);
    cr_assert_eq(kv_key_expire_time(&to.c, S("b")), from.c.now_ms + 1000);
    cr_assert_eq(kv_db_size(from.kv, 0), 0);
    cr_assert(kv_watch_is_dirty(&from.c, &watch));
    kv_watch_remove(from.kv, &watch);
    kv_unpin_all(from.kv);
    if (type == KV_LIST) /* its effect names an index */
        cr_assert_eq(kv_list_pop(&to.c, S("b"), KV_HEAD, &popped), 0);
    buf_fini(&popped);
    verify_and_finish(&from, S("a"));
    verify_and_finish(&to, S("b"));
}

Test(zero_copy, rename_moves_a_large_collection_to_another_keyspace)
{
    rename_between_keyspaces(KV_LIST, false);
    rename_between_keyspaces(KV_SET, false);
    rename_between_keyspaces(KV_ZSET, false);
    rename_between_keyspaces(KV_HASH, false);
}

Test(zero_copy, rename_copies_while_a_snapshot_reads_without_the_lock)
{
    rename_between_keyspaces(KV_HASH, true);
}

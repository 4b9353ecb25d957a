#include "s3/bucket_lock.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/rand.h"
#include "base/service_thread.h"
#include "s3/bucket_listing.h"

#define LOCKS "locks/"
#define RELEASED ".released"
#define CONTENT SLICE_LIT("gomsgctl")

enum { RENEWAL_US = 30000000, EXPIRY_S = 600, TRUSTED_US = EXPIRY_S / 2 * 1000000, STEM_BYTES = 40 };

static const char *const kind_names[] = {
    [LOCK_UPLOAD] = "upload", [LOCK_PRUNE] = "prune", [LOCK_READ] = "read"};

struct bucket_lock {
    struct s3 *s3;   /* borrowed */
    const char *url; /* borrowed */
    enum bucket_lock_kind kind;
    char stem[STEM_BYTES]; /* locks/KIND-RANDOM */
    struct service_thread renewer;
    struct mutex mutex;
    unsigned first GUARDED_BY(mutex), next GUARDED_BY(mutex); /* the sequence numbers that may exist */
    _Atomic uint64_t written_us;                              /* by clock_boot_us; 0: never */
    _Atomic bool had_gap;
};

/* ---- the own lock ---- */

static const char *key_of(const struct bucket_lock *l, unsigned sequence, char ret[BUCKET_KEY_BYTES])
{
    snprintf(ret, BUCKET_KEY_BYTES, "%s.%08u", l->stem, sequence);
    return ret;
}

static int delete_below(struct bucket_lock *l, unsigned end) REQUIRES(l->mutex)
{
    struct buf ignored = {0};
    char key[BUCKET_KEY_BYTES];
    int err = 0;

    while (l->first < end && (err = s3_delete(l->s3, key_of(l, l->first, key), &ignored)) == 0)
        l->first++;
    buf_fini(&ignored);
    return err;
}

/* A concurrent listing sees at least one of the two objects, because the new one sorts after the old one. */
static int write_next(struct bucket_lock *l, struct buf *why)
{
    char key[BUCKET_KEY_BYTES];
    uint64_t begun_us;
    int err;

    mutex_lock(&l->mutex);
    begun_us = clock_boot_us();
    err = s3_put(l->s3, key_of(l, l->next, key), CONTENT, why);
    if (err != ERR_ACCESS)
        l->next++;
    if (err == 0) {
        if (l->written_us != 0 && clock_boot_us() - l->written_us >= TRUSTED_US)
            l->had_gap = true;
        l->written_us = begun_us;
        (void)delete_below(l, l->next - 1);
    }
    mutex_unlock(&l->mutex);
    return err;
}

static uint64_t renew_if_due(void *lock)
{
    struct bucket_lock *l = lock;
    uint64_t age_us = clock_boot_us() - l->written_us;
    struct buf ignored = {0}; /* the next renewal may succeed */

    if (age_us < RENEWAL_US)
        return clock_mono_us() + RENEWAL_US - age_us;
    (void)write_next(l, &ignored);
    buf_fini(&ignored);
    return clock_mono_us() + RENEWAL_US;
}

struct bucket_lock *bucket_lock_new(struct s3 *s3, const char *url, enum bucket_lock_kind kind)
{
    struct bucket_lock *l = mem_alloc(sizeof(*l));
    uint64_t id;

    *l = (struct bucket_lock){.s3 = s3, .url = url, .kind = kind};
    rand_secure(&id, sizeof(id));
    snprintf(l->stem, sizeof(l->stem), LOCKS "%s-%016" PRIx64, kind_names[kind], id);
    mutex_init(&l->mutex);
    service_thread_init(&l->renewer, "bucket-lock", renew_if_due, l);
    return l;
}

void bucket_lock_free(struct bucket_lock *l)
{
    struct buf ignored = {0}; /* it expires */
    char key[BUCKET_KEY_BYTES];

    if (l == NULL)
        return;
    service_thread_fini(&l->renewer);
    snprintf(key, sizeof(key), "%s" RELEASED, l->stem);
    mutex_lock(&l->mutex);
    if (delete_below(l, l->next) == ERR_ACCESS)
        (void)s3_put(l->s3, key, CONTENT, &ignored);
    mutex_unlock(&l->mutex);
    mutex_fini(&l->mutex);
    buf_fini(&ignored);
    mem_free(l);
}

int bucket_lock_verify(const struct bucket_lock *l, struct buf *why)
{
    uint64_t written_us = l->written_us; /* before had_gap, which is written first */

    if (!l->had_gap && clock_boot_us() - written_us < TRUSTED_US)
        return 0;
    buf_put_str(why, "the lock may have expired");
    return ERR_TIMEOUT;
}

/* ---- the others ---- */

static bool is_of_kind(const struct listed_object *o, unsigned kinds)
{
    for (unsigned kind = LOCK_UPLOAD; kind <= LOCK_READ; kind <<= 1)
        if ((kinds & kind) && slice_begins_with(slice_str(o->name), slice_str(kind_names[kind])))
            return true;
    return false;
}

static bool is_released(const struct bucket_listing *locks, const struct listed_object *o)
{
    char marker[BUCKET_KEY_BYTES];

    snprintf(marker, sizeof(marker), "%.*s" RELEASED, (int)strcspn(o->name, "."), o->name);
    return bucket_listing_find(locks, marker) != NULL;
}

/* Backwards, so that the message names the last renewal. */
static int find_conflict(const struct bucket_lock *l, const struct bucket_listing *locks, int64_t now_s,
                         unsigned conflicting, struct buf *why)
{
    for (size_t i = locks->count; i-- != 0;) {
        const struct listed_object *o = &locks->items[i];
        int64_t left_s = o->modified_s + EXPIRY_S - now_s;

        if (left_s <= 0 || !is_of_kind(o, conflicting) || is_released(locks, o))
            continue;
        buf_printf(
            why, "%s is in use by another gomsgctl; if that was killed, " LOCKS "%s expires in %" PRId64 " s",
            l->url, o->name, left_s);
        return ERR_IN_USE;
    }
    return 0;
}

static int compare_times(const void *a, const void *b)
{
    int64_t x = ((const struct listed_object *)a)->modified_s,
            y = ((const struct listed_object *)b)->modified_s;

    return (x > y) - (x < y);
}

/* Oldest first: a bucket that still protects one object also protects the newer ones. */
static void delete_expired(struct s3 *s3, struct bucket_listing *locks, int64_t now_s)
{
    struct buf ignored = {0};

    if (locks->count != 0)
        qsort(locks->items, locks->count, sizeof(locks->items[0]), compare_times);
    for (size_t i = 0; i < locks->count && locks->items[i].modified_s + EXPIRY_S <= now_s; i++)
        if (bucket_delete(s3, LOCKS, &locks->items[i], &ignored) != 0)
            break;
    buf_fini(&ignored);
}

int bucket_lock_acquire(struct bucket_lock *l, unsigned conflicting, struct buf *why)
{
    struct bucket_listing locks = {0};
    int64_t now_s = 0; /* by the service's clock, since our lock was just written */
    int err = write_next(l, why);

    CHECK(!(conflicting & l->kind));
    if (err == 0 && !service_thread_wake(&l->renewer)) {
        buf_put_str(why, "cannot start the thread that renews the lock");
        err = ERR_NOMEM;
    }
    if (err == 0 && conflicting != 0)
        err = bucket_list(l->s3, LOCKS, NULL, &locks, why);
    for (size_t i = 0; i < locks.count; i++)
        now_s = MAX_OF(now_s, locks.items[i].modified_s);
    if (err == 0)
        err = find_conflict(l, &locks, now_s, conflicting, why);
    if (err == 0 && l->kind == LOCK_PRUNE)
        delete_expired(l->s3, &locks, now_s);
    mem_free(locks.items);
    return err;
}

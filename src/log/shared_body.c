/* The table of shared bodies: their holds and their deletion (shared_body.h). */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/rand.h"
#include "base/vec.h"
#include "log/private.h"

enum {
    UNUSED_KEPT_US = 2000000, /* a follower may be about to fetch it, or the next queue to refer to it */
    CLAIM_US = 500000,
};

struct body_slot {
    struct map_slot slot;
    struct shared_body *body; /* owned; NULL: deleted */
};

const char *shared_body_path(struct body_ref ref, char out[SHARED_BODY_PATH_SIZE])
{
    snprintf(out, SHARED_BODY_PATH_SIZE, BODIES_DIR "/%016" PRIx64 "-%08" PRIx32 "-%08" PRIx32, ref.id,
             ref.size, ref.crc);
    return out;
}

/* ---- holds ---- */

static struct shared_body *get_locked(struct log_store *s, struct body_ref ref) REQUIRES(s->bodies.mutex)
{
    struct shared_bodies *all = &s->bodies;
    struct body_slot *slot = map_lookup(&all->table, ref.id);
    struct shared_body *b;

    if (slot == NULL)
        slot = map_insert(&all->table, ref.id, sizeof(*slot));
    else if (slot->body == NULL)
        all->vacated--;
    if (slot->body == NULL) {
        slot->body = mem_alloc(sizeof(*slot->body));
        *slot->body = (struct shared_body){.store = s, .ref = ref};
    }
    b = slot->body;
    if (!body_ref_equals(b->ref, ref))
        return NULL;
    if (b->holds++ == 0) {
        list_remove(&b->unused);
        b->at_us = 0;
    }
    return b;
}

static void release_locked(struct shared_body *b)
{
    CHECK(b->holds > 0);
    if (--b->holds != 0)
        return;
    CHECK(b->readers == 0);
    b->at_us = clock_mono_us();
    b->round = b->is_logged ? sync_round_for_all(b->store) : 0;
    list_push_back(&b->store->bodies.unused, &b->unused);
}

struct shared_body *shared_body_get(struct log_store *s, struct body_ref ref)
{
    struct shared_body *b;

    CHECK(ref.size != 0 && ref.id <= INT64_MAX);
    mutex_lock(&s->bodies.mutex);
    b = get_locked(s, ref);
    mutex_unlock(&s->bodies.mutex);
    return b;
}

struct shared_body *shared_body_new(struct log_store *s, uint32_t size, uint32_t crc)
{
    struct shared_body *b;

    mutex_lock(&s->bodies.mutex);
    while (map_lookup(&s->bodies.table, ++s->bodies.next_id) != NULL)
        ;
    b = get_locked(s, (struct body_ref){s->bodies.next_id, size, crc});
    mutex_unlock(&s->bodies.mutex);
    return b;
}

void shared_body_hold(struct shared_body *b)
{
    mutex_lock(&b->store->bodies.mutex);
    CHECK(b->holds++ > 0);
    mutex_unlock(&b->store->bodies.mutex);
}

void shared_body_release(struct shared_body *b)
{
    struct shared_bodies *all = b == NULL ? NULL : &b->store->bodies;

    if (all == NULL)
        return;
    mutex_lock(&all->mutex);
    release_locked(b);
    mutex_unlock(&all->mutex);
}

struct body_ref shared_body_ref(const struct shared_body *b)
{
    return b->ref;
}

struct log_span shared_body_span(struct shared_body *b)
{
    return (struct log_span){.fd = -1, .len = b->ref.size, .segment = -1, .body = b};
}

struct shared_body *body_set_add(struct body_set *set, struct log_store *s, struct body_ref ref)
{
    struct shared_body *b = shared_body_get(s, ref);

    if (b != NULL) {
        VEC_RESERVE(set->items, set->count, set->cap, 2);
        set->items[set->count++] = b;
    }
    return b;
}

bool body_set_is_ready(const struct body_set *set)
{
    for (uint32_t i = 0; i < set->count; i++)
        if (!shared_body_is_ready(set->items[i]))
            return false;
    return true;
}

void body_set_fini(struct body_set *set)
{
    for (uint32_t i = 0; i < set->count; i++)
        shared_body_release(set->items[i]);
    mem_free(set->items);
    *set = (struct body_set){0};
}

/* ---- states ---- */

bool shared_body_is_ready(const struct shared_body *b)
{
    return ALOAD(&b->state) == BODY_READY;
}

bool shared_body_has_file(const struct shared_body *b)
{
    return ALOAD(&b->state) != BODY_ABSENT;
}

bool shared_body_is_unclaimed(const struct shared_body *b)
{
    return ALOAD(&b->is_unclaimed);
}

static int64_t disk_bytes(const struct shared_body *b)
{
    return b->state == BODY_ABSENT ? 0 : ((int64_t)b->ref.size + USAGE_BLOCK - 1) / USAGE_BLOCK * USAGE_BLOCK;
}

static void set_state_locked(struct shared_body *b, enum body_state state)
{
    int64_t before = disk_bytes(b);

    ASTORE(&b->state, (uint8_t)state);
    engine_usage_add(ENGINE_QUEUES, ENGINE_DISK, disk_bytes(b) - before);
}

static void list_for_sync(struct shared_body *b)
{
    char path[SHARED_BODY_PATH_SIZE];

    sync_path_later(b->store, shared_body_path(b->ref, path));
    b->is_sync_listed = true;
}

void shared_body_set_state(struct shared_body *b, enum body_state state)
{
    struct shared_bodies *all = &b->store->bodies;

    mutex_lock(&all->mutex);
    b->is_sync_listed = false;
    if (state == BODY_READY)
        ASTORE(&b->is_unclaimed, false);
    if (state == BODY_READY && b->is_logged) /* records may already refer to it */
        list_for_sync(b);
    set_state_locked(b, state);
    mutex_unlock(&all->mutex);
    if (state == BODY_ABSENT)
        ASTORE(&all->has_lost, true);
}

void shared_body_note_logged(struct shared_body *b)
{
    mutex_lock(&b->store->bodies.mutex);
    b->is_logged = true;
    if (!b->is_sync_listed)
        list_for_sync(b);
    mutex_unlock(&b->store->bodies.mutex);
}

void shared_body_note_referenced(struct shared_body *b)
{
    char path[SHARED_BODY_PATH_SIZE];
    bool is_missing;

    mutex_lock(&b->store->bodies.mutex);
    is_missing = (!b->is_logged || b->is_unclaimed) && b->state == BODY_ABSENT;
    ASTORE(&b->is_unclaimed, false);
    b->is_logged = true;
    mutex_unlock(&b->store->bodies.mutex);
    if (is_missing)
        diag_error("a message body is missing or corrupt", "path=\"%s/%s\"", b->store->data_dir,
                   shared_body_path(b->ref, path));
}

bool shared_body_claim(struct shared_body *b)
{
    uint64_t now_us = clock_mono_us();
    bool is_free;

    mutex_lock(&b->store->bodies.mutex);
    is_free = b->at_us == 0 || now_us > b->at_us + CLAIM_US;
    if (is_free)
        b->at_us = now_us;
    mutex_unlock(&b->store->bodies.mutex);
    return is_free;
}

void shared_body_note_progress(struct shared_body *b)
{
    mutex_lock(&b->store->bodies.mutex);
    b->at_us = clock_mono_us();
    mutex_unlock(&b->store->bodies.mutex);
}

/* ---- deletion ---- */

static bool is_occupied(const void *entry, const void *arg)
{
    (void)arg;
    return ((const struct body_slot *)entry)->body != NULL;
}

static void vacate(struct shared_bodies *all, struct shared_body *b) REQUIRES(all->mutex)
{
    list_remove(&b->unused);
    ((struct body_slot *)map_lookup(&all->table, b->ref.id))->body = NULL;
    if (++all->vacated > all->table.count / 2) {
        map_rebuild(&all->table, is_occupied, NULL);
        all->vacated = 0;
    }
}

/* Takes the oldest unused body out of the table, or returns NULL if it must stay for now. */
static struct shared_body *take_deletable(struct log_store *s)
{
    struct shared_bodies *all = &s->bodies;
    struct shared_body *b = NULL;

    mutex_lock(&all->mutex);
    if (all->freezes == 0 && !list_empty(&all->unused))
        b = LIST_ENTRY(all->unused.next, struct shared_body, unused);
    if (b != NULL && !log_store_round_over(s, b->round)) {
        (void)log_store_request_round(s);
        b = NULL;
    }
    if (b != NULL && clock_mono_us() < b->at_us + UNUSED_KEPT_US)
        b = NULL;
    if (b != NULL)
        vacate(all, b);
    mutex_unlock(&all->mutex);
    return b;
}

static void body_free(struct shared_body *b)
{
    set_state_locked(b, BODY_ABSENT);
    mem_free(b);
}

static bool delete_one(struct log_store *s)
{
    char path[SHARED_BODY_PATH_SIZE];
    struct shared_body *b;

    mutex_lock(&s->bodies.names_mutex);
    b = take_deletable(s);
    if (b != NULL && unlinkat(s->dirfd, shared_body_path(b->ref, path), 0) != 0 && errno != ENOENT)
        DIAG_EVERY(DIAG_WARN, "cannot delete an unused message body; the next start retries",
                   "path=\"%s\" error=\"%s\"", path, strerror(errno));
    mutex_unlock(&s->bodies.names_mutex);
    if (b != NULL)
        body_free(b);
    return b != NULL;
}

void shared_bodies_tick(struct log_store *s)
{
    bool deleted = false;

    shared_bodies_unload_recent(s);
    if (__atomic_exchange_n(&s->bodies.has_lost, false, __ATOMIC_ACQ_REL))
        body_holds_mark_suspects(s);
    while (delete_one(s))
        deleted = true;
    if (deleted)
        store_refresh_disk(s);
}

void shared_bodies_freeze(struct log_store *s)
{
    mutex_lock(&s->bodies.mutex);
    s->bodies.freezes++;
    mutex_unlock(&s->bodies.mutex);
}

void shared_bodies_thaw(struct log_store *s)
{
    mutex_lock(&s->bodies.mutex);
    CHECK(s->bodies.freezes-- > 0);
    mutex_unlock(&s->bodies.mutex);
}

/* ---- all bodies ---- */

static struct body_slot *next_body(struct log_store *s, struct body_slot *slot)
{
    while ((slot = map_next(&s->bodies.table, slot)) != NULL && slot->body == NULL)
        ;
    return slot;
}

void shared_bodies_list(struct log_store *s, struct body_set *ret)
{
    mutex_lock(&s->bodies.mutex);
    for (struct body_slot *slot = NULL; (slot = next_body(s, slot)) != NULL;) {
        if (!slot->body->is_logged || slot->body->state == BODY_ABSENT)
            continue;
        VEC_RESERVE(ret->items, ret->count, ret->cap, 64);
        ret->items[ret->count++] = get_locked(s, slot->body->ref);
    }
    mutex_unlock(&s->bodies.mutex);
}

void shared_bodies_disinherit(struct log_store *s)
{
    mutex_lock(&s->bodies.mutex);
    for (struct body_slot *slot = NULL; (slot = next_body(s, slot)) != NULL;) {
        if (slot->body->is_inherited)
            release_locked(slot->body);
        slot->body->is_inherited = false;
    }
    ASTORE(&s->bodies.has_inherited, false);
    mutex_unlock(&s->bodies.mutex);
}

static void inherit(struct log_store *s, int dir_fd, const char *name)
{
    char path[SHARED_BODY_PATH_SIZE];
    struct body_ref ref = {0};
    struct shared_body *b;

    if (name[0] == '.')
        return;
    if (strstr(name, ".part") != NULL) {
        (void)unlinkat(dir_fd, name, 0);
        return;
    }
    if (sscanf(name, "%16" SCNx64 "-%8" SCNx32 "-%8" SCNx32, &ref.id, &ref.size, &ref.crc) != 3 ||
        ref.size == 0 || ref.id > INT64_MAX ||
        strcmp(shared_body_path(ref, path) + sizeof(BODIES_DIR), name) != 0)
        return;
    b = shared_body_get(s, ref);
    if (b == NULL)
        return;
    b->is_inherited = b->is_unclaimed = b->is_logged = s->bodies.has_inherited = true;
    set_state_locked(b, BODY_FOUND);
}

int shared_bodies_open(struct log_store *s)
{
    int fd = openat(s->dirfd, BODIES_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC), err;
    DIR *d = fd < 0 ? NULL : fdopendir(fd);

    for (struct dirent *e; d != NULL && (errno = 0, e = readdir(d)) != NULL;)
        inherit(s, fd, e->d_name);
    err = errno == 0 || errno == ENOENT ? 0 : err_from_errno(errno);
    if (d != NULL)
        closedir(d);
    else if (fd >= 0)
        close(fd);
    return err;
}

void shared_bodies_init(struct log_store *s)
{
    mutex_init(&s->bodies.names_mutex);
    mutex_init(&s->bodies.mutex);
    list_init(&s->bodies.unused);
    rand_secure(&s->bodies.next_id, sizeof(s->bodies.next_id));
    s->bodies.next_id >>= 2;
}

void shared_bodies_fini(struct log_store *s)
{
    shared_bodies_unload_recent(s);
    for (struct body_slot *slot = NULL; (slot = next_body(s, slot)) != NULL;) {
        mem_free(slot->body->bytes);
        body_free(slot->body);
    }
    map_fini(&s->bodies.table);
    mutex_fini(&s->bodies.mutex);
    mutex_fini(&s->bodies.names_mutex);
}

#include "log/pop_outcomes.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/diag.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "base/rand.h"

#define TABLE_MAGIC UINT64_C(0x474d504f50533031) /* "GMPOPS01" */

enum { OUTCOME_BITS = 3 };

struct table {
    uint64_t magic, origin, next_sequence, forgotten, slots_used, reserved[3];
    uint64_t slots[POP_OUTCOMES_MAX]; /* atomic */
};

struct pop_outcomes {
    char *path;          /* owned */
    int fd;              /* owned; -1: the table is only in memory */
    struct table *table; /* owned. Its header and the set of used slots change under the lock. */
    struct mutex lock;
    struct buf free_slots GUARDED_BY(lock); /* a stack of uint32_t, so that few pages become dirty */
    uint32_t ended GUARDED_BY(lock);        /* slots with a final outcome */
};

static uint64_t number_of(uint64_t entry)
{
    return entry >> OUTCOME_BITS;
}

static enum pop_outcome outcome_of(uint64_t entry)
{
    return (enum pop_outcome)(entry & ((1u << OUTCOME_BITS) - 1));
}

static uint64_t load_slot(const struct pop_outcomes *o, uint64_t number)
{
    return __atomic_load_n(&o->table->slots[number % POP_OUTCOMES_MAX], __ATOMIC_ACQUIRE);
}

static void store_slot(struct pop_outcomes *o, uint64_t number, enum pop_outcome outcome)
{
    uint64_t entry = outcome == POP_SENT ? 0 : number << OUTCOME_BITS | outcome;

    __atomic_store_n(&o->table->slots[number % POP_OUTCOMES_MAX], entry, __ATOMIC_RELEASE);
}

static void free_slot(struct pop_outcomes *o, uint64_t number) REQUIRES(o->lock)
{
    uint32_t slot = (uint32_t)(number % POP_OUTCOMES_MAX);

    store_slot(o, number, POP_SENT);
    buf_put(&o->free_slots, &slot, sizeof(slot));
}

/* ---- opening and closing ---- */

/* The blocks are allocated first, because a store into a hole of a full disk would end the process. */
static bool allocate(int fd)
{
    return fallocate(fd, 0, 0, sizeof(struct table)) == 0 ||
           (errno == EOPNOTSUPP && ftruncate(fd, sizeof(struct table)) == 0);
}

static bool map_file(struct pop_outcomes *o)
{
    void *mapped = MAP_FAILED;

    o->fd = open(o->path, O_RDWR | O_CREAT | O_CLOEXEC, 0640);
    if (o->fd >= 0 && allocate(o->fd))
        mapped = mmap(NULL, sizeof(struct table), PROT_READ | PROT_WRITE, MAP_SHARED, o->fd, 0);
    if (mapped != MAP_FAILED) {
        (void)madvise(mapped, sizeof(struct table), MADV_DONTFORK); /* a forked debugger must not reach it */
        o->table = mapped;
        return true;
    }
    diag_warn("the outcomes of pops will not survive a restart", "file=%s err=\"%s\"", o->path,
              strerror(errno));
    if (o->fd >= 0)
        close(o->fd);
    o->fd = -1;
    (void)file_remove(o->path);
    return false;
}

/* A process that is killed meanwhile leaves no magic, so the next one starts again. */
static void begin_origin(struct table *t)
{
    __atomic_store_n(&t->magic, 0, __ATOMIC_SEQ_CST);
    rand_secure(&t->origin, sizeof(t->origin));
    t->origin |= 1;
    t->next_sequence = 1;
    t->forgotten = t->slots_used = 0;
    __atomic_store_n(&t->magic, TABLE_MAGIC, __ATOMIC_SEQ_CST);
}

static bool is_valid(const struct table *t)
{
    if (t->magic != TABLE_MAGIC || t->origin == 0 || t->next_sequence == 0 ||
        t->slots_used > POP_OUTCOMES_MAX)
        return false;
    for (uint32_t slot = 0; slot < t->slots_used; slot++) {
        uint64_t entry = t->slots[slot], number = number_of(entry);

        if (entry != 0 &&
            (number % POP_OUTCOMES_MAX != slot || number / POP_OUTCOMES_MAX >= t->next_sequence ||
             outcome_of(entry) == POP_SENT || outcome_of(entry) > POP_UNKNOWN))
            return false;
    }
    return true;
}

/* The connections of the previous process are closed, so all its outcomes are final. */
static void recover_slots(struct pop_outcomes *o)
{
    mutex_lock(&o->lock);
    for (uint32_t slot = 0; slot < o->table->slots_used; slot++) {
        uint64_t entry = load_slot(o, slot);

        if (entry == 0) {
            buf_put(&o->free_slots, &slot, sizeof(slot));
            continue;
        }
        if (!pop_outcome_is_final(outcome_of(entry)))
            store_slot(o, number_of(entry), outcome_of(entry) == POP_WAITING ? POP_UNSENT : POP_UNKNOWN);
        o->ended++;
    }
    mutex_unlock(&o->lock);
}

struct pop_outcomes *pop_outcomes_open(const char *data_dir, bool is_intact)
{
    struct pop_outcomes *o = mem_zalloc(sizeof(*o));

    mutex_init(&o->lock);
    o->path = mem_printf("%s/pop-outcomes", data_dir);
    if (!map_file(o))
        o->table = mem_zalloc(sizeof(*o->table));
    if (!is_intact || !is_valid(o->table))
        begin_origin(o->table);
    recover_slots(o);
    return o;
}

void pop_outcomes_close(struct pop_outcomes *o) NO_THREAD_SAFETY_ANALYSIS
{
    if (o == NULL)
        return;
    if (o->fd < 0) {
        mem_free(o->table);
    } else {
        if (fdatasync(o->fd) != 0) /* after a reboot, an older state of the file would be taken as intact */
            (void)file_remove(o->path);
        munmap(o->table, sizeof(*o->table));
        close(o->fd);
    }
    buf_fini(&o->free_slots);
    mutex_fini(&o->lock);
    mem_free(o->path);
    mem_free(o);
}

/* ---- pops ---- */

uint64_t pop_outcomes_origin(const struct pop_outcomes *o)
{
    return o->table->origin;
}

/* Drops the final outcomes in the older half of their range of numbers. Their records are usually long gone. */
static void forget_older(struct pop_outcomes *o) REQUIRES(o->lock)
{
    uint64_t oldest = UINT64_MAX, newest = 0, limit;

    for (uint32_t slot = 0; slot < POP_OUTCOMES_MAX; slot++) {
        uint64_t entry = load_slot(o, slot);

        if (pop_outcome_is_final(outcome_of(entry))) {
            oldest = MIN_OF(oldest, number_of(entry));
            newest = MAX_OF(newest, number_of(entry));
        }
    }
    CHECK(oldest != 0 && oldest <= newest);
    limit = oldest + (newest - oldest) / 2;
    __atomic_store_n(&o->table->forgotten, MAX_OF(o->table->forgotten, limit), __ATOMIC_RELEASE);
    for (uint32_t slot = 0; slot < POP_OUTCOMES_MAX; slot++) {
        uint64_t entry = load_slot(o, slot);

        if (pop_outcome_is_final(outcome_of(entry)) && number_of(entry) <= limit) {
            free_slot(o, slot);
            o->ended--;
        }
    }
}

static bool take_slot(struct pop_outcomes *o, uint32_t *ret) REQUIRES(o->lock)
{
    if (o->free_slots.len == 0 && o->table->slots_used < POP_OUTCOMES_MAX) {
        *ret = (uint32_t)o->table->slots_used;
        store_slot(o, *ret, POP_SENT); /* it may hold an entry of an earlier origin */
        __atomic_store_n(&o->table->slots_used, *ret + 1, __ATOMIC_RELEASE);
        return true;
    }
    if (o->free_slots.len == 0 && o->ended != 0)
        forget_older(o);
    if (o->free_slots.len == 0)
        return false;
    o->free_slots.len -= sizeof(*ret);
    memcpy(ret, o->free_slots.data + o->free_slots.len, sizeof(*ret));
    return true;
}

uint64_t pop_outcomes_begin(struct pop_outcomes *o)
{
    uint64_t number = 0;
    uint32_t slot;

    mutex_lock(&o->lock);
    if (take_slot(o, &slot)) {
        number = o->table->next_sequence++ * POP_OUTCOMES_MAX + slot;
        store_slot(o, number, POP_WAITING);
    }
    mutex_unlock(&o->lock);
    return number;
}

void pop_outcomes_set(struct pop_outcomes *o, uint64_t number, enum pop_outcome outcome)
{
    uint64_t entry = load_slot(o, number);

    CHECK(number_of(entry) == number && !pop_outcome_is_final(outcome_of(entry)));
    if (!pop_outcome_is_final(outcome)) {
        store_slot(o, number, outcome);
        return;
    }
    mutex_lock(&o->lock);
    if (outcome == POP_SENT) {
        free_slot(o, number);
    } else {
        store_slot(o, number, outcome);
        o->ended++;
    }
    mutex_unlock(&o->lock);
}

enum pop_outcome pop_outcomes_get(struct pop_outcomes *o, uint64_t origin, uint64_t number)
{
    struct table *t = o->table;
    enum pop_outcome outcome = POP_UNKNOWN;

    mutex_lock(&o->lock);
    if (origin == t->origin && number / POP_OUTCOMES_MAX >= t->next_sequence) { /* the file is an old copy */
        t->next_sequence = number / POP_OUTCOMES_MAX + 1;
        t->forgotten = number;
    }
    if (origin == t->origin && number / POP_OUTCOMES_MAX < t->next_sequence &&
        number % POP_OUTCOMES_MAX < t->slots_used) {
        uint64_t entry = load_slot(o, number);

        if (entry != 0 && number_of(entry) == number)
            outcome = outcome_of(entry);
        else if (number > t->forgotten)
            outcome = POP_SENT;
    }
    mutex_unlock(&o->lock);
    return outcome;
}

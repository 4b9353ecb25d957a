/* Keys in partitions: effects in main logs, snapshots, commands over several partitions.
 *
 * What a partition holds after a crash is what it held after some of its writes, in their order: at
 * least those that are sure. A command over several partitions is there in all of them or in none.
 */
#include <sched.h>
#include <string.h>
#include <unistd.h>

#include "fake_workers.h"
#include "kv_rename_move_workload.h"
#include "partition/partition.h"
#include "storage.h"

#define PARTITIONS 3
#define KEYS 24
#define WRITES_MAX 20000

struct write {
    uint32_t value; /* 0: deleted */
    uint32_t whole; /* the command over several partitions it is part of; 0: none */
    uint8_t key;
};

struct part {
    uint32_t n, done, synced;
    uint32_t first; /* writes before are settled, and are in `base` */
    uint32_t base[KEYS];
    struct write write[WRITES_MAX];
    /* What a power cut took since the last sync: the files may have their old ends again behind another
     * one, and only the ledger knows that these are none. */
    uint32_t taken_n;
    struct write taken[WRITES_MAX];
};

struct kv_model {
    struct log_store_options store;
    struct partitions_options options;
    uint32_t next_value, next_whole;
    unsigned big;
    struct part part[PARTITIONS];
    char key[PARTITIONS][KEYS][16];
};

/* Of this life. */
static struct log_store *store;
static struct partitions *partitions;

static void begin(struct run *r)
{
    struct kv_model *m = r->model;
    unsigned found[PARTITIONS] = {0}, all = 0;

    m->store = (struct log_store_options){
        .fsync = chance(r, 20) ? LOG_FSYNC_ALWAYS : LOG_FSYNC_INTERVAL,
        .sync_interval_ms = chance(r, 50) ? 3600000 : 1 + (uint32_t)draw(r, 200),
        .segment_bytes = 8192u << draw(r, 5),
        .fd_max = 8,
        .ledger_ahead = 512u << draw(r, 6),
    };
    m->options = (struct partitions_options){
        .count = PARTITIONS,
        .snapshot_log_bytes = 20000u << draw(r, 6),
        .snapshot_keep_bytes = chance(r, 50) ? 1 : 50000,
    };
    m->big = (unsigned)draw(r, 30);
    for (unsigned i = 0; all < PARTITIONS * KEYS; i++) {
        char key[16];
        uint32_t p;

        snprintf(key, sizeof(key), "key-%u", i);
        p = placement_of_key(slice_str(key), PARTITIONS);
        if (found[p] == KEYS)
            continue;
        memcpy(m->key[p][found[p]++], key, sizeof(key));
        all++;
    }
}

/* ---- what is found
 * ------------------------------------------------------------------------------- */

static void enter(struct run *r, uint32_t p, struct partition_guard *g)
{
    int err;

    while ((err = partition_enter(partitions_get(partitions, p), 0, NULL, g)) == ERR_BUSY || err == ERR_AGAIN)
        sched_yield();
    if (err != 0)
        failed(r, err, "partition=");
}

static void read_all(struct run *r, const struct kv_model *m, uint32_t p, uint32_t found[KEYS])
{
    struct partition_guard g;

    enter(r, p, &g);
    for (unsigned k = 0; k < KEYS; k++) {
        struct slice s;

        found[k] = 0;
        if (kv_string_get(&g.kv, slice_str(m->key[p][k]), &s) == 0)
            memcpy(&found[k], s.data, sizeof(found[k]));
    }
    if (!kv_shuffle_is_consistent(&g.kv))
        violation(r, "p-%04u: the shuffled list does not match its step count", p);
    CHECK(partition_leave(&g) == 0);
}

/* Behind how many writes it looks like this: the fewest and the most, since some change nothing. */
struct range {
    uint32_t least, most;
};

static bool behind(const struct part *p, const uint32_t found[KEYS], uint32_t from, struct range *ret)
{
    uint32_t state[KEYS];
    bool any = false;

    memcpy(state, p->base, sizeof(state));
    for (uint32_t i = p->first;; i++) {
        if (i >= from && memcmp(state, found, sizeof(state)) == 0) {
            ret->least = any ? ret->least : i;
            ret->most = i;
            any = true;
        }
        if (i == p->n)
            return any;
        state[p->write[i].key] = p->write[i].value;
    }
}

/* Where a command over several partitions stands in this one; UINT32_MAX: it is not of it. */
static uint32_t place_of(const struct part *p, uint32_t whole)
{
    for (uint32_t i = p->first; i < p->n; i++) {
        if (p->write[i].whole == whole)
            return i;
    }
    return UINT32_MAX;
}

static void check_whole(struct run *r, const struct kv_model *m, const struct range at[PARTITIONS])
{
    for (uint32_t i = 0; i < PARTITIONS; i++) {
        const struct part *p = &m->part[i];

        for (uint32_t w = p->first; w < at[i].least; w++) {
            for (uint32_t k = 0; p->write[w].whole != 0 && k < PARTITIONS; k++) {
                uint32_t there = place_of(&m->part[k], p->write[w].whole);

                if (there != UINT32_MAX && at[k].most <= there)
                    violation(r, "a command over several partitions is there in p-%04u and not in p-%04u", i,
                              k);
            }
        }
    }
}

/* Without a ledger, what a power cut took may be back; but what was sure is there. */
static bool is_salvaged(const struct run *r, const struct part *p, const uint32_t found[KEYS], uint32_t sure)
{
    uint32_t state[KEYS];

    if (!r->damaged || strncmp(r->damaged_path, "ledger", 6) != 0 || p->taken_n == 0)
        return false;
    memcpy(state, p->base, sizeof(state));
    for (uint32_t i = p->first; i < p->n; i++) {
        const struct write *w = &p->write[i];

        if (i < sure || w->value == found[w->key])
            state[w->key] = w->value;
    }
    for (uint32_t i = 0; i < p->taken_n; i++) {
        if (p->taken[i].value == found[p->taken[i].key])
            state[p->taken[i].key] = p->taken[i].value;
    }
    return memcmp(state, found, sizeof(state)) == 0;
}

/* What is not durable may still go with the power. */
static void go_on_from(struct part *p, uint32_t at)
{
    for (uint32_t i = at; i < p->n && p->taken_n < WRITES_MAX; i++)
        p->taken[p->taken_n++] = p->write[i];
    p->n = p->done = at;
    p->synced = MIN_OF(p->synced, at);
    for (; p->first < p->synced; p->first++)
        p->base[p->write[p->first].key] = p->write[p->first].value;
}

static void check(struct run *r, struct kv_model *m)
{
    uint32_t found[PARTITIONS][KEYS];
    struct range at[PARTITIONS];

    for (uint32_t i = 0; i < PARTITIONS; i++) {
        struct part *p = &m->part[i];
        uint32_t sure;

        if (r->before == END_CLEAN) {
            p->synced = p->done;
            p->taken_n = 0;
        }
        sure = r->before == END_POWER ? p->synced : p->done;
        read_all(r, m, i, found[i]);
        if (!behind(p, found[i], sure, &at[i])) {
            if (is_salvaged(r, p, found[i], sure)) {
                note(r, "p-%04u: what a power cut took is back", i);
                at[i] = (struct range){.least = 0, .most = UINT32_MAX}; /* any command may be whole */
                continue;
            }
            if (!behind(p, found[i], 0, &at[i]))
                violation(r, "p-%04u: its keys never were like this (%u of %u writes are sure)", i, sure,
                          p->n);
            violation(r, "p-%04u: writes are gone: %u of %u were sure, it is as behind %u", i, sure, p->n,
                      at[i].most);
        }
        note(r, "p-%04u: as behind write %u of %u; %u acknowledged, %u synced", i, at[i].most, p->n, p->done,
             p->synced);
    }
    check_whole(r, m, at);
    for (uint32_t i = 0; i < PARTITIONS; i++)
        go_on_from(&m->part[i], MIN_OF(at[i].most, m->part[i].n));
}

/* ---- what is done
 * -------------------------------------------------------------------------------- */

static void put(struct run *r, struct kv_model *m, struct partition_guard *g, uint32_t p, uint32_t whole)
{
    struct part *part = &m->part[p];
    uint8_t key = (uint8_t)draw(r, KEYS);
    uint32_t value = chance(r, 15) ? 0 : ++m->next_value;
    static uint8_t bytes[20004];
    size_t size = 4 + (size_t)(chance(r, m->big) ? draw(r, 20000) : draw(r, 300));

    CHECK(part->n < WRITES_MAX);
    part->write[part->n++] = (struct write){value, whole, key};
    r->totals.records++;
    if (value == 0) {
        if (!kv_key_del(&g->kv, slice_str(m->key[p][key])))
            part->write[part->n - 1].whole = 0; /* nothing is written, so this partition has no part in it */
        return;
    }
    memcpy(bytes, &value, sizeof(value));
    memcpy(bytes + 4, filler, size - 4);
    kv_string_set(&g->kv, slice_str(m->key[p][key]), slice_of(bytes, size), 0);
}

static void do_write(struct run *r, struct kv_model *m)
{
    uint32_t p = (uint32_t)draw(r, PARTITIONS);
    struct partition_guard g;
    int err;

    enter(r, p, &g);
    for (unsigned n = 1 + (unsigned)draw(r, 3); n > 0; n--)
        put(r, m, &g, p, 0);
    if (r->subject == &shuffle_subject)
        kv_shuffle_step(&g.kv);
    err = partition_leave(&g);
    if (err != 0)
        failed(r, err, "partition=");
    m->part[p].done = m->part[p].n;
}

static void do_write_all(struct run *r, struct kv_model *m)
{
    struct partition_guard g[PARTITIONS];
    uint32_t which[PARTITIONS], n = 0, whole = ++m->next_whole;
    int err;

    for (uint32_t i = 0; i < PARTITIONS; i++) {
        if (chance(r, 70))
            which[n++] = i;
    }
    if (n == 0)
        return;
    while ((err = partition_enter_set(partitions, which, n, 0, NULL, g)) == ERR_BUSY)
        sched_yield();
    for (uint32_t i = 0; i < n && err == 0; i++)
        put(r, m, &g[i], which[i], whole);
    if (err == 0)
        err = partition_leave_set(partitions, g, n);
    if (err != 0)
        failed(r, err, "partition=");
    for (uint32_t i = 0; i < n; i++)
        m->part[which[i]].done = m->part[which[i]].n;
}

static void do_sync(struct run *r, struct kv_model *m)
{
    int err = log_store_sync(store);

    if (err == ERR_NOSPACE && r->small)
        return;
    if (err != 0)
        failed(r, err, "sync");
    r->totals.syncs++;
    for (uint32_t i = 0; i < PARTITIONS; i++) {
        m->part[i].synced = m->part[i].done;
        m->part[i].taken_n = 0;
    }
}

static void recovered(void *arg)
{
    __atomic_store_n((bool *)arg, true, __ATOMIC_RELEASE);
}

static void live(struct run *r)
{
    struct kv_model *m = r->model;
    unsigned steps = 5 + (unsigned)draw(r, 100);
    bool ready = false;
    int err;

    m->store.data_dir = m->options.data_dir = disk_root(r->disk);
    err = log_store_open(&m->store, fake_workers(), &store);
    if (err != 0)
        failed(r, err, "ledger");
    m->options.store = store;
    m->options.workers = fake_workers();
    err = partitions_new(&m->options, &partitions);
    if (err != 0)
        failed(r, err, "partition=");
    partitions_recover(partitions, NULL, recovered, &ready);
    while (!__atomic_load_n(&ready, __ATOMIC_ACQUIRE))
        sched_yield();
    check(r, m);
    r->opened = true;
    while (steps-- > 0) {
        uint64_t what = draw(r, 100);

        if (what < 65)
            do_write(r, m);
        else if (what < 78)
            do_write_all(r, m);
        else if (what < 92)
            do_sync(r, m);
        else if (what < 96)
            partitions_snapshot(partitions, (uint32_t)draw(r, PARTITIONS), NULL, NULL);
        else
            usleep((useconds_t)draw(r, 2000000)); /* for the partitions' own thread */
    }
    partitions_free(partitions);
    log_store_close(store);
}

const struct subject kv_subject = {
    .name = "kv", .model_bytes = sizeof(struct kv_model), .begin = begin, .live = live};
/* The same with LREM, LINSERT and RENAME beside the writes. */
const struct subject shuffle_subject = {
    .name = "shuffle", .model_bytes = sizeof(struct kv_model), .begin = begin, .live = live};

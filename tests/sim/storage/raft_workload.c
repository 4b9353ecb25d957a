/* The Raft store: entries, votes and snapshots as a node's core would ask for them.
 *
 * What was told to be durable (RAFT_PERSISTED and its kin) must be found. Of what was only asked
 * for, which is written in order, any first part may be there, the last batch in part; the vote
 * lies in a file of its own and may have come further. */
#include <string.h>
#include <unistd.h>

#include <sched.h>

#include "base/crc32c.h"
#include "cluster/raft/raft_store.h"
#include "storage.h"

#define ENTRIES_MAX 8192
#define ASKED_MAX 24
#define BATCH_MAX 8
#define REFUSED_MAX 100 /* more than a life has steps */

struct known_entry {
    uint64_t term;
    uint32_t crc;
    uint8_t kind;
};

struct known_vote {
    uint64_t term;
    uint32_t id;
};

struct known_snapshot {
    uint64_t index, term;
    uint32_t crc;
};

/* Something the store was asked for. */
struct asked {
    enum { WRITE, SAVE, INSTALL } kind;
    uint64_t seq, truncate_from;
    bool vote_changed;
    bool done; /* SAVE, INSTALL: else it found no room */
    struct known_vote vote;
    struct known_snapshot snapshot;
    unsigned n;
    struct known_entry entry[BATCH_MAX];
};

struct raft_model {
    bool alone, formed;
    uint64_t seq, term;
    /* durable */
    uint64_t last;
    struct known_entry entry[ENTRIES_MAX]; /* by index */
    struct known_vote vote;
    struct known_snapshot snapshot;
    struct known_snapshot refused[REFUSED_MAX]; /* since then: any may be there all the same */
    unsigned refused_n;
    bool refused_log; /* ... and an empty log behind the last */
    /* asked since, in order */
    unsigned asked_n;
    struct asked asked[ASKED_MAX];
    uint64_t last_asked; /* the log's end when all is done */
};

/* Of this life. */
static struct raft_store *store;

static void begin(struct run *r)
{
    struct raft_model *m = r->model;

    m->alone = chance(r, 30);
}

static struct known_entry known(const struct raft_entry *e)
{
    return (struct known_entry){.term = e->term, .crc = crc32c(e->len, e->data, e->len), .kind = e->kind};
}

/* ---- what is found
 * ------------------------------------------------------------------------------- */

static bool same_snapshot(const struct known_snapshot *a, const struct known_snapshot *b)
{
    return a->index == b->index && a->term == b->term && a->crc == b->crc;
}

static bool fits(const struct raft_model *m, const struct raft_recovered *rec,
                 const struct known_snapshot *found)
{
    if (rec->base + rec->entry_count != m->last || !same_snapshot(found, &m->snapshot))
        return false;
    for (size_t i = 0; i < rec->entry_count; i++) {
        struct known_entry e = known(&rec->entries[i]);
        const struct known_entry *k = &m->entry[rec->base + 1 + i];

        if (e.term != k->term || e.crc != k->crc || e.kind != k->kind)
            return false;
    }
    return true;
}

/* Goes through all that the disk may have come to: each thing that was asked for, in its steps. */
static bool find_state(struct raft_model *m, const struct raft_recovered *rec,
                       const struct known_snapshot *found)
{
    for (unsigned i = 0; i < m->asked_n; i++) {
        const struct asked *a = &m->asked[i];

        if (fits(m, rec, found))
            return true;
        if (a->kind != WRITE)
            m->snapshot = a->snapshot;
        if (a->kind == INSTALL)
            m->last = a->snapshot.index;
        if (a->truncate_from != 0)
            m->last = a->truncate_from - 1;
        for (unsigned k = 0; k < a->n; k++) {
            if (fits(m, rec, found))
                return true;
            m->entry[++m->last] = a->entry[k];
        }
    }
    return fits(m, rec, found);
}

/* The same, should a snapshot be there that was refused for want of room. */
static bool find_refused(struct raft_model *m, const struct raft_recovered *rec,
                         const struct known_snapshot *found)
{
    for (unsigned i = 0; i < m->refused_n; i++) {
        if (!same_snapshot(&m->refused[i], found))
            continue;
        m->snapshot = m->refused[i];
        if (m->refused_log && i + 1 == m->refused_n)
            m->last = MAX_OF(m->last, m->snapshot.index);
        return find_state(m, rec, found);
    }
    return false;
}

/* Nobody is told of a snapshot that found no room, and writes go on behind it. */
static bool forget_save(struct raft_model *m)
{
    if (m->asked_n == 0 || m->asked[0].kind != SAVE)
        return false;
    m->asked_n--;
    memmove(m->asked, m->asked + 1, m->asked_n * sizeof(m->asked[0]));
    return true;
}

static bool find_any(const struct run *r, struct raft_model *m, const struct raft_recovered *rec,
                     const struct known_snapshot *found)
{
    static struct raft_model was;

    was = *m;
    if (find_state(m, rec, found))
        return true;
    *m = was;
    if (find_refused(m, rec, found))
        return true;
    *m = was;
    return r->small && forget_save(m) && find_any(r, m, rec, found);
}

static void check_vote(struct run *r, struct raft_model *m, const struct raft_recovered *rec)
{
    bool ok = rec->term == m->vote.term && rec->vote.id == m->vote.id;

    for (unsigned i = 0; i < m->asked_n && !ok; i++) {
        const struct asked *a = &m->asked[i];

        ok = a->vote_changed && a->vote.term == rec->term && a->vote.id == rec->vote.id;
    }
    if (!ok)
        violation(r,
                  "raft/vote: a vote that was answered is forgotten: term %llu for %u, found term "
                  "%llu for %u",
                  (unsigned long long)m->vote.term, m->vote.id, (unsigned long long)rec->term, rec->vote.id);
    m->vote = (struct known_vote){rec->term, rec->vote.id};
}

static void check(struct run *r, struct raft_model *m, const struct raft_recovered *rec, struct slice payload)
{
    uint64_t last = m->last;
    struct known_snapshot found = {.index = rec->snapshot.index, .term = rec->snapshot.term};

    if (found.index != 0)
        found.crc = crc32c(0, payload.data, payload.len);
    note(r,
         "raft: found %llu to %llu, snapshot %llu, term %llu for %u; durable to %llu, %u asked for "
         "since",
         (unsigned long long)rec->base + 1, (unsigned long long)(rec->base + rec->entry_count),
         (unsigned long long)found.index, (unsigned long long)rec->term, rec->vote.id,
         (unsigned long long)m->last, m->asked_n);
    check_vote(r, m, rec);
    if (rec->base > found.index)
        violation(r, "raft: the log begins behind %llu, its snapshot is of %llu",
                  (unsigned long long)rec->base, (unsigned long long)found.index);
    if (!find_any(r, m, rec, &found))
        violation(r,
                  "raft: found entries up to %llu and a snapshot of %llu, which no order of writes "
                  "leaves; durable to %llu",
                  (unsigned long long)(rec->base + rec->entry_count), (unsigned long long)found.index,
                  (unsigned long long)last);
    m->refused_n = 0;
    m->asked_n = 0;
    m->last_asked = m->last;
    m->term = MAX_OF(rec->term, m->last == 0 ? 0 : m->entry[m->last].term);
}

/* ---- what is done
 * -------------------------------------------------------------------------------- */

static void finished(struct raft_model *m, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        const struct asked *a = &m->asked[i];

        if (a->kind != WRITE && a->done)
            m->snapshot = a->snapshot;
        if (a->kind == INSTALL && a->done)
            m->last = a->snapshot.index;
        if (a->kind != WRITE) {
            m->refused[m->refused_n] = a->snapshot;
            m->refused_n = a->done ? 0 : m->refused_n + 1;
            m->refused_log = a->kind == INSTALL && !a->done;
        }
        if (a->truncate_from != 0)
            m->last = a->truncate_from - 1;
        for (unsigned k = 0; k < a->n; k++)
            m->entry[++m->last] = a->entry[k];
        if (a->vote_changed)
            m->vote = a->vote;
    }
    m->asked_n -= n;
    memmove(m->asked, m->asked + n, m->asked_n * sizeof(m->asked[0]));
}

/* On a full disk votes go ahead of the entries, which wait for room. */
static void voted(struct raft_model *m, const struct raft_event *ev)
{
    m->vote = (struct known_vote){ev->term, ev->vote.id};
    for (unsigned i = 0; i < m->asked_n; i++)
        m->asked[i].vote_changed = m->asked[i].vote_changed && m->asked[i].vote.term > ev->term;
}

/* Takes what became durable. */
static void hear(struct run *r, struct raft_model *m)
{
    struct raft_event ev;
    int rc;

    while ((rc = raft_store_next(store, &ev)) == 1) {
        unsigned n = 0;

        if (ev.type == RAFT_VOTED) {
            voted(m, &ev);
            continue;
        }
        while (n < m->asked_n) {
            struct asked *a = &m->asked[n++];

            if (ev.type == RAFT_PERSISTED && a->kind == WRITE && a->seq == ev.seq)
                break;
            if (ev.type != RAFT_PERSISTED && a->kind != WRITE && a->snapshot.index == ev.snapshot.index) {
                a->done = ev.err == 0;
                break;
            }
        }
        r->totals.syncs++;
        finished(m, n);
    }
    if (rc < 0)
        failed(r, rc, "raft");
}

static void hear_all(struct run *r, struct raft_model *m)
{
    while (m->asked_n > 0) {
        hear(r, m);
        sched_yield();
        if (m->asked_n == 1 && m->asked[0].kind == SAVE && !raft_store_snapshotting(store))
            finished(m, 1); /* no room: nobody is told */
        if (r->small && raft_store_full(store))
            _exit(DISK_DIED); /* it waits for room, and none will come */
    }
}

static struct asked *ask(struct run *r, struct raft_model *m)
{
    struct asked *a;

    if (m->asked_n == ASKED_MAX)
        hear_all(r, m);
    a = &m->asked[m->asked_n];
    memset(a, 0, offsetof(struct asked, entry));
    return a;
}

/* As the core does: a new term or a vote, a cut where another leader's log parts, entries. */
static void do_write(struct run *r, struct raft_model *m)
{
    struct asked *a = ask(r, m);
    struct raft_entry entry[BATCH_MAX];
    struct raft_update up = {.seq = ++m->seq, .entries = entry};

    a->seq = up.seq;
    if (chance(r, 25)) {
        up.vote_changed = a->vote_changed = true;
        m->term += 1 + draw(r, 2);
        up.vote = (struct raft_node){.id = (uint32_t)draw(r, 4)};
        a->vote = (struct known_vote){m->term, up.vote.id};
    }
    up.term = m->term;
    if (m->term > 0 && chance(r, 80) && m->last_asked + BATCH_MAX + 2 < ENTRIES_MAX) {
        uint64_t low = MAX_OF(m->snapshot.index, m->asked_n == 0 ? 0 : m->last_asked);

        /* What a snapshot was asked for is committed, though there was no room for it. */
        for (unsigned i = 0; i < m->refused_n && !m->refused_log; i++)
            low = MAX_OF(low, m->refused[i].index);
        if (chance(r, 15) && low < m->last_asked) {
            m->last_asked = low + draw(r, m->last_asked - low);
            up.truncate_from = a->truncate_from = m->last_asked + 1;
        }
        up.first_index = m->last_asked + 1;
        for (a->n = 1 + (unsigned)draw(r, BATCH_MAX); up.entry_count < a->n; up.entry_count++) {
            struct raft_entry *e = &entry[up.entry_count];

            *e = (struct raft_entry){.term = m->term,
                                     .kind = chance(r, 10) ? RAFT_ENTRY_NOOP : RAFT_ENTRY_COMMAND,
                                     .data = filler + draw(r, 4096),
                                     .len = (uint32_t)draw(r, chance(r, 10) ? 60000 : 300)};
            a->entry[up.entry_count] = known(e);
        }
        m->last_asked += a->n;
        r->totals.records += a->n;
    }
    m->asked_n++;
    raft_store_submit(store, &up, m->alone);
}

static void do_save(struct run *r, struct raft_model *m)
{
    struct buf payload = {0}, config = {0};
    struct raft_member self = {.node = {.id = 1}, .voter = true};
    struct asked *a;
    uint64_t index;

    hear(r, m);
    if (raft_store_snapshotting(store) || m->last <= m->snapshot.index || m->asked_n > 0)
        return;
    index = m->snapshot.index + 1 + draw(r, m->last - m->snapshot.index);
    a = ask(r, m);
    buf_put(&payload, filler + draw(r, 4096), draw(r, 100000));
    a->kind = SAVE;
    a->snapshot = (struct known_snapshot){index, m->entry[index].term, crc32c(0, payload.data, payload.len)};
    m->asked_n++;
    raft_config_encode(&self, 1, &config);
    CHECK(raft_store_snapshot(store, index, m->entry[index].term, buf_slice(&config), &payload) == 0);
    buf_fini(&config);
}

/* A leader's snapshot takes the place of log and all. */
static void do_install(struct run *r, struct raft_model *m)
{
    size_t size = 1 + draw(r, 100000);
    const uint8_t *payload = filler + draw(r, 4096);
    struct raft_member self = {.node = {.id = 1}, .voter = true};
    struct buf config = {0};
    struct raft_chunk c = {0};
    struct asked *a;

    if (m->term == 0 || m->last_asked + 100 >= ENTRIES_MAX || raft_store_snapshotting(store))
        return;
    a = ask(r, m);
    raft_config_encode(&self, 1, &config);
    c.snapshot = (struct raft_snapshot){.index = m->last_asked + 1 + draw(r, 50),
                                        .term = m->term,
                                        .config = buf_slice(&config),
                                        .size = size,
                                        .crc = crc32c(0, payload, size)};
    a->kind = INSTALL;
    a->snapshot = (struct known_snapshot){c.snapshot.index, m->term, c.snapshot.crc};
    m->last_asked = c.snapshot.index;
    m->asked_n++;
    for (size_t n; c.offset < size; c.offset += n) {
        n = MIN_OF(size - c.offset, (size_t)40000);
        c.data = slice_of(payload + c.offset, n);
        c.last = c.offset + n == size;
        raft_store_chunk(store, &c);
    }
    buf_fini(&config);
    hear_all(r, m);
    m->last_asked = m->last;
    /* Entries that reach it now would be those that the snapshot is of, which these are not. */
    if (m->refused_log)
        _exit(DISK_DIED);
}

static void live(struct run *r)
{
    char *dir = mem_printf("%s/raft", disk_root(r->disk));
    struct raft_model *m = r->model;
    unsigned steps = 5 + (unsigned)draw(r, 80);
    struct raft_recovered rec;
    struct slice payload;
    int err = raft_store_open(dir, NULL, NULL, &store, &rec, &payload);

    if (err != 0)
        failed(r, err, "raft");
    check(r, m, &rec, payload);
    raft_store_loaded(store);
    r->opened = true;
    while (steps-- > 0) {
        uint64_t what = draw(r, 100);

        if (what < 70)
            do_write(r, m);
        else if (what < 80)
            hear_all(r, m);
        else if (what < 95)
            hear(r, m);
        else if (what < 98)
            do_save(r, m);
        else
            do_install(r, m);
    }
    hear_all(r, m);
    raft_store_close(store);
    mem_free(dir);
}

const struct subject raft_subject = {
    .name = "raft", .model_bytes = sizeof(struct raft_model), .begin = begin, .live = live};

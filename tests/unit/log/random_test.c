/* A log by chance beside a model of it: appends, cuts, drops, new beginnings and syncs in any
 * order, between kills, power cuts and clean stops. Whatever a start finds, every offset that was
 * not given up has the record that was written there last: after a kill all of them, after a power
 * cut those that were synced. */
#include <criterion/criterion.h>
#include <string.h>
#include <sys/mman.h>

#include "base/err.h"
#include "rig.h"

enum { SEEDS = 8, LIVES = 10, OFFSETS = 60000, SEGMENTS = 200 };

static const char *const dir = "p-0001/queue/q";

static struct model {
    uint64_t random;
    int64_t start, end, synced;
    int32_t epoch;
    uint32_t writes;          /* so far */
    uint32_t record[OFFSETS]; /* which write put it there; 0: given up */
} * m;                        /* shared with the children that are killed */

static unsigned below(int64_t n)
{
    m->random = m->random * 6364136223846793005ull + 1442695040888963407ull;
    return n <= 0 ? 0 : (unsigned)((int64_t)(m->random >> 33) % n);
}

static void give_up(int64_t from, int64_t to)
{
    memset(m->record + from, 0, (size_t)(to - from) * sizeof(m->record[0]));
}

static void append(struct rig *r, struct log *l, unsigned batches, size_t size)
{
    static uint8_t value[60000];

    while (batches-- > 0 && m->end + 4 < OFFSETS) {
        int64_t base = -1;
        unsigned n = 1 + below(3);

        m->writes++;
        memcpy(value, &m->writes, sizeof(m->writes));
        batch_begin(&r->b, 1000 + m->end);
        for (unsigned i = 0; i < n; i++) {
            batch_add(&r->b, 1000 + m->end, slice_str("k"), slice_of(value, size));
            m->record[m->end + i] = m->writes;
        }
        cr_assert_eq(log_append(l, &r->b, &base), 0);
        cr_assert_eq(base, m->end);
        m->end += n;
    }
}

static void drop(struct log *l)
{
    struct log_segment_info segs[SEGMENTS];
    size_t n = log_segments(l, segs, SEGMENTS), i = below((int64_t)n - 1);

    if (n < 2)
        return;
    cr_assert_eq(log_drop_segment(l, segs[i].base), 0);
    give_up(segs[i].base, segs[i].next);
}

/* A batch is cut off whole. */
static void cut(struct log *l)
{
    int64_t at = m->end - below(MIN_OF(m->end - m->start + 1, (int64_t)(below(4) == 0 ? 5000 : 100)));

    cr_assert_eq(log_truncate(l, at), 0);
    at = log_end(l);
    cr_assert_leq(at, m->end);
    give_up(at, m->end);
    m->end = at;
    m->synced = MIN_OF(m->synced, at);
}

static void step(struct rig *r, struct log *l)
{
    int64_t at;

    switch (below(14)) {
    case 0:
        log_set_epoch(l, ++m->epoch);
        break;
    case 1:
        at = m->start + below(m->end - m->start + 1);
        cr_assert_eq(log_advance_start(l, at), 0);
        give_up(m->start, at);
        break;
    case 2:
    case 3:
        drop(l);
        break;
    case 4:
        cut(l);
        break;
    case 5:
        if (below(6) != 0)
            break;
        at = MIN_OF(m->end + below(500), (int64_t)OFFSETS - 1);
        cr_assert_eq(log_restart_at(l, at), 0);
        if (m->writes == 0)
            cr_assert_eq(log_store_sync(r->s), 0); /* a log that is new is known from its first round on */
        give_up(0, OFFSETS);
        m->end = m->synced = at;
        break;
    case 6:
    case 7:
        cr_assert_eq(log_store_sync(r->s), 0);
        m->synced = m->end;
        break;
    case 8:
        cr_assert_eq(log_seal(l), 0);
        break;
    case 9:
        append(r, l, 1 + below(60), 1000 + below(50000));
        break;
    default:
        append(r, l, 1 + below(300), 4 + below(500));
    }
    m->start = log_start(l);
}

static void live(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, dir, 1);

    for (unsigned n = 3 + below(25); n > 0; n--)
        step(r, l);
}

static void check(struct log *l, unsigned seed, unsigned life)
{
    struct log_cursor c;
    struct batch_header h;
    struct slice batch;
    int64_t next = m->start;
    int rc;

    cr_assert_eq(log_recover(l), 0, "seed %u life %u", seed, life);
    for (; m->end < log_end(l) && log_end(l) == log_start(l);
         m->end++) /* its start was told to the ledger, and is above its mark */
        cr_assert_eq(m->record[m->end], 0);
    cr_assert_eq(log_end(l), m->end, "seed %u life %u: ends at %lld, not %lld", seed, life,
                 (long long)log_end(l), (long long)m->end);
    for (; m->start < log_start(l); m->start++, next++)
        cr_assert_eq(m->record[next], 0, "seed %u life %u: begins at %lld, behind %lld", seed, life,
                     (long long)log_start(l), (long long)next);
    log_cursor_init(&c, l, next, 100000);
    while ((rc = log_cursor_next(&c, &h, &batch)) == 1) {
        struct record_iter it;
        struct record rec;

        record_iter_init(&it, &h, slice_of(batch.data + BATCH_HEADER_SIZE, batch.len - BATCH_HEADER_SIZE));
        while (record_iter_next(&it, &rec) == 1) {
            uint32_t write;

            memcpy(&write, rec.value.data, sizeof(write));
            for (; next < rec.offset; next++)
                cr_assert_eq(m->record[next], 0, "seed %u life %u: offset %lld is missing", seed, life,
                             (long long)next);
            if (rec.offset < m->start)
                continue;
            cr_assert(m->record[next] == 0 || m->record[next] == write,
                      "seed %u life %u: offset %lld has write %u, not %u", seed, life, (long long)next, write,
                      m->record[next]);
            next++;
        }
    }
    cr_assert_eq(rc, 0, "seed %u life %u: reading ends at %lld with %d", seed, life, (long long)next, rc);
    for (; next < m->end; next++)
        cr_assert_eq(m->record[next], 0, "seed %u life %u: offset %lld is missing at the end", seed, life,
                     (long long)next);
    log_cursor_fini(&c);
}

/* tier: slow */
Test(random, what_a_start_finds_is_what_was_written, .timeout = 600)
{
    static uint8_t boot[16];

    m = mmap(NULL, sizeof(*m), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    cr_assert_neq(m, MAP_FAILED);
    for (unsigned seed = 1; seed <= SEEDS; seed++) {
        struct rig r;

        memset(m, 0, sizeof(*m));
        m->random = seed;
        rig_init(&r);
        rig_close(&r);
        r.opt.boot_id = boot;
        if (below(2) == 0)
            r.opt.fsync = LOG_FSYNC_ALWAYS; /* no log is hot */
        for (unsigned life = 0; life < LIVES; life++) {
            unsigned how = below(3);
            struct log *l;

            if (how == 0) {
                rig_open(&r);
                live(&r);
                l = rig_log(&r, LOG_QUEUE, dir, 1);
                log_close(l);
                log_close(l);
                rig_close(&r);
            } else {
                rig_crash(&r, live);
            }
            if (how == 2) { /* the power went */
                boot[0]++;
                give_up(m->synced, m->end);
                m->end = m->synced;
                m->start = MIN_OF(m->start, m->end);
            }
            rig_open(&r);
            l = rig_log(&r, LOG_QUEUE, dir, 1);
            check(l, seed, life);
            m->start = log_start(l);
            log_close(l);
            rig_close(&r);
            m->synced = m->end;
        }
        rig_fini(&r);
    }
}

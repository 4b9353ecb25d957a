/* The epochs of a log, and what the ledger makes of them over kills and clean stops, beside moves
 * of both ends. */
#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "rig.h"

enum { SIZE = 1000, OFFSETS = 40000 };

static const char *const dir = "p-0001/queue/q";

static struct log *get(struct rig *r)
{
    return rig_log(r, LOG_QUEUE, dir, 1);
}

static void appended(struct rig *r, struct log *l, int32_t epoch, unsigned n)
{
    log_set_epoch(l, epoch);
    rig_append(r, l, n, SIZE);
}

/* Where `epoch` ends: one that is gone, at the log's start. */
static int64_t end_of(struct log *l, int32_t epoch)
{
    int32_t known;
    int64_t end;

    cr_assert_eq(log_epoch_end(l, epoch, &known, &end), 0);
    cr_assert_eq(known, epoch);
    return end;
}

static void nothing(struct rig *r)
{
    (void)r;
}

/* Every start reads what the one before it wrote. */
static struct log *after_two_kills(struct rig *r)
{
    rig_crash(r, nothing);
    rig_crash(r, nothing);
    rig_open(r);
    return get(r);
}

static void advanced(struct rig *r)
{
    struct log *l = get(r);

    appended(r, l, 1, 100);
    appended(r, l, 2, 100);
    appended(r, l, 3, 100);
    cr_assert_eq(log_store_sync(r->s), 0);
    cr_assert_eq(log_advance_start(l, 250), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(epochs, a_start_that_moves_past_them_takes_them_along_over_two_kills)
{
    struct rig r;
    struct log *l;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, advanced);
    l = after_two_kills(&r);
    cr_assert_eq(log_start(l), 250);
    cr_assert_eq(log_last_epoch(l), 3);
    cr_assert_eq(end_of(l, 1), 250);
    cr_assert_eq(end_of(l, 2), 250);
    cr_assert_eq(rig_check(l, 250, 300), 50);
    log_close(l);
    rig_fini(&r);
}

/* Whether the ledger has this list somewhere, as an entry of its own. */
static bool is_listed(const struct rig *r, const int64_t (*list)[2], unsigned n)
{
    struct buf ledger = {0}, entry = {0};
    char path[128];
    bool found;

    snprintf(path, sizeof(path), "%s/ledger", r->dir);
    cr_assert_eq(file_read(path, 1 << 24, &ledger), 0);
    buf_put_u8(&entry, 10); /* EPOCHS */
    buf_put_uvarint(&entry, 1);
    buf_put_uvarint(&entry, n);
    for (unsigned i = 0; i < n; i++) {
        buf_put_varint(&entry, list[i][0]);
        buf_put_varint(&entry, list[i][1]);
    }
    found = memmem(ledger.data, ledger.len, entry.data, entry.len) != NULL;
    buf_fini(&entry);
    buf_fini(&ledger);
    return found;
}

Test(epochs, a_dropped_segment_takes_them_along)
{
    struct rig r;
    struct log *l;
    int64_t start;

    rig_init(&r);
    l = get(&r);
    for (int32_t epoch = 1; epoch <= 4; epoch++)
        appended(&r, l, epoch, epoch < 4 ? 300 : 1200);
    cr_assert_eq(log_drop_segment(l, 0), 0); /* the first three lie in it */
    start = log_start(l);
    cr_assert_gt(start, 900);
    log_close(l);
    rig_close(&r);
    cr_assert(is_listed(&r, (const int64_t[][2]){{4, start}}, 1), "earlier builds read nothing else");
    l = after_two_kills(&r);
    cr_assert_eq(log_end(l), 2100);
    cr_assert_eq(log_last_epoch(l), 4);
    cr_assert_eq(end_of(l, 3), start);
    log_close(l);
    rig_fini(&r);
}

/* As builds wrote them that did not trim the list: epochs 1 and 2 begin at the log's start, 250. */
static void put_frame(struct buf *out, const struct buf *payload)
{
    buf_put_be32(out, (uint32_t)payload->len);
    buf_put_be32(out, crc32c(0, payload->data, payload->len));
    buf_put_slice(out, buf_slice(payload));
}

Test(epochs, lists_of_earlier_builds_that_name_an_offset_twice_are_read)
{
    static const int64_t list[][2] = {{1, 250}, {2, 250}, {3, 250}};
    struct rig r;
    struct buf ledger = {0}, entry = {0};
    char path[128];
    struct log *l;
    size_t end;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, advanced);
    snprintf(path, sizeof(path), "%s/ledger", r.dir);
    cr_assert_eq(file_read(path, 1 << 24, &ledger), 0);
    for (end = 0; be32_get(ledger.data + end) != 0; end += 8 + be32_get(ledger.data + end))
        ;
    ledger.len = end;
    buf_put_u8(&entry, 10); /* EPOCHS */
    buf_put_uvarint(&entry, 1);
    buf_put_uvarint(&entry, ARRAY_LEN(list));
    for (unsigned i = 0; i < ARRAY_LEN(list); i++) {
        buf_put_varint(&entry, list[i][0]);
        buf_put_varint(&entry, list[i][1]);
    }
    put_frame(&ledger, &entry);
    cr_assert_eq(file_replace(path, ledger.data, ledger.len), 0);
    buf_fini(&entry);
    buf_fini(&ledger);
    rig_open(&r);
    l = get(&r);
    cr_assert_eq(log_start(l), 250);
    cr_assert_eq(log_end(l), 300);
    cr_assert_eq(end_of(l, 2), 250);
    log_close(l);
    rig_fini(&r);
}

/* One flipped bit makes 17 of 1, and 1 of 17. */
static void synced(struct rig *r)
{
    struct log *l = get(r);

    appended(r, l, 1, 10);
    appended(r, l, 17, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(epochs, a_flip_in_the_epoch_of_a_batch_below_the_mark_is_damage)
{
    struct rig r;

    rig_init(&r);
    rig_close(&r);
    rig_crash(&r, synced);
    for (unsigned i = 0; i <= 20; i++) {
        const char *path = rig_segment(&r, dir, 0);
        uint64_t epoch_at = i * (rig_size(path) / 20) + 15;
        struct log *l;

        if (i < 20)
            rig_flip(path, epoch_at);
        rig_crash(&r, nothing);
        rig_open(&r);
        l = get(&r);
        cr_assert_eq(log_recover(l), i < 20 ? ERR_CORRUPT : 0, "batch %u", i);
        log_close(l);
        rig_close(&r);
        if (i < 20)
            rig_flip(path, epoch_at);
    }
    rig_fini(&r);
}

/* ---- by chance, beside a model -------------------------------------------------------------- */

static struct model {
    int64_t start, end;
    int32_t epoch;
    int32_t of[OFFSETS]; /* the epoch of each offset */
} * model;               /* shared with the children that are killed */

static uint64_t state;

static unsigned below(unsigned n)
{
    state = state * 6364136223846793005ull + 1442695040888963407ull;
    return (unsigned)(state >> 33) % n;
}

static void step(struct rig *r, struct log *l)
{
    struct log_segment_info segs[64];
    int64_t at;
    size_t n;

    switch (below(8)) {
    case 0:
    case 1:
        model->epoch += 1 + (int32_t)below(3);
        break;
    case 2:
        at = model->start + (int64_t)below((unsigned)(model->end - model->start + 1));
        cr_assert_eq(log_advance_start(l, at), 0);
        break;
    case 3:
        n = log_segments(l, segs, 64);
        if (n > 1)
            cr_assert_eq(log_drop_segment(l, segs[0].base), 0);
        break;
    case 4:
        if (below(3) == 0) {
            at = model->end - (int64_t)below((unsigned)MIN_OF(model->end - model->start + 1, (int64_t)200));
            cr_assert_eq(log_truncate(l, at), 0);
            model->end = at;
        }
        break;
    case 5:
        cr_assert_eq(log_store_sync(r->s), 0);
        break;
    default:
        n = 1 + below(400);
        if (model->end + (int64_t)n > OFFSETS)
            break;
        appended(r, l, model->epoch, (unsigned)n);
        while (n-- > 0)
            model->of[model->end++] = model->epoch;
    }
    model->start = log_start(l);
    cr_assert_eq(log_end(l), model->end);
}

static void steps(struct rig *r)
{
    struct log *l = get(r); /* a second time, where the caller has it too */

    for (unsigned n = 5 + below(20); n > 0; n--)
        step(r, l);
}

/* Each epoch that has offsets ends where the model's does. */
static void compare(struct log *l, unsigned seed)
{
    cr_assert_eq(log_failed(l), 0, "seed %u", seed);
    cr_assert_eq(log_end(l), model->end, "seed %u: the log ends at %lld, not %lld", seed,
                 (long long)log_end(l), (long long)model->end);
    cr_assert_leq(log_start(l), model->start, "seed %u", seed);
    for (int64_t at = model->start; at < model->end; at++) {
        if (at + 1 == model->end || model->of[at + 1] != model->of[at])
            cr_assert_eq(end_of(l, model->of[at]), at + 1, "seed %u: epoch %d ends at %lld, not %lld", seed,
                         model->of[at], (long long)end_of(l, model->of[at]), (long long)at + 1);
    }
}

/* tier: slow */
Test(epochs, any_order_of_moves_kills_and_stops_is_read_again)
{
    model = mmap(NULL, sizeof(*model), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    cr_assert_neq(model, MAP_FAILED);
    for (unsigned seed = 1; seed <= 25; seed++) {
        struct rig r;

        memset(model, 0, sizeof(*model));
        state = seed;
        rig_init(&r);
        rig_close(&r);
        for (unsigned life = 0; life < 8; life++) {
            struct log *l;

            if (below(2) == 0) {
                rig_crash(&r, steps);
                (void)below(2); /* the child's draws were its own */
            }
            rig_open(&r);
            l = get(&r);
            compare(l, seed);
            if (below(2) == 0)
                steps(&r), log_close(l); /* the one that steps opened */
            compare(l, seed);
            log_close(l);
            rig_close(&r);
        }
        rig_fini(&r);
    }
}

/* The ledger after torn writes, damage and errors of its directory; and what a node remembers of a
 * power cut. Whatever happens to this one file, what was synced is there. */
#include <criterion/criterion.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "log/trimmed_outbox_dedup.h"
#include "rig.h"

enum { ROUNDS = 20, LOGS = 200, SECTOR = 512 };

static const uint8_t other_boot[16] = {1, 2, 3};

/* ---- a directory that cannot be synced ------------------------------------------------------ */

static bool directories_fail;

/* Stands in for libc's in this program. */
int fsync(int fd)
{
    struct stat st;

    if (directories_fail && fstat(fd, &st) == 0 && S_ISDIR(st.st_mode)) {
        errno = ENOSPC;
        return -1;
    }
    return (int)syscall(SYS_fsync, fd);
}

Test(ledger, is_not_written_behind_a_name_that_may_not_last)
{
    struct rig r;
    struct log *l;
    int64_t base;

    rig_init(&r);
    l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
    rig_append(&r, l, 5, 100);
    cr_assert_eq(log_store_sync(r.s), 0);
    directories_fail = true;
    cr_assert_eq(rig_rewrite_ledger(&r), ERR_IO);
    directories_fail = false;
    cr_assert_eq(log_store_health(r.s), ERR_IO);
    batch_begin(&r.b, 1);
    batch_add(&r.b, 1, slice_str("k"), slice_str("v"));
    cr_assert_eq(log_append(l, &r.b, &base), ERR_IO);
    log_close(l);
    rig_fini(&r);
}

/* ---- torn and damaged ----------------------------------------------------------------------- */

static char *path_of(const struct rig *r)
{
    static char path[128];

    snprintf(path, sizeof(path), "%s/ledger", r->dir);
    return path;
}

/* Where the last frame begins, and where it ends. */
static size_t last_frame(const struct buf *ledger, size_t *ret_end)
{
    size_t at = 0, end = 0;

    while (end + 8 <= ledger->len && be32_get(ledger->data + end) != 0) {
        at = end;
        end += 8 + be32_get(ledger->data + end);
    }
    *ret_end = end;
    return at;
}

static void start(struct rig *r, void (*work)(struct rig *r))
{
    rig_init(r);
    rig_close(r);
    rig_crash(r, work);
}

/* The commit journal would restore the torn frame. */
static void start_without_journal(struct rig *r, void (*work)(struct rig *r))
{
    rig_init(r);
    rig_close(r);
    r->opt.without_journal = true;
    rig_crash(r, work);
}

/* Two rounds of many logs: the second frame has several sectors. */
static void many_logs(struct rig *r)
{
    struct log *l[LOGS];
    char dir[32];

    for (unsigned round = 0; round < 2; round++) {
        for (unsigned i = 0; i < LOGS; i++) {
            snprintf(dir, sizeof(dir), "p-%04u/main", i);
            if (round == 0)
                l[i] = rig_log(r, LOG_MAIN, dir, i + 1);
            rig_append(r, l[i], 3, 10);
        }
        cr_assert_eq(log_store_sync(r->s), 0);
    }
}

Test(ledger, a_write_that_a_crash_tore_was_never_acknowledged)
{
    for (unsigned lost = 0; lost < 4; lost++) {
        struct rig r;
        struct buf ledger = {0};
        size_t at, end, from, to;
        struct log *l;

        start_without_journal(&r, many_logs);
        cr_assert_eq(file_read(path_of(&r), 1 << 24, &ledger), 0);
        at = last_frame(&ledger, &end);
        cr_assert_gt(end - at, 2 * SECTOR);
        /* Its beginning, a sector in its middle, its end; and the file ends in it. */
        from = lost == 0 ? at : lost == 1 ? (at / SECTOR + 1) * SECTOR : end / SECTOR * SECTOR;
        to = lost == 0 ? (at / SECTOR + 1) * SECTOR : lost == 1 ? from + SECTOR : end;
        if (end % SECTOR < 8)
            from -= SECTOR;
        memset(ledger.data + from, 0, to - from);
        if (lost == 3)
            ledger.len = from;
        cr_assert_eq(file_replace(path_of(&r), ledger.data, ledger.len), 0);
        r.opt.boot_id = other_boot;
        rig_open(&r);
        l = rig_log(&r, LOG_MAIN, "p-0007/main", 8);
        cr_assert_eq(log_end(l), 3, "%u: cut at the mark before, not at %lld", lost, (long long)log_end(l));
        log_close(l);
        buf_fini(&ledger);
        rig_fini(&r);
    }
}

static size_t first_bytes;

/* The second frame begins so many bytes in front of a sector. */
static void frame_across_sectors(struct rig *r)
{
    struct log *l[LOGS];
    size_t end = 0;
    char dir[32];

    for (unsigned i = 0; i < LOGS; i++) {
        snprintf(dir, sizeof(dir), "p-%04u/main", i);
        l[i] = rig_log(r, LOG_MAIN, dir, i + 1);
    }
    for (unsigned i = 0; i < 3000 && end % SECTOR != SECTOR - first_bytes; i++) {
        struct buf ledger = {0};

        rig_append(r, l[0], 1, 10);
        cr_assert_eq(log_store_sync(r->s), 0);
        cr_assert_eq(file_read(path_of(r), 1 << 24, &ledger), 0);
        last_frame(&ledger, &end);
        buf_fini(&ledger);
    }
    cr_assert_eq(end % SECTOR, SECTOR - first_bytes);
    for (unsigned i = 0; i < LOGS; i++)
        rig_append(r, l[i], 3, 10);
    cr_assert_eq(log_store_sync(r->s), 0);
}

/* tier: slow */
Test(ledger, a_torn_write_may_lack_only_its_first_few_bytes, .timeout = 120)
{
    for (first_bytes = 3; first_bytes < 8; first_bytes += 2) {
        struct rig r;
        struct buf ledger = {0};
        size_t at, end;
        struct log *l;

        start_without_journal(&r, frame_across_sectors);
        cr_assert_eq(file_read(path_of(&r), 1 << 24, &ledger), 0);
        at = last_frame(&ledger, &end);
        cr_assert(at % SECTOR == SECTOR - first_bytes && ledger.data[at + 2] != 0);
        memset(ledger.data + at, 0, first_bytes);
        cr_assert_eq(file_replace(path_of(&r), ledger.data, ledger.len), 0);
        r.opt.boot_id = other_boot;
        rig_open(&r);
        l = rig_log(&r, LOG_MAIN, "p-0007/main", 8);
        /* The checksum tells a length that is missing; without it the mark before holds. */
        cr_assert_eq(log_end(l), first_bytes <= 4 ? 3 : 0, "%zu: cut at %lld", first_bytes,
                     (long long)log_end(l));
        log_close(l);
        buf_fini(&ledger);
        rig_fini(&r);
    }
}

static void synced_rounds(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "p-0001/main", 1);

    for (unsigned i = 0; i < ROUNDS; i++) {
        rig_append(r, l, 1, 100);
        cr_assert_eq(log_store_sync(r->s), 0);
    }
}

static void write_ledger(const struct rig *r, const struct buf *b)
{
    FILE *f = fopen(path_of(r), "w");

    cr_assert(f != NULL && fwrite(b->data, 1, b->len, f) == b->len && fclose(f) == 0);
}

Test(ledger, no_flipped_bit_costs_what_was_synced)
{
    struct buf ledger = {0};
    struct rig r;
    struct log *l;
    size_t end;

    start(&r, synced_rounds);
    cr_assert_eq(file_read(path_of(&r), 1 << 24, &ledger), 0);
    (void)last_frame(&ledger, &end);
    r.opt.boot_id = other_boot;
    for (size_t pos = 0; pos < end; pos += 5) {
        uint8_t bit = (uint8_t)(1 << pos % 8);

        ledger.data[pos] ^= bit;
        write_ledger(&r, &ledger);
        ledger.data[pos] ^= bit;
        rig_open(&r);
        cr_assert(log_store_power_lost(r.s), "byte %zu", pos);
        l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
        cr_assert_eq(log_end(l), ROUNDS, "byte %zu: %lld of %d are left", pos, (long long)log_end(l), ROUNDS);
        cr_assert_eq(rig_check(l, 0, ROUNDS), ROUNDS);
        log_close(l);
        rig_close(&r);
    }
    rig_crash(&r, synced_rounds); /* it goes on, is killed, and what the new ledger says is right */
    r.opt.boot_id = NULL;
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
    cr_assert_eq(rig_check(l, 0, 2 * ROUNDS), 2 * ROUNDS);
    log_close(l);
    buf_fini(&ledger);
    rig_fini(&r);
}

static void synced_then_a_sender(struct rig *r)
{
    struct log *l;

    many_logs(r);
    l = rig_log(r, LOG_MAIN, "p-0007/main", 8);
    log_senders_set(l, &(struct log_sender){.id = 1, .end = 3});
    log_senders_save(l, 3);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(ledger, zeros_in_front_of_a_frame_of_senders_are_no_torn_write)
{
    struct buf ledger = {0}, before;
    struct rig r;
    struct log *l;
    size_t at, end;

    start(&r, synced_then_a_sender);
    cr_assert_eq(file_read(path_of(&r), 1 << 24, &ledger), 0);
    before = (struct buf){.data = ledger.data, .len = last_frame(&ledger, &end)};
    at = last_frame(&before, &end);
    memset(ledger.data + at, 0, end - at);
    write_ledger(&r, &ledger);
    r.opt.boot_id = other_boot;
    rig_open(&r);
    l = rig_log(&r, LOG_MAIN, "p-0007/main", 8);
    cr_assert_eq(log_end(l), 6);
    log_close(l);
    buf_fini(&ledger);
    rig_fini(&r);
}

static void with_holes(struct rig *r)
{
    struct log *l = rig_log(r, LOG_QUEUE, "p-0001/queue/q", 1);
    struct log_segment_info segs[16];

    rig_append(r, l, 5000, 1000);
    cr_assert_eq(log_segments(l, segs, 16), 6);
    cr_assert_eq(log_drop_segment(l, segs[0].base), 0);
    cr_assert_eq(log_drop_segment(l, segs[2].base), 0);
    cr_assert_eq(log_drop_segment(l, segs[3].base), 0);
    cr_assert_eq(log_store_sync(r->s), 0);
    rig_append(r, l, 10, 1000);
    usleep(100000); /* the janitor unlinks */
}

Test(ledger, without_one_a_queue_keeps_what_lies_behind_holes)
{
    struct rig r;
    struct log *l;
    struct log_segment_info segs[16];

    start(&r, with_holes);
    rig_flip(path_of(&r), 20);
    for (unsigned life = 0; life < 3; life++) {
        rig_open(&r);
        l = rig_log(&r, LOG_QUEUE, "p-0001/queue/q", 1);
        cr_assert_eq(log_failed(l), 0);
        cr_assert_eq(log_end(l), 5010);
        cr_assert_eq(log_segments(l, segs, 16), 3);
        cr_assert_eq(rig_check(l, log_start(l), 5010),
                     segs[0].next - segs[0].base + segs[1].next - segs[1].base + 5010 - segs[2].base);
        log_close(l);
        rig_close(&r);
    }
    rig_fini(&r);
}

static void three_segments(struct rig *r)
{
    struct log *l = rig_log(r, LOG_MAIN, "p-0001/main", 1);

    rig_append(r, l, 2500, 1000);
    cr_assert_eq(log_store_sync(r->s), 0);
}

Test(ledger, without_one_a_damaged_log_is_found_so_at_every_start)
{
    for (unsigned missing = 0; missing < 2; missing++) {
        struct rig r;
        struct log *l;
        int64_t bases[3];
        char path[256];

        start(&r, three_segments);
        rig_open(&r);
        l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
        struct log_segment_info segs[3];
        cr_assert_eq(log_segments(l, segs, 3), 3);
        for (unsigned i = 0; i < 3; i++)
            bases[i] = segs[i].base;
        log_close(l);
        rig_close(&r);
        cr_assert_eq(unlink(path_of(&r)), 0);
        strcpy(path, rig_segment(&r, "p-0001/main", bases[1]));
        if (missing)
            cr_assert_eq(unlink(path), 0);
        else
            rig_flip(path, 5000);
        for (unsigned life = 0; life < 3; life++) {
            rig_open(&r);
            l = rig_log(&r, LOG_MAIN, "p-0001/main", 1);
            cr_assert_eq(log_recover(l), ERR_CORRUPT, "start %u", life);
            log_close(l);
            rig_close(&r);
            cr_assert_eq(access(rig_segment(&r, "p-0001/main", bases[2]), F_OK), 0, "the evidence stays");
        }
        rig_fini(&r);
    }
}

/* ---- a power cut ---------------------------------------------------------------------------- */

static void nothing(struct rig *r)
{
    (void)r;
}

Test(ledger, a_power_cut_is_remembered_until_it_was_told)
{
    struct rig r;

    start(&r, synced_rounds);
    rig_open(&r);
    cr_assert_not(log_store_power_lost(r.s), "it was only killed");
    rig_close(&r);
    rig_crash(&r, nothing);
    r.opt.boot_id = other_boot;
    rig_crash(&r, nothing); /* before it could tell */
    for (unsigned life = 0; life < 2; life++) {
        rig_open(&r);
        cr_assert(log_store_power_lost(r.s));
        rig_close(&r);
    }
    rig_open(&r);
    log_store_power_loss_told(r.s);
    cr_assert_not(log_store_power_lost(r.s));
    rig_close(&r);
    rig_crash(&r, nothing);
    rig_open(&r);
    cr_assert_not(log_store_power_lost(r.s));
    rig_fini(&r);
}

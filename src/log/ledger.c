/* The ledger: one small file a node with the names, sync marks and segment lists of all its logs. Every sync round appends one frame and syncs it
 * (rule 4); a clean stop writes it anew with the clean mark, so that the next start opens no log at all (P19). One file instead of one a partition,
 * because a round must cost one small sync, not one a partition.
 *
 *   frame:  length of the payload be32 (0: end), CRC32C of the payload be32, payload = entries
 *   entry:  kind u8, then (v: zigzag varint, u: uvarint)
 *     1 HEAD    u version, cluster id 16, boot id 16, u8 clean, u next number          first frame only
 *     2 LOG     u number, u8 kind, u log id, lslice dir, v start, v mark offset, v mark segment, u mark position, v epoch, v last timestamp, u8 verdict,
 *               v tail_from, v tail_next, u n, n x segment
 *     3 NAME    u number, u8 kind, u log id, lslice dir
 *     4 MARK    u number, v offset, v segment, u position, v epoch, v last timestamp
 *     5 SEAL    u number, segment                                                      one that the cleaner made: in place of all that had its offsets
 *     6 DROP    u number, v base, v next
 *     7 START   u number, v start
 *     8 DELETE  u number
 *     9 CUT     u number, v offset, v segment, u position                              segment -1: nothing is left
 *    10 EPOCHS  u number, u n, n x (v epoch, v first offset)                           the whole list, ascending
 *    11 HW      u number, v high watermark                                            of a replicated log, behind its MARK or LOG
 *    12 SENDER  u number, a sender (trimmed_outbox_dedup.h)                                        from level 6 on
 *    13 PRODUCERS  u number, an update (trimmed_producers.h)                           from level 15 on
 *   segment:    v from, v base, v next, u bytes, v max timestamp, u8 flags, CRC be32
 *
 * With a witness, every rewrite skips a log number, so the next number in HEAD is also the ledger's generation (ledger_witness.h).
 *
 * Zeros are written ahead, so that a frame's sync changes no metadata of the file. A frame that does not check out ends the ledger when it is a write that was torn, with only zeros behind it: it was
 * never acknowledged. Everything else is damage, in the first frame too, which was whole before it got its name. Nothing of a damaged ledger is believed: it is kept as ledger.damaged, and the logs are
 * found and scanned without it (manifest_rebuild.c). */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/features.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "log/private.h"
#include "log/trimmed_outbox_dedup.h"
#include "log/trimmed_producers.h"

#define LEDGER_VERSION 3 /* of level 2. 1 had no EPOCHS: its logs have one epoch each; 2 had no HW: its logs begin with none */
#define LEDGER_GROWTH 4u /* rewritten when it grew by so many times what is written ahead, and by its own size */
#define LEDGER_MAX (1024u << 20)
#define SECTOR 512u /* what a disk writes whole, or a multiple */
#define GAP_MIN 8u  /* no entry has so many zeros in a row */
#define SEG_KEPT (SEG_SEALED | SEG_SUMMED | SEG_REWRITTEN | SEG_CLEANED | SEG_HORIZON) /* the last three from level 3 on */

enum { L_HEAD = 1, L_LOG, L_NAME, L_MARK, L_SEAL, L_DROP, L_START, L_DELETE, L_CUT, L_EPOCHS, L_HW, L_SENDER, L_PRODUCERS, L_KINDS };

/* ---- writing -------------------------------------------------------------------------------------------------------- */

static void put_segment(struct buf *b, const struct segment *seg)
{
    buf_put_varint(b, seg->from);
    buf_put_varint(b, seg->base);
    buf_put_varint(b, seg->next);
    buf_put_uvarint(b, seg->bytes);
    buf_put_varint(b, seg->max_ts);
    buf_put_u8(b, (uint8_t)(seg->flags & SEG_KEPT));
    buf_put_be32(b, seg->crc);
}

static void put_entry(struct buf *b, uint8_t kind, const struct log *l)
{
    CHECK(l->number != 0);
    buf_put_u8(b, kind);
    buf_put_uvarint(b, l->number);
}

static void put_name(struct buf *b, const struct log *l)
{
    buf_put_u8(b, l->kind);
    buf_put_uvarint(b, l->log_id);
    buf_put_lslice(b, slice_str(l->dir));
}

void ledger_put_name(struct buf *b, const struct log *l)
{
    put_entry(b, L_NAME, l);
    put_name(b, l);
}

void ledger_put_mark(struct buf *b, const struct log *l, int64_t off, int64_t seg, uint64_t pos)
{
    put_entry(b, L_MARK, l);
    buf_put_varint(b, off);
    buf_put_varint(b, seg);
    buf_put_uvarint(b, pos);
    buf_put_varint(b, ALOADX(&l->epoch));
    buf_put_varint(b, ALOADX(&l->last_ts));
}

void ledger_put_seal(struct buf *b, const struct log *l, const struct segment *seg)
{
    put_entry(b, L_SEAL, l);
    put_segment(b, seg);
}

void ledger_put_drop(struct buf *b, const struct log *l, int64_t base, int64_t next)
{
    put_entry(b, L_DROP, l);
    buf_put_varint(b, base);
    buf_put_varint(b, next);
}

void ledger_put_start(struct buf *b, const struct log *l, int64_t start)
{
    put_entry(b, L_START, l);
    buf_put_varint(b, start);
}

void ledger_put_delete(struct buf *b, const struct log *l)
{
    put_entry(b, L_DELETE, l);
}

void ledger_put_cut(struct buf *b, const struct log *l, int64_t off, int64_t seg, uint64_t pos)
{
    put_entry(b, L_CUT, l);
    buf_put_varint(b, off);
    buf_put_varint(b, seg);
    buf_put_uvarint(b, pos);
}

void ledger_put_epochs(struct buf *b, const struct log *l)
{
    uint32_t n = epochs_count(l);

    put_entry(b, L_EPOCHS, l);
    buf_put_uvarint(b, n);
    for (uint32_t i = 0; i < n; i++) {
        struct epoch_entry e = epochs_at(l, i);

        buf_put_varint(b, e.epoch);
        buf_put_varint(b, e.start);
    }
}

void ledger_put_no_epochs(struct buf *b, const struct log *l)
{
    put_entry(b, L_EPOCHS, l);
    buf_put_uvarint(b, 0);
}

void ledger_put_hw(struct buf *b, const struct log *l, int64_t end)
{
    put_entry(b, L_HW, l);
    buf_put_varint(b, MIN_OF(ALOAD(&l->hw), end));
}

void ledger_begin_sender(struct buf *b, const struct log *l)
{
    put_entry(b, L_SENDER, l);
}

void ledger_put_producers(struct buf *b, const struct log *l, const struct trimmed_producers *update)
{
    put_entry(b, L_PRODUCERS, l);
    trimmed_producers_encode(update, b);
}

static void put_log(struct buf *b, struct log *l, bool clean)
{
    uint32_t listed = clean ? SEG_SEALED : SEG_LISTED; /* a clean stop need not wait for a checksum that failed */
    uint32_t asked = listed | SEG_GOING; /* what is being cut off is cut off here already */
    struct segment *last;
    uint32_t n = 0;
    /* Only recovery looks for files that were left. The stop is clean all the same: else a reboot would pass for a power cut. */
    uint8_t least = clean && l->store->left_files ? VERDICT_SCAN : VERDICT_CLEAN;

    mutex_lock(log_stripe(l));
    last = seg_active(l);
    put_entry(b, L_LOG, l);
    put_name(b, l);
    buf_put_varint(b, ALOAD(&l->start));
    buf_put_varint(b, l->mark_off);
    buf_put_varint(b, l->mark_seg);
    buf_put_uvarint(b, l->mark_pos);
    buf_put_varint(b, ALOADX(&l->epoch));
    buf_put_varint(b, ALOADX(&l->last_ts));
    buf_put_u8(b, ALOAD(&l->ready) && ALOAD(&l->failed) == 0 ? least : MAX_OF(least, l->verdict));
    if (last != NULL && !(last->flags & SEG_SEALED) && last->from != last->base) {
        buf_put_varint(b, last->from);
        buf_put_varint(b, last->base);
    } else {
        buf_put_varint(b, l->tail_from);
        buf_put_varint(b, l->tail_next);
    }
    for (uint32_t i = 0; i < l->seg_count; i++)
        n += (seg_at(l, i)->flags & asked) == listed;
    buf_put_uvarint(b, n);
    for (uint32_t i = 0; i < l->seg_count; i++) {
        if ((seg_at(l, i)->flags & asked) == listed)
            put_segment(b, seg_at(l, i));
    }
    if (epochs_count(l) > 0)
        ledger_put_epochs(b, l);
    if (ALOAD(&l->hw) > 0)
        ledger_put_hw(b, l, l->mark_off);
    mutex_lock(&l->store->mutex);
    senders_list(b, l);
    mutex_unlock(&l->store->mutex);
    mutex_unlock(log_stripe(l));
}

static void frame_close(struct buf *b, size_t at)
{
    size_t n = b->len - at - 8;

    CHECK(n <= LEDGER_MAX);
    be32_put(b->data + at, (uint32_t)n);
    be32_put(b->data + at + 4, crc32c(0, b->data + at + 8, n));
}

/* The previous release can rewrite the ledger without raising its generation, so it must not be able to return. */
static bool has_witness(const struct log_store *s)
{
    return s->witness.path != NULL && log_store_level(s) >= LEDGER_WITNESS_LEVEL;
}

static void tell_witness(struct log_store *s)
{
    if (has_witness(s))
        ledger_witness_record(&s->witness, (struct ledger_point){s->ledger_generation, s->ledger_pos});
}

/* Under round_mutex and ledger_mutex, or before there are threads: of a log that is being cut, lists and marks say different things. */
static int write_snapshot(struct log_store *s, bool clean)
{
    struct buf b = {0};
    char *path = mem_printf("%s/ledger", s->data_dir);
    uint64_t generation;
    size_t pos;
    int fd = -1, err;

    journal_lock(&s->journal);
    err = clean || file_is_unlinked(s->ledger_fd) ? journal_checkpoint(s) : journal_revoke(s, "ledger");
    journal_unlock(&s->journal);
    buf_put_be64(&b, 0);
    buf_put_u8(&b, L_HEAD);
    buf_put_uvarint(&b, LEDGER_VERSION);
    buf_put(&b, s->opt.cluster_id, 16);
    buf_put(&b, s->boot_id, 16);
    buf_put_u8(&b, clean);
    mutex_lock(&s->table_mutex);
    mutex_lock(&s->mutex);
    s->next_number += has_witness(s);
    generation = s->next_number;
    buf_put_uvarint(&b, generation);
    mutex_unlock(&s->mutex);
    for (uint32_t i = 0; i < s->table_size; i++) {
        for (struct log *l = s->table[i]; l != NULL; l = l->table_next) {
            if (l->number != 0)
                put_log(&b, l, clean);
        }
    }
    mutex_unlock(&s->table_mutex);
    frame_close(&b, 0);
    pos = b.len;
    if (!clean) {
        memset(buf_reserve(&b, s->opt.ledger_ahead), 0, s->opt.ledger_ahead);
        buf_advance(&b, s->opt.ledger_ahead);
    }
    if (err == 0)
        err = file_replace_keep(path, b.data, b.len, &fd);
    if (err == 0) {
        if (s->ledger_fd >= 0)
            close(s->ledger_fd);
        s->ledger_fd = fd;
        s->ledger_pos = s->ledger_base = pos;
        s->ledger_size = b.len;
        s->ledger_torn = 0;
        s->ledger_generation = generation;
        tell_witness(s);
    } else if (err == ERR_IO && !clean) {
        store_fail(s, err, "the ledger may have been replaced"); /* marks in a file without a name would be none */
    }
    buf_fini(&b);
    mem_free(path);
    return err;
}

int ledger_snapshot(struct log_store *s, bool clean)
{
    int err;

    mutex_lock(&s->ledger_mutex);
    err = write_snapshot(s, clean);
    mutex_unlock(&s->ledger_mutex);
    return err;
}

int ledger_start(struct log_store *s)
{
    return ledger_snapshot(s, false);
}

/* Zeros from the end of the file to where as much as is written ahead lies behind `pos`. */
static int zeros_ahead(struct log_store *s, uint64_t pos)
{
    static const uint8_t zeros[32 * 1024];
    size_t n = MIN_OF(sizeof(zeros), (size_t)s->opt.ledger_ahead);

    while (s->ledger_size < pos + s->opt.ledger_ahead) {
        int err = file_pwrite_all(s->ledger_fd, zeros, n, s->ledger_size);

        if (err != 0)
            return err;
        s->ledger_size += n;
    }
    return 0;
}

/* A journaled frame is written after its record is durable: else its marks could reach the disk before the data. */
static int write_frame(struct log_store *s, const struct buf *frame, bool journaled)
{
    int err = journaled ? journal_commit(s, "ledger", s->ledger_pos, buf_slice(frame)) : ERR_NOSPACE;

    if (err == ERR_NOSPACE) {
        journaled = false;
        err = journal_checkpoint(s);
    }
    if (err == 0)
        err = file_pwrite_all(s->ledger_fd, frame->data, frame->len, s->ledger_pos);
    if (err == 0 && !journaled && fdatasync(s->ledger_fd) < 0)
        err = err_from_errno(errno);
    return err;
}

int ledger_append_locked(struct log_store *s, const struct buf *entries, bool journaled)
{
    struct buf b = {0};
    size_t len;
    int err = 0;

    if (entries->len == 0)
        return journaled ? 0 : journal_checkpoint(s);
    buf_put_be64(&b, 0);
    buf_put_slice(&b, buf_slice(entries));
    frame_close(&b, 0);
    len = b.len;
    if (len < s->ledger_torn) { /* zeros follow the last frame, not what a longer one left that failed */
        memset(buf_reserve(&b, s->ledger_torn - len), 0, s->ledger_torn - len);
        buf_advance(&b, s->ledger_torn - len);
        journaled = false; /* later frames overlap these zeros, and the journal is replayed in any order */
    }
    if (s->ledger_pos + b.len + s->opt.ledger_ahead / 2 > s->ledger_size)
        err = zeros_ahead(s, s->ledger_pos + b.len);
    /* A full disk: what was written ahead still serves for a while. */
    if (err == ERR_NOSPACE && s->ledger_pos + b.len + 8 <= s->ledger_size)
        err = 0;
    if (err == 0) {
        s->ledger_torn = b.len;
        err = write_frame(s, &b, journaled);
    }
    if (err == 0) {
        s->ledger_pos += len;
        s->ledger_torn = 0;
        tell_witness(s);
    } else if (err != ERR_NOSPACE) {
        store_fail(s, err, "the ledger cannot be written");
    } else {
        (void)journal_checkpoint(s); /* the marks in memory have moved, and later records start there */
    }
    buf_fini(&b);
    return err;
}

int ledger_append(struct log_store *s, const struct buf *entries)
{
    int err;

    mutex_lock(&s->ledger_mutex);
    journal_lock(&s->journal);
    err = ledger_append_locked(s, entries, false);
    journal_unlock(&s->journal);
    mutex_unlock(&s->ledger_mutex);
    return err;
}

int ledger_tidy(struct log_store *s)
{
    int err = 0;

    mutex_lock(&s->ledger_mutex);
    if (s->ledger_pos - s->ledger_base > (uint64_t)LEDGER_GROWTH * s->opt.ledger_ahead + s->ledger_base)
        err = write_snapshot(s, false);
    mutex_unlock(&s->ledger_mutex);
    if (err != 0 && err != ERR_IO) { /* it is there as it was, and goes on growing */
        DIAG_EVERY(DIAG_WARN, "cannot rewrite the ledger file; it keeps growing", "path=\"%s/ledger\" error=%s", s->data_dir, err_name(err));
        err = 0;
    }
    return err;
}

/* ---- reading --------------------------------------------------------------------------------------------------------- */

struct loading {
    uint64_t generation;
    struct log_store *s;
    struct log **by_number; /* open addressing; GONE where one was deleted */
    uint32_t cap, used;
    bool no_cluster; /* written before the node was in a cluster: it has no logs then */
    bool clean;
    uint64_t version;
    uint8_t boot_id[16];
    size_t read; /* end of the last good frame */
};

#define GONE ((struct log *)1)

static struct log **number_slot(struct loading *ld, uint64_t number)
{
    for (uint64_t at = number * 0x9e3779b97f4a7c15ull >> 20;; at++) {
        struct log **slot = &ld->by_number[at & (ld->cap - 1)];

        if (*slot == NULL || (*slot != GONE && (*slot)->number == number))
            return slot;
    }
}

static struct log *by_number(struct loading *ld, uint64_t number)
{
    return ld->cap == 0 ? NULL : *number_slot(ld, number);
}

static void number_add(struct loading *ld, struct log *l)
{
    if (ld->used + 1 > ld->cap / 2) {
        struct log **old = ld->by_number;
        uint32_t n = ld->cap;

        ld->cap = n == 0 ? 64 : n * 2;
        ld->used = 0;
        ld->by_number = mem_calloc(ld->cap, sizeof(*ld->by_number));
        for (uint32_t i = 0; i < n; i++) {
            if (old[i] != NULL && old[i] != GONE) {
                *number_slot(ld, old[i]->number) = old[i];
                ld->used++;
            }
        }
        mem_free(old);
    }
    *number_slot(ld, l->number) = l;
    ld->used++;
}

static void number_remove(struct loading *ld, struct log *l)
{
    *number_slot(ld, l->number) = GONE;
}

static int read_segment(struct reader *r, struct segment *seg)
{
    *seg = (struct segment){0};
    seg->from = reader_varint(r);
    seg->base = reader_varint(r);
    seg->next = reader_varint(r);
    seg->bytes = reader_uvarint(r);
    seg->max_ts = reader_varint(r);
    seg->flags = (reader_u8(r) & SEG_KEPT) | SEG_LISTED;
    seg->crc = reader_be32(r);
    return r->bad || seg->base < 0 || seg->next < seg->base || seg->from > seg->base ? ERR_CORRUPT : 0;
}

static int add_log(struct loading *ld, struct reader *r, uint64_t number, struct log **ret)
{
    unsigned kind = reader_u8(r);
    uint64_t id = reader_uvarint(r);
    struct slice dir = reader_lslice(r);
    struct log *l;
    char *name;

    if (r->bad || kind > LOG_TOPIC || dir.len == 0 || dir.len > 300 || number == 0 || number == UINT64_MAX || by_number(ld, number) != NULL)
        return ERR_CORRUPT;
    name = mem_strdup_slice(dir);
    l = log_table_find(ld->s, name);
    if (l != NULL) { /* deleted and made anew; the DELETE came later in the same round's frame than the NAME */
        number_remove(ld, l);
        log_table_remove(ld->s, l);
    }
    l = log_alloc(ld->s, name);
    mem_free(name);
    l->kind = (uint8_t)kind;
    l->log_id = id;
    l->number = number;
    l->created = true;
    log_table_add(ld->s, l);
    log_unref(l);
    number_add(ld, l);
    *ret = l;
    return 0;
}

/* A log made while the ledger was written anew is in that already, and its name came with the next round. */
static int skip_name(const struct log *l, struct reader *r)
{
    unsigned kind = reader_u8(r);
    uint64_t id = reader_uvarint(r);
    struct slice dir = reader_lslice(r);

    return !r->bad && kind == l->kind && id == l->log_id && slice_eq(dir, slice_str(l->dir)) ? 0 : ERR_CORRUPT;
}

static void push_segment(struct log *l, const struct segment *seg)
{
    struct segment *at;

    if (l->seg_count > 0 && seg_active(l)->base >= seg->base) {
        int i = segment_find(l, seg->base); /* sealed again with its checksum */

        if (i >= 0 && seg_at(l, (uint32_t)i)->base == seg->base)
            *seg_at(l, (uint32_t)i) = *seg;
        while (i >= 0 && (seg->flags & SEG_REWRITTEN) && (uint32_t)i + 1 < l->seg_count && seg_at(l, (uint32_t)i + 1)->base < seg->next)
            segment_remove(l, (uint32_t)i + 1);
        return;
    }
    at = segment_push(l, seg->base);
    *at = *seg;
}

static int read_log(struct loading *ld, struct reader *r, uint64_t number)
{
    struct segment seg;
    struct log *l;
    uint64_t n;
    int err = add_log(ld, r, number, &l);
    int64_t tail_from, tail_next;

    if (err != 0)
        return err;
    l->start = reader_varint(r);
    l->mark_off = reader_varint(r);
    l->mark_seg = reader_varint(r);
    l->mark_pos = reader_uvarint(r);
    l->epoch = (int32_t)reader_varint(r);
    l->last_ts = reader_varint(r);
    l->verdict = reader_u8(r);
    tail_from = reader_varint(r);
    tail_next = reader_varint(r);
    n = reader_uvarint(r);
    for (uint64_t i = 0; i < n && !r->bad; i++) {
        if (read_segment(r, &seg) != 0)
            return ERR_CORRUPT;
        push_segment(l, &seg);
    }
    l->tail_from = tail_from;
    l->tail_next = tail_next;
    return r->bad || l->verdict > VERDICT_CUT ? ERR_CORRUPT : 0;
}

static void replay_drop(struct log *l, int64_t base, int64_t next)
{
    int i = segment_find(l, base);
    int64_t from = base;

    if (i >= 0 && seg_at(l, (uint32_t)i)->base == base) {
        from = seg_at(l, (uint32_t)i)->from;
        segment_remove(l, (uint32_t)i);
    } else {
        i++;
    }
    if ((uint32_t)i < l->seg_count) {
        seg_at(l, (uint32_t)i)->from = MIN_OF(from, seg_at(l, (uint32_t)i)->from);
    } else {
        /* What was dropped before it, or lies behind it, is the same hole. So is a part of it that is told once more, behind a ledger written while the entry waited. */
        bool touches = l->tail_from >= 0 && from <= l->tail_next && next >= l->tail_from;

        l->tail_from = touches ? MIN_OF(from, l->tail_from) : from;
        l->tail_next = touches ? MAX_OF(next, l->tail_next) : next;
    }
}

/* Two epochs may begin at one offset: earlier builds listed those that ended below the log's start at the start. The later one has it. */
static int read_epochs(struct log *l, struct reader *r)
{
    uint64_t n = reader_uvarint(r);
    int64_t last_epoch = -1, last_start = -1;

    if (l != NULL) {
        epochs_clear(l);
        l->epochs_told = n > 0;
    }
    for (uint64_t i = 0; i < n && !r->bad; i++) {
        int64_t epoch = reader_varint(r), start = reader_varint(r);

        if (r->bad || epoch <= last_epoch || start < last_start || start < 0 || epoch > INT32_MAX)
            return ERR_CORRUPT;
        if (l != NULL)
            epochs_note(l, (int32_t)epoch, start);
        last_epoch = epoch;
        last_start = start;
    }
    return r->bad ? ERR_CORRUPT : 0;
}

static int read_entry(struct loading *ld, struct reader *r)
{
    unsigned kind = reader_u8(r);
    uint64_t number;
    struct segment seg;
    struct log *l = NULL;

    if (kind == L_HEAD)
        return ERR_CORRUPT;
    number = reader_uvarint(r);
    if (kind == L_LOG)
        return read_log(ld, r, number);
    l = by_number(ld, number);
    if (kind == L_NAME)
        return l != NULL ? skip_name(l, r) : add_log(ld, r, number, &l);
    switch (kind) {
    case L_MARK:
    case L_CUT: {
        int64_t off = reader_varint(r), base = reader_varint(r);
        uint64_t pos = reader_uvarint(r);
        int64_t epoch = kind == L_MARK ? reader_varint(r) : 0, ts = kind == L_MARK ? reader_varint(r) : 0;

        if (r->bad || l == NULL)
            break;
        l->mark_off = off;
        l->mark_seg = base;
        l->mark_pos = pos;
        if (kind == L_MARK) {
            l->verdict = VERDICT_CLEAN;
            l->epoch = (int32_t)epoch;
            l->last_ts = ts;
            break;
        }
        l->hw = MIN_OF(l->hw, off);
        if (l->tail_next > base) { /* of a hole, what lies in front of the cut stays */
            l->tail_next = l->tail_from < base ? base : -1;
            l->tail_from = l->tail_next < 0 ? -1 : l->tail_from;
        }
        for (; l->seg_count > 0 && seg_active(l)->base >= base; segment_remove(l, l->seg_count - 1)) {
            if (seg_active(l)->base == base && seg_active(l)->from != base) { /* the hole in front of it stays */
                l->tail_from = seg_active(l)->from;
                l->tail_next = base;
            }
        }
        if (ld->version == 1) /* later ones say it themselves. `off` is the mark, which may lie far below the cut, or be -1 */
            l->start = MIN_OF(l->start, MAX_OF(off, base));
        break;
    }
    case L_EPOCHS:
        return read_epochs(l, r);
    case L_HW: {
        int64_t hw = reader_varint(r);

        if (l != NULL && !r->bad)
            l->hw = hw;
        break;
    }
    case L_SENDER: {
        struct log_sender sender;

        if (!log_sender_next(r, &sender))
            return ERR_CORRUPT;
        if (l != NULL)
            senders_load(l, &sender);
        break;
    }
    case L_PRODUCERS: {
        struct trimmed_producers update;

        if (trimmed_producers_decode(r, &update) && l != NULL)
            log_producers_apply(l, &update);
        trimmed_producers_fini(&update);
        break;
    }
    case L_SEAL:
        if (read_segment(r, &seg) != 0)
            return ERR_CORRUPT;
        if (l != NULL)
            push_segment(l, &seg);
        break;
    case L_DROP: {
        int64_t base = reader_varint(r), next = reader_varint(r);

        if (l != NULL && !r->bad)
            replay_drop(l, base, next);
        break;
    }
    case L_START: {
        int64_t start = reader_varint(r);

        if (l == NULL || r->bad)
            break;
        if (start == 0 && l->start > 0 && l->mark_seg < 0) /* it was discarded */
            senders_forget(l);
        l->start = start;
        break;
    }
    case L_DELETE:
        if (l != NULL) {
            number_remove(ld, l);
            log_table_remove(ld->s, l);
        }
        break;
    default:
        return ERR_LEVEL;
    }
    return r->bad ? ERR_CORRUPT : 0;
}

static int read_head(struct loading *ld, struct reader *r)
{
    static const uint8_t none[16];
    const uint8_t *cluster, *boot;
    uint64_t version;

    if (reader_u8(r) != L_HEAD)
        return ERR_CORRUPT;
    ld->version = version = reader_uvarint(r);
    if (r->bad)
        return ERR_CORRUPT;
    if (version > LEDGER_VERSION)
        return ERR_LEVEL;
    cluster = reader_take(r, 16);
    boot = reader_take(r, 16);
    ld->clean = reader_u8(r) != 0;
    ld->s->next_number = ld->generation = reader_uvarint(r);
    if (r->bad)
        return ERR_CORRUPT;
    memcpy(ld->boot_id, boot, 16);
    ld->no_cluster = memcmp(cluster, none, 16) == 0 && memcmp(cluster, ld->s->opt.cluster_id, 16) != 0;
    return memcmp(cluster, ld->s->opt.cluster_id, 16) == 0 || ld->no_cluster ? 0 : ERR_FOREIGN;
}

static bool is_zeros(const uint8_t *p, size_t n)
{
    while (n > 0 && *p == 0)
        p++, n--;
    return n == 0;
}

/* A frame that checks out, behind the first. */
static bool is_frame(const uint8_t *p, size_t left)
{
    uint32_t n = left < 9 ? 0 : be32_get(p);

    return n > 0 && n <= left - 8 && p[8] > L_HEAD && p[8] < L_KINDS && crc32c(0, p + 8, n) == be32_get(p + 4);
}

/* A torn write may lack a sector that had nothing but the first n bytes of a frame, all of its length: the checksum tells what they were. */
static bool find_length(uint8_t *p, size_t left, size_t n)
{
    size_t step, summed = 0;
    uint32_t crc = 0;

    if (n > sizeof(uint32_t) || left < 8 || !is_zeros(p, n))
        return false;
    step = (size_t)1 << 8 * (sizeof(uint32_t) - n);
    for (size_t len = be32_get(p) + step; len <= left - 8; len += step) {
        crc = crc32c(crc, p + 8 + summed, len - summed);
        summed = len;
        if (crc == be32_get(p + 4)) {
            be32_put(p, (uint32_t)len);
            return true;
        }
    }
    return false;
}

/* Whether what lies behind the last good frame is one write that a crash tore. A frame is written when the one before it is synced, so nothing follows; and disks write whole sectors, so at least one of
 * them never came and is zeros, or is missing at the file's end. A frame without such a gap was written whole, and something has changed it since. */
static bool is_torn(const struct buf *file, size_t at)
{
    const uint8_t *d = file->data;
    size_t end = file->len, sector, next, claimed = at + 8 + (file->len - at < 4 ? 0 : be32_get(d + at)), first = SECTOR - at % SECTOR;

    while (end > at && d[end - 1] == 0)
        end--;
    if (end > claimed && claimed > at + 8)
        return false;
    for (size_t p = at + 8; p < end; p++)
        if (is_frame(d + p, file->len - p))
            return false;
    if (first > sizeof(uint32_t) && first < GAP_MIN && is_zeros(d + at, first)) /* its length, and some of the checksum */
        return true;
    for (size_t p = at; p < end; p = next) {
        next = MIN_OF(end, (p / SECTOR + 1) * SECTOR);
        if (next - p >= GAP_MIN && is_zeros(d + p, next - p))
            return true;
    }
    sector = MIN_OF((end + SECTOR - 1) / SECTOR * SECTOR, file->len);
    return claimed > sector && sector - end < GAP_MIN;
}

static int read_frames(struct loading *ld, const struct buf *file)
{
    size_t at = 0;

    while (!is_zeros(file->data + at, MIN_OF(file->len - at, (size_t)8))) {
        size_t left = file->len - at, n = left < 8 ? left : be32_get(file->data + at);
        struct reader r;
        int err = 0;

        if (left < 8 || n == 0 || n > left - 8 || crc32c(0, file->data + at + 8, n) != be32_get(file->data + at + 4)) {
            if (find_length(file->data + at, left, SECTOR - at % SECTOR))
                continue;
            break;
        }
        r = reader_of(slice_of(file->data + at + 8, n));
        if (at == 0)
            err = read_head(ld, &r);
        while (err == 0 && reader_left(&r) > 0)
            err = read_entry(ld, &r);
        if (err != 0)
            return err;
        if (at != 0)
            ld->clean = false;
        ld->read = at += 8 + n;
    }
    if (at == 0 || (!is_zeros(file->data + at, file->len - at) && !is_torn(file, at)))
        return ERR_CORRUPT;
    if (!is_zeros(file->data + at, file->len - at)) {
        ld->clean = false;
        diag_warn("the ledger file ends in a torn write from a crash; the write was never acknowledged", "position=%zu", at);
    }
    return 0;
}

/* What the ledger says becomes the state of its logs: with the clean mark, they end at their marks and need no look at their files. */
static void settle(struct loading *ld, enum log_verdict verdict)
{
    struct log_store *s = ld->s;

    for (uint32_t i = 0; i < s->table_size; i++) {
        for (struct log *l = s->table[i]; l != NULL; l = l->table_next) {
            if (verdict > l->verdict)
                l->verdict = (uint8_t)verdict;
            s->next_number = MAX_OF(s->next_number, l->number + 1);
            l->durable = MAX_OF(l->mark_off, 0);
            l->end = l->durable;
            if (ld->version == 1 && l->end > l->start)
                epochs_note(l, l->epoch, l->start);
            epochs_trim(l, l->start); /* it moved behind the last list */
            log_usage_from_ledger(l);
            if (l->verdict != VERDICT_CLEAN) {
                l->ready = false;
                continue;
            }
            (void)epochs_cut(l, l->end); /* written, then cut off again */
            for (uint32_t k = 0; k < l->seg_count; k++)
                l->sealed_bytes += seg_at(l, k)->bytes;
            if (l->mark_seg >= 0) {
                segment_push(l, l->mark_seg);
                l->pos = l->mark_pos;
                l->index_pos = (uint32_t)l->pos;
                l->seg_max_ts = l->last_ts;
            }
        }
    }
}

/* What is in the table goes, and the file stays for people to look at. */
static int give_up(struct loading *ld, const char *path, bool is_old)
{
    struct log_store *s = ld->s;
    char *kept = mem_printf("%s.damaged", path);

    if (is_old)
        diag_error("the ledger file is older than the raft directory; all logs are scanned without it", "path=\"%s\" kept=\"%s\"", path, kept);
    else
        diag_error("the ledger file is corrupt; all logs are scanned without it", "path=\"%s\" position=%zu kept=\"%s\"", path, ld->read, kept);
    unlink(kept);
    if (link(path, kept) < 0)
        diag_warn("cannot keep a copy of the corrupt ledger file", "path=\"%s\" error=\"%s\"", path, strerror(errno));
    mem_free(kept);
    for (uint32_t i = 0; i < s->table_size; i++)
        while (s->table[i] != NULL)
            log_table_remove(s, s->table[i]);
    s->next_number = 1;
    s->incomplete = true;
    s->power_lost = ld->read == 0 || memcmp(ld->boot_id, s->boot_id, 16) != 0;
    return salvage_logs(s);
}

int ledger_open(struct log_store *s)
{
    struct loading ld = {.s = s};
    struct buf file = {0};
    char *path = mem_printf("%s/ledger", s->data_dir);
    struct ledger_point reached = ledger_witness_load(&s->witness);
    int err = file_read(path, LEDGER_MAX, &file);

    s->verdict = VERDICT_SCAN;
    if (err == ERR_NOT_FOUND) { /* the first start; or somebody took it away, and nobody knows what else has happened */
        err = salvage_logs(s);
        s->power_lost = s->incomplete = s->table_count > 0 || s->opt.expects_manifest;
        goto done;
    }
    if (err == 0)
        err = read_frames(&ld, &file);
    if (err == 0 && ld.no_cluster && s->table_count != 0)
        err = ERR_FOREIGN;
    if (err == ERR_CORRUPT || (err == 0 && ledger_point_precedes((struct ledger_point){ld.generation, ld.read}, reached)))
        err = give_up(&ld, path, err == 0);
    else if (err == 0) {
        if (!ld.clean)
            s->verdict = memcmp(ld.boot_id, s->boot_id, 16) == 0 ? VERDICT_SCAN : VERDICT_CUT;
        s->power_lost = s->verdict == VERDICT_CUT;
        settle(&ld, ld.clean ? VERDICT_CLEAN : s->verdict);
        if (s->power_lost)
            err = salvage_nothing(s);
        diag_info("logs", "logs=%u stopped=%s", s->table_count, ld.clean ? "cleanly" : s->verdict == VERDICT_SCAN ? "killed" : "power-lost");
    }
done:
    s->next_number = MAX_OF(s->next_number, reached.generation + 1); /* no other old copy may seem newer than the next ledger */
    mem_free(ld.by_number);
    buf_fini(&file);
    mem_free(path);
    return err;
}

uint32_t log_store_level(const struct log_store *s)
{
    return __atomic_load_n(&s->level, __ATOMIC_RELAXED);
}

void log_store_set_level(struct log_store *s, uint32_t level)
{
    if (level > log_store_level(s))
        __atomic_store_n(&s->level, level, __ATOMIC_RELAXED);
}

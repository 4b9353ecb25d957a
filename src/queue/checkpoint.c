/* Checkpoints: what of a queue's log is live at an offset S, so that recovery replays only what follows S,
 * and segments without a live message can go (rule 7).
 *
 * Two files beside the log's segments, the one with the greater S that reads whole counts:
 *   checkpoint         replaced durably; only behind it are segments dropped
 *   checkpoint.clean   written without syncing: when the table is freed, so that a restart replays nothing, and by followers (follow.c)
 *
 * A clean one that was torn by a power cut is ignored. A log that lost its tail in a crash writes other records under the same offsets, so a checkpoint beyond its recovered end is removed, or
 * shortened to that end, before anything is appended (rule 7, checkpoints). Nothing is cut below a checkpoint (queue_checkpoint_cut).
 *
 *   4   "GMQC"
 *   4   CRC32C of everything behind it
 *   1   version: 3 with the last section, else 2; from level 3 on plus 128 when a message had a priority (priority.c)
 *   8   queue id
 *       uvarint S: the offset the next record gets
 *       uvarint M: the last reservation (rule 8)
 *       uvarint bytes of live bodies + 1; 0: unknown
 *       uvarint number of live offsets
 *       uvarint n, n x chunk: uvarint number (offset / 2048), minus the one before it; u8 form; its data
 *           form 0: everything in [chunk start or origin, chunk end or S) is live
 *           form 1: 256 bytes, bit i of byte i/8 set: live
 *           form 2: uvarint k, k x (uvarint gap, uvarint count) of live offsets, from the chunk's start
 *       uvarint n, n x producer: 8 id; 2 incarnation; 4 number of its last batch (rule 16). Version 1 ends before this
 *       dead letters, counts of returns, times of expiry: feature_state_checkpoint.c
 *       the keys of filters, if there are any (deduplication.c)
 *
 * Deleting goes by what was live at S, never by what was settled since: those acknowledgements may yet be
 * lost. */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/diag.h"
#include "base/fileio.h"
#include "log/retention_hold.h"
#include "queue/feature_state_checkpoint.h"

#define CHECKPOINT_VERSION 3
#define HAD_PRIORITY 0x80
#define PRODUCERS_MAX 65536
#define CHECKPOINT_MAX (1u << 30)
#define SWEEP_BYTES (1u << 20) /* a shorter log in memory is not searched for settled chunks */
/* Chunks from the first live offset to the last: memory follows it, 16 bytes each. */
#define SPAN_MAX (1u << 26)
#define CHUNK_BYTES (ACKMAP_CHUNK / 8)

static char *path_of(const struct queue *q, const char *name)
{
    char dir[64];

    queue_dir(q->table, q->spec.id, dir, sizeof(dir));
    return mem_printf("%s/%s/%s", q->table->options.data_dir, dir, name);
}

/* The live bits of a chunk, unknown and settled ones cleared. */
static void live_words(const struct ackmap *m, const struct ackmap_chunk *c, int64_t number,
                       uint64_t live[ACKMAP_WORDS])
{
    int64_t start = number * ACKMAP_CHUNK;

    for (unsigned i = 0; i < ACKMAP_WORDS; i++) {
        int64_t from = start + 64 * i;
        uint64_t w = c->bits == NULL ? ~0ull : ~c->bits[i];

        if (m->origin > from)
            w &= m->origin - from >= 64 ? 0 : ~0ull << (m->origin - from);
        if (m->end < from + 64)
            w &= m->end <= from ? 0 : (1ull << (m->end - from)) - 1;
        live[i] = w;
    }
}

/* Ranges; when those would be longer than the bits, the bits. Under the partition's lock, hence by words. */
static void encode_chunk(const struct ackmap *m, const struct ackmap_chunk *c, int64_t number,
                         struct buf *out)
{
    uint64_t live[ACKMAP_WORDS], ranges = 0;
    int64_t at = 0, first = -1;

    live_words(m, c, number, live);
    for (unsigned i = 0; i < ACKMAP_WORDS; i++)
        ranges += (uint64_t)__builtin_popcountll(live[i] & ~(live[i] << 1 | (i > 0 ? live[i - 1] >> 63 : 0)));
    if (ranges * 3 > CHUNK_BYTES) {
        buf_put_u8(out, 1);
        for (unsigned i = 0; i < ACKMAP_WORDS; i++) {
            uint64_t swapped = __builtin_bswap64(live[i]); /* bytes in ascending order */

            buf_put_be64(out, swapped);
        }
        return;
    }
    buf_put_u8(out, 2);
    buf_put_uvarint(out, ranges);
    for (int64_t o = 0; o <= ACKMAP_CHUNK;) {
        uint64_t w = o == ACKMAP_CHUNK ? 0 : live[o / 64] >> (o % 64);
        int64_t run;

        if (first < 0) {
            if (o == ACKMAP_CHUNK)
                break;
            o = w == 0 ? (o / 64 + 1) * 64 : o + __builtin_ctzll(w);
            if (w != 0)
                first = o;
            continue;
        }
        run = ~w == 0 ? 64 : __builtin_ctzll(~w);
        run = MIN_OF(run, 64 - o % 64);
        o += run;
        if (o % 64 == 0 && o < ACKMAP_CHUNK && (live[o / 64] & 1) && run > 0)
            continue; /* goes on in the next word */
        buf_put_uvarint(out, (uint64_t)(first - at));
        buf_put_uvarint(out, (uint64_t)(o - first));
        at = o;
        first = -1;
    }
}

void queue_chunks_encode(const struct ackmap *m, struct buf *out)
{
    uint64_t chunks = 0;
    int64_t before = 0;

    for (uint32_t i = 0; i < m->count; i++)
        chunks += m->chunks[m->first + i].live != 0;
    buf_put_uvarint(out, chunks);
    for (uint32_t i = 0; i < m->count; i++) {
        int64_t number = m->base + i;
        const struct ackmap_chunk *c = &m->chunks[m->first + i];

        if (c->live == 0)
            continue;
        buf_put_uvarint(out, (uint64_t)(number - before));
        before = number;
        if (c->bits == NULL && m->origin <= number * ACKMAP_CHUNK && (number + 1) * ACKMAP_CHUNK <= m->end)
            buf_put_u8(out, 0);
        else
            encode_chunk(m, c, number, out);
    }
}

void queue_checkpoint_encode(struct queue *q, struct buf *out)
{
    const struct ackmap *m = &q->acks;
    size_t start = out->len;

    buf_put(out, "GMQC\0\0\0\0", 8);
    buf_put_u8(out, (q->extra != NULL ? CHECKPOINT_VERSION : 2) | (q->had_priority ? HAD_PRIORITY : 0));
    buf_put_be64(out, q->spec.id);
    buf_put_uvarint(out, (uint64_t)m->end);
    buf_put_uvarint(out, (uint64_t)q->reserve_logged);
    buf_put_uvarint(out, q->bytes_inexact || q->unacked > 0 ? 0 : q->ready_bytes + 1);
    buf_put_uvarint(out, m->live);
    queue_chunks_encode(m, out);
    buf_put_uvarint(out, q->producer_count);
    for (uint32_t i = 0; i < q->producer_count; i++) {
        buf_put_be64(out, (uint64_t)q->producers[i].id);
        buf_put_be16(out, (uint16_t)q->producers[i].epoch);
        buf_put_be32(out, (uint32_t)q->producers[i].sequence);
    }
    if (q->extra != NULL)
        queue_extra_encode(q, out);
    queue_keys_encode(q, out);
    be32_put(out->data + start + 4, crc32c(0, out->data + start + 8, out->len - start - 8));
}

static int decode_chunk(struct ackmap *m, int64_t number, struct reader *r, int64_t end)
{
    int64_t start = number * ACKMAP_CHUNK, stop = MIN_OF(start + ACKMAP_CHUNK, end), at = start;
    const uint8_t *raw;
    uint64_t n;

    switch (reader_u8(r)) {
    case 0:
        for (int64_t o = start; o < stop; o++)
            ackmap_add_live(m, o);
        return 0;
    case 1:
        raw = reader_take(r, CHUNK_BYTES);
        if (raw == NULL)
            return ERR_CORRUPT;
        for (int64_t o = start; o < stop; o++)
            if ((raw[(o - start) / 8] >> ((o - start) % 8)) & 1)
                ackmap_add_live(m, o);
        return 0;
    case 2:
        n = reader_uvarint(r);
        if (n > ACKMAP_CHUNK)
            return ERR_CORRUPT;
        while (n-- > 0) {
            uint64_t gap = reader_uvarint(r), count = reader_uvarint(r);

            if (r->bad || gap > (uint64_t)(stop - at) || count > (uint64_t)(stop - at) - gap)
                return ERR_CORRUPT;
            at += (int64_t)gap;
            for (; count > 0; count--)
                ackmap_add_live(m, at++);
        }
        return 0;
    default:
        return ERR_CORRUPT;
    }
}

int queue_chunks_decode(struct ackmap *m, struct reader *r, uint64_t end)
{
    uint64_t chunks = reader_uvarint(r), first = 0, last = 0;
    int err = 0;

    for (uint64_t i = 0; i < chunks && err == 0; i++) {
        uint64_t gap = reader_uvarint(r);

        if (r->bad || (i > 0 && gap == 0) || gap > end || (last + gap) > end / ACKMAP_CHUNK) {
            err = ERR_CORRUPT;
            break;
        }
        last += gap;
        first = i == 0 ? last : first;
        if (last - first > SPAN_MAX) {
            err = ERR_CORRUPT;
            break;
        }
        err = decode_chunk(m, (int64_t)last, r, (int64_t)end);
    }
    return err;
}

static int decode_producers(struct queue *q, struct reader *r)
{
    uint64_t n = reader_uvarint(r);

    if (r->bad || n > PRODUCERS_MAX || n > reader_left(r) / 14)
        return ERR_CORRUPT;
    while (n-- > 0) {
        int64_t id = (int64_t)reader_be64(r);
        int16_t epoch = (int16_t)reader_be16(r);
        int32_t sequence = (int32_t)reader_be32(r);

        if (id < 0 || epoch < 0 || sequence < 0 || queue_producer_find(q, id) != NULL)
            return ERR_CORRUPT;
        queue_producer_note(q, id, epoch, sequence, -1);
    }
    return 0;
}

int queue_checkpoint_decode(struct queue *q, struct slice in)
{
    struct reader r = reader_of(in);
    struct ackmap m, was;
    uint64_t end, reserve, bytes, live;
    const uint8_t *magic = reader_take(&r, 4);
    uint32_t crc = reader_be32(&r);
    uint8_t version;
    int err = 0;

    if (r.bad || memcmp(magic, "GMQC", 4) != 0 || crc32c(0, r.p, reader_left(&r)) != crc)
        return ERR_CORRUPT;
    version = reader_u8(&r);
    q->had_priority = version & HAD_PRIORITY;
    version &= HAD_PRIORITY - 1;
    if (version < 1 || version > CHECKPOINT_VERSION)
        return ERR_LEVEL;
    if (reader_be64(&r) != q->spec.id)
        return ERR_FOREIGN;
    end = reader_uvarint(&r);
    reserve = reader_uvarint(&r);
    bytes = reader_uvarint(&r);
    live = reader_uvarint(&r);
    if (r.bad || end > INT64_MAX >> 17 || reserve > INT64_MAX >> 8 || live > end)
        return ERR_CORRUPT;
    ackmap_init(&m, 0);
    err = queue_chunks_decode(&m, &r, end);
    q->producer_count = 0;
    if (err == 0 && version >= 2)
        err = decode_producers(q, &r);
    if (err == 0)
        ackmap_add_hole(&m, (int64_t)end);
    was = q->acks;
    q->acks = m; /* the last section is read against it */
    queue_extra_free(q);
    if (err == 0 && version >= 3)
        err = queue_extra_decode(q, &r, (int64_t)end);
    if (err == 0)
        err = queue_keys_decode(q, &r, (int64_t)end);
    if (err == 0 && (r.bad || reader_left(&r) != 0 || m.live != live))
        err = ERR_CORRUPT;
    if (err != 0) {
        q->acks = was;
        queue_keys_free(q);
        ackmap_fini(&m);
        queue_extra_free(q);
        return err;
    }
    ackmap_fini(&was);
    q->reserve_logged = (int64_t)reserve;
    q->ready_bytes = bytes == 0 ? 0 : bytes - 1;
    q->bytes_inexact = bytes == 0;
    return 0;
}

/* S of an encoded checkpoint, -1 when it is none. */
static int64_t end_of(struct slice in)
{
    struct reader r = reader_of(in);
    uint64_t end;

    reader_take(&r, 4 + 4 + 1 + 8);
    end = reader_uvarint(&r);
    return r.bad || end > INT64_MAX ? -1 : (int64_t)end;
}

static bool reads_whole(struct slice in)
{
    return in.len > 8 && memcmp(in.data, "GMQC", 4) == 0 && crc32c(0, in.data + 8, in.len - 8) == be32_get(in.data + 4);
}

/* What a clean checkpoint must reach to count. A durable one that cannot be read may have been later than it, and
 * segments with acknowledgements have gone behind that: only one at the log's end is sure to know them all. */
static int64_t clean_must_reach(int err_durable, struct slice durable, int64_t end)
{
    if (err_durable == ERR_NOT_FOUND)
        return 0;
    return err_durable == 0 && reads_whole(durable) ? end_of(durable) : end;
}

static int load(struct queue *q, const char *name, struct buf *out)
{
    char *path = path_of(q, name);
    int err;

    buf_clear(out);
    err = access(path, F_OK) != 0 ? ERR_NOT_FOUND : file_read(path, CHECKPOINT_MAX, out);
    mem_free(path);
    return err;
}

int queue_checkpoint_load(struct queue *q, bool *ret_found)
{
    struct buf clean = {0}, durable = {0};
    int64_t end = log_end(q->log);
    int err_durable = load(q, "checkpoint", &durable);
    int err_clean = load(q, "checkpoint.clean", &clean);
    int err = 0;

    *ret_found = false;
    if (err_clean == 0 && end_of(buf_slice(&clean)) > end) {
        char *path = path_of(q, "checkpoint.clean");

        err = file_remove(path);
        err_clean = ERR_NOT_FOUND;
        mem_free(path);
    }
    if (err != 0) {
        diag_error("a queue's checkpoint lies beyond the end of its log and cannot be removed",
                   "dir=%s error=\"%s\"", log_dir(q->log), err_text(err));
    } else if (err_clean == 0 &&
        end_of(buf_slice(&clean)) >= clean_must_reach(err_durable, buf_slice(&durable), end) &&
        queue_checkpoint_decode(q, buf_slice(&clean)) == 0) {
        *ret_found = true;
    } else if (err_durable == 0) {
        err = queue_checkpoint_decode(q, buf_slice(&durable));
        *ret_found = err == 0;
        if (err != 0)
            diag_error("a queue's checkpoint cannot be read", "queue=%llu dir=%s error=\"%s\"",
                       (unsigned long long)q->spec.id, log_dir(q->log), err_text(err));
    } else if (err_durable != ERR_NOT_FOUND) {
        err = err_durable;
    }
    buf_fini(&clean);
    buf_fini(&durable);
    return err;
}

int queue_checkpoint_load_durable(struct queue *q)
{
    struct buf bytes = {0};
    int err = load(q, "checkpoint", &bytes);

    if (err == 0)
        err = queue_checkpoint_decode(q, buf_slice(&bytes));
    buf_fini(&bytes);
    return err;
}

static char *file_path(const char *data_dir, uint32_t partition, uint64_t queue_id, const char *suffix)
{
    return mem_printf("%s/p-%04u/queue/%016llx/checkpoint%s", data_dir, partition, (unsigned long long)queue_id, suffix);
}

/* S of a file that reads whole, -1: none. */
static int64_t covered_by(const char *path)
{
    struct buf bytes = {0};
    int64_t end = -1;

    if (access(path, F_OK) == 0 && file_read(path, CHECKPOINT_MAX, &bytes) == 0 && reads_whole(buf_slice(&bytes)))
        end = end_of(buf_slice(&bytes));
    buf_fini(&bytes);
    return end;
}

int64_t queue_checkpoint_covers(const char *data_dir, uint32_t partition, uint64_t queue_id)
{
    char *path = file_path(data_dir, partition, queue_id, "");
    int64_t end = covered_by(path);

    mem_free(path);
    return end;
}

/* What a checkpoint says of the offsets below `end` stays true: it alone knows the acknowledgements that lay in dropped segments. */
static int shorten(const char *path, uint64_t queue_id, int64_t end)
{
    struct queue q = {.spec.id = queue_id}; /* only what a checkpoint holds */
    struct buf bytes = {0};
    int err = file_read(path, CHECKPOINT_MAX, &bytes);

    ackmap_init(&q.acks, 0);
    if (err == 0)
        err = queue_checkpoint_decode(&q, buf_slice(&bytes));
    if (err == 0) {
        ackmap_cut(&q.acks, end);
        queue_extra_trim(&q, 0, end);
        queue_keys_cut(&q, end);
        q.bytes_inexact = true;
        buf_clear(&bytes);
        queue_checkpoint_encode(&q, &bytes);
        err = file_replace(path, bytes.data, bytes.len);
    }
    ackmap_fini(&q.acks);
    mem_free(q.producers);
    queue_extra_free(&q);
    queue_keys_free(&q);
    buf_fini(&bytes);
    return err;
}

/* Whoever writes one at the same time has it end within the log: that is why the log's end is read last. */
int queue_checkpoint_fit(struct queue_table *t, uint64_t queue_id, const struct log *log)
{
    char *clean = file_path(t->options.data_dir, t->options.partition, queue_id, ".clean");
    char *durable = file_path(t->options.data_dir, t->options.partition, queue_id, "");
    int64_t covered;
    int err = 0;

    mutex_lock(&t->files_mutex);
    covered = covered_by(clean);
    if (covered > log_end(log))
        err = file_remove(clean);
    covered = covered_by(durable);
    if (err == 0 && covered > log_end(log))
        err = shorten(durable, queue_id, log_end(log));
    mutex_unlock(&t->files_mutex);
    mem_free(clean);
    mem_free(durable);
    return err;
}

int queue_checkpoint_cut(const char *data_dir, uint32_t partition, uint64_t queue_id, int64_t end, bool *ret_gone)
{
    static const char *const suffixes[] = {".clean", ""};
    int err = 0;

    *ret_gone = false;
    for (unsigned i = 0; i < ARRAY_LEN(suffixes) && err == 0; i++) {
        char *path = file_path(data_dir, partition, queue_id, suffixes[i]);

        if (covered_by(path) > end) {
            err = file_remove(path);
            *ret_gone = true;
        }
        mem_free(path);
    }
    return err;
}

static bool is_dead(const struct queue *q, const struct log_segment_info *s)
{
    return !s->active && s->next <= q->acks.end && ackmap_count_live(&q->acks, s->base, s->next) == 0 &&
           !queue_relay_needs(q, s->base, s->next);
}

struct log_segment_info *queue_segments(const struct queue *q, size_t *ret_n)
{
    size_t most = log_segments(q->log, NULL, 0) + 1;
    struct log_segment_info *segments = mem_calloc(most, sizeof(*segments));
    size_t now = log_segments(q->log, segments, most); /* other threads may have sealed some */

    *ret_n = MIN_OF(now, most);
    return segments;
}

int64_t *queue_checkpoint_dead(struct queue *q, size_t *ret_n)
{
    size_t n;
    struct log_segment_info *segments = queue_segments(q, &n);
    int64_t *dead = mem_calloc(n + 1, sizeof(*dead));

    *ret_n = 0;
    for (size_t i = 0; i < n; i++)
        if (is_dead(q, &segments[i]))
            dead[(*ret_n)++] = segments[i].base;
    mem_free(segments);
    return dead;
}

unsigned queue_checkpoint_drop_dead(struct log *log, const char *data_dir, uint32_t partition, uint64_t queue_id)
{
    char *path = file_path(data_dir, partition, queue_id, "");
    struct queue q = {.spec.id = queue_id, .log = log}; /* only what decoding fills in */
    struct buf bytes = {0};
    unsigned dropped = 0;

    ackmap_init(&q.acks, 0);
    if (access(path, F_OK) == 0 && file_read(path, CHECKPOINT_MAX, &bytes) == 0 && queue_checkpoint_decode(&q, buf_slice(&bytes)) == 0) {
        size_t n;
        int64_t *dead = queue_checkpoint_dead(&q, &n);

        for (size_t i = 0; i < n; i++)
            dropped += log_drop_segment(log, dead[i]) == 0;
        mem_free(dead);
    }
    ackmap_fini(&q.acks);
    mem_free(q.producers);
    queue_extra_free(&q);
    queue_keys_free(&q);
    buf_fini(&bytes);
    mem_free(path);
    return dropped;
}

int queue_checkpoint_put(struct queue *q, struct slice bytes, int64_t end, bool durable)
{
    char *path = path_of(q, durable ? "checkpoint" : "checkpoint.clean"), *clean = path_of(q, "checkpoint.clean");
    int err = 0;

    mutex_lock(&q->table->files_mutex);
    /* One with a greater S would be believed instead. */
    if (durable && covered_by(clean) > end && unlink(clean) != 0)
        err = err_from_errno(errno);
    if (err == 0)
        err = durable ? file_replace(path, bytes.data, bytes.len) : file_replace_unsynced(path, bytes.data, bytes.len);
    mutex_unlock(&q->table->files_mutex);
    mem_free(path);
    mem_free(clean);
    return err;
}

int queue_checkpoint_write(struct queue *q, bool durable)
{
    struct buf out = {0};
    int err;

    queue_checkpoint_encode(q, &out);
    err = queue_checkpoint_put(q, buf_slice(&out), q->acks.end, durable);
    buf_fini(&out);
    return err;
}

int queue_checkpoint_write_clean(struct queue *q)
{
    /* A checkpoint from while the queue ran has a reservation ahead, which marks messages as redelivered. */
    bool is_current = q->checkpoint_end == log_end(q->log) && queue_reserve_exact(q) >= MIN_OF(q->reserve_logged, log_end(q->log));
    int err;

    /* What is not committed may be cut off and written differently, and nobody would notice that the checkpoint is of another log. */
    if (log_end(q->log) == 0 || is_current || log_hw(q->log) < log_end(q->log))
        return 0;
    /* Nobody holds a delivery any more: what was passed may have been delivered, in this run or before; what
     * lies ahead surely not. */
    q->reserve_logged = queue_reserve_exact(q);
    err = queue_checkpoint_write(q, false);
    if (err != 0)
        diag_warn("a queue's checkpoint was not written; its log will be replayed", "dir=%s", log_dir(q->log));
    return err;
}

struct queue_checkpoint_job {
    struct queue_job job;
    struct queue_table *table;
    uint64_t queue_id;
    int64_t end;
    int64_t start; /* the first live offset at `end`, or `end` */
    struct buf bytes;
    char *path;
    int64_t *drop; /* bases of segments without a live message at `end` */
    size_t drop_count;
    bool sparse;
    bool submitted;
    _Atomic bool forgotten; /* this node does not lead any more, or the queue is gone: the file is others' business now */
    int err;
};

static void job_free(struct queue_checkpoint_job *j)
{
    buf_fini(&j->bytes);
    mem_free(j->path);
    mem_free(j->drop);
    mem_free(j);
}

static void job_run(struct queue_job *job)
{
    struct queue_checkpoint_job *j = CONTAINER_OF(job, struct queue_checkpoint_job, job);

    mutex_lock(&j->table->files_mutex);
    j->err = atomic_load(&j->forgotten) ? ERR_CANCELLED : file_replace(j->path, j->bytes.data, j->bytes.len);
    mutex_unlock(&j->table->files_mutex);
}

static void job_done(struct queue_job *job)
{
    struct queue_checkpoint_job *j = CONTAINER_OF(job, struct queue_checkpoint_job, job);
    struct queue *q = queue_find(j->table, j->queue_id);

    j->table->jobs--;
    if (q != NULL && q->checkpoint == j) {
        q->checkpoint = NULL;
        if (j->err == 0) {
            q->checkpoint_end = j->end;
            log_advance_start(q->log, j->start);
            for (size_t i = 0; i < j->drop_count; i++)
                log_drop_segment(q->log, j->drop[i]); /* gone already: as well */
            if (j->sparse)
                queue_compact_later(q);
        } else {
            diag_warn("a queue's checkpoint failed; it will be tried again", "path=%s error=\"%s\"", j->path,
                      err_text(j->err));
        }
    }
    job_free(j);
}

void queue_checkpoint_forget(struct queue *q)
{
    struct queue_checkpoint_job *j = q->checkpoint;

    q->checkpoint = NULL;
    q->warm = NULL;
    if (j != NULL && !j->submitted)
        job_free(j);
    else if (j != NULL)
        atomic_store(&j->forgotten, true);
}

static struct queue_checkpoint_job *job_new(struct queue *q)
{
    struct queue_checkpoint_job *j = mem_zalloc(sizeof(*j));

    j->job.run = job_run;
    j->job.done = job_done;
    j->table = q->table;
    j->queue_id = q->spec.id;
    j->end = log_end(q->log);
    j->path = path_of(q, "checkpoint");
    j->start = MIN_OF(ackmap_next_live(&q->acks, q->acks.origin), j->end);
    j->start = MIN_OF(j->start, queue_relay_first_offset(q));
    queue_checkpoint_encode(q, &j->bytes);
    j->drop = queue_checkpoint_dead(q, &j->drop_count);
    j->sparse = queue_is_sparse(q);
    return j;
}

/* By the latest messages, or by the average record of the log: the latest may be the only short ones. */
bool queue_has_settled(const struct queue *q, uint64_t bytes)
{
    return q->settled_since != 0 &&
           (q->settled_since * q->average_size >= bytes ||
            (double)q->settled_since * (double)log_bytes(q->log) > (double)bytes * (double)(q->acks.end - log_start(q->log) + 1));
}

/* When replaying would take long, or when about as much could be given back; an empty queue keeps little. */
bool queue_checkpoint_due(const struct queue *q)
{
    uint64_t limit = q->table->options.checkpoint_bytes;

    if (!q->on_disk || q->bytes_since == 0)
        return false;
    if (GM_UNLIKELY(q->duplicates != NULL)) /* each checkpoint has all keys: they are to be the lesser part of what is written */
        limit = MAX_OF(limit, queue_keys_count(q) * 128);
    return q->bytes_since >= limit || queue_has_settled(q, limit) ||
           (q->acks.live == 0 && log_bytes(q->log) >= limit / 2 && !queue_has_dead_letters(q));
}

void queue_checkpoint_renew(struct queue *q)
{
    if (!q->on_disk)
        return;
    q->bytes_since = INT64_MAX; /* more than any limit */
    queue_mark_timed(q, q->table->now_ms);
}

/* With log.fsync: never a power cut may take what is recent. But the end of a log of delays may have
 * the only copies of old messages (compact_delayed.c), whose originals the checkpoint says to be settled. */
static bool waits_for_sync(const struct queue *q)
{
    const struct queue_table_options *o = &q->table->options;

    return !o->commit_at_end && (q->spec.delay_of != NULL || !log_store_never_syncs(o->store));
}

void queue_checkpoint_tick(struct queue *q)
{
    struct queue_table *t = q->table;
    struct queue_checkpoint_job *j;

    if (!q->on_disk || q->failed != 0)
        return;
    if (q->checkpoint == NULL && queue_checkpoint_due(q)) {
        if (queue_flush(q) != 0 || q->pending != NULL)
            return;
        q->checkpoint = job_new(q);
        q->bytes_since = q->settled_since = 0;
    }
    j = q->checkpoint;
    if (j != NULL && log_held_from(q->log) < j->end)
        return;
    if (j != NULL && !j->submitted &&
        (!waits_for_sync(q) || log_durable(q->log) >= j->end) && log_hw(q->log) >= j->end) { /* rule 7: S <= HW */
        j->submitted = true;
        queue_submit(t, &j->job);
    }
}

/* A message that stays must not keep all that came behind it in memory. The search is paid for by what was
 * appended, or settled out of turn, since the last one. */
static void drop_dead_chunks(struct queue *q)
{
    uint64_t behind = (uint64_t)(q->acks.end - log_start(q->log)), settled = behind - MIN_OF(behind, q->acks.live);
    size_t n = settled == 0 ? 0 : log_segments(q->log, NULL, 0);
    struct log_segment_info *chunks;

    if (n == 0 || (q->bytes_since < log_bytes(q->log) / 4 && MIN_OF(q->settled_since, settled) <= n / 4))
        return;
    q->bytes_since = q->settled_since = 0;
    chunks = queue_segments(q, &n);
    for (size_t i = n; i-- > 0;)
        if (is_dead(q, &chunks[i]))
            (void)log_drop_segment(q->log, chunks[i].base);
    mem_free(chunks);
}

void queue_drop_settled(struct queue *q)
{
    int64_t start = ackmap_next_live(&q->acks, log_start(q->log)); /* below that it was looked before */

    start = MIN_OF(start, log_end(q->log));
    if (GM_UNLIKELY(q->extra != NULL))
        start = MIN_OF(start, queue_relay_first_offset(q));
    if (start > log_start(q->log))
        log_advance_start(q->log, start);
    if (log_bytes(q->log) >= SWEEP_BYTES)
        drop_dead_chunks(q);
}

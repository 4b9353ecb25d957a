/* What the files of src/log share. Nobody else includes this.
 *
 * Locks, in order:  append lock of a log (spin; the owner, and the prefault thread when it cools a log)
 *                   -> hot->mutex (the zeroing of a window)
 *                   -> stripe (segment list, open files and sparse index of the logs that hash to it; never held over I/O)
 *                   -> wait mutex (commits that wait for a high watermark, watches) -> commit queue of a worker
 *                   -> store->files_mutex (LRU of open files) / store->table_mutex (names of logs) / store->mutex (the ledger's pending entries,
 *                      queues of the store's threads): leaves.
 * aside_mutex (what lies in damaged/) -> store->mutex.
 * files_mutex -> stripe only by trylock. store->recover_mutex[] is taken before everything. store->ledger_mutex (the file itself) is taken before store->mutex.
 *
 * Publishing an append: bytes first, then, between two increments of `seq`, position and end. Whoever needs the pair (readers, the sync thread) loops until seq is
 * even and unchanged; who needs the end only loads it (acquire). */
#ifndef GM_LOG_PRIVATE_H
#define GM_LOG_PRIVATE_H

#include <pthread.h>

#include "base/memory_barrier.h"
#include "base/mutex.h"
#include "log/creation.h"
#include "log/journal.h"
#include "log/fsync_waits.h"
#include "log/ledger_witness.h"
#include "log/log.h"
#include "log/ref.h"
#include "log/shared_body_private.h"

#define SMALL_APPEND (2u * 1024)      /* from here on always pwrite (P11) */
#define HOT_APPENDS 64                /* small appends within a second, and between two whole-file syncs, make a log hot */
#define HOT_LEAN_ROUNDS 8             /* whole-file syncs in a row that find fewer than half as many records cool it */
#define PREFAULT_STEP (64u * 1024)
#define PREFAULT_WINDOW (64u * 1024)
#define PREFAULT_WINDOW_MAX (1024u * 1024)
#define INDEX_INTERVAL (64u * 1024)
#define WRITEBACK_STEP (1024u * 1024)
#define STRIPES 64
#define SEGMENT_BYTES_MAX (1u << 30)
#define MEMORY_CHUNK (64u * 1024)
#define CHUNK_BODY_WEIGHT (256u * 1024) /* ends a chunk, which retains all its shared bodies */
#define IDENTITY_SIZE 64
#define USAGE_BLOCK 4096 /* the unit in which disk usage is reported */

/* ---- open segment files ---------------------------------------------------------------------------------------- */

/* An open segment, or a chunk of a memory log. Counted: one for the segment list while it is open there, one a span, one for each
 * thread that works on it. The last reference closes and unmaps. */
struct segfile {
    int refs; /* atomic */
    int fd;   /* -1: memory */
    uint8_t *map; /* atomic: set when the log becomes hot; the chunk of a memory log */
    size_t map_len;
    struct log_store *store;
    struct log *log; /* borrowed; valid while in the LRU */
    int64_t base;
    struct list lru; /* under files_mutex; unlinked: not evictable */
    bool used;       /* atomic: second chance */
    bool memory;     /* a resident chunk: `lru` and `log` are the pager's */
    struct page_file *page_file; /* of a paged chunk, whose map_len bytes begin at `origin` of it; owns fd */
    uint64_t origin;
    /* Under the log's stripe: where the latest reads without a hint ended (read.c). */
    uint8_t left_off_turn;
    struct left_off {
        uint32_t rel, pos; /* as in the index; pos 0: none */
        uint32_t cuts;     /* the log's before that read */
    } left_off[4];
};

/* Sparse index: entries in ascending order, learned while appending or walking; losing it costs a walk, never an answer. */
struct index_entry {
    uint32_t rel; /* offset of the batch at pos, minus the segment's base */
    uint32_t pos;
    int64_t max_ts; /* of all batches before pos in this segment */
};
struct log_index {
    uint32_t n, cap;
    struct index_entry e[];
};

enum { SEG_SEALED = 1, SEG_SUMMED = 2, SEG_LISTED = 4 /* the ledger knows it */, SEG_GOING = 8 /* being cut off or replaced: not to be listed any more */ };
/* Of sealed segments of a compacted log (topic_compaction.c), in the ledger too. */
enum {
    SEG_REWRITTEN = 16, /* the cleaner made it, in place of all that had its offsets */
    SEG_CLEANED = 32,   /* its keys were applied to it and to all in front of it */
    SEG_HORIZON = 64,   /* something in it waits for its delete horizon */
};

struct segment {
    int64_t base, next; /* next and bytes of the active one are the log's end and pos */
    int64_t from;       /* == base, or where the hole in front of it begins */
    int64_t max_ts;
    uint64_t bytes;
    uint32_t crc; /* of the whole file, when SEG_SUMMED */
    uint32_t flags;
    uint32_t written, written_crc; /* its first bytes, as far as this process wrote them by system calls, and their sum */
    uint32_t measured;       /* queue_compaction.c: the records that were needed when it was last read, plus one; 0: never */
    uint32_t erased;         /* queue_compaction.c: so many of its records are known to be settled and to hold no message */
    struct segfile *file;    /* counted; NULL: not open */
    struct log_index *index; /* owned; may be NULL */
    struct body_holds *bodies; /* owned; NULL: none */
    uint64_t body_weight;      /* atomic: of those */
};

/* ---- hot logs --------------------------------------------------------------------------------------------------- */

struct hot {
    int refs; /* atomic */
    struct log *log; /* borrowed: a hot log is open */
    struct segfile *file; /* counted */
    struct mutex mutex;   /* who extends the zeroed range */
    uint64_t zeroed;  /* atomic: [pos, zeroed) is allocated in the file and reads as zeros */
    uint64_t synced;  /* the sync thread's */
    uint64_t dropped; /* atomic: below, the mapping was given back */
    uint32_t window;  /* atomic */
    bool queued;      /* atomic: stands in the prefault queue */
    uint8_t lean_rounds; /* atomic; up to HOT_LEAN_ROUNDS */
    uint64_t asked_us;
    uint64_t fast_until_us; /* atomic: until then it counts as fast */
    uint64_t fsynced_until_us; /* atomic: until then its file counts as recently fsynced */
    int64_t seen_end; /* the prefault thread's */
    unsigned idle_ticks;
    bool tried; /* in this tick */
    bool rests; /* the thread's: most of its window is not mapped now */
    struct list node;  /* store->hot_list, under store->mutex */
    struct list queue; /* store->prefault_queue, under store->mutex */
};

/* ---- a log ------------------------------------------------------------------------------------------------------ */

/* Whether the next round has it: in the store's dirty stack, or on its way there. */
enum log_dirty { DIRTY_NOT, DIRTY_LISTING, DIRTY_LISTED };

/* Who makes the first files of a log durable (creation.c). */
enum log_files { FILES_NONE, FILES_UNSYNCED, FILES_SYNCED, FILES_BY_ROUND };

enum log_verdict { VERDICT_CLEAN, VERDICT_SCAN, VERDICT_CUT };

struct log {
    /* the append path */
    uint8_t append_lock; /* atomic */
    uint8_t stripe;
    uint8_t kind;
    uint8_t verdict; /* atomic; VERDICT_CUT of one that is ready: see log_tell_cut */
    bool was_cut;    /* atomic: recovery went by VERDICT_CUT; stays when the ledger has heard of it */
    bool ready;    /* atomic: recovered, or nothing to recover */
    bool memory;
    uint8_t dirty; /* atomic: enum log_dirty */
    bool created, checked;
    bool epochs_told; /* recovery's: the ledger has the epochs of all below its mark */
    bool replicated; /* atomic */
    bool deleted; /* atomic */
    uint8_t ack_level; /* atomic: enum log_ack_level */
    uint8_t files; /* atomic: enum log_files; written under the append lock */
    bool bulk;     /* atomic: sync_backlog.h */
    int32_t epoch; /* atomic */
    uint32_t seq;  /* atomic */
    uint32_t cuts; /* atomic: odd while files lose what the list still has (log_was_cut_since) */
    int failed;    /* atomic */
    uint64_t txn_news; /* atomic: log_txn_news */
    int64_t end;   /* atomic */
    uint64_t pos;  /* atomic: bytes of the active segment */
    int64_t seg_max_ts; /* atomic: max timestamp in the active segment */
    int64_t last_ts;    /* atomic */
    struct hot *hot;    /* under append_lock, changed under the stripe too */
    struct log_store *store;
    uint32_t segment_bytes; /* atomic; at most SEGMENT_BYTES_MAX */
    uint32_t written_back;  /* write-back was started up to here */
    uint16_t small_count; /* atomic: a round may clear it, and that may be lost */
    uint16_t synced_tick; /* the sync thread's: when a round last had records of it (sync_backlog.c); 0: never */
    uint32_t small_since_ms;
    uint32_t index_pos;     /* position of the active segment's last index entry */
    uint32_t reserved;      /* blocks are allocated up to here (log_append_prepare) */
    uint32_t reported_blocks; /* atomic: disk_usage.c */
    bool suspect;           /* atomic: a sealed segment differs from its checksum */
    bool has_body_holds; /* shared_bodies_count_refs has read it */
    uint16_t owner; /* atomic: partition + 1, or 0 (owner.h) */

    int64_t start;   /* atomic */
    int64_t durable; /* atomic */
    uint64_t sealed_bytes; /* atomic */
    uint64_t body_weight;  /* atomic: of all segments */
    uint64_t appended;     /* atomic: bytes ever, for statistics */

    /* under the stripe */
    struct segment *segs;
    uint32_t seg_first, seg_count, seg_cap; /* the list is segs[seg_first .. seg_first + seg_count) */
    uint32_t rewrites; /* atomic: how often the cleaner replaced some; what was known of their bytes before is wrong */
    int32_t last_epoch; /* atomic; of the last batch, -1: empty */

    /* compaction and retention */
    uint32_t purges, purges_from_s; /* atomics: topic_compaction.h */
    uint32_t hold_until_s;          /* atomic: retention_hold.h */
    struct cleaning *cleaning;      /* owned; the cleaner's. NULL: it never looked */

    /* the ledger's view: the sync thread's, and recovery's before it is ready */
    int64_t mark_off, mark_seg; /* -1: none */
    uint64_t mark_pos;
    int64_t tail_from; /* a hole in front of the segment that begins at tail_next; -1: none */
    int64_t tail_next;
    uint64_t number; /* in the ledger, never reused; 0: not yet */
    struct log_producers *producers; /* owned; set once, as `senders` is */
    struct log_senders *senders; /* owned; under the store's mutex, and atomic to see that it is NULL */

    /* replication */
    int64_t hw;                 /* atomic */
    struct list waits;          /* log_wait by end, under the store's wait mutex of this stripe */
    struct log_watch *watch;    /* atomic; called under that mutex */
    struct log_watch *hw_watch;
    struct log_epochs *epochs;  /* owned; under the stripe. NULL: one epoch at most, last_epoch since the start */
    uint64_t lost, lost_before; /* under the wait mutex: the numbers of the last two losses of its leadership */
    int64_t lost_hw;            /* ... and what was committed at the last one */
    int64_t lost_synced;        /* ... and what was synced */
    struct list synced_waits;   /* like `waits`, for the synced offset */
    int64_t synced, synced_wanted; /* atomic; written under the wait mutex */
    int64_t quorum_limit;       /* atomic; written under the wait mutex. INT64_MAX: none */

    uint32_t opens; /* under table_mutex */
    int refs; /* atomic: table, everybody who opened it, dirty stack, janitor, commits that wait */
    struct log *dirty_next;
    uint64_t start_round; /* atomic: the sync round that records the last log_advance_start; UINT64_MAX during one */
    int64_t hold_from;      /* atomic: retention_hold.h */
    struct log *table_next;
    uint64_t log_id;
    char *dir; /* owned */
};

/* ---- the store -------------------------------------------------------------------------------------------------- */

struct failpoint {
    uint64_t at; /* 0: off */
    uint64_t count; /* atomic */
};

struct commit_queue {
    struct mutex mutex;
    struct list armed; /* need a round */
    struct list ready; /* done or failed: waiting for the mail */
    struct mail mail;
    bool posted;
    bool round_over; /* since the last mail */
    struct log_store *store;
    struct worker *worker;
};

enum job_kind { JOB_SEAL, JOB_UNLINK, JOB_RMTREE, JOB_UNMAP, JOB_WRITEBACK, JOB_CHECKPOINT };
struct job {
    struct list node;
    enum job_kind kind;
    uint64_t after_round; /* not before this round is complete */
    char *path;           /* owned; relative to the data directory */
    struct log *log;      /* counted */
    int64_t base;
    void *map;
    size_t map_len;
    uint64_t from, to; /* of the segment at `base`, to be written back */
    uint64_t usage;    /* bytes that count for `engine` until the job is done */
    enum engine engine;
};

struct sealed_file {
    struct list node;
    struct segfile *file; /* counted */
};

/* creation_queue.c */
struct creation_queue {
    struct list waiting[LOG_CREATION_CLASSES]; /* under the store's mutex, like `running` */
    bool running;                              /* a job is submitted; the rest belongs to it */
    unsigned halvings;                         /* of the batch size */
    uint64_t burst;                            /* logs since the last pause */
    uint64_t ended_us;                         /* of the last batch */
};

struct log_store {
    uint32_t magic;
    struct log_store_options opt;
    char *data_dir; /* owned */
    int dirfd, lockfd;
    uint32_t level;             /* atomic: feature level to write at */
    uint8_t boot_id[16];
    enum log_verdict verdict; /* of logs the ledger does not know */
    struct fsync_waits redis_waits;
    bool power_lost; /* atomic: what was not synced may be missing, and the node has not said so yet */
    bool incomplete; /* atomic: see log_store_incomplete */
    bool salvaged;   /* the logs were found without a ledger, and commands over several partitions were not judged since */
    struct workers *ws;

    struct mutex stripes[STRIPES];
    struct mutex recover_mutex[STRIPES];
    struct mutex wait_mutex[STRIPES];

    struct mutex table_mutex;
    struct log **table;
    uint32_t table_size, table_count;
    uint64_t next_number; /* under mutex */

    struct mutex files_mutex;
    struct list lru; /* most recent first */
    uint32_t open_files; /* atomic */
    uint32_t fd_max;

    struct log *dirty; /* atomic stack */
    uint64_t memory_appended;
    struct pager *pager; /* owned */

    struct mutex mutex; /* pending, sealed, queues, lists, conditions */
    struct buf pending;       /* ledger entries for the next round */
    struct list sealed;       /* files sealed since the last cut */
    struct list hot_list;
    uint32_t hot_count; /* atomic */
    bool hot_wanted;    /* somebody found the hot set full */
    struct list prefault_queue;
    struct list jobs;
    struct list stuck; /* unlinks that failed */
    bool left_files;   /* the janitor has ended, and segments that were dropped are still there */
    uint32_t jobs_running;
    const char *unlinking; /* under mutex: the path that the janitor removes now; borrowed from its job */
    struct sync_set unsynced; /* under mutex: the next round fsyncs these */
    struct creation_queue creations;
    bool checkpoint_wanted;   /* under mutex: the next round starts a checkpoint */

    /* rounds: `round_open` is the next to be cut (see sync_round_for_log); all up to `round_done` are complete */
    uint64_t round_open; /* atomic */
    uint64_t round_done; /* atomic */
    uint64_t round_wanted; /* under mutex */
    bool all_logs_wanted;  /* atomic: the next round must not defer any log (deferred_logs.h) */
    bool backlog_wanted;   /* atomic: nor leave one in the backlog (sync_backlog.h) */
    uint64_t round_gathered; /* atomic: it waits for no company */
    uint64_t round_due_us; /* under mutex: then one is wanted; 0: never */
    uint64_t sync_requests; /* atomic: how often somebody asked for a round */
    uint64_t postponed;    /* rounds that found no space, under mutex */
    uint64_t round_began_us; /* atomic: 0 when none is running */
    uint64_t round_ended_us; /* atomic: of the last one */
    int health; /* atomic */
    bool stopping;
    pthread_t sync_thread, prefault_thread, janitor_thread, scrub_thread;
    bool threads;
    pthread_cond_t sync_cond, prefault_cond, janitor_cond, scrub_cond, done_cond;
    uint64_t scrub_interval_ms; /* under mutex; 0: off */
    uint64_t scrub_rate;        /* atomic: bytes a second */
    uint64_t scrub_bytes, scrub_passes; /* atomics */
    uint32_t suspects;          /* atomic: logs that are suspect */
    void (*cut_begin)(void *arg);
    void (*cut_end)(void *arg);
    void *cut_arg;
    bool cutting; /* under mutex: they are being called */
    void (*opened)(void *arg, struct log *l, uint64_t log_id); /* under table_mutex */
    void *opened_arg;

    struct mutex aside_mutex; /* who looks into damaged/ */
    struct mutex round_mutex; /* a round from its cut to its end; a truncation. Before ledger_mutex, behind the cut's callback */
    struct mutex ledger_mutex;
    int ledger_fd;
    uint64_t ledger_pos, ledger_size, ledger_base; /* write position; zeros written up to; size of the snapshot in front */
    uint64_t ledger_generation; /* the next log number in its HEAD */
    struct ledger_witness witness;
    uint64_t ledger_torn; /* so many bytes from the write position on may not be zeros: a write failed */
    struct journal journal;
    struct shared_bodies bodies;

    struct commit_queue *queues;
    unsigned queue_count;

    bool may_grow; /* atomic */
    bool spare;    /* the prefault thread's: the file is there */
    uint64_t writeback_owed;  /* atomic: bytes whose write-back the janitor has yet to begin */
    uint64_t unchecked_bytes; /* atomic: written since the free space was looked at */
    uint64_t disk_free; /* atomic */
    uint64_t disk_capacity; /* atomic */
    uint64_t sync_rounds, sync_last_us, sync_max_us, unprefaulted; /* atomics */
    unsigned bulk_step; /* atomic: log_store_bulk_step; 0 before the first round */
    struct failpoint fp_append_kill, fp_mappend_kill, fp_sync_eio, fp_append_enospc, fp_write_slow;
    bool fp_any;
};

/* disk_usage.c */
void log_usage_update(struct log *l);      /* after its size changed */
void log_usage_from_ledger(struct log *l); /* at the start, before it is recovered */
void log_usage_release(struct log *l);
void log_usage_hold(const struct log *l, struct job *unlink, uint64_t bytes);
void store_note_capacity(struct log_store *s); /* after the free space was read */

#define ALOAD(p) __atomic_load_n(p, __ATOMIC_ACQUIRE)
#define ALOADX(p) __atomic_load_n(p, __ATOMIC_RELAXED)
#define ASTORE(p, v) __atomic_store_n(p, v, __ATOMIC_RELEASE)
#define ASTOREX(p, v) __atomic_store_n(p, v, __ATOMIC_RELAXED)

/* Down to a boundary of the system's pages, which msync and madvise want; 4 KiB are common, not certain. */
static inline uint64_t page_floor(const struct log_store *s, uint64_t at)
{
    return at & ~(uint64_t)(s->opt.page_size - 1);
}

static inline enum log_fsync store_fsync(const struct log_store *s)
{
    return ALOADX(&s->opt.fsync);
}
static inline struct segment *seg_at(const struct log *l, uint32_t i)
{
    return &l->segs[l->seg_first + i];
}
static inline struct segment *seg_active(const struct log *l)
{
    return l->seg_count == 0 ? NULL : seg_at(l, l->seg_count - 1);
}
static inline struct mutex *log_stripe(const struct log *l)
{
    return &l->store->stripes[l->stripe];
}
static inline struct mutex *log_wait_mutex(const struct log *l)
{
    return &l->store->wait_mutex[l->stripe];
}

void log_append_lock(struct log *l);
static inline void log_append_unlock(struct log *l)
{
    ASTORE(&l->append_lock, 0);
}

/* A reader looks a segment up, and then reads without a lock. Where the log is cut meanwhile it may find files shorter than it was told, or gone: that is no damage, and it looks again. Takes note of `cuts` before
 * the lookup. */
static inline void log_cut_begin(struct log *l)
{
    __atomic_fetch_or(&l->cuts, 1, __ATOMIC_SEQ_CST);
}
static inline void log_cut_end(struct log *l)
{
    ASTORE(&l->cuts, (ALOADX(&l->cuts) | 1) + 1);
}
bool log_was_cut_since(const struct log *l, uint32_t cuts); /* read.c; waits for the end of one that is under way: some unlinks */

/* store.c */
struct log *log_table_find(struct log_store *s, const char *dir); /* under table_mutex */
void log_table_add(struct log_store *s, struct log *l);           /* under table_mutex; takes a reference */
void log_table_remove(struct log_store *s, struct log *l);        /* gives the table's back */
struct log *log_alloc(struct log_store *s, const char *dir);
void log_fail(struct log *l, int err, const char *why, int64_t offset);
/* Has the writing of [from, to) of a segment to the disk begun; promises nothing. */
void janitor_write_back(struct log *l, const struct segfile *f, uint64_t from, uint64_t to);
void store_submit(struct log_store *s, struct job *job);
/* A segment's file is about to be made: a deletion that was due for an earlier one of that name must not come behind it. */
void janitor_spare(struct log_store *s, const char *path);
/* A cut: segments from `from` on that were dropped and wait for a round to be removed would be found behind the log's new end. They are the caller's, who has them removed now or as before. True: there are some. */
bool unlinks_take(struct log *l, int64_t from, struct list *ret);
int unlinks_end(struct log_store *s, struct list *jobs, int err); /* now, unless `err`, which is returned; ERR_IO: one stays */
void store_refresh_disk(struct log_store *s);
void store_note_written(struct log_store *s, size_t bytes, int err); /* keeps the free space current */
int store_mark_incomplete(struct log_store *s); /* durably; during log_store_open */
void *store_janitor_main(void *arg);
void *store_scrub_main(void *arg);
void scrub_absolve(struct log *l); /* it begins anew, or is deleted */
bool failpoint_hit(struct failpoint *fp);
void failpoint_parse(struct log_store *s, const char *text);
int log_touch(struct log *l); /* recovers when that is due; 0 or what stopped it */
/* Takes the directory to trash/; 0 also when it is not there. */
int store_trash(struct log_store *s, const char *dir);
/* To damaged/, where an administrator can look at it; the newest few stay, and none while space is short. */
void store_put_aside(struct log_store *s, const char *dir);

/* segment.c */
void segment_path(const struct log *l, int64_t base, char *out, size_t size);
int segment_create(struct log *l, int64_t base, struct segfile **ret); /* counted */
int segment_create_unsynced(struct log *l, const char *path, int *ret_fd); /* the caller makes it durable */
/* The open file of the segment with this base, opening it when needed. ERR_NOT_FOUND when there is none. Counted. */
int segment_open(struct log *l, int64_t base, struct segfile **ret);
struct segfile *segfile_new(struct log *l, int64_t base, int fd);
void segfile_ref(struct segfile *f);
void segfile_unref(struct segfile *f);
void segfile_lru_add(struct segfile *f); /* under the stripe that made it a segment's */
void segfile_evict(struct log_store *s); /* without it: closes what is too many */
void segfile_lru_remove(struct segfile *f);
/* Under the stripe. */
struct segment *segment_push(struct log *l, int64_t base);
void segment_remove(struct log *l, uint32_t i); /* frees its index, lets go of its file */
int segment_find(const struct log *l, int64_t offset); /* the last with base <= offset, -1 */
void index_add(struct segment *seg, int64_t offset, uint64_t pos, int64_t max_ts);
/* The last entry at or before both an offset and a position; zeros when none. */
struct index_entry index_before(const struct segment *seg, int64_t offset, uint64_t pos);
struct index_entry index_before_time(const struct segment *seg, int64_t ts);

/* Headers one after another, in one file between two positions. */
struct header_walk {
    struct segfile *file;
    const uint8_t *map; /* of a hot log, good from map_from on; NULL: by pread */
    uint64_t map_from;
    bool nowait; /* ERR_AGAIN instead of waiting for the disk (P16) */
    uint64_t pos, limit;
    int64_t next; /* where the batch at pos must begin: within a segment there are no holes, and the CRC does not cover the offset. -1: not known */
    uint64_t buf_pos;
    size_t buf_len;
    uint8_t buf[8192];
};
void header_walk_init(struct header_walk *w, struct segfile *f, uint64_t pos, uint64_t limit);
/* 1: header of the batch at w->pos (call header_walk_skip to go on); 0: at the limit; ERR_CORRUPT, ERR_IO. */
int header_walk_at(struct header_walk *w, struct batch_header *ret);
static inline void header_walk_skip(struct header_walk *w, const struct batch_header *h)
{
    w->pos += h->length;
    w->next = h->base_offset + h->last_offset_delta + 1;
}
/* A consistent (end, pos) of the active segment. */
void log_tail(const struct log *l, int64_t *ret_end, uint64_t *ret_pos, int64_t *ret_max_ts);
/* The checksum at the end of an index file. */
uint32_t index_file_sum(const void *data, size_t len);
/* Under the append lock, before the position moves: these batches were written there. */
void segment_sum_written(struct log *l, const uint8_t *data, size_t len);
/* The checksum of a sealed segment. Reads what was not summed as it was written. */
int segment_sum(struct segfile *f, const struct segment *seg, uint32_t *ret);

/* append.c */
void log_copy_run(uint8_t *to, const uint8_t *data, size_t len);
int log_create_files(struct log *l); /* under the append lock */
int log_first_segment(struct log *l); /* at its end; with the files above */
int log_roll(struct log *l);
void log_push_chunk(struct log *l, size_t size); /* under the append lock: a memory log goes on in a new chunk */
/* Gives a log that the ledger does not know its number there, with where it starts. Under store->mutex. */
void log_list_name(struct log *l);
/* Lists sealed segments the ledger has not heard of, up to `base`. Under the stripe and store->mutex. */
void log_list_sealed(struct log *l, int64_t base);
/* After this call, the round of sync_round_for_all covers whatever was published of the log before it. */
void log_mark_dirty(struct log *l);
/* A segment's file, or its index, goes when a round has told the ledger what is pending now. */
void log_unlink_later(struct log *l, int64_t base, const char *suffix); /* retain.c */
/* A whole batch of a leader in a file of this data directory: the file becomes a segment. By the owner; fd is taken; the file and `holds` only with 0. */
int log_append_file(struct log *l, const struct batch_header *h, const char *file, int fd, struct body_holds *holds);
/* The other side: what was marked so far, each with a reference; then, of each, what is published from here on is marked again, and what was before is seen. */
struct log *dirty_take(struct log_store *s);
void dirty_end(struct log *l);

/* creation.c */
void creation_run(struct log_store *s, struct log *const *logs, size_t count, bool with_fsync); /* may block */
int creation_abandon(struct log *l); /* under the append lock, before the files are created in another way */

/* retain.c */
/* The append lock and the stripe: whoever changes the list beside appends. */
void log_list_lock(struct log *l);
void log_list_unlock(struct log *l);
void log_drop_passed(struct log *l); /* the sealed segments below the start */
int ledger_now(struct log_store *s, const struct buf *entries);

/* janitor.c */
void segment_write_index(struct log *l, struct segfile *f, uint64_t bytes);

/* compaction_swap.c: finishes or removes what the cleaner left in the log's directory */
int swaps_settle(struct log *l, int dirfd);

/* hot.c */
void hot_promote(struct log *l, uint64_t asked_us); /* under the append lock; asked_us: of its previous segment, or 0 */
void hot_demote(struct log *l, bool truncate); /* under the append lock */
void hot_note_syncfs(struct log *l, struct hot *h, int64_t records); /* a round made so many durable; h may be NULL */
void hot_want(struct log *l, struct hot *h);   /* asks for prefault */
int hot_extend(struct log *l, struct hot *h, uint64_t to); /* by whole steps, at least up to `to`; h->mutex is taken */
void hot_prefault(const struct hot *h, uint64_t from, uint64_t to); /* of its window, unless the log is slow and was fsynced recently */
void hot_note_fsync(struct hot *h); /* its file was fsynced, not journaled */
void hot_unref(struct hot *h);
void *hot_thread_main(void *arg);

/* ledger.c: one file with the sync marks, segment lists and names of all logs */
int ledger_open(struct log_store *s);  /* reads; fills the table */
int ledger_start(struct log_store *s); /* writes a snapshot that is not clean */
int ledger_append(struct log_store *s, const struct buf *entries);
/* The same under ledger_mutex and journal_lock. `journaled`: the frame completes the record of journal_begin. */
int ledger_append_locked(struct log_store *s, const struct buf *entries, bool journaled);
int ledger_tidy(struct log_store *s); /* writes it anew when it has grown; under round_mutex */
int ledger_snapshot(struct log_store *s, bool clean);
void ledger_put_name(struct buf *b, const struct log *l);
void ledger_put_mark(struct buf *b, const struct log *l, int64_t off, int64_t seg, uint64_t pos);
void ledger_put_seal(struct buf *b, const struct log *l, const struct segment *seg);
void ledger_put_drop(struct buf *b, const struct log *l, int64_t base, int64_t next);
void ledger_put_start(struct buf *b, const struct log *l, int64_t start);
void ledger_put_delete(struct buf *b, const struct log *l);
void ledger_put_cut(struct buf *b, const struct log *l, int64_t off, int64_t seg, uint64_t pos);
void ledger_put_hw(struct buf *b, const struct log *l, int64_t end); /* not above what its mark covers */
void ledger_begin_sender(struct buf *b, const struct log *l);
void ledger_put_epochs(struct buf *b, const struct log *l); /* under the stripe */
void ledger_put_no_epochs(struct buf *b, const struct log *l);

/* recover.c */
int log_recover_files(struct log *l);
/* After a power cut a log is cut at its mark when it is first touched. Until the ledger has heard that, every start cuts it there again: before the first append it is told (one small
 * sync for all logs that wait for it; none when a round came first). On the log's owner, without its append lock. ERR_NOSPACE, ERR_IO. */
int log_tell_cut(struct log *l); /* retain.c */
static inline int log_told(struct log *l)
{
    return GM_LIKELY(ALOADX(&l->verdict) != VERDICT_CUT) ? 0 : log_tell_cut(l);
}
int log_scan_unlisted(struct log *l); /* without a ledger: 0 or ERR_CORRUPT, and what the next ledger says of it is set; or ERR_* */

/* manifest_rebuild.c */
int salvage_logs(struct log_store *s); /* into an empty table, before there are threads */
/* Power was lost: directories that the ledger does not know were made behind the last round, so nothing of them was promised. They go before the ledger is of this boot: later nobody could tell
 * them from what a killed process made: an error when one stays. */
int salvage_nothing(struct log_store *s);

/* torn_tail.c: whether sound batches follow the unsound one at `pos`, which should have had the offset `expected`. ERR_IO. */
int log_goes_on_behind(int fd, uint64_t pos, uint64_t size, int64_t expected, bool *ret);
/* Its identity file was written before them: if that is damaged, no kill did it. */
bool log_dir_holds_batches(const struct log_store *s, const char *dir);

/* emergency_space.c */
void spare_look(struct log_store *s); /* once a second, by the prefault thread */

/* sync.c */
void *sync_thread_main(void *arg);
/* The number of a round that covers everything appended so far, to all logs or to one. They do not request it.
 * For a replicated log the round may only start that: its durable offset tells the end (sync_backlog.h). */
uint64_t sync_round_for_all(struct log_store *s);
uint64_t sync_round_for_log(const struct log *l);
void sync_request(struct log_store *s, uint64_t round);
/* The next round makes this file or directory durable, with its name, or its removal. Not under s->mutex. */
void sync_path_later(struct log_store *s, const char *path);
void store_fail(struct log_store *s, int err, const char *why); /* rule 6: from here on no log takes appends. Not under a commit's queue or s->mutex */

/* commit.c */
void commits_round_over(struct log_store *s); /* a round is complete, or the store has failed */
uint64_t commits_lose(void); /* the number of one more loss of leadership */
void commits_hw(struct log *l, int64_t hw);   /* under the wait mutex: ends what waits for at most hw */
/* Under the wait mutex: all that wait in this log end with err, or with 0 go on to wait for a sync round. */
void commits_end(struct log *l, int err);
void commits_convert(struct log *l);

/* replica.c */
void watch_call(struct log *l);
/* Behind a fence_publish() or log_mark_dirty(), and what there is news of. */
static inline void log_changed(struct log *l)
{
    if (__atomic_load_n(&l->watch, __ATOMIC_RELAXED) != NULL)
        watch_call(l);
}
/* Under the append lock, when start or end moved: keeps the HW between them. Calls the watches. */
void hw_bound(struct log *l);
void commits_synced(struct log *l, int64_t synced); /* under the wait mutex */
void synced_want(struct log *l, int64_t end);       /* raises log_synced_wanted */

/* epochs.c; each under the stripe */
struct epoch_entry {
    int32_t epoch;
    int64_t start;
};
struct log_epochs {
    uint32_t n, cap;
    struct epoch_entry e[];
};
void epochs_note(struct log *l, int32_t epoch, int64_t start); /* R3; a batch of `epoch` begins at `start` */
bool epochs_cut(struct log *l, int64_t end);                   /* R5; true: something went */
void epochs_trim(struct log *l, int64_t start);                /* R5 at the front */
void log_move_start(struct log *l, int64_t start);             /* up; what ended below it goes from the epochs */
uint32_t epochs_count(const struct log *l);
struct epoch_entry epochs_at(const struct log *l, uint32_t i);
struct epoch_entry epochs_find(const struct log *l, int64_t offset); /* the one that holds it; below the log's start the first */
void epochs_clear(struct log *l);

/* trimmed_producers.c */
struct trimmed_producers;
void log_producers_apply(struct log *l, const struct trimmed_producers *update); /* under the store's mutex, or from the ledger */
void log_producers_list(struct buf *b, const struct log *l);                     /* as an entry; under the store's mutex */
void log_producers_free(struct log *l);
void ledger_put_producers(struct buf *b, const struct log *l, const struct trimmed_producers *update);

/* trimmed_outbox_dedup.c */
struct log_sender;
void senders_load(struct log *l, const struct log_sender *sender); /* from the ledger */
void senders_list(struct buf *b, const struct log *l);             /* as its entries; under the store's mutex */
void senders_cut(struct log *l, int64_t end);                      /* what was cut off has not arrived */
void senders_forget(struct log *l);                                /* under the store's mutex, or from the ledger */

/* identity.c */
int identity_write(struct log *l);
int identity_write_unsynced(struct log *l); /* the caller makes it durable */
int identity_read(struct log_store *s, const char *dir, uint64_t *ret_id);
/* 0 fine, ERR_NOT_FOUND, ERR_MISMATCH, ERR_FOREIGN, ERR_CORRUPT */
int identity_check(struct log_store *s, const char *dir, uint64_t log_id);

#endif

/* Internals shared by the compaction files:
 *
 *   topic_compaction.c    schedules and runs a pass
 *   compaction_producer_state.c     reads segments; finds a log's producers and transactions
 *   compaction_key_map.c  the last offset of each key
 *   compaction_filter.c   keeps, rewrites or drops one batch; fillers
 *   compaction_swap.c     writes the new segment and swaps it in
 *   erase_deleted_records.c  removes the records below a topic log's start
 *   queue_compaction.c    compacts queue logs */
#ifndef GM_LOG_COMPACTION_PRIVATE_H
#define GM_LOG_COMPACTION_PRIVATE_H

#include "base/err.h"
#include "base/map.h"
#include "log/topic_compaction.h"
#include "log/private.h"

#define CLEAN_PLAIN_MAX (256u << 20) /* maximum decompressed size of a batch */

/* Per-log state kept between passes. Losing it costs one extra pass. */
struct cleaning {
    uint32_t cuts;  /* the log's truncation count at that time */
    int64_t mapped; /* the keys below it were applied; may lie within a segment */
    int64_t due_ms; /* the next delete horizon */
    int64_t not_before_ms;
    int64_t active_base, active_seen_ms, active_first_ms;
    int64_t erased_start, erased_ms; /* of the last erasure below the log start; 0: none */
    bool tidy;                       /* no file of an earlier pass is left */
};

struct key_map {
    struct key_slot *slots; /* owned */
    size_t count, size, size_max;
    uint64_t secret[4];
};

/* A producer's state, derived from the log. */
struct writer {
    struct map_slot id;
    int64_t last, last_data; /* base offsets of its last batch and its last data batch */
    int64_t open;            /* first offset of its open transaction; -1: none */
    bool kept,
        kept_open; /* while filtering: a batch of this producer was kept; one of that transaction was */
};

struct survey {
    struct map writers;
    struct buf aborted; /* struct aborted, by producer and offset */
    int64_t stable;     /* all transactions that begin below it are decided */
};

struct filter_result;

struct pass {
    struct log *log;
    int (*filter)(struct pass *p, const struct batch_header *h, const uint8_t *data,
                  struct filter_result *ret);
    const struct log_clean_rules *rules;
    struct log_clean_result *result;
    uint32_t cuts;
    int dirfd;
    struct segment *segs; /* owned: the list when the pass began, without files and indexes */
    uint32_t seg_count;
    int64_t start, committed;
    int64_t cleaned; /* by earlier passes: purges happen only below it */
    int64_t mapped;  /* the map has the keys up to here */
    struct survey survey;
    struct key_map keys;
    bool opaque;    /* a batch is too large to decompress, so tombstones may still be needed */
    bool waits;     /* the current segment has a pending delete horizon */
    int64_t due_ms; /* the earliest pending horizon */
    struct buf plain, records, batch; /* scratch */
};

static inline int64_t batch_next(const struct batch_header *h)
{
    return h->base_offset + h->last_offset_delta + 1;
}

static inline int pass_pace(const struct pass *p, size_t bytes)
{
    return p->rules->pace == NULL || p->rules->pace(p->rules->arg, bytes) ? 0 : ERR_CANCELLED;
}

/* topic_compaction.c */
bool purges_are_deferred(const struct log *l);
void pass_begin(struct pass *p); /* copies the segment list */
struct cleaning *cleaning_of(const struct pass *p);
int pass_seal_when_old(const struct pass *p, struct cleaning *c);
int pass_seal(const struct pass *p, const struct segment *active);
/* Before the first rewrite. `tidy`: no file of an earlier pass is left. */
int pass_prepare(struct pass *p, bool tidy);
int pass_rewrite(struct pass *p, const struct segment *segs,
                 uint32_t count);      /* merges them, using p->filter */
int pass_end(struct pass *p, int err); /* frees the pass; returns the caller's error code */

/* Whether a segment is sealed, checksummed and committed. */
static inline bool pass_may_rewrite(const struct pass *p, const struct segment *seg)
{
    return (seg->flags & (SEG_SUMMED | SEG_LISTED | SEG_GOING)) == (SEG_SUMMED | SEG_LISTED) &&
           seg->next <= p->committed;
}

/* compaction_producer_state.c */
/* Calls `fn` for each batch of a segment until it returns nonzero. Returns ERR_CORRUPT for a bad offset, CRC
 * or segment checksum, and ERR_NOT_FOUND if the segment was dropped. */
typedef int (*batch_fn)(struct pass *p, void *arg, const struct batch_header *h, const uint8_t *data);
int pass_read(struct pass *p, const struct segment *seg, batch_fn fn, void *arg);
int survey_take(struct pass *p);
struct writer *survey_writer(const struct survey *s, int64_t id); /* NULL if the table was full */
bool survey_is_aborted(const struct survey *s, const struct batch_header *h);
void survey_fini(struct survey *s);

/* compaction_key_map.c */
void key_map_init(struct key_map *m, size_t bytes_max);
bool key_map_put(struct key_map *m, struct slice key, int64_t offset); /* false: it is full */
int64_t key_map_get(const struct key_map *m, struct slice key);        /* -1: none */
void key_map_fini(struct key_map *m);

/* compaction_filter.c */
enum fate { FILTER_KEEP, FILTER_REWRITE /* into p->batch */, FILTER_DROP };
struct filter_result {
    enum fate action;
    bool purged; /* by this pass */
    int32_t removed;
};
/* Returns a batch's records, valid until the next call. False means that they do not parse; leave the batch
 * unchanged. */
bool pass_records(struct pass *p, const struct batch_header *h, const uint8_t *data, struct slice *ret);
/* Must be called for every batch from the log start, in order. */
int pass_filter(struct pass *p, const struct batch_header *h, const uint8_t *data, struct filter_result *ret);
bool batch_is_filler(const struct batch_header *h);

/* compaction_swap.c */
struct swap {
    struct segment seg; /* the part written so far; its index is owned */
    int fd;             /* -1: none yet */
    struct buf waiting;
    uint64_t written, indexed;
    bool purged;
};
void swap_init(struct swap *w, const struct segment *first);
int swap_put(struct pass *p, struct swap *w, const struct batch_header *h, const uint8_t *data);
/* Replaces `count` old segments with the new one, which gets the compaction `flags`. */
int swap_commit(struct pass *p, struct swap *w, const struct segment *old, uint32_t count, uint32_t flags);
void swap_fini(struct pass *p, struct swap *w);
/* Sets the compaction flags of an unchanged segment. */
int pass_flag(struct pass *p, const struct segment *old, uint32_t flags);

#endif

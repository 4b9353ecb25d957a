/* What the files of the cleaner share.
 *
 *   clean.c         when a pass is due, and its course
 *   clean_survey.c  reading segments; the producers and transactions of a log
 *   clean_keys.c    the last offset of each key
 *   clean_batch.c   what becomes of one batch; fillers
 *   clean_swap.c    the new file, and how it takes the place of the old ones
 *   queue_compaction.c        passes over the logs of queues */
#ifndef GM_LOG_CLEAN_PRIVATE_H
#define GM_LOG_CLEAN_PRIVATE_H

#include "base/err.h"
#include "base/map.h"
#include "log/clean.h"
#include "log/private.h"

#define CLEAN_PLAIN_MAX (256u << 20) /* what may come out of a compressed batch */

/* What is remembered of a log from one pass to the next; losing it costs a pass. */
struct cleaning {
    uint32_t cuts;  /* the log's, when this was noted */
    int64_t mapped; /* the keys below it were applied; may lie within a segment */
    int64_t due_ms; /* the next delete horizon */
    int64_t not_before_ms;
    int64_t active_base, active_seen_ms, active_first_ms;
    bool tidy; /* no file of an earlier pass is left */
};

struct key_map {
    struct key_slot *slots; /* owned */
    size_t count, size, size_max;
    uint64_t secret[4];
};

/* A producer, as far as the log tells. */
struct writer {
    struct map_slot id;
    int64_t last, last_data; /* where its last batch begins, and the last one that is no marker */
    int64_t open;            /* first offset of its transaction under way; -1: none */
    bool kept, kept_open;    /* while batches are sifted: one of it stays; one of that transaction does */
};

struct survey {
    struct map writers;
    struct buf aborted; /* struct aborted, by producer and offset */
    int64_t stable;     /* all transactions that begin below it are decided */
};

struct sifted;

struct pass {
    struct log *log;
    int (*sift)(struct pass *p, const struct batch_header *h, const uint8_t *data, struct sifted *ret);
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
    bool opaque;    /* a batch is too large to look into: a tombstone may still have work to do */
    bool waits;     /* the segment at hand has something that waits for its horizon */
    int64_t due_ms; /* the first of these horizons */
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

/* clean.c */
bool purges_are_deferred(const struct log *l);
void pass_begin(struct pass *p); /* takes the list of segments */
int pass_seal(const struct pass *p, const struct segment *active);
/* Before the first rewrite. `tidy`: no file of an earlier pass is left. */
int pass_prepare(struct pass *p, bool tidy);
int pass_rewrite(struct pass *p, const struct segment *segs, uint32_t count); /* into one, by p->sift */
int pass_end(struct pass *p, int err); /* frees it; returns what `err` means to the caller */

/* clean_survey.c */
/* Calls fn with each batch of a segment, until it returns something else than 0. Offsets,
 * CRCs and at the end the segment's checksum are checked: ERR_CORRUPT. ERR_NOT_FOUND: it was dropped. */
typedef int (*batch_fn)(struct pass *p, void *arg, const struct batch_header *h, const uint8_t *data);
int pass_read(struct pass *p, const struct segment *seg, batch_fn fn, void *arg);
int survey_take(struct pass *p);
struct writer *survey_writer(const struct survey *s, int64_t id); /* NULL: there was no room for it */
bool survey_is_aborted(const struct survey *s, const struct batch_header *h);
void survey_fini(struct survey *s);

/* clean_keys.c */
void key_map_init(struct key_map *m, size_t bytes_max);
bool key_map_put(struct key_map *m, struct slice key, int64_t offset); /* false: it is full */
int64_t key_map_get(const struct key_map *m, struct slice key);        /* -1: none */
void key_map_fini(struct key_map *m);

/* clean_batch.c */
enum fate { FATE_STAYS, FATE_CHANGES /* into p->batch */, FATE_GOES };
struct sifted {
    enum fate fate;
    bool purged; /* now */
    int32_t removed;
};
/* The records of a batch, until the next call. False: they do not parse, and the batch is left alone. */
bool pass_records(struct pass *p, const struct batch_header *h, const uint8_t *data, struct slice *ret);
/* All batches from the log's start on, in order. */
int pass_sift(struct pass *p, const struct batch_header *h, const uint8_t *data, struct sifted *ret);
bool batch_is_filler(const struct batch_header *h);

/* clean_swap.c */
struct swap {
    struct segment seg; /* as far as it is written; its index is owned */
    int fd;             /* -1: none yet */
    struct buf waiting;
    uint64_t written, indexed;
    bool purged;
};
void swap_init(struct swap *w, const struct segment *first);
int swap_put(struct pass *p, struct swap *w, const struct batch_header *h, const uint8_t *data);
/* It takes the place of so many segments, with these flags of cleaning. */
int swap_commit(struct pass *p, struct swap *w, const struct segment *old, uint32_t count, uint32_t flags);
void swap_fini(struct pass *p, struct swap *w);
/* A segment stays as it is, with these flags of cleaning. */
int pass_flag(struct pass *p, const struct segment *old, uint32_t flags);

#endif

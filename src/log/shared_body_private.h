/* What shared_body.c (the table), shared_body_file.c and body_holds.c share with the rest of src/log.
 *
 * Lock order: append lock, stripe, `names_mutex`, `mutex`, the store's mutex. */
#ifndef GM_LOG_SHARED_BODY_PRIVATE_H
#define GM_LOG_SHARED_BODY_PRIVATE_H

#include "base/map.h"
#include "base/mutex.h"
#include "log/shared_body.h"

#define BODIES_DIR "bodies"

struct segment;

enum body_state {
    BODY_ABSENT, /* not received yet, or its file was found missing or corrupt */
    BODY_FOUND,  /* an earlier process wrote the file; it may be torn or not fsynced */
    BODY_READY,
};

enum { RECENT_BODIES = 8 };

/* Under the table's mutex, except for the first two members. */
struct shared_body {
    struct log_store *store;
    struct body_ref ref;
    uint32_t holds, readers;
    uint8_t state;       /* enum body_state; atomic */
    bool is_inherited;   /* has a hold until the references have been counted */
    bool is_unclaimed;   /* atomic; see shared_body_is_unclaimed */
    bool is_logged;      /* a log on disk may refer to it */
    bool is_sync_listed; /* a sync round covers its present file */
    struct list unused;  /* in shared_bodies.unused while it has no holds */
    uint64_t at_us;      /* without holds: when the last ended; else when a fetch last made progress */
    uint64_t round;      /* without holds: covers the removal of its records */
    uint8_t *bytes;      /* owned; while it has readers */
};

struct shared_bodies {
    struct mutex names_mutex; /* held while a body's name is created or removed */
    struct mutex mutex;
    struct map table;   /* of struct body_slot, by id */
    size_t vacated;     /* slots whose body is gone */
    struct list unused; /* the oldest first */
    uint64_t next_id;   /* starts at a random number */
    uint32_t freezes;
    uint32_t recent_next;
    struct shared_body *recent[RECENT_BODIES]; /* held and loaded until the janitor's next tick, or NULL */
    bool has_inherited;                        /* atomic */
    bool has_lost; /* atomic: a body became absent, and its logs are not suspect yet */
};

/* The bodies that a segment's records refer to, in the order of the log. */
struct body_holds {
    uint32_t count, cap;
    struct body_hold {
        struct shared_body *body; /* held */
        int64_t batch_end;
    } items[];
};

/* shared_body.c */
void shared_bodies_init(struct log_store *s);
int shared_bodies_open(struct log_store *s); /* lists the files */
void shared_bodies_fini(struct log_store *s);
void shared_bodies_tick(struct log_store *s); /* the janitor's: deletes unused bodies */
void shared_bodies_disinherit(struct log_store *s);
struct shared_body *shared_body_new(struct log_store *s, uint32_t size, uint32_t crc); /* absent and held */
void shared_body_set_state(struct shared_body *b, enum body_state state);
void shared_body_note_progress(struct shared_body *b);
void shared_body_note_logged(struct shared_body *b); /* before the record becomes visible to a sync round */

/* shared_body_file.c */
void shared_bodies_unload_recent(struct log_store *s);

/* body_holds.c */
/* Holds the bodies of batches that begin at `base`, or at their own offsets if that is negative. *ret stays
 * NULL without references. ERR_NO_BODY if `must_be_ready` and one is not. */
int body_holds_collect(struct log_store *s, struct slice batches, int64_t base, bool must_be_ready,
                       struct body_holds **ret);
void body_holds_free(struct body_holds *holds); /* accepts NULL */
uint64_t body_holds_weight(const struct body_holds *holds);
/* Under the append lock, before the batches are published. Takes `holds`. */
void body_holds_attach(struct log *l, struct body_holds *holds);
/* Under the stripe: releases the holds of a segment's batches that end at or below `from`, or above `to`. */
void body_holds_trim(struct log *l, struct segment *seg, int64_t from, int64_t to);
/* For batches above the sync mark that recovery keeps: the next round must cover their bodies. */
void body_holds_recover(struct log *l, struct slice batch);
bool log_has_lost_bodies(const struct log *l);
void body_holds_mark_suspects(struct log_store *s);

#endif

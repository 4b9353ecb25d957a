/* What the files of src/server/capture share. Whatever takes a tap runs under its partition's lock. */
#ifndef GM_SERVER_CAPTURE_PRIVATE_H
#define GM_SERVER_CAPTURE_PRIVATE_H

#include "base/service_thread.h"
#include "cluster/topology/capture.h"
#include "kv/stream.h"
#include "kv/table.h"
#include "kv/tap.h"
#include "partition/outbox.h"
#include "partition/tap.h"
#include "server/capture/capture.h"

enum {
    CAPTURES_MAX = 32,
    VALUE_MAX_DEFAULT = 16 << 10,
    VALUE_MAX_NEW = 128 << 10, /* a value that is written, or read for the snapshot, all at once */
    KEY_MAX = 16 << 10,        /* a longer one is named by its digest */
    IMAGE_TEXT_MAX = 256 << 10,
    RECORD_MAX = 1000000, /* two images, or one and steps, with the key thrice: a target has to take it */
};

struct capture {
    struct topo_capture spec; /* borrows from its set */
    uint32_t db;              /* of the keyspace */
    size_t prefix;            /* so many bytes of spec.match stand for themselves */
    uint64_t lost;            /* atomic: records that no outbox took, on this node */
};

/* The captures of one view; nothing but `refs` and `lost` changes. */
struct capture_set {
    uint32_t refs; /* atomic */
    uint32_t count;
    struct buf bytes;   /* each: u8 database of the keyspace, lslice name, lslice setting */
    bool initials[256]; /* by its first byte: a key may match */
    struct capture all[];
};

struct captures {
    struct partition_tapper tapper;
    struct server *server;     /* borrowed */
    struct capture_tap **taps; /* owned, by partition and under its lock; NULL: not visited yet */
    uint32_t tap_count;
    struct capture_set *set; /* counted; atomic, and replaced under `lock` */
    uint64_t narrow;   /* atomic: the index of a view, twice, plus 1 if it has a topic below RECORD_MAX */
    struct mutex lock; /* behind the partitions' */
    bool ready GUARDED_BY(lock), needed GUARDED_BY(lock); /* the thread starts when both are set */
    struct service_thread thread;
    struct keeper *keeper; /* owned; the state of the thread */
};

/* ---- manager.c ---- */

struct capture_set *capture_set_ref(struct captures *all);
void capture_set_unref(struct capture_set *set);
const struct capture *capture_set_find(const struct capture_set *set, uint64_t id); /* NULL: none */
/* Makes what is missing of topic and exchange, and waits for it. False: a sentence is in `why`. */
bool capture_make_targets(struct server *s, const struct topo_capture *c, struct buf *why);
bool capture_topic_is_narrow(const struct server *s, const struct topo_topic *t); /* below RECORD_MAX */
/* True: a target is missing or would not take the records, which `why` is told. */
bool capture_lacks_target(const struct server *s, const struct topology *v, const struct topo_capture *c,
                          struct buf *why);

/* ---- tap.c ---- */

struct capture_tap {
    struct kv_tap tap;
    struct captures *all;      /* borrowed */
    struct capture_set *set;   /* counted */
    struct partition_guard *g; /* borrowed for the visit */
    uint64_t command;          /* that wrote the open keys: kv_tap_command */
    size_t effects_from;       /* their effects stand in the batch from here on */
    struct list open;          /* of struct open_key, owned, in the order of their first write */
    struct table open_by_name;
    struct buf staged; /* records for the outbox: record.c */
    struct buf part;   /* room in which one is made */
    uint32_t ordinal;  /* how many */
};

void capture_visiting(struct partition_tapper *tapper, struct partition_guard *g);
void capture_tap_free(struct capture_tap *t);
bool capture_matches(const struct capture *c, uint32_t db, struct slice key);

/* ---- image.c ---- */

/* A key as it is, without its content. */
struct outline {
    enum kv_type type;
    int64_t expires_at; /* 0: never */
    uint64_t length;    /* bytes of a string, else elements */
    uint64_t bytes;     /* what value_max is held against */
};
struct outline outline_of(struct kv_ctx *kv, struct slice key);

void image_put_int(struct buf *out, int64_t n);
void image_put_bytes(struct buf *out, struct slice bytes); /* "text" or {"base64":"..."} */
void image_put_key(struct buf *out, struct slice key);
void image_put_score(struct buf *out, struct slice stored);
void image_put_id(struct buf *out, struct kv_stream_id id);
/* An object with key, type, expires_at and length, and without its closing brace. */
void image_put_open(struct buf *out, struct slice key, const struct outline *o);
/* The closed one, with the value. False, and nothing was put: it is above IMAGE_TEXT_MAX. */
bool image_put_whole(struct buf *out, struct kv_ctx *kv, struct slice key, const struct outline *o);

/* ---- record.c ---- */

/* What happened to a key, on its way to become records of one capture. */
struct change {
    struct capture_tap *tap;
    const struct capture *capture;
    struct slice key;
    char op;             /* Debezium's: c, u, d, r */
    const char *event;   /* the first word of the routing key */
    struct slice before; /* JSON; empty: null */
    struct outline now;
    struct buf steps; /* owned: JSON that is in no record yet */
};

/* `after` is JSON; empty: null. */
void record_stage(const struct change *ch, struct slice after);
/* False: the value is too large for that. */
bool record_stage_whole(const struct change *ch, struct kv_ctx *kv);
/* Of ch->steps, which are freed. `more`: the next record goes on with this change. */
void record_stage_steps(struct change *ch, bool more);
void records_send(struct capture_tap *t);
/* How many times a write of this key goes into the outbox; 1 at least, for the record is made. */
uint32_t records_copies(const struct capture_tap *t, const struct capture *c, struct slice key);
/* True: the outbox takes no record of this key now, which `why` is told. */
bool records_refused(struct capture_tap *t, const struct capture *c, struct slice key, struct buf *why);

/* ---- deltas.c ---- */

void steps_begin(struct change *ch, bool from_nothing);
void steps_of_effect(struct change *ch, const struct effect *e);

/* Where the reading of a large value goes on; zeros at first. */
struct steps_cursor {
    enum kv_type type;
    uint64_t scan;
    int64_t at, end;
    struct kv_stream_id id, last_id;
};
/* Steps that write some more of what the key holds. False: that was the rest. */
bool steps_of_value(struct change *ch, struct kv_ctx *kv, struct steps_cursor *c);

/* ---- snapshot.c: on the keeper's thread ---- */

enum snapshot_pace { SNAPSHOT_RESTS, SNAPSHOT_WAITS, SNAPSHOT_GOES_ON };
struct capture_snapshot;
struct capture_snapshot *capture_snapshot_new(struct captures *all, uint64_t id);
void capture_snapshot_free(struct capture_snapshot *s);
/* One hold of one partition's lock. */
enum snapshot_pace capture_snapshot_turn(struct capture_snapshot *s, const struct capture *c);
/* Takes the notes of captures that are gone out of the partitions led here. */
void capture_snapshots_sweep(struct captures *all);
/* Any thread that may wait: of the partitions with a copy here, those whose keys are all told. */
uint32_t capture_snapshot_count(struct captures *all, const struct capture *c, uint32_t *ret_copies);

/* ---- subcommands.c ---- */

/* Of kv.captures: only reads it, or enables those that are missing. False: a sentence is in `why`. */
bool captures_declare(struct server *s, bool enabling, struct buf *why);

#endif

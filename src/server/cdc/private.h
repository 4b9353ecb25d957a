/* Private to src/server/capture. Functions that take a tap (the keyspace hook) run under its partition's
 * lock. */
#ifndef GM_SERVER_CAPTURE_PRIVATE_H
#define GM_SERVER_CAPTURE_PRIVATE_H

#include "base/service_thread.h"
#include "cluster/topology/cdc_config.h"
#include "kv/bloom.h"
#include "kv/json.h"
#include "kv/stream.h"
#include "kv/table.h"
#include "kv/change_hook.h"
#include "partition/outbox.h"
#include "partition/change_hook.h"
#include "server/cdc/capture.h"

enum {
    CAPTURES_MAX = 32,
    VALUE_MAX_DEFAULT = 16 << 10,
    VALUE_MAX_NEW = 128 << 10, /* largest new or snapshotted value sent whole */
    KEY_MAX = 16 << 10,        /* longer keys are replaced by a digest */
    IMAGE_TEXT_MAX = 256 << 10,
    RECORD_MAX = 1000000, /* targets must accept two images (or one and deltas) and three keys */
};

struct capture {
    struct topo_capture spec; /* borrows from its set */
    uint32_t db;              /* of the keyspace */
    size_t prefix;            /* length of the literal prefix of spec.match */
    uint64_t lost;            /* atomic: records that this node's outboxes rejected */
};

/* The captures of one view; nothing but `refs` and `lost` changes. */
struct capture_set {
    uint32_t refs; /* atomic */
    uint32_t count;
    struct buf bytes;   /* each: u8 database of the keyspace, lslice name, lslice setting */
    bool initials[256]; /* first bytes that a matching key can have */
    struct capture all[];
};

struct captures {
    uint64_t offset_base; /* atomic; see struct key_layout */
    struct partition_tapper tapper;
    struct server *server;     /* borrowed */
    struct capture_tap **taps; /* owned; per partition, under its lock; NULL until used */
    struct capture_set *set;   /* a reference; atomic, replaced under `lock` */
    uint64_t limit_cache;      /* atomic: 2 * view index, + 1 if a topic's limit is below RECORD_MAX */
    struct mutex lock;         /* taken after partition locks */
    bool ready GUARDED_BY(lock), needed GUARDED_BY(lock); /* the thread starts when both are set */
    struct service_thread thread;
    struct manager *manager; /* owned; the state of the thread */
};

/* ---- manager.c ---- */

struct capture_set *capture_set_ref(struct captures *all);
void capture_set_unref(struct capture_set *set);
const struct capture *capture_set_find(const struct capture_set *set, uint64_t id); /* NULL: none */
/* Creates the topic and exchange if missing, and waits. On failure, returns false with a reason in `why`. */
bool capture_make_targets(struct server *s, const struct topo_capture *c, struct buf *why);
bool capture_topic_too_small(const struct server *s, const struct topo_topic *t); /* below RECORD_MAX */
/* Returns true, with a reason in `why`, if a target is missing or would reject the records. */
bool capture_lacks_target(const struct server *s, const struct topology *v, const struct topo_capture *c,
                          struct buf *why);

/* ---- keyspace_hook.c ---- */

struct capture_tap {
    struct kv_tap tap;
    struct captures *all;      /* borrowed */
    struct capture_set *set;   /* a reference */
    struct partition_guard *g; /* borrowed until partition_leave */
    uint64_t command;          /* the kv_tap_command that wrote the open keys */
    size_t effects_from;       /* batch position of their first effect */
    struct list open;          /* of struct open_key, owned, in the order of their first write */
    struct table open_by_name;
    struct buf staged; /* records for the outbox: debezium_envelope.c */
    struct buf part;   /* scratch space for one record */
    uint32_t ordinal;  /* records staged so far */
};

void capture_on_enter(struct partition_tapper *tapper, struct partition_guard *g);
void capture_tap_free(struct capture_tap *t);
bool capture_matches(const struct capture *c, uint32_t db, struct slice key);

/* ---- value_json.c ---- */

/* A key's metadata, without its value. */
struct key_summary {
    enum kv_type type;
    int64_t expires_at; /* 0: never */
    uint64_t length;    /* bytes of a string, else elements */
    uint64_t bytes;     /* size compared with value_max */
};
struct key_summary key_summary_of(struct kv_ctx *kv, struct slice key);

void image_put_int(struct buf *out, int64_t n);
void image_put_bytes(struct buf *out, struct slice bytes); /* "text" or {"base64":"..."} */
void image_put_key(struct buf *out, struct slice key);
void image_put_score(struct buf *out, struct slice stored);
void image_put_id(struct buf *out, struct kv_stream_id id);
/* The parameters of a sub-filter, as members without braces. */
void image_put_bloom_layer(struct buf *out, const struct bloom_layer *l);
/* An object with key, type, expires_at and length, and without its closing brace. */
void image_put_open(struct buf *out, struct slice key, const struct key_summary *o);
/* Writes the complete object, with the value. Returns false and writes nothing if it exceeds
 * IMAGE_TEXT_MAX. */
bool image_put_whole(struct buf *out, struct kv_ctx *kv, struct slice key, const struct key_summary *o);

/* ---- debezium_envelope.c ---- */

/* A key change that is being converted to records of one capture. */
struct change {
    struct capture_tap *tap;
    const struct capture *capture;
    struct slice key;
    char op;             /* Debezium's: c, u, d, r */
    const char *event;   /* the first word of the routing key */
    struct slice before; /* JSON; empty: null */
    struct key_summary now;
    struct buf deltas; /* owned: JSON not yet in a record */
};

/* `after` is JSON; empty: null. */
void record_stage(const struct change *ch, struct slice after);
/* Returns false if the value is too large to send whole. */
bool record_stage_whole(const struct change *ch, struct kv_ctx *kv);
/* Stages and frees ch->deltas. `more`: the next record continues this change. */
void record_stage_deltas(struct change *ch, bool more);
void records_send(struct capture_tap *t);
/* Memory that records and old values take until the partitions are unlocked. It is counted per thread. */
void records_begin(void);
void records_count_pending(size_t bytes);
bool records_memory_is_low(void); /* further records should be as short as possible */
/* Number of outbox entries that a write to this key creates; at least 1, because the record is built
 * anyway. */
uint32_t records_copies(const struct capture_tap *t, const struct capture *c, struct slice key);
/* Returns true, with a reason in `why`, if the outbox cannot accept a record for this key now. */
bool records_refused(struct capture_tap *t, const struct capture *c, struct slice key, struct buf *why);

/* ---- deltas.c ---- */

void deltas_begin(struct change *ch, bool from_nothing);
void deltas_of_effect(struct change *ch, const struct effect *e);

/* Read position in a large value; zero-initialized. */
struct deltas_cursor {
    enum kv_type type;
    uint64_t scan;
    int64_t at, end;
    struct kv_stream_id id, last_id;
    struct bloom_cursor bloom;
};
/* Adds deltas for the next part of the key's value. Returns false after the last part. */
bool deltas_of_value(struct change *ch, struct kv_ctx *kv, struct deltas_cursor *c);

/* ---- initial_snapshot.c: on the captures thread ---- */

enum capture_pace { CAPTURE_IDLE, CAPTURE_WAIT, CAPTURE_CONTINUE };
struct capture_snapshot;
struct capture_snapshot *capture_snapshot_new(struct captures *all, uint64_t id);
void capture_snapshot_free(struct capture_snapshot *s);
/* Runs one step, which locks one partition once. */
enum capture_pace capture_snapshot_step(struct capture_snapshot *s, const struct capture *c);
/* Deletes the progress entries of removed captures from the partitions that this node leads. */
void capture_snapshots_sweep(struct captures *all);
/* Counts the partitions with a local replica whose snapshot is complete. Any thread that may block. */
uint32_t capture_snapshot_count(struct captures *all, const struct capture *c, uint32_t *ret_copies);

/* ---- subcommands.c ---- */

/* Validates kv.captures and, if `enabling`, enables missing captures. False: `why` has the reason. */
bool captures_declare(struct server *s, bool enabling, struct buf *why);

#endif

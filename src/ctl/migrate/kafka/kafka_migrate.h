/* `gomsgctl import kafka` and `export kafka`: migrates topics and groups between two Kafka-protocol clusters.
 * Single-threaded.
 *
 *   1. kafka_topics.c creates the target topics; offset_map_topic.c finds where the last run stopped.
 *   2. kafka_copy.c copies in rounds until the cut-over; offset_map.h explains deduplication.
 *   3. kafka_groups.c copies the groups' offsets; kafka_compare.c verifies both sides.
 *
 * An import also copies ACLs, users and quotas (kafka_access.h).
 *
 * When a function returns false, one side has had a fatal error and printed it. */
#ifndef GM_CTL_MIGRATE_KAFKA_KAFKA_MIGRATE_H
#define GM_CTL_MIGRATE_KAFKA_KAFKA_MIGRATE_H

#include "ctl/migrate/kafka/kafka_access.h"
#include "ctl/migrate/kafka/offset_map.h"
#include "ctl/client/kafka_reader.h"
#include "ctl/migrate/migrate_common.h"

#define MOVE_JOURNAL "__gomsg_move"

/* A lane is the copy state of one topic partition. */
struct lane {
    struct move_topic *topic; /* borrowed */
    struct cursor from;
    struct side_part *to; /* borrowed */
    struct offset_map offset_map;
    struct offset_map reverse; /* while the journals are read */
    int64_t producer;
    struct buf batch; /* the batch in flight */
    int32_t batch_records;
    int32_t batch_offsets; /* more than its records if it preserves gaps */
    size_t in_group;       /* kafka_groups.c */
    bool fresh;            /* the journal has not been read for it */
    bool unsure;           /* the outcome of its last batch is unknown */
    bool reversed;         /* previously copied in the opposite direction */
    bool start_is_set;     /* preserve_offsets.c */
};

struct move_topic {
    struct side_topic *from, *to; /* borrowed */
    json_t *settings;             /* owned; configs for the target, as strings */
    bool compacted;               /* according to `settings` */
    bool default_retention;       /* nobody has set retention.ms at the source */
    bool lenient;                 /* the target has the temporary configs for copying */
    struct lane **lanes;          /* owned, by partition */
    int32_t count;
};

struct move {
    const struct ctl_options *options; /* borrowed; as the user gave them */
    bool imports;
    struct transfer transfer;
    struct kafka_access access;
    struct side source, target;
    const char *topic_patterns, *group_patterns;
    bool preserve_offsets;
    bool keeps_stream_ids;      /* the id of a Redis stream entry has its batch's maximum timestamp */
    bool from_backup;           /* `source` has no connection, and its parts hold their start offsets */
    struct move_topic **topics; /* owned; indexed like source.topics; NULL if not copied */
    size_t topic_count;
    /* Owned arrays with one element per lane, grouped by topic. */
    struct lane **lanes;
    struct cursor **cursors;
    struct side_part **source_parts, **target_parts;
    size_t count;
    struct batch_builder builder, entries;
    uint64_t copied;   /* records, by this run */
    uint64_t advanced; /* target offsets, by this run */
    bool differs;      /* a mismatch was reported */
};

int move_kafka_main(const struct ctl_line *l, const struct verb *v); /* returns the exit code */
void move_prepare_side(struct side *s, const struct ctl_options *o, struct link_login login);

/* For messages: how the user avoids a target topic that has other data. */
static inline const char *move_alternative(const struct move *m)
{
    return m->from_backup ? "restore it under another name with --as" : "exclude it with --topics";
}

/* kafka_topics.c */
bool move_matches(const char *patterns, struct slice name); /* comma-separated globs */
void move_warn_unmatched(const struct move *m);             /* --topics patterns that match nothing */
/* Adds lanes for the topics and partitions in the source's metadata that have none yet. */
bool move_add_topics(struct move *m);
/* The part of that which reads nothing from the source, for the topics in m->topics. */
bool move_add_lanes(struct move *m);
/* Creates the topic at the target, unless it exists, and waits until it is listed. */
bool move_create_topic(struct side *s, const char *topic, int32_t partitions, int16_t replicas,
                       const struct link_setting *settings, size_t count);
enum move_selection {
    MOVE_ALL,
    MOVE_OWN,      /* set on the topic */
    MOVE_EXPLICIT, /* set on the topic or inherited, but no built-in default */
    MOVE_COPIED    /* what a migration copies */
};
/* Returns those configs of the topic (owned), or NULL after a fatal error. */
json_t *move_settings(struct side *s, const char *topic, enum move_selection which);
/* Changes the configs in one atomic request. A NULL value selects the default. */
bool move_change_settings(struct side *s, const char *topic, const struct link_setting *settings,
                          size_t count);
/* Applies the source's current configs to the target, including those that would have hindered the copy. */
bool move_finish_topics(struct move *m);
/* Builds a request for all configs of one resource. */
void move_describe_configs(struct side *s, struct link_request *r, int8_t type, const char *name);
void move_free_topics(struct move *m);
struct move_topic *move_topic_named(const struct move *m, struct slice name); /* or NULL */
struct lane *move_lane(const struct move_topic *t, int64_t index);            /* `t` may be NULL */
int64_t move_setting(const struct move_topic *t, const char *name, int64_t otherwise);

/* offset_map_topic.c */
bool move_read_journals(struct move *m); /* into the offset maps of the fresh lanes */
/* Adds the lane's entry to its offset map and to m->entries; frees the draft. */
void move_add_entry(struct move *m, struct lane *lane, struct offset_map_draft *draft);
bool move_entries_are_full(const struct move *m);
bool move_write_entries(struct move *m);
bool move_write_positions(struct move *m, bool only_fresh); /* the lanes must not be `unsure` */

/* kafka_copy.c */
bool move_reconcile(struct move *m); /* resolves `unsure` from the target's end offsets */
/* Copies the result of one fetch. *ret_fine is false if the source had a transient error. */
bool move_round(struct move *m, bool *ret_fine);
/* Produces what is fetched. With --preserve-offsets, each target partition then ends at its cursor. */
bool move_flush(struct move *m);
int32_t move_fetch_bytes(const struct move *m);

/* preserve_offsets.c */
bool move_check_offset_mode(struct move *m, const struct lane *lane); /* against that of earlier runs */
bool move_set_start_offsets(struct move *m);                          /* after move_flush */

/* kafka_groups.c, kafka_compare.c: each appends its rows to the summary table. */
bool move_groups(struct move *m, json_t *rows);
bool move_compare(struct move *m, json_t *rows);

struct move_sum {
    uint64_t count, sum;
};
/* Builds a summary row. Also records and prints a mismatch. */
json_t *move_row(struct move *m, const char *kind, struct slice name, struct move_sum source,
                 struct move_sum target, bool same_offsets);
uint64_t move_hash(uint64_t so_far, struct slice bytes); /* null and empty differ */
uint64_t move_hash_number(uint64_t so_far, int64_t n);

#endif

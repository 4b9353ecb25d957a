/* `gomsgctl import kafka` and `export kafka`: one copier between two clusters that speak Kafka's protocol.
 * One thread.
 *
 *   1. kafka_topics.c makes the topics at the target; offset_map_topic.c finds where an earlier run stood.
 *   2. kafka_copy.c copies, round by round, until the cut-over; offset_map.h says how nothing comes twice.
 *   3. kafka_groups.c carries the groups' offsets over; kafka_compare.c reads both sides again.
 *
 * Functions that return false have failed one of the sides, which said why. */
#ifndef GM_CTL_MIGRATE_KAFKA_KAFKA_MOVE_H
#define GM_CTL_MIGRATE_KAFKA_KAFKA_MOVE_H

#include "ctl/migrate/kafka/offset_map.h"
#include "ctl/client/kafka_reader.h"
#include "ctl/migrate/transfer.h"

#define MOVE_JOURNAL "__gomsg_move"

/* A partition on both sides. */
struct lane {
    struct move_topic *topic; /* borrowed */
    struct cursor from;
    struct side_part *to; /* borrowed */
    struct offset_map offset_map;
    struct offset_map reverse; /* while the journals are read */
    int64_t producer;
    struct buf batch; /* that is under way */
    int32_t batch_records;
    size_t in_group; /* kafka_groups.c */
    bool fresh;      /* the journal has not been read for it */
    bool unsure;     /* whether its last batch has arrived */
    bool returns;    /* it was copied the other way before */
};

struct move_topic {
    struct side_topic *from, *to; /* borrowed */
    json_t *settings;             /* owned: those that the target is to have, as texts */
    bool compacted;               /* by those */
    bool lenient;                 /* the target has the settings for the copy */
    struct lane **lanes;          /* owned, by partition */
    int32_t count;
};

struct move {
    struct transfer transfer;
    struct side source, target;
    const char *topic_patterns, *group_patterns;
    struct move_topic **topics; /* owned, at the places of the source's topics; NULL: it is not copied */
    size_t topic_count;
    /* Owned arrays with an element a lane, topic by topic. */
    struct lane **lanes;
    struct cursor **cursors;
    struct side_part **source_parts, **target_parts;
    size_t count;
    struct batch_builder builder, entries;
    uint64_t copied; /* records, by this run */
    bool differs;    /* which was said */
};

int move_kafka_main(const struct ctl_line *l, const struct verb *v); /* the exit code */

/* kafka_topics.c */
bool move_matches(const char *patterns, struct slice name); /* globs with commas between them */
void move_name_idle_patterns(const struct move *m);         /* those of --topics that match nothing */
/* Takes up the topics and partitions that the source's metadata has and that have no lanes yet. */
bool move_take_topics(struct move *m);
/* Gives the target the settings that the source has now, also those that would hinder the copy. */
bool move_finish_topics(struct move *m);
void move_free_topics(struct move *m);
struct move_topic *move_topic_named(const struct move *m, struct slice name); /* or NULL */
struct lane *move_lane(const struct move_topic *t, int64_t index);            /* NULL also for no topic */
int64_t move_setting(const struct move_topic *t, const char *name, int64_t otherwise);

/* offset_map_topic.c */
bool move_read_journals(struct move *m); /* into the offset maps of the fresh lanes */
/* Adds the lane's entry to its offset map and to m->entries; frees the draft. */
void move_add_entry(struct move *m, struct lane *lane, struct offset_map_draft *draft);
bool move_entries_are_full(const struct move *m);
bool move_write_entries(struct move *m);
bool move_write_positions(struct move *m, bool only_fresh); /* of lanes that are sure */

/* kafka_copy.c */
bool move_settle(struct move *m); /* makes the lanes sure, by the target's ends */
/* Copies what one fetch brings. *ret_fine: the source had no trouble. */
bool move_round(struct move *m, bool *ret_fine);
int32_t move_fetch_bytes(const struct move *m);

/* kafka_groups.c, kafka_compare.c: each appends its rows of the last table. */
bool move_groups(struct move *m, json_t *rows);
bool move_compare(struct move *m, json_t *rows);

struct move_sum {
    uint64_t count, sum;
};
/* Also notes and says a difference. */
json_t *move_row(struct move *m, const char *kind, struct slice name, struct move_sum source,
                 struct move_sum target, bool same_offsets);
uint64_t move_hash(uint64_t so_far, struct slice bytes); /* null and empty differ */
uint64_t move_hash_number(uint64_t so_far, int64_t n);

#endif

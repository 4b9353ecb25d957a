/* The records in a bucket that decide which objects of tiered topics may be deleted
 * (docs/internals/tiered-topics.md). All kinds are called claims here. None is ever replaced: a later one names it
 * as `previous`, and it ends `grace` seconds after that one was written. Pure.
 *
 *     key     tiering/claims/KIND-CLUSTER_ID-TOKEN-PREVIOUS-GRACE, in hex
 *     body    "GMC1" | entries | be32 CRC32C
 *     entry   be64 topic id | the topic (tier_topic_encode) | be32 index | be64 from, to | lslice tier_state */
#ifndef GM_CLUSTER_BUCKET_CLAIM_H
#define GM_CLUSTER_BUCKET_CLAIM_H

#include "cluster/bucket/object.h"

#define CLAIMS_DIRECTORY "tiering/claims/"

enum claim_kind {
    CLAIM_BACKUP,  /* needs the objects of its states */
    CLAIM_CLUSTER, /* needs those, and all later ones */
    CLAIM_ERASE,   /* replaces a tombstone, and ends the running grace periods of its objects */
    CLAIM_RELEASE, /* only ends `previous` */
    CLAIM_RETIRED, /* that cluster needs only what it has claimed, although it may never have written a claim */
    CLAIM_TOMBSTONE, /* needs its range for `grace` seconds, and then allows deleting all objects below `to` */
    CLAIM_KINDS,
};
enum { CLAIM_NAME_BYTES = 96 };

struct claim_name {
    enum claim_kind kind;
    uint8_t cluster_id[16];
    uint64_t token, previous; /* random; 0: none */
    uint32_t grace_s;
};
const char *claim_kind_name(enum claim_kind kind);
const char *claim_name_text(const struct claim_name *n, char ret[CLAIM_NAME_BYTES]);
const char *claim_short_name(const struct claim_name *n,
                             char ret[CLAIM_NAME_BYTES]); /* KIND-TOKEN, for people */
bool claim_name_parse(const char *text, struct claim_name *ret);

/* A topic partition. */
struct claim_entry {
    struct topo_topic topic; /* its id, and as tier_topic_read; the name is empty if it is unknown */
    uint32_t index;
    int64_t from, to; /* INT64_MAX: no end, which in a tombstone means that the topic was deleted */
    struct tier_state state;
};
void claim_put_entry(struct buf *entries, const struct claim_entry *e);
/* False at the end, or after an invalid entry, which sets r->bad. The entry points into the input. */
bool claim_next_entry(struct reader *r, struct claim_entry *ret);
bool claim_entries_are_valid(struct slice entries);

static inline struct tier_place claim_entry_place(const struct claim_entry *e)
{
    return (struct tier_place){&e->state, e->topic.name, e->index};
}

/* Describes a state of the view, from its start on. False: its topic was deleted, or discards remote records. */
bool claim_entry_of(const struct topology *v, uint64_t topic_id, uint32_t index,
                    const struct tier_state *state, struct claim_entry *ret);

void claim_encode(struct slice entries, struct buf *out);
bool claim_decode(struct slice body, struct slice *ret_entries);

#endif

/* The objects of a tiered topic partition. Pure.
 *
 *     key      topics/CLUSTER_ID/TOPIC-INDEX-GENERATION/NAME
 *     name     SEQUENCE-ID-PREVIOUS-BASE-NEXT-TIMESTAMP-BLOCKS, each as 16 hex digits
 *     object   blocks | index
 *     block    whole batches | aborted transactions that reach into them: be64 producer id, first offset, marker
 *     index    "GMT1" | be64 id | for each block: be64 next offset, maximum timestamp;
 *              be32 position, bytes of batches, all bytes, CRC32C | be32 CRC32C */
#ifndef GM_CLUSTER_BUCKET_OBJECT_H
#define GM_CLUSTER_BUCKET_OBJECT_H

#include "cluster/topology/tiered_topics.h"
#include "stream/stream.h"

enum {
    OBJECT_BYTES = 16 << 20,
    BLOCK_BYTES = 4 << 20,
    BLOCKS_MAX = OBJECT_BYTES / BLOCK_BYTES,
    OBJECT_BYTES_MAX = 1 << 30
};

struct tier_object {
    uint64_t sequence, id, previous; /* the id is random; `previous` is that of the object before it */
    int64_t base, next, max_timestamp;
    int64_t uploaded_ms; /* not in the name: from the listing, or the uploader's clock */
    int64_t end;         /* below `next` if the remote tier was truncated there */
    uint32_t bytes;
    uint32_t crc; /* of all its bytes; 0: no manifest has it */
    uint8_t blocks;
    bool missing;  /* a manifest has it, but the bucket does not */
    uint8_t owner; /* index into tier_state.owners */
};

struct tier_block {
    int64_t next, max_timestamp;
    uint32_t pos, batch_bytes, bytes, crc;
};

/* The objects of one topic partition. */
struct tier_place {
    const struct tier_state *state; /* borrowed */
    struct slice topic;
    uint32_t index;
};

#define TOPICS_DIRECTORY "topics/"

uint64_t tier_random_id(void); /* neither 0 nor UINT64_MAX */
/* Both return a text in `out`. A NULL object gives the directory of the owner. */
const char *tier_cluster_directory(const uint8_t cluster_id[16], struct buf *out);
const char *object_key(const struct tier_place *p, unsigned owner, const struct tier_object *o,
                       struct buf *out);
uint64_t tier_directory_generation(const char *name); /* 0: it is not the name of such a directory */

bool object_parse_name(const char *name, uint64_t bytes, struct tier_object *ret);
bool object_is_plausible(const struct tier_object *o);

size_t object_index_bytes(const struct tier_object *o);
void object_put_index(struct buf *out, const struct tier_object *o, const struct tier_block *blocks);
bool object_parse_index(struct slice index, const struct tier_object *o, struct tier_block ret[BLOCKS_MAX]);
bool object_is_intact(struct slice data, const struct tier_object *o, struct tier_block ret[BLOCKS_MAX]);

void block_put_aborted(const struct stream_txn *t, void *out);
/* Appends those of `rows` that reach into [from, to), each as a struct stream_txn. */
void block_select_aborted(struct slice rows, int64_t from, int64_t to, struct buf *out);

#endif

/* Decides which changes of the internal database need erasure. Most of its records are the server's own
 * bookkeeping, which changes constantly: positions, group membership, and the state of transactions, share
 * groups and sinks. Only these hold data of clients:
 *
 *   outbox:...   messages (partition/outbox.h)
 *   pops         popped elements (pop_records.h)
 *   group:...    the group's name, and its offsets with their metadata (stream/group_store.h) */
#include "kv/superseded.h"

#include "kv/state.h"

enum { OFFSET_FIELD_TAG = 'o', OFFSET_METADATA_AT = 28 };

uint64_t kv_superseded(const struct kv *kv)
{
    return kv->superseded;
}

static bool holds_payloads(struct slice key)
{
    return slice_begins_with(key, SLICE_LIT(KV_OUTBOX_PREFIX)) || slice_eq(key, KV_POP_RECORDS_KEY);
}

static bool is_group(struct slice key)
{
    return slice_begins_with(key, SLICE_LIT("group:"));
}

void kv_supersede_internal_key(const struct kv_ref *r)
{
    r->kv->superseded += holds_payloads(r->key) || is_group(r->key);
}

static struct slice metadata_of(struct slice offset)
{
    size_t at = MIN_OF(offset.len, (size_t)OFFSET_METADATA_AT);

    return slice_of(offset.data + at, offset.len - at);
}

/* Kafka Streams commits its stream time with every offset: a version byte and a be64 timestamp in Base64
 * (TopicPartitionMetadata.encode). That is a position, like the offset. */
static bool is_stream_time(struct slice metadata)
{
    return metadata.len == 12 &&
           (slice_begins_with(metadata, SLICE_LIT("AQAA")) || slice_begins_with(metadata, SLICE_LIT("AgAA")));
}

static bool replaces_metadata(struct slice old, struct slice replacement)
{
    return old.len != 0 && !is_stream_time(old) && !slice_eq(old, replacement);
}

void kv_supersede_internal_element(const struct kv_ref *r, struct slice name, const struct slice *new_value)
{
    bool is_offset = is_group(r->key) && name.len != 0 && name.data[0] == OFFSET_FIELD_TAG;
    struct slice old = SLICE_LIT("");

    if (r->e == NULL || !(is_offset || holds_payloads(r->key)) || !elements_find(r->e, name, &old))
        return;
    if (new_value == NULL)
        r->kv->superseded++;
    else if (is_offset)
        r->kv->superseded += replaces_metadata(metadata_of(old), metadata_of(*new_value));
    else
        r->kv->superseded += old.len != 0;
}

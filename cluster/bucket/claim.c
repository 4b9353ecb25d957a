#include "cluster/bucket/claim.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "cluster/topology/identity.h"

#define CLAIM_MAGIC 0x474d4331u

enum { HEX = 16 };

static const char *const kind_names[CLAIM_KINDS] = {"backup",  "cluster", "erase",
                                                    "release", "retired", "tombstone"};

const char *claim_kind_name(enum claim_kind kind)
{
    return kind_names[kind];
}

const char *claim_name_text(const struct claim_name *n, char ret[CLAIM_NAME_BYTES])
{
    char id[33];

    identity_hex(n->cluster_id, id);
    snprintf(ret, CLAIM_NAME_BYTES, "%s-%s-%016" PRIx64 "-%016" PRIx64 "-%" PRIx32, kind_names[n->kind], id,
             n->token, n->previous, n->grace_s);
    return ret;
}

const char *claim_short_name(const struct claim_name *n, char ret[CLAIM_NAME_BYTES])
{
    snprintf(ret, CLAIM_NAME_BYTES, "%s-%016" PRIx64, kind_names[n->kind], n->token);
    return ret;
}

/* Reads up to 16 digits, and skips a dash after them. */
static uint64_t read_hex(const char **at)
{
    char digits[HEX + 1];
    size_t len = MIN_OF(strspn(*at, "0123456789abcdef"), (size_t)HEX);

    memcpy(digits, *at, len);
    digits[len] = '\0';
    *at += len + ((*at)[len] == '-');
    return strtoull(digits, NULL, HEX);
}

bool claim_name_parse(const char *text, struct claim_name *ret)
{
    size_t len = strcspn(text, "-");
    const char *at = text + len + (text[len] == '-');
    char again[CLAIM_NAME_BYTES];

    *ret = (struct claim_name){0};
    while (ret->kind < CLAIM_KINDS && !slice_eq(slice_of(text, len), slice_str(kind_names[ret->kind])))
        ret->kind++;
    be64_put(ret->cluster_id, read_hex(&at));
    be64_put(ret->cluster_id + 8, read_hex(&at));
    ret->token = read_hex(&at);
    ret->previous = read_hex(&at);
    ret->grace_s = (uint32_t)read_hex(&at);
    return ret->kind < CLAIM_KINDS && ret->token != 0 && ret->token <= INT64_MAX &&
           ret->previous <= INT64_MAX && strcmp(claim_name_text(ret, again), text) == 0;
}

void claim_put_entry(struct buf *entries, const struct claim_entry *e)
{
    struct buf state = {0};

    tier_state_encode(&e->state, &state);
    buf_put_be64(entries, e->topic.id);
    tier_topic_encode(&e->topic, entries);
    buf_put_be32(entries, e->index);
    buf_put_be64(entries, (uint64_t)e->from);
    buf_put_be64(entries, (uint64_t)e->to);
    buf_put_lslice(entries, buf_slice(&state));
    buf_fini(&state);
}

bool claim_next_entry(struct reader *r, struct claim_entry *ret)
{
    uint64_t topic_id;

    if (r->bad || reader_left(r) == 0)
        return false;
    topic_id = reader_be64(r);
    tier_topic_read(r, &ret->topic);
    ret->topic.id = topic_id;
    ret->index = reader_be32(r);
    ret->from = (int64_t)reader_be64(r);
    ret->to = (int64_t)reader_be64(r);
    if (!tier_state_decode(reader_lslice(r), &ret->state))
        r->bad = true;
    return !r->bad;
}

bool claim_entries_are_valid(struct slice entries)
{
    struct reader r = reader_of(entries);
    struct claim_entry e;

    while (claim_next_entry(&r, &e))
        continue;
    return !r.bad;
}

bool claim_entry_of(const struct topology *v, uint64_t topic_id, uint32_t index,
                    const struct tier_state *state, struct claim_entry *ret)
{
    const struct topo_topic *t = topo_topic_by_number(v, topic_id);

    *ret = (struct claim_entry){.index = index, .from = state->start, .to = INT64_MAX, .state = *state};
    if (t != NULL)
        ret->topic = *t;
    else if (!topo_deleted_tiered_topic(v, topic_id, &ret->topic))
        ret->topic = (struct topo_topic){0};
    ret->topic.id = topic_id;
    return t != NULL && !topo_topic_discards_remote(t);
}

void claim_encode(struct slice entries, struct buf *out)
{
    buf_clear(out);
    buf_put_be32(out, CLAIM_MAGIC);
    buf_put_slice(out, entries);
    buf_put_be32(out, crc32c(0, out->data, out->len));
}

bool claim_decode(struct slice body, struct slice *ret_entries)
{
    if (body.len < 8 || be32_get(body.data) != CLAIM_MAGIC ||
        be32_get(body.data + body.len - 4) != crc32c(0, body.data, body.len - 4))
        return false;
    *ret_entries = slice_of(body.data + 4, body.len - 8);
    return claim_entries_are_valid(*ret_entries);
}

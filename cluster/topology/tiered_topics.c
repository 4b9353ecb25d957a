#include "cluster/topology/tiered_topics.h"

#include "base/check.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"

enum {
    PREFIX_LEN = sizeof(TIER_SETTING_PREFIX) - 1,
    ID_DIGITS = 16,
    INDEX_DIGITS = 8,
    NAME_LEN = PREFIX_LEN + ID_DIGITS + INDEX_DIGITS
};

/* Every fetch builds a name, so this avoids printf. */
static void put_hex(char *to, uint64_t n, unsigned digits)
{
    for (; digits > 0; n >>= 4)
        to[--digits] = "0123456789abcdef"[n & 15];
}

static uint64_t get_hex(const uint8_t *from, unsigned digits)
{
    uint64_t n = 0;

    for (unsigned i = 0; i < digits; i++)
        n = n << 4 | (uint8_t)(from[i] <= '9' ? from[i] - '0' : from[i] - 'a' + 10);
    return n;
}

struct slice tier_setting_name(uint64_t topic_id, int64_t index, char ret[TIER_SETTING_BYTES])
{
    size_t len = index < 0 ? PREFIX_LEN + ID_DIGITS : NAME_LEN;

    memcpy(ret, TIER_SETTING_PREFIX, PREFIX_LEN);
    put_hex(ret + PREFIX_LEN, topic_id, ID_DIGITS);
    put_hex(ret + PREFIX_LEN + ID_DIGITS, (uint64_t)index, INDEX_DIGITS);
    ret[len] = '\0';
    return slice_of(ret, len);
}

bool tier_state_decode(struct slice value, struct tier_state *ret)
{
    struct reader r = reader_of(value);
    struct slice owners, name;

    ret->generation = reader_be64(&r);
    ret->lineage = reader_be64(&r);
    ret->sequence = reader_be64(&r);
    ret->last_object = reader_be64(&r);
    ret->start = (int64_t)reader_be64(&r);
    ret->end = (int64_t)reader_be64(&r);
    ret->max_timestamp = (int64_t)reader_be64(&r);
    ret->bytes = reader_be64(&r);
    ret->writer = reader_u8(&r);
    ret->owner_count = reader_u8(&r);
    owners = reader_slice(&r, ret->owner_count * sizeof(ret->owners[0]));
    name = reader_slice(&r, reader_left(&r));
    ret->name[0] = '\0';
    if (r.bad || ret->writer >= ret->owner_count || ret->owner_count > TIER_OWNERS_MAX || ret->start < 0 ||
        ret->start > ret->end || name.len > TIER_NAME_MAX || ret->generation > INT64_MAX) {
        ret->generation = ret->owner_count = 0;
        return false;
    }
    memcpy(ret->owners, owners.data, owners.len);
    memcpy(ret->name, name.data, name.len);
    ret->name[name.len] = '\0';
    return ret->generation != 0;
}

void tier_state_encode(const struct tier_state *s, struct buf *out)
{
    const uint64_t numbers[] = {s->generation,
                                s->lineage,
                                s->sequence,
                                s->last_object,
                                (uint64_t)s->start,
                                (uint64_t)s->end,
                                (uint64_t)s->max_timestamp,
                                s->bytes};

    CHECK(s->start <= s->end && s->writer < s->owner_count);
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        buf_put_be64(out, numbers[i]);
    buf_put_u8(out, s->writer);
    buf_put_u8(out, s->owner_count);
    buf_put(out, s->owners, s->owner_count * sizeof(s->owners[0]));
    buf_put_str(out, s->name);
}

bool topo_tier_state(const struct topology *v, uint64_t topic_id, uint32_t index, struct tier_state *ret)
{
    char name[TIER_SETTING_BYTES];

    (void)tier_setting_name(topic_id, index, name);
    return tier_state_decode(topo_config(v, name), ret);
}

static bool note_found(struct slice name, void *item, void *found)
{
    (void)name;
    (void)item;
    *(bool *)found = true;
    return false;
}

bool topo_has_tier_states(const struct topology *v, uint64_t topic_id)
{
    char name[TIER_SETTING_BYTES];
    bool found = false;

    (void)tier_setting_name(topic_id, 0, name);
    pmap_each_prefix(&v->configs, slice_of(name, PREFIX_LEN + (topic_id != 0 ? ID_DIGITS : 0)), note_found,
                     &found);
    return found;
}

struct visitor {
    tier_state_fn *fn;
    void *arg;
};

static bool visit(struct slice name, struct slice value, void *visitor)
{
    const struct visitor *v = visitor;
    struct tier_state state;

    if (name.len == ID_DIGITS + INDEX_DIGITS && tier_state_decode(value, &state))
        v->fn(get_hex(name.data, ID_DIGITS), (uint32_t)get_hex(name.data + ID_DIGITS, INDEX_DIGITS), &state,
              v->arg);
    return true;
}

void topo_each_tier_state(const struct topology *v, tier_state_fn *fn, void *arg)
{
    topo_each_config(v, SLICE_LIT(TIER_SETTING_PREFIX), visit, &(struct visitor){fn, arg});
}

void topo_cmd_tier_state(struct buf *out, const struct topology *v, uint64_t topic_id, uint32_t index,
                         const struct tier_state *next)
{
    char text[TIER_SETTING_BYTES];
    struct slice name = tier_setting_name(topic_id, index, text);
    struct buf value = {0};

    topo_cmd_guard(out, v, TOPO_OF_SETTING, name);
    if (next->generation == 0) {
        topo_cmd_config_delete(out, name);
        return;
    }
    tier_state_encode(next, &value);
    topo_cmd_config_put(out, name, buf_slice(&value));
    buf_fini(&value);
}

void tier_topic_encode(const struct topo_topic *t, struct buf *out)
{
    buf_put_lslice(out, t->name);
    buf_put_be32(out, t->partitions);
    buf_put_be16(out, (uint16_t)t->replication_factor);
    buf_put_lslice(out, t->configs);
}

void tier_topic_read(struct reader *r, struct topo_topic *ret)
{
    *ret = (struct topo_topic){.name = reader_lslice(r)};
    ret->partitions = reader_be32(r);
    ret->replication_factor = (int16_t)reader_be16(r);
    ret->configs = reader_lslice(r);
}

bool topo_deleted_tiered_topic(const struct topology *v, uint64_t topic_id, struct topo_topic *ret)
{
    char name[TIER_SETTING_BYTES];
    struct reader r;

    (void)tier_setting_name(topic_id, -1, name);
    r = reader_of(topo_config(v, name));
    tier_topic_read(&r, ret);
    return !r.bad;
}

struct description_visitor {
    void (*fn)(uint64_t topic_id, void *arg);
    void *arg;
};

static bool visit_description(struct slice name, struct slice value, void *visitor)
{
    const struct description_visitor *v = visitor;

    (void)value;
    if (name.len == ID_DIGITS)
        v->fn(get_hex(name.data, ID_DIGITS), v->arg);
    return true;
}

void topo_each_deleted_tiered_topic(const struct topology *v, void (*fn)(uint64_t topic_id, void *arg),
                                    void *arg)
{
    topo_each_config(v, SLICE_LIT(TIER_SETTING_PREFIX), visit_description,
                     &(struct description_visitor){fn, arg});
}

void topo_cmd_forget_tiered_topic(struct buf *out, uint64_t topic_id)
{
    char name[TIER_SETTING_BYTES];

    topo_cmd_config_delete(out, tier_setting_name(topic_id, -1, name));
}

void topo_cmd_topic_adopt(struct buf *out, const struct topo_topic *t, struct slice states)
{
    struct buf creation = {0};

    topo_cmd_topic_create(&creation, t);
    buf_put_u8(out, TOPO_CMD_TOPIC_ADOPT);
    buf_put_lslice(out, t->name);
    buf_put_lslice(out, states);
    buf_put_lslice(out, slice_of(creation.data + 1, creation.len - 1));
    buf_fini(&creation);
}

static bool is_set(const struct topo_topic *t, const char *name)
{
    return slice_ieq(topo_topic_config(t, name), "true");
}

bool topo_topic_is_tiered(const struct topo_topic *t)
{
    return is_set(t, "remote.storage.enable");
}

bool topo_topic_uploads(const struct topo_topic *t)
{
    return topo_topic_is_tiered(t) && !is_set(t, "remote.log.copy.disable") && !topo_topic_is_compacted(t);
}

bool topo_topic_discards_remote(const struct topo_topic *t)
{
    return !topo_topic_is_tiered(t) && is_set(t, "remote.log.delete.on.disable");
}

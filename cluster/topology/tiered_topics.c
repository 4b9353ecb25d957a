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

static struct slice name_of(uint64_t topic_id, uint32_t index, char ret[NAME_LEN + 1])
{
    memcpy(ret, TIER_SETTING_PREFIX, PREFIX_LEN);
    put_hex(ret + PREFIX_LEN, topic_id, ID_DIGITS);
    put_hex(ret + PREFIX_LEN + ID_DIGITS, index, INDEX_DIGITS);
    ret[NAME_LEN] = '\0';
    return slice_of(ret, NAME_LEN);
}

static bool decode(struct slice value, struct tier_state *ret)
{
    struct reader r = reader_of(value);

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
    if (ret->writer >= ret->owner_count || ret->owner_count > TIER_OWNERS_MAX ||
        reader_left(&r) != ret->owner_count * sizeof(ret->owners[0]))
        ret->generation = ret->owner_count = 0;
    else
        memcpy(ret->owners, r.p, reader_left(&r));
    return ret->generation != 0;
}

static void encode(const struct tier_state *s, struct buf *out)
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
}

bool topo_tier_state(const struct topology *v, uint64_t topic_id, uint32_t index, struct tier_state *ret)
{
    char name[NAME_LEN + 1];

    (void)name_of(topic_id, index, name);
    return decode(topo_config(v, name), ret);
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
    char name[NAME_LEN + 1];
    bool found = false;

    (void)name_of(topic_id, 0, name);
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

    if (name.len == ID_DIGITS + INDEX_DIGITS && decode(value, &state))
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
    char text[NAME_LEN + 1];
    struct slice name = name_of(topic_id, index, text);
    struct buf value = {0};

    topo_cmd_guard(out, v, TOPO_OF_SETTING, name);
    if (next->generation == 0) {
        topo_cmd_config_delete(out, name);
        return;
    }
    encode(next, &value);
    topo_cmd_config_put(out, name, buf_slice(&value));
    buf_fini(&value);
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

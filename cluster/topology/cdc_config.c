#include "cluster/topology/cdc_config.h"

#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"

enum { BEFORE = 1, SNAPSHOT = 2 };

void topo_capture_put(struct buf *out, const struct topo_capture *c)
{
    buf_put_be64(out, c->id);
    buf_put_u8(out, (uint8_t)c->database);
    buf_put_u8(out, (c->before ? BEFORE : 0) | (c->snapshot ? SNAPSHOT : 0));
    buf_put_uvarint(out, c->value_max);
    buf_put_lslice(out, c->match);
    buf_put_lslice(out, c->topic);
    buf_put_lslice(out, c->vhost);
    buf_put_lslice(out, c->exchange);
}

bool topo_capture_read(struct slice name, struct slice value, struct topo_capture *ret)
{
    struct reader r = reader_of(value);
    uint8_t flags;

    *ret = (struct topo_capture){.name = name, .id = reader_be64(&r)};
    ret->database = reader_u8(&r);
    flags = reader_u8(&r);
    ret->before = flags & BEFORE;
    ret->snapshot = flags & SNAPSHOT;
    ret->value_max = (uint32_t)reader_uvarint(&r);
    ret->match = reader_lslice(&r);
    ret->topic = reader_lslice(&r);
    ret->vhost = reader_lslice(&r);
    ret->exchange = reader_lslice(&r);
    return !r.bad;
}

bool topo_captures_equal(const struct topo_capture *a, const struct topo_capture *b)
{
    return slice_eq(a->name, b->name) && slice_eq(a->match, b->match) && slice_eq(a->topic, b->topic) &&
           slice_eq(a->vhost, b->vhost) && slice_eq(a->exchange, b->exchange) && a->database == b->database &&
           a->value_max == b->value_max && a->before == b->before && a->snapshot == b->snapshot;
}

struct walk {
    void (*fn)(const struct topo_capture *c, void *arg);
    void *arg;
};

static bool visit(struct slice name, struct slice value, void *arg)
{
    const struct walk *w = arg;
    struct topo_capture c;

    if (topo_capture_read(name, value, &c))
        w->fn(&c, w->arg);
    return true;
}

void topo_each_capture(const struct topology *v, void (*fn)(const struct topo_capture *c, void *arg),
                       void *arg)
{
    topo_each_config(v, SLICE_LIT(TOPO_CAPTURE_SETTING), visit, &(struct walk){fn, arg});
}

static void note_database(const struct topo_capture *c, void *arg)
{
    ((bool *)arg)[c->database] = true;
}

bool topo_database_is_captured(const struct topology *v, uint32_t database)
{
    bool captured[UINT8_MAX + 1] = {0};

    topo_each_capture(v, note_database, captured);
    return database < ARRAY_LEN(captured) && captured[database];
}

static struct buf setting_of(struct slice name)
{
    struct buf setting = {0};

    buf_put_slice(&setting, SLICE_LIT(TOPO_CAPTURE_SETTING));
    buf_put_slice(&setting, name);
    return setting;
}

void topo_cmd_guard_captures(struct buf *out, const struct topology *v)
{
    topo_cmd_guard(out, v, TOPO_OF_SETTINGS, SLICE_LIT(TOPO_CAPTURE_SETTING));
}

void topo_cmd_capture_put(struct buf *out, const struct topo_capture *c)
{
    struct buf setting = setting_of(c->name), value = {0};

    topo_capture_put(&value, c);
    topo_cmd_config_put(out, buf_slice(&setting), buf_slice(&value));
    buf_fini(&setting);
    buf_fini(&value);
}

void topo_cmd_capture_delete(struct buf *out, struct slice name)
{
    struct buf setting = setting_of(name);

    topo_cmd_config_delete(out, buf_slice(&setting));
    buf_fini(&setting);
}

struct target_search {
    struct slice topic;
    bool found;
};

static void note_target(const struct topo_capture *c, void *arg)
{
    struct target_search *search = arg;

    search->found |= slice_eq(c->topic, search->topic);
}

bool topo_is_capture_target(const struct topology *v, struct slice topic)
{
    struct target_search search = {topic, false};

    topo_each_capture(v, note_target, &search);
    return search.found;
}

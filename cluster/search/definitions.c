#include "cluster/search/definitions.h"

#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/state.h"
#include "search/error.h"

struct setting_name {
    uint8_t bytes[sizeof(SEARCH_INDEX_SETTING) + SEARCH_NAME_BYTES_MAX];
};

/* An overlong name gives a setting that does not exist. */
static struct slice setting_of(struct setting_name *space, const char *prefix, struct slice name)
{
    uint8_t *end = mempcpy(space->bytes, prefix, strlen(prefix));

    _Static_assert(sizeof(SEARCH_INDEX_SETTING) == sizeof(SEARCH_ALIAS_SETTING), "one buffer fits both");
    if (name.len != 0)
        end = mempcpy(end, name.data, MIN_OF(name.len, (size_t)SEARCH_NAME_BYTES_MAX + 1));
    return slice_of(space->bytes, (size_t)(end - space->bytes));
}

static const struct topo_config_item *find(const struct topology *v, const char *prefix, struct slice name)
{
    struct setting_name space;

    return pmap_get(&v->configs, setting_of(&space, prefix, name));
}

struct search_definition search_definition_decode(struct slice name, struct slice value)
{
    struct reader r = reader_of(value);
    struct search_definition d = {.name = name, .id = reader_be64(&r)};

    d.db = reader_u8(&r);
    d.arguments = reader_slice(&r, reader_left(&r));
    return d;
}

bool search_definition_find(const struct topology *v, struct slice name, struct search_definition *ret)
{
    const struct topo_config_item *item = find(v, SEARCH_INDEX_SETTING, name);

    if (item != NULL)
        *ret = search_definition_decode(name, item->value);
    return item != NULL;
}

bool search_alias_find(const struct topology *v, struct slice alias, struct search_definition *ret)
{
    const struct topo_config_item *item = find(v, SEARCH_ALIAS_SETTING, alias);
    struct reader r = reader_of(item != NULL ? item->value : SLICE_NONE);
    uint64_t id = reader_be64(&r);

    return !r.bad && search_definition_find(v, reader_slice(&r, reader_left(&r)), ret) && ret->id == id;
}

bool search_definition_resolve(const struct topology *v, struct slice name_or_alias,
                               struct search_definition *ret)
{
    return search_definition_find(v, name_or_alias, ret) || search_alias_find(v, name_or_alias, ret);
}

struct listing {
    const struct search_definition *of;
    struct buf *out;
    uint32_t count;
};

static bool list_name(struct slice name, struct slice value, void *arg)
{
    struct listing *l = arg;
    struct reader r = reader_of(value);

    if (l->of != NULL && reader_be64(&r) != l->of->id)
        return true;
    l->count++;
    if (l->out != NULL)
        buf_put_lslice(l->out, name);
    return true;
}

uint32_t search_list_indexes(const struct topology *v, struct buf *out)
{
    struct listing l = {.out = out};

    topo_each_config(v, SLICE_LIT(SEARCH_INDEX_SETTING), list_name, &l);
    return l.count;
}

uint32_t search_list_aliases(const struct topology *v, const struct search_definition *of, struct buf *out)
{
    struct listing l = {.of = of, .out = out};

    topo_each_config(v, SLICE_LIT(SEARCH_ALIAS_SETTING), list_name, &l);
    return l.count;
}

static void put_command(struct buf *out, const struct topology *v, const char *prefix, struct slice name,
                        struct buf *value_take)
{
    struct setting_name space;
    struct slice setting = setting_of(&space, prefix, name);

    topo_cmd_guard(out, v, TOPO_OF_SETTING, setting);
    if (value_take->len == 0)
        topo_cmd_config_delete(out, setting);
    else
        topo_cmd_config_put(out, setting, buf_slice(value_take));
    buf_fini(value_take);
}

void search_cmd_index(struct buf *out, const struct topology *v, struct slice name,
                      const struct search_definition *d)
{
    struct buf value = {0};

    if (d != NULL) {
        buf_put_be64(&value, d->id);
        buf_put_u8(&value, d->db);
        buf_put_slice(&value, d->arguments);
    }
    put_command(out, v, SEARCH_INDEX_SETTING, name, &value);
}

void search_cmd_alias(struct buf *out, const struct topology *v, struct slice alias,
                      const struct search_definition *d)
{
    struct buf value = {0};

    if (d != NULL) {
        buf_put_be64(&value, d->id);
        buf_put_slice(&value, d->name);
    }
    put_command(out, v, SEARCH_ALIAS_SETTING, alias, &value);
}

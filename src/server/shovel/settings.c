#include "server/shovel/settings.h"

#include "server/common/json_table.h"
#include "server/shovel/uri.h"

enum { URIS_MAX = 64 };

const json_t *shovel_setting(const json_t *settings, const char *key)
{
    const json_t *value = json_object_get(settings, key);

    if (value == NULL && (strncmp(key, "src-", 4) == 0 || strncmp(key, "dest-", 5) == 0))
        value = json_object_get(settings, strchr(key, '-') + 1);
    return json_is_null(value) ? NULL : value;
}

struct slice shovel_text(const json_t *settings, const char *key)
{
    return api_slice(shovel_setting(settings, key));
}

int64_t shovel_number(const json_t *settings, const char *key, int64_t absent)
{
    const json_t *value = shovel_setting(settings, key);

    return json_is_integer(value) ? json_integer_value(value) : absent;
}

bool shovel_flag(const json_t *settings, const char *key)
{
    const json_t *value = shovel_setting(settings, key);

    return json_is_true(value);
}

bool shovel_says(const json_t *settings, const char *key, const char *word)
{
    return slice_eq(shovel_text(settings, key), slice_str(word));
}

void shovel_table(const json_t *settings, const char *key, struct buf *out)
{
    struct buf why = {0};

    CHECK(table_from_json(shovel_setting(settings, key), out, &why));
}

size_t shovel_uri_count(const json_t *uris)
{
    return json_is_string(uris) ? 1 : json_array_size(uris);
}

struct slice shovel_uri_at(const json_t *uris, size_t index)
{
    size_t count = json_array_size(uris);

    return api_slice(count == 0 ? uris : json_array_get(uris, index % count));
}

bool shovel_uses_amqp_1_0(const json_t *settings)
{
    return shovel_says(settings, "src-protocol", "amqp10") ||
           shovel_says(settings, "dest-protocol", "amqp10");
}

/* ---- message properties ---- */

static bool read_shortstr(const json_t *value, struct slice *ret)
{
    *ret = api_slice(value);
    return ret->data != NULL && ret->len <= UINT8_MAX;
}

static bool read_u64(const json_t *value, uint64_t *ret)
{
    *ret = (uint64_t)json_integer_value(value);
    return json_is_integer(value) && json_integer_value(value) >= 0;
}

static bool read_octet(const json_t *value, uint8_t *ret)
{
    *ret = (uint8_t)json_integer_value(value);
    return json_is_integer(value) && json_integer_value(value) == *ret;
}

/* RabbitMQ does not allow overriding the headers. */
static bool read_table(const json_t *value, const struct slice *headers)
{
    (void)value;
    (void)headers;
    return false;
}

bool shovel_override_properties(const json_t *overrides, struct amqp_properties *p)
{
    size_t applied = 0;

#define P(bit, kind, name)                                                                                   \
    if (json_object_get(overrides, #name) != NULL) {                                                         \
        applied += read_##kind(json_object_get(overrides, #name), &p->name);                                 \
        p->flags |= AMQP_HAS_##name;                                                                         \
    }
#include "protocols/amqp/properties.def"
#undef P
    return applied == json_object_size(overrides);
}

/* ---- validation ---- */

enum { SHOVEL = 1, AMQP_1_0 = 2, UPSTREAM = 4, SET_MEMBER = 8, LINK = UPSTREAM | SET_MEMBER };

struct key {
    unsigned allowed;
    const char *name;
    bool (*check)(const struct key *k, const json_t *value, struct buf *why);
    const char *words;
    int min;
};

static bool should_be(const char *name, const char *what, struct buf *why)
{
    buf_printf(why, "%s should be %s", name, what);
    return false;
}

static bool is_name(const struct key *k, const json_t *value, struct buf *why)
{
    struct slice name;

    return read_shortstr(value, &name) || should_be(k->name, "a string of at most 255 bytes", why);
}

static bool is_flag(const struct key *k, const json_t *value, struct buf *why)
{
    return json_is_boolean(value) || should_be(k->name, "true or false", why);
}

static bool is_number(const struct key *k, const json_t *value, struct buf *why)
{
    return (json_is_integer(value) && json_integer_value(value) >= k->min) ||
           should_be(k->name, k->min == 0 ? "a non-negative integer" : "a positive integer", why);
}

static bool is_word(const struct key *k, const json_t *value, struct buf *why)
{
    for (struct slice words = slice_str(k->words); words.len != 0;)
        if (slice_eq(slice_cut(&words, ' '), api_slice(value)))
            return true;
    buf_printf(why, "%s should be one of: %s", k->name, k->words);
    return false;
}

static bool is_limit(const struct key *k, const json_t *value, struct buf *why)
{
    uint64_t count;

    return read_u64(value, &count) || slice_eq(api_slice(value), SLICE_LIT("never")) ||
           slice_eq(api_slice(value), SLICE_LIT("queue-length")) ||
           should_be(k->name, "a number, \"never\" or \"queue-length\"", why);
}

static bool is_table(const struct key *k, const json_t *value, struct buf *why)
{
    struct buf table = {0};
    bool valid = table_from_json(value, &table, why);

    if (!valid)
        buf_printf(why, " (%s)", k->name);
    buf_fini(&table);
    return valid;
}

static bool is_properties(const struct key *k, const json_t *value, struct buf *why)
{
    return is_table(k, value, why) &&
           (shovel_override_properties(value, &(struct amqp_properties){0}) ||
            should_be(k->name, "message properties, such as {\"delivery_mode\": 2}", why));
}

static bool is_uris(const struct key *k, const json_t *value, struct buf *why)
{
    size_t count = shovel_uri_count(value);
    struct shovel_uri uri;

    if (count == 0 || count > URIS_MAX)
        return should_be(k->name, "a URI or a list of 1 to 64 URIs", why);
    for (size_t i = 0; i < count; i++) {
        const char *problem = shovel_uri_parse(shovel_uri_at(value, i), SLICE_LIT("/"), &uri);

        if (problem != NULL) {
            buf_printf(why, "%s is not a valid URI: %s", k->name, problem);
            return false;
        }
    }
    return true;
}

static const struct key keys[] = {
#define IS(type) .check = is_##type
#define FROM(least) .check = is_number, .min = (least)
#define WORDS(all) .check = is_word, .words = (all)
#define KEY(where, text, type) {.allowed = (where), .name = (text), type},
#include "server/shovel/settings.def"
};

static bool check_key(const char *name, const json_t *value, unsigned where, struct buf *why)
{
    for (const struct key *k = keys; k < keys + ARRAY_LEN(keys); k++)
        if ((k->allowed & where) != 0 && strcmp(k->name, name) == 0)
            return json_is_null(value) || k->check(k, value, why);
    buf_printf(why, "Unrecognised key \"%.100s\"", name);
    return false;
}

static bool check_keys(const json_t *settings, unsigned where, struct buf *why)
{
    const char *name;
    json_t *value;

    if (!json_is_object(settings))
        return should_be("the value", "an object", why);
    json_object_foreach ((json_t *)settings, name, value) {
        if (!check_key(name, value, where, why))
            return false;
    }
    return true;
}

static bool require(const json_t *settings, const char *key, struct buf *why)
{
    if (shovel_setting(settings, key) != NULL)
        return true;
    buf_printf(why, "Key \"%s\" not found", key);
    return false;
}

static bool check_shovel(const json_t *settings, struct buf *why)
{
    bool amqp_1_0 = shovel_uses_amqp_1_0(settings);

    if (!check_keys(settings, SHOVEL | (amqp_1_0 ? AMQP_1_0 : 0), why) ||
        !require(settings, "src-uri", why) || !require(settings, "dest-uri", why))
        return false;
    if (!amqp_1_0 &&
        (shovel_text(settings, "src-queue").len == 0) == (shovel_text(settings, "src-exchange").len == 0))
        return should_be("exactly one of src-queue and src-exchange", "set", why);
    if (shovel_text(settings, "dest-queue").len != 0 && shovel_text(settings, "dest-exchange").len != 0)
        return should_be("at most one of dest-queue and dest-exchange", "set", why);
    return true;
}

static bool check_set(const json_t *members, struct buf *why)
{
    if (!json_is_array(members))
        return should_be("the value", "a list, such as [{\"upstream\": \"east\"}]", why);
    for (size_t i = 0; i < json_array_size(members); i++)
        if (!check_keys(json_array_get(members, i), SET_MEMBER, why) ||
            !require(json_array_get(members, i), "upstream", why))
            return false;
    return true;
}

bool shovel_check_value(struct slice component, const json_t *value, struct buf *why)
{
    if (slice_eq(component, PARAMETER_SHOVEL))
        return check_shovel(value, why);
    if (slice_eq(component, PARAMETER_UPSTREAM_SET))
        return check_set(value, why);
    return check_keys(value, UPSTREAM, why) && require(value, "uri", why);
}

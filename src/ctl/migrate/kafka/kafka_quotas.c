/* Copies client quotas (KIP-546). A set of quotas is a JSON object. Each key is the JSON text of
 * [entity, quota name], where the entity maps each type to a name, or to null for the default. */
#include <stdlib.h>

#include "base/check.h"
#include "ctl/migrate/kafka/kafka_migrate.h"

enum { BATCH_MAX = 1000 };

static const struct link_api describe =
    LINK_API(DESCRIBE_CLIENT_QUOTAS, describe_client_quotas, 0, NULL, NULL);
static const struct link_api alter = LINK_API(ALTER_CLIENT_QUOTAS, alter_client_quotas, 0, "Entries", NULL);

static json_t *text_or_null(struct slice s)
{
    return s.data == NULL ? json_null() : json_stringn((const char *)s.data, s.len);
}

/* The value of each key is [entity, quota name, the bits of the double]. Returns as side_call. */
static int16_t read_quotas(struct side *s, json_t *set)
{
    struct link_request r;
    struct kout *o = side_begin(s, &r, &describe);
    struct kin in;
    int16_t code;

    kout_array(o, "Components");
    kout_array_end(o);
    kout_bool(o, "Strict", false);
    code = side_call(s, SIDE_CONTROLLER, &r, &in);
    if (code != 0 || kin_array(&in, "Entries") <= 0)
        return code;
    while (kin_item(&in)) {
        json_t *entity = json_object();

        (void)kin_array(&in, "Entity");
        while (kin_item(&in)) {
            struct slice type = kin_string(&in, "EntityType");
            json_t *name = text_or_null(kin_string(&in, "EntityName"));

            json_object_setn_new(entity, (const char *)type.data, type.len,
                                 name != NULL ? name : json_string("?"));
        }
        (void)kin_array(&in, "Values");
        while (kin_item(&in)) {
            json_t *quota = json_pack("[O, o?]", entity, text_or_null(kin_string(&in, "Key")));
            char *key = json_dumps(quota, JSON_COMPACT | JSON_SORT_KEYS);

            json_array_append_new(quota, json_integer(kin_i64(&in, "Value", 0)));
            json_object_set_new(set, key, quota);
            free(key);
        }
        json_decref(entity);
    }
    return 0;
}

static const char *kind_of(const json_t *quota)
{
    const char *kind = json_string_value(json_array_get(quota, 1));

    return kind == NULL ? "" : kind;
}

static void report(struct move *m, enum access_state state, const json_t *quota, struct slice note)
{
    struct buf text = {0};
    const char *type;
    json_t *name;

    buf_put_str(&text, kind_of(quota));
    json_object_foreach (json_array_get(quota, 0), type, name)
        buf_printf(&text, " %s=%s", type, json_is_string(name) ? json_string_value(name) : "<default>");
    access_report_add(&m->transfer.access, state, "quota", buf_slice(&text), "%.*s", (int)note.len,
                      (const char *)note.data);
    buf_fini(&text);
}

static void put_entry(struct kout *o, const json_t *quota)
{
    int64_t bits = json_integer_value(json_array_get(quota, 2));
    const char *type;
    json_t *name;
    double value;

    memcpy(&value, &bits, sizeof(value));
    kout_item(o);
    kout_array(o, "Entity");
    json_object_foreach (json_array_get(quota, 0), type, name) {
        kout_item(o);
        kout_str(o, "EntityType", type);
        kout_str(o, "EntityName", json_string_value(name));
    }
    kout_array_end(o);
    kout_array(o, "Ops");
    kout_item(o);
    kout_str(o, "Key", kind_of(quota));
    kout_f64(o, "Value", value);
    kout_bool(o, "Remove", false);
    kout_array_end(o);
}

/* Sets `count` of the quotas. The target answers in the order of the request. */
static bool send_batch(struct move *m, const json_t *quotas, size_t first, size_t count)
{
    struct link_request r;
    struct kout *o = side_begin(&m->target, &r, &alter);
    struct kin in;

    kout_array(o, "Entries");
    for (size_t i = 0; i < count; i++)
        put_entry(o, json_array_get(quotas, first + i));
    kout_array_end(o);
    kout_bool(o, "ValidateOnly", m->transfer.access.dry_run);
    if (side_call(&m->target, SIDE_CONTROLLER, &r, &in) == SIDE_FAILED)
        return false;
    (void)kin_array(&in, "Entries");
    for (size_t i = 0; i < count && kin_item(&in); i++) {
        int16_t code = kin_i16(&in, "ErrorCode", 0);
        struct slice why = kin_string(&in, "ErrorMessage");

        if (code != 0)
            report(m, ACCESS_MISSING, json_array_get(quotas, first + i),
                   why.len != 0 ? why : slice_str(kafka_error_text(code)));
        access_report_count(&m->transfer.access, "quotas", code == 0);
    }
    return true;
}

bool kafka_quotas_copy(struct move *m)
{
    json_t *source = json_object(), *target = json_object(), *missing = json_array(), *quota;
    int16_t code =
        m->source.offers[describe.key] ? read_quotas(&m->source, source) : KAFKA_ERR_UNSUPPORTED_VERSION;
    bool ok = code != SIDE_FAILED && (code != 0 || read_quotas(&m->target, target) != SIDE_FAILED);
    const char *key;

    if (ok && code != 0)
        access_report_add(&m->transfer.access, ACCESS_UNKNOWN, "quota", SLICE_LIT("*"),
                          "none was copied, because the source does not list them (%s)",
                          kafka_error_name(code));
    json_object_foreach (source, key, quota)
        if (!json_equal(quota, json_object_get(target, key)))
            json_array_append(missing, quota);
    json_object_foreach (target, key, quota)
        if (json_object_get(source, key) == NULL)
            report(m, ACCESS_EXTRA, quota, SLICE_LIT("only the target has it"));
    for (size_t at = 0; ok && at < json_array_size(missing); at += BATCH_MAX)
        ok = send_batch(m, missing, at, MIN_OF(json_array_size(missing) - at, (size_t)BATCH_MAX));
    json_decref(source);
    json_decref(target);
    json_decref(missing);
    return ok;
}

#include "server/shovel/redact.h"

#include "server/shovel/encryption.h"
#include "server/shovel/stored.h"
#include "server/shovel/uri.h"

static const char *const uri_settings[] = {"src-uri", "dest-uri", "uri"};

/* RabbitMQ takes the password of a client key from the query parameter "password". */
static void put_query(struct buf *out, struct slice query)
{
    for (uint8_t separator = '?'; query.len != 0; separator = '&') {
        struct slice pair = slice_cut(&query, '&'), value = pair;

        buf_put_u8(out, separator);
        if (slice_ieq(slice_cut(&value, '='), "password"))
            buf_put_str(out, "password="); /* GoMsg ignores it, so the task can run without it */
        else
            buf_put_slice(out, pair);
    }
}

/* Definitions and earlier releases may have stored an invalid URI, any part of which can be a password. */
static void put_redacted(struct buf *out, struct slice text)
{
    struct slice query = text, location = slice_cut(&query, '?');
    struct shovel_uri uri;

    if (shovel_uri_parse(text, SLICE_LIT("/"), &uri) != NULL) {
        buf_put_str(out, SHOVEL_NO_PASSWORD);
        return;
    }
    if (uri.password[0] != '\0') {
        struct slice credentials = slice_cut(&location, '@'), scheme = slice_cut(&credentials, ':');

        buf_put_slice(out, scheme);
        buf_put_u8(out, ':');
        buf_put_slice(out, slice_cut(&credentials, ':'));
        buf_put_str(out, ":" SHOVEL_NO_PASSWORD "@");
    }
    buf_put_slice(out, location);
    put_query(out, query);
}

static void redact_string(json_t *uri)
{
    struct buf text = {0};

    if (!json_is_string(uri))
        return;
    put_redacted(&text, api_slice(uri));
    CHECK(json_string_setn_nocheck(uri, (const char *)text.data, text.len) == 0);
    buf_fini(&text);
}

static void redact_object(const json_t *object)
{
    for (size_t i = 0; i < ARRAY_LEN(uri_settings); i++) {
        json_t *setting = json_object_get(object, uri_settings[i]);

        redact_string(setting);
        for (size_t k = 0; k < json_array_size(setting); k++)
            redact_string(json_array_get(setting, k));
    }
}

static bool has_placeholder(const json_t *uri)
{
    return json_is_string(uri) && strstr(json_string_value(uri), SHOVEL_NO_PASSWORD) != NULL;
}

bool shovel_lacks_password(const json_t *value)
{
    bool found = false;

    for (size_t i = 0; i < ARRAY_LEN(uri_settings); i++) {
        const json_t *setting = json_object_get(value, uri_settings[i]);

        found |= has_placeholder(setting);
        for (size_t k = 0; k < json_array_size(setting); k++)
            found |= has_placeholder(json_array_get(setting, k));
    }
    return found;
}

void shovel_value_for_backup(const void *config, const struct topo_parameter *p, struct buf *out)
{
    json_t *stored, *value, *old;

    if (!shovel_is_component(p->component))
        return;
    stored = shovel_stored(p);
    value = json_object_get(stored, "value");
    old = json_deep_copy(value);
    if (shovel_encryption_is_on(config)) /* it may have been stored before the key was set */
        shovel_encrypt(config, p, value);
    redact_object(value);
    for (size_t i = 0; i < json_array_size(value); i++)
        redact_object(json_array_get(value, i));
    if (value != NULL && !json_equal(value, old))
        shovel_stored_text(out, stored);
    json_decref(old);
    json_decref(stored);
}

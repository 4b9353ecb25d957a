#include "server/shovel/uri.h"

#include <ctype.h>
#include <stdio.h>

#include "protocols/amqp/client/link.h"
#include "protocols/http/api_request.h"

enum { HEARTBEAT_S = 10, CONNECT_MS = 10000, CONNECT_MS_MAX = 600000 };

static bool contains(struct slice text, char c)
{
    return text.len != 0 && memchr(text.data, c, text.len) != NULL;
}

static bool decode(struct slice text, char *out, size_t size)
{
    struct buf plain = {0};
    bool fits;

    http_put_decoded(&plain, text);
    fits = plain.len < size && !contains(buf_slice(&plain), '\0');
    buf_put_u8(&plain, 0);
    if (fits)
        memcpy(out, plain.data, plain.len);
    buf_fini(&plain);
    return fits;
}

static bool read_number(struct slice text, int min, int max, int *ret)
{
    int64_t n;

    if (!slice_to_i64(text, &n) || n < min || n > max)
        return false;
    *ret = (int)n;
    return true;
}

/* Other parameters tune RabbitMQ's client, and are ignored. */
static bool read_parameter(struct slice name, struct slice value, struct shovel_uri *u)
{
    if (slice_ieq(name, "heartbeat"))
        return read_number(value, 0, UINT16_MAX, &u->heartbeat_s);
    if (slice_ieq(name, "connection_timeout"))
        return read_number(value, 1, CONNECT_MS_MAX, &u->connect_ms);
    if (slice_ieq(name, "cacertfile"))
        return decode(value, u->ca, sizeof(u->ca));
    if (slice_ieq(name, "certfile"))
        return decode(value, u->certificate, sizeof(u->certificate));
    if (slice_ieq(name, "keyfile"))
        return decode(value, u->key, sizeof(u->key));
    if (slice_ieq(name, "server_name_indication"))
        return decode(value, u->server_name, sizeof(u->server_name));
    if (slice_ieq(name, "verify")) {
        u->verify = slice_ieq(value, "verify_peer");
        return u->verify || slice_ieq(value, "verify_none");
    }
    if (slice_ieq(name, "auth_mechanism")) {
        u->external = slice_ieq(value, "external");
        return u->external || slice_ieq(value, "plain") || slice_ieq(value, "amqplain");
    }
    return true;
}

static bool read_query(struct slice query, struct shovel_uri *u)
{
    while (query.len != 0) {
        struct slice value = slice_cut(&query, '&'), name = slice_cut(&value, '=');

        if (!read_parameter(name, value, u))
            return false;
    }
    return true;
}

static bool read_credentials(struct slice text, struct shovel_uri *u)
{
    u->has_password = contains(text, ':');
    return decode(slice_cut(&text, ':'), u->user, sizeof(u->user)) &&
           decode(text, u->password, sizeof(u->password));
}

/* Credentials whose separators are percent-encoded must not be shown or resolved as a host. */
static bool is_host(const char *text)
{
    for (; *text != '\0'; text++)
        if (!isalnum((unsigned char)*text) && strchr(".-_:%", *text) == NULL)
            return false;
    return true;
}

static bool read_address(struct slice text, struct shovel_uri *u)
{
    struct slice host;

    if (slice_begins_with(text, SLICE_LIT("["))) {
        if (!contains(text, ']'))
            return false;
        (void)slice_cut(&text, '[');
        host = slice_cut(&text, ']');
        if (slice_cut(&text, ':').len != 0)
            return false;
    } else {
        host = slice_cut(&text, ':');
    }
    if (host.len == 0 && text.len != 0)
        host = SLICE_LIT("localhost");
    u->port = u->tls ? AMQP_LINK_TLS_PORT : AMQP_LINK_PORT;
    return decode(host, u->host, sizeof(u->host)) && is_host(u->host) &&
           (text.len == 0 || read_number(text, 1, UINT16_MAX, &u->port));
}

const char *shovel_uri_parse(struct slice text, struct slice default_vhost, struct shovel_uri *ret)
{
    bool tls = slice_begins_with(text, SLICE_LIT("amqps://"));
    const char *scheme = tls ? "amqps://" : "amqp://";
    struct slice credentials = SLICE_LIT(""), location, path;

    *ret =
        (struct shovel_uri){.tls = tls, .verify = true, .heartbeat_s = HEARTBEAT_S, .connect_ms = CONNECT_MS};
    if (!slice_begins_with(text, slice_str(scheme)))
        return "it must begin with amqp:// or amqps://";
    if (text.len >= URI_SIZE)
        return "it must be shorter than 8192 bytes";
    text = slice_of(text.data + strlen(scheme), text.len - strlen(scheme));
    if (contains(text, '@'))
        credentials = slice_cut(&text, '@');
    /* Otherwise a part of the password could be shown as the host or vhost. */
    if (contains(text, '@') || contains(credentials, '/') || contains(credentials, '?'))
        return "the characters @, / and ? must be percent-encoded in names and passwords";
    if (!read_credentials(credentials, ret))
        return "the user name or password is invalid";
    path = location = slice_cut(&text, '?');
    if (!read_address(slice_cut(&path, '/'), ret))
        return "the host or port is invalid";
    if (contains(path, '/') || !decode(path, ret->vhost, sizeof(ret->vhost)))
        return "the virtual host is invalid; write / as %2F";
    if (path.len == 0)
        snprintf(ret->vhost, sizeof(ret->vhost), "%.*s", (int)default_vhost.len,
                 (const char *)default_vhost.data);
    if (!read_query(text, ret))
        return "a query parameter has an invalid value";
    snprintf(ret->shown, sizeof(ret->shown), "%s%.*s", scheme, (int)location.len,
             location.len == 0 ? "" : (const char *)location.data);
    return NULL;
}

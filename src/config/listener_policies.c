/* Parses and validates the items of security.listeners. */
#include "config/listener_policies.h"

#include <stdio.h>

#include "base/address.h"
#include "base/check.h"

#define SELECTORS "resp resp_tls kafka kafka_tls amqp amqp_tls http http_tls"
#define FIELD(name) #name, offsetof(struct listener_policy, name)

/* Bits in the order of SELECTORS. HTTP has the same logins with and without TLS. */
enum { RESP = 3, KAFKA = 3 << 2, AMQP = 3 << 4, HTTP = 1 << 6, HTTPS = 1 << 7 };

static const struct word_setting {
    const char *name;
    size_t offset;
    const char *words;
    unsigned selectors;
} word_settings[] = {
    {FIELD(certificate), "none optional required", RESP | KAFKA | AMQP | HTTP | HTTPS},
    {FIELD(principal), "common_name kafka_dn rabbitmq_dn uri dns email", RESP | KAFKA | AMQP},
    {FIELD(certificate_users), "account acl any", KAFKA},
    {FIELD(anonymous), "local all", RESP | KAFKA},
    {FIELD(users), "all own shared", RESP | KAFKA | AMQP | HTTP},
    {FIELD(trust_loopback), "true false", RESP | KAFKA | AMQP | HTTP},
    {FIELD(tokens), "true false", RESP | KAFKA | AMQP | HTTP},
    {FIELD(protected_mode), "true false", RESP},
};

/* Takes the text up to the next separator, skipping empty parts. Empty at the end. */
static struct slice next_part(struct slice *rest, char separator)
{
    struct slice part = SLICE_LIT("");

    while (part.len == 0 && rest->len != 0)
        part = slice_cut(rest, separator);
    return part;
}

/* The position of `word` among `words`, or -1. */
static int word_index(const char *words, struct slice word)
{
    struct slice rest = slice_str(words);

    for (int i = 0; rest.len != 0; i++)
        if (slice_eq(next_part(&rest, ' '), word))
            return i;
    return -1;
}

static const char *read_mechanisms(struct slice list, struct listener_policy *p)
{
    p->refused_mechanisms = UINT8_MAX;
    while (!slice_eq(list, SLICE_LIT("none")) && list.len != 0) {
        int bit = word_index(LISTENER_MECHANISMS, next_part(&list, '+'));

        if (bit < 0)
            return "mechanisms takes none, or these joined by +: " LISTENER_MECHANISMS;
        p->refused_mechanisms &= (uint8_t) ~(1u << bit);
    }
    return NULL;
}

static const char *read_database(struct slice value, struct listener_policy *p)
{
    int64_t index;

    if (!slice_to_i64(value, &index) || index < 0 || index > UINT8_MAX)
        return "database takes an index from 0 to 255";
    p->is_bound = true;
    p->database = (uint8_t)index;
    return NULL;
}

static const char *read_setting(struct slice value, unsigned selector, struct listener_policy *p)
{
    struct slice name = slice_cut(&value, '=');

    if (value.len == 0)
        return "a setting must be NAME=VALUE";
    if (slice_eq(name, SLICE_LIT("mechanisms")) && (selector & (RESP | KAFKA | AMQP)))
        return read_mechanisms(value, p);
    if (slice_eq(name, SLICE_LIT("database")) && (selector & RESP))
        return read_database(value, p);
    if (slice_eq(name, SLICE_LIT("name")) && (selector & KAFKA)) {
        snprintf(p->name, sizeof(p->name), "%.*s", (int)value.len, (const char *)value.data);
        return value.len > LISTENER_NAME_MAX ? "the name is longer than 64 bytes" : NULL;
    }
    if (slice_eq(name, SLICE_LIT("loopback_users")) && (selector & (AMQP | HTTP))) {
        snprintf(p->loopback_users, sizeof(p->loopback_users), "%.*s", (int)value.len,
                 (const char *)value.data);
        return value.len > LISTENER_USERS_MAX ? "loopback_users is longer than 255 bytes" : NULL;
    }
    for (const struct word_setting *s = word_settings; s < word_settings + ARRAY_LEN(word_settings); s++) {
        if (slice_eq(name, slice_str(s->name)) && (selector & s->selectors)) {
            int index = word_index(s->words, value);

            ((uint8_t *)p)[s->offset] = (uint8_t)(index + 1);
            return index < 0 ? "a setting has an unknown value" : NULL;
        }
    }
    return "a setting is unknown, or does not apply to these listeners";
}

static const char *read_settings(struct slice rest, unsigned selector, struct listener_policy *p)
{
    const char *error = NULL;

    for (struct slice setting; error == NULL && (setting = next_part(&rest, ' ')).len != 0;)
        error = read_setting(setting, selector, p);
    return error;
}

static bool has_port(const char *address, struct slice port)
{
    struct address a;
    char text[8];

    if (address == NULL || address_parse(address, &a) < 0 || a.is_unix || a.port == 0)
        return false;
    snprintf(text, sizeof(text), "%u", a.port);
    return slice_eq(slice_str(text), port);
}

/* The bit of a selector, or of the listeners that have this port. 0 if there is none. */
static unsigned selector_bit(const struct config *cfg, struct slice selector)
{
    const struct config_list *lists[] = {&cfg->resp_listen,  &cfg->resp_tls_listen,
                                         &cfg->kafka_listen, &cfg->kafka_tls_listen,
                                         &cfg->amqp_listen,  &cfg->amqp_tls_listen};
    int index = word_index(SELECTORS, selector);

    for (unsigned i = 0; i < ARRAY_LEN(lists); i++)
        for (unsigned k = 0; k < lists[i]->count; k++)
            if (has_port(lists[i]->items[k], selector))
                return 1u << i;
    return index < 0 ? 0 : 1u << index;
}

static const char *read_item(const struct config *cfg, unsigned index, struct listener_policy *p)
{
    struct slice rest = slice_str(cfg->security_listeners.items[index]);
    unsigned selector = selector_bit(cfg, next_part(&rest, ' '));

    if (selector == 0)
        return "it must begin with the port of a Redis, Kafka or AMQP listener, or one of: " SELECTORS;
    return rest.len == 0 ? "it has no settings" : read_settings(rest, selector, p);
}

const char *config_policy_error(const struct config *cfg, unsigned index)
{
    struct listener_policy p = {0};
    const char *error = read_item(cfg, index, &p);

    if (error == NULL && p.certificate > 1 + CONFIG_CLIENT_CERTIFICATES_NONE && cfg->tls_ca[0] == '\0')
        return "client certificates need tls.ca";
    return error;
}

struct listener_policy config_policy_of(const struct config *cfg, const char *protocol, bool tls,
                                        const char *address)
{
    struct listener_policy p = {0};
    char secure[16];

    snprintf(secure, sizeof(secure), "%s_tls", protocol);
    for (unsigned pass = 0; pass < 3; pass++) {
        for (unsigned i = 0; i < cfg->security_listeners.count; i++) {
            struct slice rest = slice_str(cfg->security_listeners.items[i]), selector = next_part(&rest, ' ');
            const bool applies[] = {slice_eq(selector, slice_str(protocol)),
                                    tls && slice_eq(selector, slice_str(secure)),
                                    has_port(address, selector)};

            if (applies[pass])
                (void)read_item(cfg, i, &p);
        }
    }
    return p;
}

bool config_has_open_listener(const struct config *cfg)
{
    for (unsigned i = 0; i < cfg->security_listeners.count; i++) {
        struct listener_policy p = {0};

        if (read_item(cfg, i, &p) == NULL && p.anonymous == LISTENER_ANONYMOUS_ALL)
            return true;
    }
    return false;
}

uint32_t config_listener_databases(const struct config *cfg)
{
    uint32_t count = 0;

    for (unsigned i = 0; i < cfg->security_listeners.count; i++) {
        struct listener_policy p = {0};

        if (read_item(cfg, i, &p) == NULL)
            count = MAX_OF(count, (uint32_t)listener_policy_binding(&p));
    }
    return count;
}

bool config_is_open(const struct config *cfg)
{
    return config_allows_unauthenticated(cfg) || config_guest_is_open(cfg) ||
           cfg->security_open_protocols.count != 0 || config_has_open_listener(cfg);
}

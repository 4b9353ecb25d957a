/* Converts Kafka's listeners, advertised listeners and TLS stores. */
#include <stdlib.h>
#include <strings.h>
#include <unistd.h>

#include "ctl/convert/kafka.h"
#include "ctl/convert/listener_access.h"

struct listener {
    const char *name, *host, *port;
};

enum { LISTENERS_MAX = 32 };

/* Who may use a converted listener. */
struct admission {
    const char *port;
    bool tls, sasl, anonymous, loopback;
    json_t *policy; /* owned */
};

static bool parse_listener(char *text, struct listener *ret)
{
    char *scheme = strstr(text, "://"), *port = strrchr(text, ':');

    if (scheme == NULL || port == scheme)
        return false;
    *scheme = *port = '\0';
    *ret = (struct listener){text, scheme + 3, port + 1};
    return true;
}

/* Finds NAME or NAME:... in the comma-separated value of a property. */
static char *find_item(struct conversion *c, const char *property, const char *name)
{
    size_t len = strlen(name);

    for (char **item = conversion_split(c, setting_value(c, ORIGIN_KAFKA, property, ""), ","); *item != NULL;
         item++)
        if (strncasecmp(*item, name, len) == 0 && strchr(": ", (*item)[len]) != NULL)
            return *item;
    return NULL;
}

static const char *protocol_of(struct conversion *c, const struct listener *l)
{
    char *item = find_item(c, "listener.security.protocol.map", l->name);
    char *colon = item == NULL ? NULL : strchr(item, ':');

    return colon == NULL ? l->name : text_trim(colon + 1);
}

static void add_listener(struct conversion *c, const struct setting *s, const struct listener *l, bool tls)
{
    const char *option = tls ? "kafka.tls_listen" : "kafka.listen",
               *address = conversion_address(c, l->host, l->port), *public;
    bool first = json_array_size(json_object_get(c->options, option)) == 0;
    char *item = find_item(c, "advertised.listeners", l->name), own_name[256] = "";
    struct listener advertised = *l;

    conversion_append(c, option, address);
    if (item != NULL && !parse_listener(item, &advertised))
        conversion_report(c, SEVERITY_INVALID, setting_take(c, ORIGIN_KAFKA, "advertised.listeners"),
                          "expected NAME://HOST:PORT");
    if (advertised.host[0] == '\0' || text_matches(advertised.host, "0.0.0.0 ?::?")) {
        if (first && strcmp(advertised.port, l->port) == 0)
            return;
        gethostname(own_name, sizeof(own_name) - 1);
        advertised.host = own_name;
    }
    public = conversion_address(c, advertised.host, advertised.port);
    if (first)
        conversion_set(c, s, tls ? "kafka.tls_advertise" : "kafka.advertise", public);
    else
        conversion_append(c, "kafka.listeners", conversion_printf(c, "%s=%s=%s", l->name, address, public));
}

static bool convert_store(struct conversion *c, const struct listener *l, const char *store,
                          const char *option)
{
    const struct setting *type =
        kafka_listener_setting(c, l->name, conversion_printf(c, "ssl.%s.type", store));
    const struct setting *location;

    if (type == NULL || !text_matches(type->value, "PEM"))
        return false;
    location = kafka_listener_setting(c, l->name, conversion_printf(c, "ssl.%s.location", store));
    if (location != NULL && option != NULL)
        conversion_set(c, location, option, location->value);
    return location != NULL;
}

static bool convert_stores(struct conversion *c, const struct setting *s, const struct listener *l,
                           bool verifies)
{
    bool has_ca = convert_store(c, l, "truststore", verifies ? "tls.ca" : NULL);

    if (convert_store(c, l, "keystore", "tls.certificate") && (has_ca || !verifies))
        return true;
    conversion_report(
        c, SEVERITY_UNSUPPORTED, s,
        conversion_printf(c, "the listener %s needs key and trust stores of type PEM", l->name));
    return false;
}

/* Returns false if the listener is omitted. */
static bool convert_listener(struct conversion *c, const struct setting *s, const struct listener *l,
                             struct admission *ret)
{
    const char *protocol = protocol_of(c, l), *certificate = kafka_certificate_mode(c, l->name, protocol);

    if (!text_matches(protocol, "PLAINTEXT SSL SASL_PLAINTEXT SASL_SSL")) {
        conversion_report(
            c, SEVERITY_INVALID, s,
            conversion_printf(c, "listener.security.protocol.map has no valid protocol for %s", l->name));
        return false;
    }
    *ret = (struct admission){.port = l->port,
                              .tls = text_matches(protocol, "*SSL"),
                              .sasl = text_matches(protocol, "SASL_*"),
                              .loopback = text_matches(l->host, "localhost 127.* ?::1?")};
    ret->anonymous = !ret->sasl && (certificate == NULL || strcmp(certificate, "optional") == 0);
    if (ret->tls && !convert_stores(c, s, l, certificate != NULL))
        return false;
    add_listener(c, s, l, ret->tls);
    ret->policy = kafka_listener_policy(c, l->name, protocol, certificate);
    return true;
}

/* A protocol's name is preferred to a port, because it stays valid if an option changes the address. */
static const char *selector_of(const struct admission *a, const struct admission *all, unsigned count)
{
    for (const struct admission *other = all; other < all + count; other++)
        if ((other->tls || !a->tls) && !json_equal(other->policy, a->policy))
            return a->port;
    return a->tls ? "kafka_tls" : "kafka";
}

static void write_policies(struct conversion *c, const struct setting *s, const struct admission *all,
                           unsigned count)
{
    for (const struct admission *a = all; a < all + count; a++) {
        const char *name;
        json_t *value;

        for (const struct admission *earlier = all; earlier < a; earlier++)
            if (strcmp(earlier->port, a->port) == 0 && !json_equal(earlier->policy, a->policy))
                conversion_report(c, SEVERITY_UNSUPPORTED, s,
                                  "listeners on the same port must admit the same clients");
        json_object_foreach (a->policy, name, value) {
            listener_access_set(c, selector_of(a, all, count), name, json_string_value(value));
        }
    }
}

/* Earlier images refused listeners with and without SASL. If told to ignore that, they required a login on all
 * of them, and an upgrade must not open those listeners. */
static bool stays_closed(const struct conversion *c)
{
    const char *ignored = getenv("GOMSG_IMAGE_IGNORE");

    return c->in_container && ignored != NULL && text_matches(ignored, "*listeners* [*]");
}

static void convert_admissions(struct conversion *c, const struct setting *s, struct admission *all,
                               unsigned count)
{
    bool all_anonymous = count > 0, remote = false, sasl = false;

    for (const struct admission *a = all; a < all + count; a++) {
        all_anonymous &= a->anonymous;
        remote |= !a->loopback;
        sasl |= a->sasl;
    }
    if (all_anonymous && remote)
        conversion_append(c, "security.open_protocols", "kafka");
    if (!all_anonymous)
        listener_access_set(c, "kafka", "trust_loopback", "false");
    for (struct admission *a = all; a < all + count; a++) {
        if (sasl && !a->sasl && stays_closed(c))
            continue;
        if (a->anonymous && !(all_anonymous && remote))
            json_object_set_new(a->policy, "anonymous", json_string(a->loopback ? "local" : "all"));
        if (sasl && !a->sasl)
            json_object_set_new(a->policy, "mechanisms", json_string(a->tls ? "EXTERNAL" : "none"));
    }
    write_policies(c, s, all, count);
}

/* Offline, the listeners may be in a file that was not given. */
static void convert_unknown_listeners(struct conversion *c, const struct setting *s)
{
    conversion_report(c, SEVERITY_NOTICE, s,
                      "it is not set, so remote clients must log in; see security.open_protocols");
    kafka_add_all_users(c);
    if (json_object_size(c->jaas_sections) > 0)
        listener_access_set(c, "kafka", "trust_loopback", "false");
    else
        listener_access_set(c, "kafka", "anonymous", "local");
}

void kafka_listeners_convert(struct conversion *c)
{
    static const struct setting usual = {
        .name = "listeners", .value = "PLAINTEXT://:9092", .where = "default"};
    const struct setting *own = setting_take(c, ORIGIN_KAFKA, "listeners"), *s = own;
    struct admission all[LISTENERS_MAX];
    unsigned count = 0;

    /* Confluent's image derives the listeners from the advertised ones. */
    if (s == NULL)
        s = setting_take(c, ORIGIN_KAFKA, "advertised.listeners");
    if (s == NULL)
        s = &usual;
    conversion_append(c, "kafka.listen", NULL);
    for (char **item = conversion_split(c, s->value, ","); *item != NULL; item++) {
        struct listener l;

        if (count == LISTENERS_MAX || !parse_listener(*item, &l)) {
            conversion_report(c, SEVERITY_INVALID, s, "expected at most 32 times NAME://HOST:PORT");
            continue;
        }
        if (own == NULL)
            l.host = "";
        if (find_item(c, "controller.listener.names", l.name) == NULL)
            count += convert_listener(c, s, &l, &all[count]);
    }
    if (s == &usual && !c->in_container)
        convert_unknown_listeners(c, s);
    else
        convert_admissions(c, s, all, count);
    for (unsigned i = 0; i < count; i++)
        json_decref(all[i].policy);
}

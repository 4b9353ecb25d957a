/* Derives default listen addresses for a node of a multi-machine cluster: its address according to
 * cluster.seeds, plus loopback. Otherwise the node would advertise an address that it does not listen on. */
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/address.h"
#include "base/mem.h"
#include "config/internal.h"
#include "config/listener_policies.h"
#include "config/seeds.h"

enum { NUMERIC_MAX = 64 }; /* an IPv6 address with its scope */

/* An address of this machine as text, in brackets where it needs them. */
struct own {
    char host[NUMERIC_MAX + 2];
    uint16_t bus_port; /* port of this node's own seed; 0: it is not a seed */
    const char *seed;  /* that seed */
    bool shared;       /* it may name other nodes too */
    /* Debian's /etc/hosts maps the machine's own name to 127.0.1.1, so this node and its local clients
     * connect there. Empty if its seed is not such a name. */
    char alias[NUMERIC_MAX + 2];
};

static bool same_host(const struct sockaddr *a, const struct sockaddr *b)
{
    if (a->sa_family != b->sa_family)
        return false;
    if (a->sa_family == AF_INET)
        return ((const struct sockaddr_in *)a)->sin_addr.s_addr ==
               ((const struct sockaddr_in *)b)->sin_addr.s_addr;
    return memcmp(&((const struct sockaddr_in6 *)a)->sin6_addr, &((const struct sockaddr_in6 *)b)->sin6_addr,
                  16) == 0;
}

/* The local address by which this machine reaches the remote one; nothing is sent. */
static bool route(const struct addrinfo *to, struct own *ret, bool *ret_self)
{
    struct sockaddr_storage at;
    socklen_t len = sizeof(at);
    char host[NUMERIC_MAX];
    int fd = socket(to->ai_family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    bool ok = fd >= 0 && connect(fd, to->ai_addr, to->ai_addrlen) == 0 &&
              getsockname(fd, (struct sockaddr *)&at, &len) == 0 &&
              getnameinfo((struct sockaddr *)&at, len, host, sizeof(host), NULL, 0, NI_NUMERICHOST) == 0;

    if (fd >= 0)
        close(fd);
    if (!ok)
        return false;
    snprintf(ret->host, sizeof(ret->host), strchr(host, ':') != NULL ? "[%s]" : "%s", host);
    *ret_self = same_host((struct sockaddr *)&at, to->ai_addr);
    return true;
}

static bool find_alias(const struct addrinfo *to, struct own *ret)
{
    struct address a = {0};

    if (getnameinfo(to->ai_addr, to->ai_addrlen, a.host, NUMERIC_MAX, NULL, 0, NI_NUMERICHOST) != 0 ||
        !address_is_loopback(&a))
        return false;
    snprintf(ret->alias, sizeof(ret->alias), to->ai_family == AF_INET6 ? "[%.*s]" : "%.*s", NUMERIC_MAX - 1,
             a.host);
    return true;
}

static bool has_several_addresses(const struct addrinfo *list)
{
    for (const struct addrinfo *a = list->ai_next; a != NULL; a = a->ai_next)
        if (a->ai_family == list->ai_family && !same_host(a->ai_addr, list->ai_addr))
            return true;
    return false;
}

/* The address of a name that belongs to this machine, else the first. */
static const struct addrinfo *prefer_local(const struct addrinfo *list)
{
    for (const struct addrinfo *a = list; list->ai_next != NULL && a != NULL; a = a->ai_next) {
        struct own own;
        bool self;

        if (route(a, &own, &self) && self)
            return a;
    }
    return list;
}

/* False: all seeds are written as loopback, or cannot be resolved or reached now. */
static bool find_own(const struct config_list *seeds, struct own *ret)
{
    struct own named = {0};
    bool found = false, self = false;

    for (unsigned i = 0; i < seeds->count && !self; i++) {
        struct addrinfo hints = {.ai_socktype = SOCK_DGRAM}, *to = NULL;
        struct address a;
        struct own own = {0};
        char port[8];

        if (address_parse(seeds->items[i], &a) < 0 || a.is_unix || address_is_loopback(&a))
            continue;
        snprintf(port, sizeof(port), "%u", a.port);
        if (getaddrinfo(a.host, port, &hints, &to) != 0)
            continue;
        own.shared = seeds->count == 1 && has_several_addresses(to);
        if (find_alias(to, &own)) {
            own.bus_port = a.port;
            own.seed = seeds->items[i];
            if (named.seed == NULL)
                named = own;
        } else if (route(prefer_local(to), &own, &self) && (self || !found)) {
            own.bus_port = self ? a.port : 0;
            own.seed = self ? seeds->items[i] : NULL;
            *ret = own;
            found = true;
        }
        freeaddrinfo(to);
    }
    if (self || named.seed == NULL)
        return found;
    memcpy(named.host, found ? ret->host : named.alias, sizeof(named.host));
    if (!found)
        named.seed = NULL; /* all seeds are local, and any of them may be another node */
    *ret = named;
    return true;
}

static void listen_at(struct config *cfg, const char *name, const char *text)
{
    int index = option_find(name);
    struct buf why = {0};
    union value v;

    if (!config_is_default(cfg, (unsigned)index))
        return;
    if (value_parse(&options[index], text, &v, &why) == 0) {
        value_store(&options[index], cfg, v);
        config_set_source(cfg, (unsigned)index, SOURCE_SEEDS, NULL, 0);
    }
    buf_fini(&why);
}

static void serve_clients(struct config *cfg, const char *name, const struct own *own, uint16_t port)
{
    static const char usual[] = "127.0.0.1";
    struct buf text = {0};

    buf_printf(&text, "%s:%u", usual, port);
    if (strcmp(own->host, usual) != 0)
        buf_printf(&text, ",%s:%u", own->host, port);
    if (own->alias[0] != '\0' && strcmp(own->alias, usual) != 0 && strcmp(own->alias, own->host) != 0)
        buf_printf(&text, ",%s:%u", own->alias, port);
    buf_put_u8(&text, 0);
    listen_at(cfg, name, (const char *)text.data);
    buf_fini(&text);
}

/* A node identifies its own seed by connecting to the seeds, and the bus has only one listener. With both an
 * alias and another address it therefore listens on all interfaces, but only if a secret protects the bus. */
static void serve_nodes(struct config *cfg, const struct own *own)
{
    bool all = own->alias[0] != '\0' && strcmp(own->alias, own->host) != 0 && cfg->cluster_secret[0] != '\0';
    char text[sizeof(own->host) + 8];

    snprintf(text, sizeof(text), "%s:%u", all ? "" : own->host, own->bus_port != 0 ? own->bus_port : 9000);
    listen_at(cfg, "cluster.listen", text);
}

/* Another node's name may be stale and resolve to this machine. The only seed that starts with this node's
 * name therefore takes precedence over the one that was found by its address. */
static const char *prefer_named_seed(const struct config *cfg, const struct own *own)
{
    char name[ADDRESS_HOST_MAX + 1] = "";
    const char *named = NULL;
    unsigned count = 0;

    snprintf(name, sizeof(name), "%s", cfg->node_name);
    if (own->seed == NULL || (name[0] == '\0' && gethostname(name, sizeof(name) - 1) != 0))
        return own->seed;
    for (unsigned i = 0; i < cfg->cluster_seeds.count; i++) {
        const char *seed = cfg->cluster_seeds.items[i];
        size_t len = strlen(name);
        struct address a;

        if (address_parse(seed, &a) == 0 && a.port == own->bus_port && address_host_is_name(a.host) &&
            strncmp(a.host, name, len) == 0 && (a.host[len] == '.' || a.host[len] == '\0')) {
            named = seed;
            count++;
        }
    }
    return count == 1 ? named : own->seed;
}

/* For a node whose address the seed names do not reveal at startup. Requires a secret to protect the bus.
 * False: not applicable. */
static bool serve_all_interfaces(struct config *cfg)
{
    struct address seed, bus;
    char text[8];

    if (cfg->cluster_secret[0] == '\0' || cfg->cluster_seeds.count == 0 || cfg->cluster_listen.count == 0 ||
        address_parse(cfg->cluster_seeds.items[0], &seed) < 0 || address_is_loopback(&seed) ||
        !address_host_is_name(seed.host))
        return false;
    snprintf(text, sizeof(text), ":%u", seed.port);
    listen_at(cfg, "cluster.listen", text);
    if (address_parse(cfg->cluster_listen.items[0], &bus) < 0 ||
        (bus.host[0] != '\0' && strcmp(bus.host, "0.0.0.0") != 0 && strcmp(bus.host, "::") != 0))
        return false; /* the administrator chose one interface */
    listen_at(cfg, "resp.listen", ":6379");
    listen_at(cfg, "kafka.listen", ":9092");
    listen_at(cfg, "amqp.listen", ":5672");
    return true;
}

/* Open access relies on the listen addresses, so a DNS failure must not widen them. */
static bool has_open_default_listener(const struct config *cfg)
{
    return config_is_open(cfg) && (config_is_default(cfg, (unsigned)option_find("resp.listen")) ||
                                   config_is_default(cfg, (unsigned)option_find("kafka.listen")) ||
                                   config_is_default(cfg, (unsigned)option_find("amqp.listen")));
}

void config_reach(struct config *cfg)
{
    bool shared = config_has_shared_seeds(cfg);
    struct own own = {0};

    if (shared && serve_all_interfaces(cfg))
        return;
    if (!find_own(&cfg->cluster_seeds, &own)) {
        if (!has_open_default_listener(cfg))
            (void)serve_all_interfaces(cfg);
        return;
    }
    cfg->own_seed = shared || own.shared ? NULL : prefer_named_seed(cfg, &own);
    serve_clients(cfg, "resp.listen", &own, 6379);
    serve_clients(cfg, "kafka.listen", &own, 9092);
    serve_clients(cfg, "amqp.listen", &own, 5672);
    serve_nodes(cfg, &own);
}

#include <stdarg.h>

#include "cluster/resp_client.h"
#include "private.h"

enum { NODES_MAX = 3, COMMAND_BYTES = 200 };
enum { LARGE_EVERY = 10 }; /* seeds; clusters of three nodes take most of the CPU time */

struct cluster clusters[CLUSTERS];

static char *last_error; /* owned */

/* Clients add world.host_offset to the hosts up to MACHINES_MAX, so only the first cluster may have those. */
void clusters_init(void)
{
    FOR_CLUSTERS (c)
        c->site.machines->host =
            c == clusters ? 1 : MACHINES_MAX + 1 + NODES_MAX * (unsigned)(c - clusters - 1);
    CHECK(clusters[CLUSTERS - 1].site.machines->host + NODES_MAX <= CLIENT_HOST);
}

bool cluster_is_active(const struct cluster *c)
{
    return c->site.state == SITE_UP && !c->is_standby;
}

bool cluster_is_standalone(const struct cluster *c)
{
    return c->site.seeds[0] == '\0';
}

struct cluster *cluster_find_unused(void)
{
    FOR_CLUSTERS (c)
        if (c->site.state == SITE_EMPTY)
            return c;
    return NULL;
}

struct cluster *cluster_prepare(enum cluster_kind kind)
{
    static unsigned identities;
    struct cluster *c = cluster_find_unused();
    bool standalone = kind == ANY_KIND ? one_in(2) : kind == STANDALONE;
    bool large = !standalone && world.seed % LARGE_EVERY == 0 && one_in(2);

    CHECK(c != NULL);
    site_configure(&c->site, large ? NODES_MAX : 1, standalone);
    c->identity = ++identities;
    sched_note("the new cluster of %s has %u nodes and the seeds '%s'", cluster_name(c), c->site.size,
               c->site.seeds);
    return c;
}

void cluster_start(struct cluster *c)
{
    site_start(&c->site, true);
    AWAIT(site_is_healthy(&c->site), "the cluster of %s does not become healthy", cluster_name(c));
}

void cluster_cut(const struct cluster *a, const struct cluster *b, bool cut)
{
    for (unsigned i = 0; i < NODES_MAX; i++) {
        for (unsigned k = 0; k < NODES_MAX; k++) {
            net_cut(a->site.machines->host + i, b->site.machines->host + k, cut);
            net_cut(b->site.machines->host + k, a->site.machines->host + i, cut);
        }
    }
}

void cluster_destroy(struct cluster *c)
{
    site_destroy(&c->site);
    *c = (struct cluster){.site = c->site};
}

struct workload *cluster_use(const struct cluster *c)
{
    static struct workload client;

    if (client.kafka != NULL)
        kafka_free(client.kafka);
    client.kafka = kafka_new(FEATURE_TIMEOUT_MS);
    client.items.name = cluster_name(c);
    world.machines = c->site.size;
    world.host_offset = c->site.machines->host - 1;
    return &client;
}

static json_t *run_command(struct cluster *c, const char *format, va_list arguments)
{
    const struct machine *m = site_survivor(&c->site);
    char command[COMMAND_BYTES] = "GOMSG ", *text;
    json_t *response;

    vsnprintf(command + strlen(command), sizeof(command) - strlen(command), format, arguments);
    mem_free(last_error);
    last_error = NULL;
    text = resp_verb_or_error(m->name, command, PATIENCE_MS, &last_error);
    sched_note("%s on %s: %s", command, m->name, text != NULL ? text : last_error);
    response = text == NULL ? NULL : json_loads(text, 0, NULL);
    CHECK(text == NULL || response != NULL);
    mem_free(text);
    return response;
}

json_t *cluster_try(struct cluster *c, const char *format, ...)
{
    json_t *response;
    va_list arguments;

    va_start(arguments, format);
    response = run_command(c, format, arguments);
    va_end(arguments);
    return response;
}

const char *cluster_error(void)
{
    return last_error != NULL ? last_error : "";
}

json_t *cluster_ask(struct cluster *c, const char *format, ...)
{
    char command[COMMAND_BYTES];
    json_t *response;
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(command, sizeof(command), format, arguments);
    va_end(arguments);
    AWAIT((response = cluster_try(c, "%s", command)) != NULL, "%s fails on %s: %s", command, cluster_name(c),
          cluster_error());
    return response;
}

void cluster_renew_claim(struct cluster *c)
{
    json_decref(cluster_ask(c, "tier claims"));
}

/* Decides which Redis processes hold the same keys, and which are servers of their own.
 *
 * REPLICAOF can also be given on the command line or by a client, so a file without it does not prove that
 * a server is unrelated. If the files leave that open, the user must say it. */
#include <stdlib.h>
#include <strings.h>

#include "ctl/convert/cluster_plan.h"

enum { DATABASES_MAX = 256 };

bool former_redis_is_replica(const struct former_node *n)
{
    return !text_matches(former_value(n, REPLICAOF, "no one"), "no?one");
}

bool former_redis_is_sharded(const struct former_node *n)
{
    return text_matches(former_value(n, "cluster-enabled", "no"), "yes");
}

static const char *policy_of(const struct former_node *n)
{
    return former_value(n, "maxmemory-policy", "noeviction");
}

bool former_redis_evicts(const struct former_node *n)
{
    return !text_matches(policy_of(n), "noeviction") &&
           strtoll(former_value(n, "maxmemory", "0"), NULL, 10) > 0;
}

const char *former_redis_port(const struct former_node *n)
{
    const char *port = former_value(n, "port", "6379");

    return strcmp(port, "0") == 0 ? former_value(n, "tls-port", "0") : port;
}

bool former_redis_has_port(const struct former_node *n, const char *port)
{
    return strcmp(port, "0") != 0 && (strcmp(former_value(n, "port", "6379"), port) == 0 ||
                                      strcmp(former_value(n, "tls-port", "0"), port) == 0 ||
                                      strcmp(former_value(n, "*-announce-port", "0"), port) == 0);
}

char **former_redis_master_address(struct conversion *c, const struct former_node *n)
{
    char **words = conversion_split(c, former_value(n, REPLICAOF, ""), " ");

    return former_redis_is_replica(n) && words[0] != NULL && words[1] != NULL ? words : NULL;
}

const char *former_redis_own_host(struct conversion *c, const struct former_node *n)
{
    const char *announced = former_value(n, "*-announce-ip", "");

    if (announced[0] != '\0')
        return announced;
    for (char **host = conversion_split(c, former_value(n, "bind", ""), " "); *host != NULL; host++)
        if (**host != '-' && !host_is_wildcard(*host) && !host_is_loopback(*host))
            return *host;
    return NULL;
}

bool former_redis_is_another(const struct former_node *earlier, const struct former_node *later)
{
    static const char *const own[] = {"port", "tls-port", "bind", "unixsocket", "dir", "cluster-enabled"};
    static const char storage[] = "maxmemory* append* save requirepass";
    const char *password = former_value(earlier, "requirepass", NULL);

    for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++)
        if (former_setting(earlier, own[i]) != NULL && former_setting(later, own[i]) != NULL)
            return true;
    return former_redis_is_replica(earlier) || former_redis_is_replica(later) ||
           strcasecmp(former_value(later, "maxmemory-policy", policy_of(earlier)), policy_of(earlier)) != 0 ||
           (password != NULL && strcmp(former_value(later, "requirepass", password), password) != 0) ||
           (!former_redis_has_port(earlier, former_value(later, "port", former_redis_port(earlier))) &&
            former_setting(earlier, storage) != NULL && former_setting(later, storage) != NULL);
}

/* ---- replicas ---- */

static struct former_node *head_of(struct former_node *n)
{
    while (n->master != NULL)
        n = n->master;
    return n;
}

/* 0: `n` is not at that address; 2: it is; 1: it may be, because a name may stand for its address. */
static int match_address(struct conversion *c, const struct former_node *n, char **address)
{
    const char *host = former_redis_own_host(c, n);

    if (!former_redis_has_port(n, address[1]))
        return 0;
    if (host != NULL && strcasecmp(host, address[0]) == 0)
        return 2;
    return !former_redis_is_replica(n);
}

static struct former_node *find_master(struct former_nodes *f, struct former_node *replica, char **address)
{
    struct former_node *best = NULL;
    int best_match = 0;

    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER) {
        int match = head_of(n) == replica ? 0 : match_address(f->report, n, address);

        if (match > best_match) {
            best = n;
            best_match = match;
        }
    }
    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER) { /* two replicas of a master that has no file */
        if (best == NULL && head_of(n) != replica &&
            strcasecmp(former_value(n, REPLICAOF, ""), former_value(replica, REPLICAOF, "")) == 0)
            best = n;
    }
    return best;
}

static void link_replicas(struct former_nodes *f)
{
    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER) {
        char **address = former_redis_master_address(f->report, n);

        if (address == NULL && former_redis_is_replica(n))
            conversion_report(f->report, SEVERITY_INVALID, former_setting(n, REPLICAOF),
                              "expected HOST PORT");
        else if (address != NULL && n->claim.kind != CLAIM_DATABASE)
            n->master = find_master(f, n, address);
    }
}

/* ---- servers ---- */

static bool has_replicas(struct former_nodes *f, const struct former_node *head)
{
    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER)
        if (n != head && head_of(n) == head)
            return true;
    return false;
}

/* The main server keeps all its databases. That is the one that needs a cluster, or else keeps its keys. */
static struct former_node *choose_main(struct former_nodes *f)
{
    struct former_node *best = NULL;
    int best_rank = -1;

    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER) {
        int rank = 4 * (n->claim.kind != CLAIM_NODE) +
                   2 * (former_redis_is_sharded(n) || has_replicas(f, n)) +
                   (former_redis_is_sharded(n) || !former_redis_evicts(n));

        if (n->master == NULL && n->claim.kind != CLAIM_DATABASE && rank > best_rank) {
            best = n;
            best_rank = rank;
        }
    }
    return best;
}

static bool is_known_replica(struct former_nodes *f, const struct former_node *n)
{
    for (char ***words = redis_sentinel_directives(f, "known-replica known-slave"); *words != NULL; words++)
        if (former_redis_has_port(n, (*words)[2]))
            return true;
    return false;
}

/* A replica has its master's eviction policy and password, so that it can take over. */
static bool is_unrelated(struct former_nodes *f, const struct former_node *base, const struct former_node *n)
{
    bool differs = strcasecmp(policy_of(base), policy_of(n)) != 0 ||
                   strcmp(former_value(base, "requirepass", ""), former_value(n, "requirepass", "")) != 0;

    return differs && !former_redis_has_port(base, former_redis_port(n)) && !former_redis_is_replica(n) &&
           former_value(n, "masterauth primaryauth", "")[0] == '\0' && !is_known_replica(f, n);
}

static void classify(struct former_nodes *f, const struct former_node *base, struct former_node *n)
{
    struct conversion *c = f->report;

    if (n->claim.kind == CLAIM_NODE ||
        (n->claim.kind != CLAIM_DATABASE && former_redis_is_sharded(base) && former_redis_is_sharded(n)))
        return;
    n->role = FORMER_UNUSED;
    if (n->claim.kind != CLAIM_DATABASE && !is_unrelated(f, base, n))
        conversion_report_at(
            c, SEVERITY_INVALID, n->path, "file",
            conversion_printf(
                c,
                "it is unclear how this file relates to %s; precede it with --as-node (a replica), "
                "--as-database INDEX[:PORT] (another server) or --as-override (the same server)",
                base->path));
    else if (former_redis_is_sharded(base) || former_redis_is_sharded(n))
        conversion_report_at(c, SEVERITY_INVALID, n->path, "file",
                             "a Redis Cluster cannot be merged with another server; convert each on its own");
    else
        n->role = FORMER_DATABASE;
}

/* Applications may use any of the main server's databases, so by default the others come after them. */
static void number_databases(struct former_nodes *f, const struct former_node *base)
{
    long next = strtol(former_value(base, "databases", "16"), NULL, 10);
    bool is_used[DATABASES_MAX] = {true};

    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_DATABASE) {
        if (n->claim.kind != CLAIM_DATABASE)
            continue;
        n->database = n->claim.database;
        if (is_used[n->database])
            conversion_report_at(f->report, SEVERITY_INVALID, n->path, "file",
                                 "another file has this database index");
        is_used[n->database] = true;
    }
    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_DATABASE) {
        if (n->claim.kind == CLAIM_DATABASE)
            continue;
        while (next >= 0 && next < DATABASES_MAX && is_used[next])
            next++;
        if (next >= 0 && next < DATABASES_MAX)
            n->database = (int)next++;
        else
            conversion_report_at(f->report, SEVERITY_INVALID, n->path, "file",
                                 "no database index is free; choose one with --as-database");
    }
}

void redis_roles_assign(struct former_nodes *f)
{
    struct former_node *base;

    link_replicas(f);
    base = f->first[ORIGIN_REDIS] = choose_main(f);
    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER) {
        if (base == NULL) {
            conversion_report_at(f->report, SEVERITY_INVALID, n->path, "file",
                                 "give the main server's redis.conf too, without --as-database");
            n->role = FORMER_UNUSED;
        } else if (n != base && n->master == NULL) {
            classify(f, base, n);
        }
    }
    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER) {
        if (head_of(n)->role == FORMER_MEMBER || n->claim.kind == CLAIM_NODE)
            continue;
        n->role = FORMER_UNUSED;
        conversion_report_at(f->report, SEVERITY_UNSUPPORTED, n->path, "file",
                             "the replica of a merged server is not converted; the main server's nodes "
                             "replicate all databases");
    }
    if (base != NULL)
        number_databases(f, base);
}

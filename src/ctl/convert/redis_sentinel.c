/* Converts the files of Sentinels that are given together with their servers. */
#include "base/mem.h"
#include "ctl/convert/cluster_plan.h"

enum { ADDRESS_WORDS = 3 }; /* master name, host and port */

char ***redis_sentinel_directives(struct former_nodes *f, const char *name)
{
    struct buf list = {0};
    char **end = NULL;

    FORMER_EACH (sentinel, f, ORIGIN_REDIS, FORMER_SENTINEL) {
        for (const struct setting *s = sentinel->own.settings[ORIGIN_REDIS]; s != NULL; s = s->next) {
            char **words =
                conversion_split(f->report, text_matches(s->name, "sentinel") ? s->value : "", " ");
            size_t count = 0;

            while (words[count] != NULL)
                count++;
            if (count > ADDRESS_WORDS && text_matches(*words++, name))
                buf_put(&list, &words, sizeof(words));
        }
    }
    buf_put(&list, &end, sizeof(end));
    return conversion_take(f->report, list.data);
}

/* Every name leads to the main server's keys. */
static bool monitors_member(struct former_nodes *f, const char *host, const char *port)
{
    const char *address = conversion_printf(f->report, "%s %s", host, port);

    FORMER_EACH (n, f, ORIGIN_REDIS, FORMER_MEMBER)
        if (former_redis_has_port(n, port) || strcmp(former_value(n, REPLICAOF, ""), address) == 0)
            return true;
    return false;
}

static void convert_monitor(struct former_nodes *f, struct conversion *c, const struct setting *s)
{
    char **words = conversion_split(c, s->value, " "), ***all = redis_sentinel_directives(f, "monitor");

    if (words[1] == NULL || words[2] == NULL || words[3] == NULL) {
        conversion_report(c, SEVERITY_INVALID, s, "expected monitor NAME HOST PORT QUORUM");
        return;
    }
    while (*all != NULL && !monitors_member(f, (*all)[1], (*all)[2]))
        all++;
    if (*all != NULL && (strcmp((*all)[0], words[1]) == 0 ||
                         (strcmp((*all)[1], words[2]) == 0 && strcmp((*all)[2], words[3]) == 0)))
        conversion_append(c, "resp.sentinel_masters", words[1]);
    else
        conversion_report(
            c, SEVERITY_UNSUPPORTED, s,
            conversion_printf(c, "%s is not the main server, and Sentinel reports no other", words[1]));
}

static void convert_file(struct former_nodes *f, struct conversion *c, const struct former_node *sentinel)
{
    const char *rules = json_string_value(json_object_get(sentinel->own.redis_users, "default"));

    for (const struct setting *s = sentinel->own.settings[ORIGIN_REDIS]; s != NULL; s = s->next) {
        if (text_matches(s->name, "sentinel") && text_matches(s->value, "monitor*"))
            convert_monitor(f, c, s);
        else if (text_matches(s->name, "sentinel") &&
                 text_matches(s->value, "notification-script* client-reconfig-script*"))
            conversion_report(c, SEVERITY_UNSUPPORTED, s,
                              "GoMsg runs no scripts at a failover; subscribe to +switch-master");
        else if (text_matches(s->name, "tls-port") && strcmp(s->value, "0") != 0)
            conversion_report_at(c, SEVERITY_UNSUPPORTED, s->where, "sentinel",
                                 "set resp.sentinel_tls_listen");
        else if (!text_matches(s->name, "port bind requirepass"))
            conversion_report(c, SEVERITY_IGNORED, s, "the cluster elects the primary itself");
    }
    if (former_value(sentinel, "requirepass", "")[0] == '\0' &&
        (rules == NULL || (strstr(rules, " nopass") != NULL && strstr(rules, " #") == NULL)))
        return;
    conversion_put(c, "resp.sentinel_require_auth", "true");
    conversion_report_at(
        c, SEVERITY_NOTICE, sentinel->path, "sentinel",
        "the Sentinel port checks the Redis users; a Sentinel's own passwords are not converted");
}

/* The nodes of one machine take the Sentinels in order. */
static const struct former_node *sentinel_of(const struct cluster_plan *p, const struct planned_node *n)
{
    const struct former_node *first = former_next(p->formers, NULL, ORIGIN_REDIS, FORMER_SENTINEL),
                             *own = first;

    for (const struct planned_node *earlier = p->nodes; own != NULL && earlier < n; earlier++)
        own = former_next(p->formers, own, ORIGIN_REDIS, FORMER_SENTINEL);
    return own != NULL || n->place > 0 ? own : first;
}

static bool binds_only_loopback(struct conversion *c, const struct former_node *sentinel)
{
    for (char **host = conversion_split(c, former_value(sentinel, "bind", "*"), " "); *host != NULL; host++)
        if (!host_is_loopback(*host + (**host == '-')))
            return false;
    return true;
}

void redis_sentinel_convert(struct cluster_plan *p, struct planned_node *n)
{
    const struct former_node *own = sentinel_of(p, n);
    struct conversion *c = &n->result;
    const char *port = own == NULL ? "0" : former_value(own, "port", "26379");

    FORMER_EACH (sentinel, p->formers, ORIGIN_REDIS, FORMER_SENTINEL)
        convert_file(p->formers, c, sentinel);
    if (json_object_get(c->options, "resp.sentinel_masters") == NULL)
        return;
    conversion_put(c, "resp.sentinel_port", port);
    if (strcmp(port, "0") != 0 && binds_only_loopback(c, own))
        conversion_append(c, "resp.sentinel_listen", conversion_address(c, "127.0.0.1", port));
}

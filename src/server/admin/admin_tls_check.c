/* GOMSG CHECK CERTIFICATES and the TLS checks of `doctor`. Runs on an admin thread. */
#include <stdarg.h>
#include <string.h>
#include <time.h>

#include "base/clock.h"
#include "io/tls.h"
#include "server/admin/admin.h"
#include "server/findings/advice.h"
#include "server/findings/findings.h"

enum { DAY_S = 86400, LINKS_MAX = 256 };

struct listing {
    json_t *rows;
    int64_t now_s, warn_s;
};

static void add_row(void *arg, const struct tls_certificate *c)
{
    const struct listing *l = arg;
    int64_t left_s = c->not_after_s - l->now_s;
    const char *state = left_s <= 0                  ? "expired"
                        : l->now_s < c->not_before_s ? "not valid yet"
                        : left_s < l->warn_s         ? "expires soon"
                                                     : "ok";
    char end[32] = "";
    struct tm tm;

    if (gmtime_r(&(time_t){c->not_after_s}, &tm) != NULL)
        strftime(end, sizeof(end), "%Y-%m-%dT%H:%M:%SZ", &tm);
    json_array_append_new(l->rows, json_pack("{s:s, s:s, s:s, s:s, s:s, s:I, s:o}", "role", c->role, "state",
                                             state, "subject", c->subject, "serial", c->serial, "expires",
                                             end, "days_left", (json_int_t)(left_s / DAY_S), "file",
                                             admin_json_slice(slice_str(c->file))));
}

static json_t *list_certificates(struct server *s, int64_t days)
{
    struct listing l = {json_array(), clock_wall_ms() / 1000, days * DAY_S};
    struct tls_stats stats;

    if (s->tls == NULL)
        return l.rows;
    tls_each_certificate(s->tls, add_row, &l);
    tls_get_stats(s->tls, &stats);
    /* A restart would fail on the files that the reload rejected. */
    if (stats.stale &&
        strcmp(json_string_value(json_object_get(json_array_get(l.rows, 0), "state")), "ok") == 0)
        json_object_set_new(json_array_get(l.rows, 0), "state", json_string("reload failed"));
    return l.rows;
}

json_t *admin_check_certificates(struct server *s, unsigned argc, const struct slice *argv, struct buf *why)
{
    int64_t days = CERTIFICATE_WARNING_DAYS;

    if (argc == 1 && (!slice_to_i64(argv[0], &days) || days < 0 || days > 36500)) {
        buf_put_str(why, "DAYS must be a number from 0 to 36500");
        return NULL;
    }
    return list_certificates(s, days);
}

/* ---- the doctor ---- */

__attribute__((format(printf, 4, 5))) static void add_finding(json_t *out, const char *level,
                                                              const char *advice, const char *fmt, ...)
{
    char text[800];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(text, sizeof(text), fmt, ap);
    va_end(ap);
    json_array_append_new(out, json_pack("{s:s, s:s, s:o, s:s}", "check", "tls", "level", level, "finding",
                                         admin_json_slice(slice_str(text)), "advice", advice));
}

static const char *text_of(const json_t *row, const char *name)
{
    return json_string_value(json_object_get(row, name));
}

static void check_expiry(struct server *s, json_t *out)
{
    json_t *rows = list_certificates(s, CERTIFICATE_WARNING_DAYS), *row;
    size_t i;

    json_array_foreach (rows, i, row) {
        const char *state = text_of(row, "state");

        if (strcmp(state, "reload failed") == 0)
            add_finding(out, "bad", "the server log names the file; fix it before the node restarts",
                        "the last reload of the certificates failed, the previous ones are in use");
        else if (strcmp(state, "ok") != 0)
            add_finding(out, strcmp(state, "expires soon") == 0 ? "warn" : "bad", ADVICE_CERTIFICATE,
                        "%s in %s: %s (until %s)", text_of(row, "subject"), text_of(row, "file"), state,
                        text_of(row, "expires"));
        else if (i == 0)
            add_finding(out, "ok", "", "the node's certificate is valid until %s", text_of(row, "expires"));
    }
    json_decref(rows);
}

struct node_walk {
    json_t *out;
    const struct topo_node *me;
};

static bool check_ports(const struct topo_node *n, void *arg)
{
    static const enum topo_listener redirecting[] = {TOPO_RESP_TLS, TOPO_KAFKA_TLS};
    const struct node_walk *walk = arg;

    for (size_t i = 0; i < ARRAY_LEN(redirecting); i++) {
        enum topo_listener l = redirecting[i];

        if (walk->me->endpoints[l].port != 0 && n->endpoints[l].port == 0)
            add_finding(walk->out, "warn", "give every node the same listeners",
                        "node %u has no %s.tls_listen: clients with TLS cannot be sent there", n->id,
                        l == TOPO_RESP_TLS ? "resp" : "kafka");
    }
    return true;
}

static void check_addresses(struct server *s, json_t *out)
{
    const struct topology *v = topology_pin(s->topology);
    struct node_walk walk = {out, topo_node_find(v, topology_node_id(s->topology))};
    char host[256], reported[256] = "";
    uint16_t port;

    for (unsigned l = s->config->cluster_tls != CONFIG_BUS_TLS_OFF ? TOPO_BUS : TOPO_RESP_TLS;
         walk.me != NULL && l < TOPO_LISTENERS; l++) {
        if (!topo_node_address(walk.me, (enum topo_listener)l, host, sizeof(host), &port) ||
            strcmp(host, reported) == 0 || tls_names_host(s->tls, host, l != TOPO_BUS))
            continue;
        add_finding(out, "bad",
                    "issue one that names it (gomsgctl tls node DIR NAME HOST), or advertise another host",
                    "this node is advertised as %s, which its certificate does not name", host);
        memcpy(reported, host, sizeof(reported));
    }
    if (walk.me != NULL)
        topo_each_node(v, check_ports, &walk);
    topology_unpin(s->topology);
}

static void check_bus(struct server *s, json_t *out)
{
    struct bus_link_info links[LINKS_MAX];
    unsigned count = bus_links(s->bus, links, LINKS_MAX), plain = 0, without_certificate = 0;

    count = MIN_OF(count, (unsigned)LINKS_MAX);
    for (unsigned i = 0; i < count; i++) {
        plain += !links[i].encrypted;
        without_certificate += !links[i].by_certificate;
    }
    if (plain != 0 && s->config->cluster_secret[0] != '\0')
        add_finding(out, "warn", "upgrade all nodes, and restart those that started without cluster.secret",
                    "%u of %u connections between nodes are not encrypted", plain, count);
    if (s->config->cluster_tls == CONFIG_BUS_TLS_OPTIONAL)
        add_finding(out, "warn", "when all connections use certificates, set cluster.tls to required",
                    "nodes may connect without a certificate; %u of %u connections are without one",
                    without_certificate, count);
}

void server_check_tls(struct server *s, json_t *out)
{
    if (s->tls != NULL)
        check_expiry(s, out);
    if (s->tls != NULL && s->bus != NULL)
        check_addresses(s, out);
    if (s->bus != NULL)
        check_bus(s, out);
}

/* Loads the node's TLS certificates at startup and on SIGHUP, and exports expiry and handshake metrics. */
#include "io/tls.h"

#include "base/clock.h"
#include "base/diag.h"
#include "base/err.h"
#include "metrics/metrics.h"
#include "server/internal.h"

enum { SERIES_MAX = 256 };

static void warn_if_invalid(void *arg, const struct tls_certificate *c)
{
    int64_t now_s = clock_wall_ms() / 1000;

    (void)arg;
    if (now_s >= c->not_after_s || now_s < c->not_before_s)
        diag_warn(now_s < c->not_before_s ? "a certificate is not valid yet" : "a certificate has expired",
                  "role=%s file=%s serial=%s", c->role, c->file, c->serial);
}

int server_open_tls(struct server *s)
{
    const struct config *c = s->config;
    const struct tls_options o = {
        .certificate = c->tls_certificate,
        .key = c->tls_key,
        .ca = c->tls_ca,
        .crl = c->tls_crl,
        .sni_dir = c->tls_sni_dir,
        .ciphers = c->tls_ciphers,
        .principal = (enum tls_principal)c->tls_principal,
        .principal_rules = c->tls_principal_rules,
        .clients = (enum tls_clients)c->tls_client_certificates,
        .only_1_3 = c->tls_min_version == CONFIG_TLS_1_3,
        .kernel = c->tls_kernel != 0,
        .nodes = server_is_clustered(s) && c->cluster_tls != CONFIG_BUS_TLS_OFF,
        .handshake_timeout_ms = (uint32_t)c->tls_handshake_timeout_ms,
    };
    struct buf why = {0};
    int err;

    if (o.certificate[0] == '\0')
        return 0;
    err = tls_new(&o, &s->tls, &why);
    if (err < 0)
        diag_error("the certificates cannot be used", "why=\"%.*s\"", (int)why.len, why.data);
    else
        tls_each_certificate(s->tls, warn_if_invalid, NULL);
    buf_fini(&why);
    return err;
}

void server_reload_tls(struct server *s)
{
    struct buf why = {0};

    if (s->tls == NULL)
        return;
    if (tls_reload(s->tls, &why) < 0)
        diag_error("the certificates were not reloaded, the previous ones stay in use", "why=\"%.*s\"",
                   (int)why.len, why.data);
    else
        diag_info("the certificates were reloaded", "file=%s", s->config->tls_certificate);
    tls_each_certificate(s->tls, warn_if_invalid, NULL);
    buf_fini(&why);
}

/* ---- metrics ---- */

struct scrape {
    struct buf *out;
    const char *name;
    unsigned count;
    struct buf seen; /* labels written; Prometheus drops duplicate series */
};

static void write_expiry(void *arg, const struct tls_certificate *c)
{
    struct scrape *scrape = arg;
    struct buf labels = {0};

    buf_printf(&labels, "{role=\"%s\",serial=\"%s\",subject=\"", c->role, c->serial);
    for (const char *p = c->subject; *p != '\0'; p++)
        buf_printf(&labels, "%s%c", *p == '"' || *p == '\\' ? "\\" : "", *p);
    buf_put_str(&labels, "\"}");
    if (scrape->count < SERIES_MAX && (scrape->count == 0 || memmem(scrape->seen.data, scrape->seen.len,
                                                                    labels.data, labels.len) == NULL)) {
        scrape->count++;
        buf_put_slice(&scrape->seen, buf_slice(&labels));
        buf_printf(scrape->out, "%s%.*s %lld\n", scrape->name, (int)labels.len, labels.data,
                   (long long)c->not_after_s);
    }
    buf_fini(&labels);
}

static void write_expiries(struct buf *out, const char *name, void *arg)
{
    struct scrape scrape = {.out = out, .name = name};

    tls_each_certificate(arg, write_expiry, &scrape);
    buf_fini(&scrape.seen);
}

static void write_handshakes(struct buf *out, const char *name, void *arg)
{
    struct tls_stats stats;

    tls_get_stats(arg, &stats);
    buf_printf(out, "%s{result=\"full\"} %llu\n", name, (unsigned long long)stats.full);
    buf_printf(out, "%s{result=\"resumed\"} %llu\n", name, (unsigned long long)stats.resumed);
    buf_printf(out, "%s{result=\"failed\"} %llu\n", name, (unsigned long long)stats.failed);
}

static double in_kernel(void *arg)
{
    struct tls_stats stats;

    tls_get_stats(arg, &stats);
    return (double)stats.in_kernel;
}

static double reload_failed(void *arg)
{
    struct tls_stats stats;

    tls_get_stats(arg, &stats);
    return stats.stale;
}

void server_register_tls_gauges(struct server *s)
{
    if (s->tls == NULL)
        return;
    metrics_collector_register("gomsg_tls_certificate_expiry_timestamp_seconds",
                               "When a certificate or revocation list in use expires", 0, write_expiries,
                               s->tls);
    metrics_collector_register("gomsg_tls_handshakes_total", "TLS handshakes", 1, write_handshakes, s->tls);
    metrics_gauge_register("gomsg_tls_kernel_connections_total",
                           "Connections whose output the kernel encrypts", NULL, 1, in_kernel, s->tls);
    metrics_gauge_register("gomsg_tls_reload_failed",
                           "1 while the last reload of the certificates has failed", NULL, 0, reload_failed,
                           s->tls);
}

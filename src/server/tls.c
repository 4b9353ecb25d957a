/* The node's certificates: read at the start and on SIGHUP, and watched for their end. */
#include "io/tls.h"

#include "base/diag.h"
#include "base/err.h"
#include "server/internal.h"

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
    buf_fini(&why);
    return err;
}

void server_reload_tls(struct server *s)
{
    struct buf why = {0};

    if (s->tls == NULL)
        return;
    if (tls_reload(s->tls, &why) < 0)
        diag_error("the certificates were not reloaded, the former stay in use", "why=\"%.*s\"", (int)why.len,
                   why.data);
    else
        diag_info("the certificates were reloaded", "file=%s", s->config->tls_certificate);
    buf_fini(&why);
}

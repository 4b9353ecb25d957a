/* TLS configuration on OpenSSL: the certificates and settings for new sessions.
 *
 * A listener (listener.h) or an outgoing connection (connect.h) gets a `struct tls` and a tls_use. Code above
 * conn.h sees only plaintext. A reload rereads all files and applies to new connections; existing ones keep
 * their configuration.
 *
 * Any thread. Call tls_free after the workers have stopped. */
#ifndef GM_IO_TLS_H
#define GM_IO_TLS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"

struct tls;

/* In the order of the values of tls.client_certificates. */
enum tls_clients { TLS_CLIENTS_NONE, TLS_CLIENTS_OPTIONAL, TLS_CLIENTS_REQUIRED };

/* In the order of the values of tls.principal. */
enum tls_principal {
    TLS_COMMON_NAME,
    TLS_KAFKA_DN,
    TLS_RABBITMQ_DN,
    TLS_SAN_URI,
    TLS_SAN_DNS,
    TLS_SAN_EMAIL
};

enum tls_use {
    TLS_FOR_CLIENTS,
    /* Both ends present a CA-signed certificate with the serverAuth usage, which client certificates lack. */
    TLS_FOR_NODES,
    /* The same, but a listener also accepts plaintext connections. */
    TLS_FOR_NODES_OR_PLAIN,
};

/* Strings are borrowed until tls_free and never NULL; "" means unset. Files are PEM. */
struct tls_options {
    const char *certificate;     /* with its chain */
    const char *key;             /* if unset, read from the certificate file */
    const char *ca, *crl;        /* used to verify peer certificates */
    const char *sni_dir;         /* NAME.crt and NAME.key pairs, selected by SNI */
    const char *ciphers;         /* colon-separated OpenSSL names; TLS 1.3 suites start with TLS_ */
    const char *principal_rules; /* may be NULL */
    enum tls_principal principal;
    enum tls_clients clients;
    bool only_1_3;
    bool kernel; /* use kTLS if available */
    bool nodes;  /* TLS_FOR_NODES will be used */
    uint32_t handshake_timeout_ms;
};

/* On failure, returns ERR_INVALID with a message in `why` that names the option and file. */
int tls_new(const struct tls_options *options, struct tls **ret, struct buf *why);
/* The same; on failure the old configuration stays in effect. */
int tls_reload(struct tls *tls, struct buf *why);
/* For nodes with a pre-shared key instead of certificates. No handshake succeeds until it has a secret. */
struct tls *tls_new_psk(bool kernel);
/* These replace the key for new connections. A link's secret is random. A node's secret may be weak, so its key
 * takes milliseconds to derive; "" removes it. */
void tls_set_link_secret(struct tls *tls, const char *secret);
void tls_set_node_secret(struct tls *tls, const char *secret);
/* Listeners for nodes also accept the keys that `other` (borrowed) accepts. Once, before the workers run. */
void tls_accept_keys_of(struct tls *tls, struct tls *other);
void tls_free(struct tls *tls); /* NULL is fine */

struct tls_certificate {
    const char *role; /* "node", "chain", "sni", "ca", "crl" */
    const char *file;
    char subject[256];
    char serial[48];
    int64_t not_before_s, not_after_s; /* since 1970 */
};
typedef void tls_certificate_fn(void *arg, const struct tls_certificate *certificate);
/* Calls `fn` for each certificate in use. Its argument is valid only during the call. */
void tls_each_certificate(struct tls *tls, tls_certificate_fn *fn, void *arg);
/* Whether the node's certificate, or with `sni` any SNI certificate, is valid for a host name or address. */
bool tls_names_host(struct tls *tls, const char *host, bool sni);

struct tls_stats {
    uint64_t full, resumed, failed; /* handshakes */
    uint64_t in_kernel;             /* successful handshakes that send through kTLS */
    bool stale;                     /* the last reload failed */
};
void tls_get_stats(struct tls *tls, struct tls_stats *ret);

#endif

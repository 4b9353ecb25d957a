/* TLS by OpenSSL: the certificates and settings from which connections get their sessions.
 *
 * A listener (listener.h) or a connection that we dial (connect.h) is given a `struct tls` and a
 * use. Everything above conn.h then reads and writes plain text as ever. A reload reads all files
 * again and counts for new connections; those that exist go on with what they began with.
 *
 * Any thread. tls_free comes after the workers have stopped. */
#ifndef GM_IO_TLS_H
#define GM_IO_TLS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"

struct tls;

/* In the order of the words of tls.client_certificates. */
enum tls_clients { TLS_CLIENTS_NONE, TLS_CLIENTS_OPTIONAL, TLS_CLIENTS_REQUIRED };

enum tls_use {
    TLS_FOR_CLIENTS,
    /* Both ends show a certificate of the CA that names serverAuth, which a client's does not. */
    TLS_FOR_NODES,
    /* The same, and a listener also takes connections that begin without TLS. */
    TLS_FOR_NODES_OR_PLAIN,
};

/* Texts are borrowed until tls_free and never NULL; "" is none. Files are PEM. */
struct tls_options {
    const char *certificate; /* with its chain */
    const char *key;         /* none: it is in the certificate's file */
    const char *ca, *crl;    /* by which the certificates of peers are judged */
    const char *sni_dir;     /* NAME.crt and NAME.key, for clients that ask for their hosts */
    const char *ciphers;     /* OpenSSL's names, with colons; those of TLS 1.3 begin with TLS_ */
    enum tls_clients clients;
    bool only_1_3;
    bool kernel; /* kTLS where there is one */
    bool nodes;  /* TLS_FOR_NODES will be asked for */
    uint32_t handshake_timeout_ms;
};

/* ERR_INVALID with a sentence in `why` that names option and file. */
int tls_new(const struct tls_options *options, struct tls **ret, struct buf *why);
/* The same; after an error all is as before. */
int tls_reload(struct tls *tls, struct buf *why);
void tls_free(struct tls *tls); /* NULL is fine */

struct tls_certificate {
    const char *role; /* "node", "chain", "sni", "ca", "crl" */
    const char *file;
    char subject[256];
    char serial[48];
    int64_t not_before_s, not_after_s; /* since 1970 */
};
typedef void tls_certificate_fn(void *arg, const struct tls_certificate *certificate);
/* Those in use; what `fn` gets is borrowed for the call. */
void tls_each_certificate(struct tls *tls, tls_certificate_fn *fn, void *arg);
/* Whether the node's certificate, or with `sni` one of those, is valid for a name or address. */
bool tls_names_host(struct tls *tls, const char *host, bool sni);

struct tls_stats {
    uint64_t full, resumed, failed; /* handshakes */
    uint64_t in_kernel;             /* of the first two: the kernel encrypts what is sent */
    bool stale;                     /* the last reload failed */
};
void tls_get_stats(struct tls *tls, struct tls_stats *ret);

#endif

/* HTTPS termination. libmicrohttpd's own TLS is GnuTLS, which has different settings and cipher names. TLS is
 * therefore terminated in src/io as on every other port, on a dedicated worker, and libmicrohttpd gets the
 * plaintext through a socket pair. Private to protocols/http. */
#ifndef GM_HTTP_TLS_PROXY_H
#define GM_HTTP_TLS_PROXY_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

struct http_secure;
struct listener_policy;
struct tls;

/* A client whose handshake is done. */
struct https_client {
    int fd;     /* owned: its requests in plain text */
    bool local; /* peer_is_local */
    socklen_t peer_len;
    struct sockaddr_storage peer;
};

/* ERR_* of listener_open and workers_start. */
int http_secure_start(const char *address, struct tls *tls, const struct listener_policy *policy,
                      struct http_secure **ret);
void http_secure_stop(struct http_secure *s); /* NULL is fine */
uint16_t http_secure_port(const struct http_secure *s);
/* Readable while http_secure_next has a client to return. */
int http_secure_fd(const struct http_secure *s);
bool http_secure_next(struct http_secure *s, struct https_client *ret);

#endif

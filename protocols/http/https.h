/* HTTP over TLS. libmicrohttpd's own TLS is GnuTLS, with other settings and other names of ciphers.
 * So TLS ends in src/io as on every other port, on a worker that does nothing else, and
 * libmicrohttpd gets the plain text through a pair of sockets. Private to protocols/http. */
#ifndef GM_HTTP_HTTPS_H
#define GM_HTTP_HTTPS_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

struct http_secure;
struct tls;

/* A client whose handshake is done. */
struct http_arrival {
    int fd;     /* owned: its requests in plain text */
    bool local; /* peer_is_local */
    socklen_t peer_len;
    struct sockaddr_storage peer;
};

/* ERR_* of listener_open and workers_start. */
int http_secure_start(const char *address, struct tls *tls, struct http_secure **ret);
void http_secure_stop(struct http_secure *s); /* NULL is fine */
uint16_t http_secure_port(const struct http_secure *s);
/* Readable while http_secure_next has somebody. */
int http_secure_fd(const struct http_secure *s);
bool http_secure_next(struct http_secure *s, struct http_arrival *ret);

#endif

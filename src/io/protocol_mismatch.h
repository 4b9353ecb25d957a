/* Detects from its first bytes that a client connected to another protocol's port, including TLS and HTTP.
 * Responds in the way that gives the clearest error in the client's library, and closes the connection. */
#ifndef GM_IO_PROTOCOL_MISMATCH_H
#define GM_IO_PROTOCOL_MISMATCH_H

#include "io/conn.h"

enum sniffed { SNIFF_UNKNOWN, SNIFF_RESP, SNIFF_KAFKA, SNIFF_AMQP, SNIFF_HTTP, SNIFF_TLS };

/* Detects the protocol from a connection's first bytes. Returns SNIFF_UNKNOWN if there are too few. */
enum sniffed sniff_protocol(const uint8_t *data, size_t len);

/* Call from `input` with a connection's first bytes. Returns true if they belong to another protocol; the
 * connection was then answered and is closing. */
bool conn_refuse_wrong_protocol(struct conn *c, const uint8_t *data, size_t len);
/* The same for a socket that no worker owns. Its bytes stay unread unless it is refused, in which case the
 * caller closes it. */
bool socket_refuse_wrong_protocol(int fd, enum sniffed ours, const char *peer);
/* The same for a plaintext client on a TLS port. Always closes the connection. */
void conn_refuse_plain(struct conn *c, const uint8_t *data, size_t len);

#endif

/* Clients on the port of another protocol: known by their first bytes, answered in the form from which
 * their library makes the clearest words, and closed. One place for all protocols, TLS and HTTP among them.
 */
#ifndef GM_IO_PROTOCOL_MISMATCH_H
#define GM_IO_PROTOCOL_MISMATCH_H

#include "io/conn.h"

enum speech { SPEECH_UNKNOWN, SPEECH_RESP, SPEECH_KAFKA, SPEECH_AMQP, SPEECH_HTTP, SPEECH_TLS };

/* What a connection that begins with these bytes speaks. Unknown when there are too few of them. */
enum speech speech_of(const uint8_t *data, size_t len);

/* From `input`, with the first bytes of a connection. True: they are of another protocol than the
 * connection's, it was answered, and the connection ends. */
bool conn_refuse_wrong_protocol(struct conn *c, const uint8_t *data, size_t len);
/* The same for a socket that is no connection of a worker. Its bytes stay unread unless it is refused; the
 * caller closes it then. */
bool socket_refuse_wrong_protocol(int fd, enum speech ours, const char *peer);
/* The same for a client that begins without TLS on a port with it. The connection ends whatever it speaks. */
void conn_refuse_plain(struct conn *c, const uint8_t *data, size_t len);

#endif

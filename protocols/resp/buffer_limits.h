/* The parameters client-output-buffer-limit and client-query-buffer-limit. Until they are set, only the limits
 * of the connection layer apply (io/conn.h). The control socket is exempt. Functions that take a session run
 * on its worker. */
#ifndef GM_RESP_BUFFER_LIMITS_H
#define GM_RESP_BUFFER_LIMITS_H

#include "base/slice.h"

struct resp_front;
struct session;

enum client_class { CLIENT_NORMAL, CLIENT_REPLICA, CLIENT_PUBSUB, CLIENT_CLASSES };
enum { QUERY_BUFFER_MIN = 1 << 20, QUERY_BUFFER_DEFAULT = 1 << 30 };

/* All members are atomic. */
struct buffer_limits {
    struct output_limit {
        uint64_t hard_bytes, soft_bytes, soft_seconds; /* 0 bytes: no limit */
    } output[CLIENT_CLASSES];
    bool output_was_set;
    uint64_t query_bytes;
};

void buffer_limits_init(struct resp_front *f);
void buffer_limits_format_output(const struct resp_front *f, char *text, size_t size);
/* Validates "CLASS HARD SOFT SECONDS ...", and sets it if `apply` is true. Returns an error message or NULL. */
const char *buffer_limits_set_output(struct resp_front *f, struct slice value, bool apply);
/* Applies a valid value to `text`, which buffer_limits_format_output has written. */
void buffer_limits_edit_output(struct slice value, char *text, size_t size);

enum client_class client_class_parse(struct slice name); /* CLIENT_CLASSES: unknown */
enum client_class session_class(const struct session *s);
/* Closes the connection if its pending output exceeds the limits of its class. */
void session_check_output(struct session *s);
/* conn_may_push with those limits. */
bool session_may_push(struct session *s);
/* Closes the connection and returns false if a request of this size and the queued transaction are too large. */
bool session_check_query(struct session *s, uint64_t bytes);

#endif

/* Declares the handlers for a client's connection events, frames and methods. */
#ifndef GM_AMQP_METHODS_H
#define GM_AMQP_METHODS_H

#include "protocols/amqp/session.h"

int amqp_session_open(struct conn *c);
ssize_t amqp_session_input(struct conn *c, const uint8_t *data, size_t len);
void amqp_session_writable(struct conn *c);
void amqp_session_confirm_close(struct amqp_session *s); /* answers connection.close */
void amqp_session_tick(struct conn *c, uint64_t now_us);
void amqp_session_closed(struct conn *c, int reason);

void amqp_session_resume(struct amqp_session *s); /* implements amqp_session_continue */
void amqp_worker_init(struct amqp_worker *aw, struct amqp_front *f,
                      struct worker *w);                                 /* event_loop_flush.c */
void amqp_put_hint(const struct topology *v, bool tls, struct buf *out); /* hint.c */

int amqp_channel_frame(struct amqp_session *s, const struct amqp_frame *f);
int amqp_connection_method(struct amqp_session *s, uint32_t id, struct slice fields);

/* One handler per client method. Returns 0 (done, or a protocol exception was raised) or AMQP_AGAIN. Handlers
 * of class connection get the session. */
#define AMQP_ON_connection struct amqp_session
#define AMQP_ON_channel struct amqp_channel
#define AMQP_ON_access struct amqp_channel
#define AMQP_ON_exchange struct amqp_channel
#define AMQP_ON_queue struct amqp_channel
#define AMQP_ON_basic struct amqp_channel
#define AMQP_ON_tx struct amqp_channel
#define AMQP_ON_confirm struct amqp_channel
#define CLIENT(class, class_id, method, method_id, sync, fields)                                             \
    int amqp_on_##class##_##method(AMQP_ON_##class *on, const struct amqp_##class##_##method *m);
#define SERVER(class, class_id, method, method_id, sync, fields)
#define BOTH CLIENT
#include "protocols/amqp/methods.def"
#undef CLIENT
#undef SERVER
#undef BOTH

#endif

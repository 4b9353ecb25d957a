/* Helpers that the methods on queues and exchanges share. */
#ifndef GM_AMQP_QUEUES_H
#define GM_AMQP_QUEUES_H

#include "protocols/amqp/session.h"

/* prefix + 22 characters of base64url, as RabbitMQ names what a client leaves unnamed. */
void amqp_generate_name(char name[AMQP_NAME_MAX], const char *prefix);
/* Names of queues and exchanges have no line feeds and carriage returns: RabbitMQ leaves them out where something is declared, bound or deleted. What exists with them keeps its name. */
struct slice amqp_clean_name(struct amqp_session *s, enum amqp_kind kind, struct slice name, char text[256]);
/* "" means the queue declared last on this channel. False: the channel was failed (404). */
bool amqp_queue_name(struct amqp_channel *ch, struct slice *name);
/* The queue, if it is there and not another connection's; NULL: the channel was failed (404, 405). */
const struct topo_queue *amqp_queue_usable(struct amqp_channel *ch, struct slice name);
bool amqp_queue_locked(struct amqp_channel *ch, struct slice name); /* fails the channel (405); false */
bool amqp_queue_is_mine(struct amqp_channel *ch, const struct topo_queue *q); /* or no exclusive one */
/* The topology could not take a change, for no reason that a handler explains. Fails the channel. Returns 0. */
int amqp_refuse(struct amqp_channel *ch, struct buf *why); /* 406 with these words, which it frees; returns 0 */
/* Before a new queue, exchange or binding is made. True: memory is spent, and the connection was told so. */
bool amqp_refuse_new(struct amqp_channel *ch, const char *what);
int amqp_proposal_failed(struct amqp_channel *ch, int err);
/* For a handler that is repeated after amqp_await_deletion. Returns false if it has reported a failure. */
bool amqp_take_awaited_deletion(struct amqp_channel *ch);
/* Fails the channel because a queue's partition or log has failed, or the queue vanished. Returns 0. */
int amqp_queue_unavailable(struct amqp_channel *ch, struct slice name, int err);
/* Checks a declaration's arguments. False: the channel was failed (406). */
bool amqp_queue_args_check(struct amqp_channel *ch, struct slice name, const struct amqp_queue_declare *m);
/* False: an argument differs from the existing one's; the channel was failed (406). */
bool amqp_args_equivalent(struct amqp_channel *ch, enum amqp_kind kind, struct slice name,
                          struct slice current, struct slice received, const char *const *names);
bool amqp_bit_equivalent(struct amqp_channel *ch, enum amqp_kind kind, struct slice name, const char *arg,
                         bool current, bool received);
/* What binding and unbinding of queues and exchanges have in common. *ret_done: send the -ok. 0 or
 * AMQP_AGAIN. */
int amqp_bind(struct amqp_channel *ch, bool add, enum amqp_kind kind, struct slice destination,
              struct slice source, struct slice routing_key, struct slice args, bool *ret_done);

#endif

/* The selectors of x-jms-topic exchanges. RabbitMQ's JMS client turns SQL into an Erlang term, and
 * binds with its text:
 *
 *   size > 2 AND colour IN ('red')
 *   {'and',{'>',{'ident',<<"size">>},2},{'in',{'ident',<<"colour">>},[<<"red">>]}}.
 *
 * Pure; any thread. */
#ifndef GM_AMQP_EXCHANGES_JMS_SELECTOR_H
#define GM_AMQP_EXCHANGES_JMS_SELECTOR_H

#include "base/buf.h"

#define AMQP_SELECTOR_ARG "rjms_erlang_selector"
#define AMQP_SELECTOR_BYTES_MAX 65536
#define AMQP_SELECTOR_DEPTH_MAX 500     /* each OR of a chain is one level */
#define AMQP_SELECTOR_STEPS_MAX 1000000 /* per message: headers scanned plus bytes tried by LIKE */

/* On false, appends the error and its position to `why`. */
bool amqp_selector_check(struct slice selector, struct buf *why);
/* `headers` is a validated table. Also returns false if the selector is malformed, evaluates to unknown or
 * runs out of steps. Subtracts the evaluation and parsing steps from *steps_left. */
bool amqp_selector_matches(struct slice selector, struct slice headers, int64_t *steps_left);

#endif

/* One thread's Redis Cluster client: finds who leads a lane, and knows of each command whether it was
 * done. A lane is a partition, reached by a hash tag. */
#ifndef GM_TESTS_SIM_RESP_CLIENT_H
#define GM_TESTS_SIM_RESP_CLIENT_H

#include <hiredis/hiredis.h>
#include <stdint.h>

#include "history.h"

struct resp;

/* stale: so many commands in a hundred go by an old map: a node that does not lead any more must say
 * so, whatever it believes. */
struct resp *resp_new(uint64_t timeout_ms, unsigned stale);
void resp_free(struct resp *c);
const char *resp_tag(unsigned lane); /* keys of the lane contain it */
/* format: as redisFormatCommand. *ret: owned by the caller, NULL unless DONE. why: of the others. */
enum outcome resp_call(struct resp *c, unsigned lane, redisReply **ret, char why[200], const char *format,
                       ...);
/* Runs `count` inline commands, each ending with CRLF, between MULTI and EXEC. */
enum outcome resp_transaction(struct resp *c, unsigned lane, const char *commands, unsigned count);
/* Makes resp_call authenticate as the user of queues_add_user. */
void resp_use_login(struct resp *c);
/* Opens a new connection to a host, for resp_call_direct. */
bool resp_connect(struct resp *c, unsigned host);
/* Like resp_call, on that connection and without redirects or retries. Any outcome but DONE closes the
 * connection, and further calls are REFUSED. `ret` may be NULL. */
enum outcome resp_call_direct(struct resp *c, redisReply **ret, const char *format, ...);
/* GET on that host, whatever its role. The caller owns the reply; NULL: none, or a refusal. */
redisReply *resp_read_replica(struct resp *c, unsigned host, unsigned db, const char *key);
/* An administrator's verb on the machine itself: its JSON, owned by the caller; NULL: no answer. */
char *resp_verb(const char *machine, const char *verb);
/* With NULL, it also sets *ret_error, which the caller owns. `ret_error` may be NULL. */
char *resp_verb_or_error(const char *machine, const char *verb, uint64_t timeout_ms, char **ret_error);

#endif

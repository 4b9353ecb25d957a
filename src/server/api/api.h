/* The interface that src/server uses to run the RabbitMQ management HTTP API
 * (docs/rabbitmq/management.md). */
#ifndef GM_SERVER_API_API_H
#define GM_SERVER_API_API_H

#include "protocols/http/api_request.h"
#include "server/common/context.h"
#include "server/common/spool.h"

void api_fini(struct server *s);                                                  /* after the last request */
int console_report(struct server *s, struct reader *question, struct buf *out);   /* a node_query_fn */
int console_serve_write(struct server *s, struct reader *query, struct buf *out); /* the same */

/* http_options.admit and .serve; arg is the server. */
bool api_admit(void *arg, struct http_call *call);
void api_serve(void *arg, struct http_call *call);

/* gomsgctl subcommands that the API implements. */
admin_lister admin_consumers;
admin_handler admin_definitions_export, admin_definitions_import;
admin_handler admin_queue_details, admin_topic_partitions, admin_topic_settings, admin_topic_records;
/* Whether the topic's ACLs let the caller run the handler. True unless it is one of the last three. */
bool admin_may_inspect_topic(struct server *s, const struct resp_admin_call *call, admin_handler *handler);
/* Whether a read_committed consumer finds no record from the committed offset on. False if reading fails,
 * needs the bucket or lasts too long. */
bool api_partition_is_consumed(struct server *s, const struct groups_partition *p, uint64_t until_us);

/* ---- RabbitMQ definitions from node.definitions; errors are appended to `why` ---- */

#define API_PLACE "@place" /* the member of each item with which its errors begin */

/* These two leave users to the caller, except for their limits. */
bool api_declared_check(const json_t *document, struct buf *why);
/* Applies either exchanges, queues and bindings, or all the rest. Proposes only what differs from the topology. Returns ERR_AGAIN if a retry may succeed. */
int api_declared_apply(struct server *s, const json_t *document, bool routing, struct buf *why);

struct api_declared_user {
    struct topo_user user; /* has a hash only if the item does */
    struct slice password; /* borrowed from the item */
    struct buf tags, hash; /* owned; `user` borrows from them */
};
bool api_declared_user_read(const json_t *item, struct api_declared_user *ret, struct buf *why);
void api_declared_user_fini(struct api_declared_user *u);

#endif

/* Helpers shared by the web console's routes (docs/operate/console.md). Private to src/server/api.
 *
 *   origin_check         validates a browser request's Origin and Host
 *   console              authorization, subcommands, queries to other nodes
 *   console_keys         keys by prefix or pattern, and one key's value
 *   console_indexes      search indexes and queries
 *   console_topics       topics, their messages, search
 *   topic_details        a topic's partitions and settings, also for gomsgctl
 *   topic_records        the records of all partitions by time, also for gomsgctl
 *   console_stats        counters for the charts
 *   console_write        runs console_key_edit and console_produce on the leader
 *   console_topic_admin  creates, configures and deletes topics
 *   console_group_reset  resets a group's offsets
 *
 * Data is read on its leader. A query consists of API_QUERY_CONSOLE, an enum console_query and the fields
 * that its file lists; the response is a JSON object. For an unauthenticated request, user.data is NULL. */
#ifndef GM_SERVER_API_CONSOLE_H
#define GM_SERVER_API_CONSOLE_H

#include "protocols/resp/acl/acl_rules.h"
#include "server/api/handler_util.h"

/* ---- origin_check.c ---- */
/* Returns false if Host is a name that a third party's DNS could point at this node. */
bool api_host_is_trusted(const struct api_request *r);
bool api_is_cross_site(const struct api_request *r);

/* ---- console.c ---- */
/* Whether the request may proceed. Without a password it may only if a Redis client could. */
bool console_admits(struct api_request *r, struct slice user);
bool console_require_login(struct api_request *r);
bool console_is_local(const struct api_request *r);
struct slice console_redis_user(const struct api_request *r);
/* The caller frees *ret with acl_rules_fini. */
void console_rules(struct server *s, struct slice user, struct acl_rules *ret);
bool console_rules_allow(const struct acl_rules *rules, const uint8_t *host, uint32_t db, const char *command,
                         struct slice argument);
/* Checks that the user may run a read-only subcommand, and rejects the request if not. */
bool console_require_verb(struct api_request *r, const char *verb);
/* Reads an integer query parameter from 0 to `max`. If it is absent, *ret is unchanged. */
bool console_number(struct api_request *r, const char *name, int64_t max, int64_t *ret);
/* Returns {"base64": the first `max` bytes, "size": the full length}, or JSON null if data is NULL. */
json_t *console_bytes(struct slice bytes, size_t max);

enum console_query {
    CONSOLE_KEYS = 1,
    CONSOLE_VALUE,
    CONSOLE_SIZES,
    CONSOLE_MESSAGES,
    CONSOLE_STATS,
    CONSOLE_KEY_SEARCH,
    CONSOLE_MESSAGE_SEARCH,
    CONSOLE_HISTORY
};
uint32_t console_leader_of(struct server *s, uint32_t partition); /* a node id; 0: none */
struct buf console_query(enum console_query kind);
/* Both take ownership of the query. NULL: the partition's leader did not respond. */
json_t *console_query_leader(struct server *s, uint32_t partition, struct buf *question);
json_t *console_query_all(struct server *s, struct buf *question, bool *ret_whole); /* a list */
/* Forwards and releases a leader's response. "refused", "absent" and "failed" become errors. */
void console_forward(struct api_request *r, json_t *answer);

/* Local query handlers. They return NULL if this node is not the leader or the query is malformed. */
typedef json_t *console_reporter(struct server *s, struct reader *question);
console_reporter console_report_keys, console_report_value, console_report_sizes, console_report_messages,
    console_report_stats, console_report_message_search, console_report_history;

/* ---- console_topics.c ---- */
bool console_kafka_allows(const struct api_request *r, enum rule_kind kind, struct slice name,
                          uint32_t operation);
/* Checks MAY_READ or MAY_WRITE. Returns the topic's partition count, or 0 after an error response. */
uint32_t console_topic_partitions(struct api_request *r, struct slice name, uint32_t operation);

/* ---- topic_details.c ---- */
struct groups_partition;
/* The offsets of each partition, as from server_groups_offsets. Owned; NULL: there is no such topic. */
struct groups_partition *topic_offsets(struct server *s, struct slice name, int64_t time_ms,
                                       uint32_t *ret_count);

/* ---- console_write.c ---- */
/* Decodes a base64 member into the zeroed `out`, whose data stays NULL if the member is absent or null. */
bool console_member_bytes(struct api_request *r, const json_t *object, const char *name, struct buf *out);
/* Writes an audit record with the outcome of the response. */
void console_audit(const struct api_request *r, const char *action, struct slice resource);
enum console_write { CONSOLE_EDIT_KEY, CONSOLE_PRODUCE };
/* Runs one of the following handlers on the partition's leader, and relays its response. */
void console_write_on_leader(struct api_request *r, uint32_t partition, enum console_write kind);
void console_edit_key_here(struct api_request *r);
void console_produce_here(struct api_request *r);

#endif

/* What the console's routes share (docs/operate/console.md). Private to src/server/api.
 *
 *   origin          which page and which name a browser's request comes from
 *   console         who asks and what it may, verbs, questions to one node
 *   console_keys    keys by prefix, and one key's value
 *   console_topics  topics and their messages
 *   console_pulse   the counters behind the charts
 *
 * Data is read on the node that leads it. A question is API_ASK_CONSOLE, an enum console_question
 * and the fields that its file names; its answer is a JSON object. A request of a client that has
 * not logged in has no user: data is NULL. */
#ifndef GM_SERVER_API_CONSOLE_H
#define GM_SERVER_API_CONSOLE_H

#include "protocols/resp/acl/acl_rules.h"
#include "server/api/request.h"

/* ---- origin_check.c ---- */
/* False: its Host is a name that anybody's DNS may have pointed at this node. */
bool api_is_to_own_name(const struct api_request *r);
bool api_is_from_other_site(const struct api_request *r);

/* ---- console.c ---- */
/* Whether the request may go on without a password, as a client of the Redis port could. */
bool console_admits(struct api_request *r, struct slice user);
bool console_is_local(const struct api_request *r);
struct slice console_redis_user(const struct api_request *r);
/* The caller ends them with acl_rules_fini. */
void console_rules(struct server *s, struct slice user, struct acl_rules *ret);
bool console_rules_allow(const struct acl_rules *rules, const uint8_t *host, const char *command,
                         struct slice argument);
/* Whether the user may run a verb that only looks; the request is refused if not. */
bool console_require_verb(struct api_request *r, const char *verb);
/* A whole number of the query, from 0 to `max`; an absent one leaves *ret as it is. */
bool console_number(struct api_request *r, const char *name, int64_t max, int64_t *ret);
/* {"base64": its first `max` bytes, "size": all}; JSON's null for data NULL. */
json_t *console_bytes(struct slice bytes, size_t max);

enum console_question { CONSOLE_KEYS = 1, CONSOLE_VALUE, CONSOLE_SIZES, CONSOLE_MESSAGES, CONSOLE_PULSE };
struct buf console_question(enum console_question kind);
/* These take the question. NULL: the partition's leader does not answer. */
json_t *console_ask_leader(struct server *s, uint32_t partition, struct buf *question);
json_t *console_ask_all(struct server *s, struct buf *question, bool *ret_whole); /* a list */
/* Answers with what a leader said, which it takes; "refused", "absent" and "failed" are errors. */
void console_pass_on(struct api_request *r, json_t *answer);

/* This node's answers. NULL: it does not lead what was asked for, or the question is malformed. */
typedef json_t *console_reporter(struct server *s, struct reader *question);
console_reporter console_report_keys, console_report_value, console_report_sizes, console_report_messages,
    console_report_pulse;

#endif

/* All file formats are converted to items: JSON objects whose member API_PLACE names their file and place. The
 * kinds of items are those of RabbitMQ's definitions, plus "redis" (name, rules), "acls", "topics" and
 * "listed" (a name in delete_when_removed).
 *
 * On failure, functions append the reason to `why`. It never contains a password. */
#ifndef GM_SERVER_DEFINITIONS_PRIVATE_H
#define GM_SERVER_DEFINITIONS_PRIVATE_H

#include "base/err.h"
#include "base/mem.h"
#include "server/api/api.h"
#include "server/definitions/definitions.h"

/* Members of the users of YAML files. */
#define USER_OF_ALL_PROTOCOLS "@all_protocols"
#define USER_GETS_DEFAULT_VHOST "@default_vhost"

struct definitions {
    json_t *kinds; /* owned: kind -> identity -> item, in the order of declaration */
    bool deletes_removed_users;
    bool includes_first_start, has_skipped; /* about the files marked first_start_only */
    struct definitions *at_first_start;     /* owned: the same with those files; NULL if there are none */
};

static inline struct slice item_text(const json_t *item, const char *member)
{
    return api_slice(json_object_get(item, member));
}

/* ---- items.c ---- */
/* Takes the item, which replaces an earlier one of the same identity. */
void definitions_put(struct definitions *d, const char *kind, json_t *item);
/* For kinds whose identity is a name. Returns the item that has the name of `like`, or NULL. */
json_t *definitions_find(const struct definitions *d, const char *kind, const json_t *like);
bool definitions_have_permission(const struct definitions *d, struct slice user, struct slice vhost);
json_t *definitions_list(const struct definitions *d, const char *kind); /* a new array */
json_t *definitions_of_rabbitmq(const struct definitions *d);            /* a new document */
bool definitions_put_rabbitmq(struct definitions *d, const char *path, const json_t *document,
                              struct buf *why);
/* Whether the items of a file belong in `d`. */
bool definitions_take_file(struct definitions *d, bool first_start_only);
void item_set_place(json_t *item, char *place); /* takes `place` */
/* Appends "PLACE: text" and returns false. */
bool item_error(const json_t *item, struct buf *why, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- yaml_to_json.c: scalars become strings or null, and mappings get their place ---- */
json_t *definitions_parse_yaml(const char *path, const char *text, struct buf *why);
/* ---- yaml_format.c ---- */
bool definitions_read_yaml(struct definitions *d, const char *path, const char *text, struct buf *why);

/* ---- users.c, kafka_objects.c ---- */
typedef bool item_check_fn(const struct definitions *d, const json_t *item, struct buf *why);
item_check_fn declared_user_check, declared_redis_check, declared_acl_check, declared_topic_check;

/* Appends the command that makes the topology agree with a valid item, or nothing if it already does. */
typedef void item_plan_fn(const struct definitions *d, const struct server *s, const json_t *item,
                          struct buf *command);
item_plan_fn declared_user_plan, declared_redis_plan_early, declared_redis_plan, declared_user_plan_verifiers,
    declared_redis_plan_verifiers, declared_user_plan_default_vhost, declared_acl_plan, declared_topic_plan,
    declared_redis_plan_mark_off, declared_redis_plan_mark_on, declared_user_plan_unmark_if_new,
    declared_user_plan_mark_vhost;

/* ---- removed_users.c ---- */
/* Plans that the topology setting PREFIX + the user's name exists if and only if `marked`. */
void definitions_plan_mark(const struct server *s, const char *prefix, const json_t *user, bool marked,
                           struct buf *command);
json_t *removed_users_list(const struct definitions *d, const struct server *s); /* a new array */
item_plan_fn listed_user_plan_mark, removed_user_plan;

/* ---- first_start.c ---- */
bool first_start_is_pending(const struct server *s);
item_plan_fn first_start_plan_done;
int first_start_end(const struct server *s); /* logs its errors */

#endif

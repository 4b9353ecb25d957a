/* The users at the target of an import, and the temporary account that the import itself works as, because the
 * rules that it copies may lock out its own login. Single-threaded. */
#ifndef GM_CTL_MIGRATE_TARGET_USERS_H
#define GM_CTL_MIGRATE_TARGET_USERS_H

#include "cluster/topology/acl/passwords.h"
#include "ctl/migrate/access_report.h"

/* Sends the GOMSG subcommand whose words end with NULL. Otherwise as client_ask_json. */
json_t *target_ask(const struct ctl_options *o, const char *const *words, bool quiet);
bool target_do(const struct ctl_options *o, const char *const *words, bool quiet);
/* False also if the target does not show the option. */
bool target_option_contains(const struct ctl_options *o, const char *option, const char *text);

/* Maps each name to its row of `user list`. Owned; NULL if the node refuses. */
json_t *target_users(const struct ctl_options *o);
bool target_user_is_administrator(const json_t *row);
/* Returns the set (owned) of users whom a rule allows a resource that begins with one of the `prefixes`, which
 * end with NULL. */
json_t *target_users_allowed(const struct ctl_options *o, const char *const *prefixes);
/* Adds a finding if a rule for all users gives the imported ones a right that they lack at the source. */
void target_report_rules_for_all(const struct ctl_options *o, struct access_report *report);

enum { IMPORT_APPLY = 1, IMPORT_REPLACE = 2, IMPORT_QUIET = 4 };
/* Sends `user import` (server/admin/admin_user_import.c). `second` may be NULL. The reply is owned. */
json_t *target_import_user(const struct ctl_options *o, const char *name, const char *kind, unsigned flags,
                           const char *first, const char *second);
bool target_import_is(const json_t *reply, const char *state);
const char *target_import_note(const json_t *reply);
/* Whether the user was created for Redis or AMQP, and nobody has given it access to Kafka. */
bool target_user_is_kept_from_kafka(const struct ctl_options *o, const char *name);
/* Includes passwords from Redis and Kafka. True if the target does not tell. */
bool target_user_has_password(const struct ctl_options *o, const char *name);

struct import_account { /* zero-initialised */
    char name[32], password[48];
    bool exists;
};

/* Creates the account with a random password and the tag administrator. The name depends only on
 * `run`, so that the same command takes over the account of a killed run. Prints the error on failure. */
bool import_account_open(struct import_account *a, const struct ctl_options *o, const char *run);
/* Whether the target requires a login of local clients once a user has a password, and the caller has none. */
bool import_loses_access_to_passwords(const struct ctl_options *o);
void import_account_close(struct import_account *a, const struct ctl_options *o); /* warns on failure */
bool import_account_has_name(struct slice user);

#endif

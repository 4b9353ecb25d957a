/* The part of `gomsgctl import kafka` that copies ACLs, SCRAM users and quotas. Single-threaded.
 *
 * ACLs are copied after the source has listed its topics and before their records, and again every few seconds.
 * Quotas are copied last, because they would throttle the import itself.
 *
 * When a function returns false, one side has had a fatal error and printed it. */
#ifndef GM_CTL_MIGRATE_KAFKA_KAFKA_ACCESS_H
#define GM_CTL_MIGRATE_KAFKA_KAFKA_ACCESS_H

#include "ctl/client/kafka_cluster.h"

struct move;

struct kafka_access {           /* zero-initialised */
    struct ctl_options admin;   /* for GOMSG subcommands at the target */
    const char *default_option; /* "allow", "deny" or NULL */
    json_t *verifiers;          /* owned; from scram_file_read, or NULL */
    json_t *settings;           /* owned; of a broker of the source, once they are read */
    json_t *acls;               /* owned; the set that the last pass wanted at the target */
    json_t *principals;         /* owned; the set of users whom an ACL of the source allows something */
    bool target_denies;         /* its kafka.allow_everyone_if_no_acl_found is false */
    size_t source_acls, target_acls;
    uint64_t due_us; /* of the next pass over the ACLs */
};

/* kafka_access.c; an export only gets a warning. */
bool kafka_access_begin(struct move *m);
bool kafka_access_refresh(struct move *m); /* the ACLs */
bool kafka_access_is_due(const struct move *m);
bool kafka_access_finish(struct move *m, json_t *rows); /* appends its row to the summary table */
void kafka_access_close(struct move *m);
/* Whether the source denies access to resources without ACLs. Only for a source that lists its ACLs. */
bool kafka_access_read_default(struct move *m, bool has_acls, bool *ret_denies, bool *ret_is_apache);

/* kafka_acls.c */
bool kafka_acls_open_target(struct move *m); /* with the import's account, if the target requires a login */
bool kafka_acls_copy(struct move *m);
void kafka_acls_warn_of_export(struct move *m);

bool kafka_users_copy(struct move *m);  /* kafka_users.c */
bool kafka_quotas_copy(struct move *m); /* kafka_quotas.c */

/* scram_file.c. Maps each user to an object that maps mechanism names to verifiers, in the form that
 * `user import` takes. Owned. Prints an error and returns NULL if the file is invalid. */
json_t *scram_file_read(const char *path);

#endif

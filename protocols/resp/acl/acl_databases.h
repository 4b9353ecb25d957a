/* Valkey's database permissions of an ACL selector: alldbs, resetdbs and db=1,2. Databases are the indexes of
 * SELECT. Pure functions; any thread. */
#ifndef GM_RESP_ACL_ACL_DATABASES_H
#define GM_RESP_ACL_ACL_DATABASES_H

#include "base/buf.h"
#include "protocols/resp/command.h"

enum {
    ACL_DATABASES_MAX = 256,
    ACL_UNKNOWN_DATABASE = ACL_DATABASES_MAX, /* only alldbs allows it */
};

/* Zero-initialized: all databases. */
struct acl_databases {
    bool limited;
    uint8_t allowed[ACL_DATABASES_MAX / 8]; /* bitmap */
};

bool acl_databases_include(const struct acl_databases *d, uint32_t db);
bool acl_databases_is_rule(struct slice rule);
/* Applies such a rule. Returns NULL, or an error message without having changed anything. */
const char *acl_databases_change(struct acl_databases *d, struct slice rule);
void acl_databases_write(const struct acl_databases *d, struct buf *out);
/* Whether a command may run while `selected` is the connection's database. Sets *ret_at if the denied database
 * is an argument. */
bool acl_databases_allow(const struct acl_databases *d, uint32_t selected, const struct command *c,
                         const struct slice *argv, uint32_t argc, uint32_t *ret_at);

#endif

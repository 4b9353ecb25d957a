/* Removes the passwords from the URIs of a shovel or upstream, for a backup without security.encryption_key.
 * Pure; any thread. */
#ifndef GM_SERVER_SHOVEL_REDACT_H
#define GM_SERVER_SHOVEL_REDACT_H

#include "server/shovel/shovel.h"

#define SHOVEL_NO_PASSWORD "PASSWORD-NOT-IN-BACKUP"
#define SHOVEL_NEEDS_PASSWORD                                                                                \
    "the backup does not contain its password; set the parameter again, with the password in place "         \
    "of " SHOVEL_NO_PASSWORD

/* Whether a URI in a parameter's value has the placeholder. */
bool shovel_lacks_password(const json_t *value);

#endif

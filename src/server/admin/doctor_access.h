/* The findings of `gomsgctl doctor` about users whose rights are narrower than before feature
 * level 8. On an admin thread. */
#ifndef GM_SERVER_ADMIN_DOCTOR_ACCESS_H
#define GM_SERVER_ADMIN_DOCTOR_ACCESS_H

#include "server/internal.h"

/* Appends one row a user. */
void doctor_check_access(struct server *s, json_t *out);

#endif

/* The check of `doctor` for the regular expressions of stored permissions and rules. */
#ifndef GM_SERVER_ADMIN_DOCTOR_PATTERNS_H
#define GM_SERVER_ADMIN_DOCTOR_PATTERNS_H

#include "server/admin/admin.h"

void doctor_check_patterns(struct server *s, json_t *out);

#endif

/* The one list of what blocks or slows clients, anywhere in the cluster. `why`, `doctor`, `check` and the console
 * evaluate it on request. A thread evaluates it periodically for `status`, `cluster events`, the server log
 * and /metrics. Call from threads that may block. */
#ifndef GM_SERVER_FINDINGS_FINDINGS_H
#define GM_SERVER_FINDINGS_FINDINGS_H

#include "server/common/context.h"

enum { CERTIFICATE_WARNING_DAYS = 30 };

/* Main thread. Open it after the node queries, start it when the node is ready, and stop it before the queries. */
void findings_open(struct server *s);
void findings_start(struct server *s);
void findings_stop(struct server *s);
void findings_free(struct server *s);

admin_handler admin_why, admin_check_findings, admin_check_alarms, admin_check_local_alarms;
/* Appends rows of `doctor`, unless `out` reports the same about this node already. */
void findings_add_to_doctor(struct server *s, json_t *out);
/* Completes the rows of `doctor` and the checks, with or without the names of users' objects. */
void findings_choose_texts(json_t *rows, bool with_names);

/* These show the latest evaluation, without the names of users' objects. */
void findings_add_to_status(struct server *s, json_t *status);
void findings_add_events(struct server *s, json_t *events,
                         size_t max); /* merges by time, and keeps the last */
void findings_put_metrics(struct server *s, struct buf *out);

#endif

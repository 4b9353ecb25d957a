/* Whether the node can serve clients, for health checks, systemd and gomsgctl. Any thread. */
#ifndef GM_SERVER_READINESS_H
#define GM_SERVER_READINESS_H

#include "server/common/context.h"

bool server_is_ready(struct server *s, const char **ret_state);
const char *server_state_text(const struct server *s); /* such as "recovering" or "without a majority" */

/* The bodies of /readyz and /primaryz; arg is the server. */
bool server_render_ready(void *arg, struct buf *out);
bool server_render_primary(void *arg, struct buf *out);

#endif

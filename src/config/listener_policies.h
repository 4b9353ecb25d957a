/* The items of security.listeners: "LISTENERS NAME=VALUE ...". */
#ifndef GM_CONFIG_LISTENER_POLICIES_H
#define GM_CONFIG_LISTENER_POLICIES_H

#include "base/listener_policy.h"
#include "config/config.h"

/* Returns why the item at `index` is invalid, or NULL. */
const char *config_policy_error(const struct config *cfg, unsigned index);
/* Combines the items for `protocol` ("resp", "kafka", "amqp" or "http"), for its TLS listeners and for the
 * port of `address`, in that order. `address` may be NULL. The configuration must be valid. */
struct listener_policy config_policy_of(const struct config *cfg, const char *protocol, bool tls,
                                        const char *address);
/* Whether an item admits remote clients without a login. */
bool config_has_open_listener(const struct config *cfg);
/* The highest database that a listener is bound to, plus 1; 0 if none is bound. */
uint32_t config_listener_databases(const struct config *cfg);
/* Whether any setting admits remote clients without a login. */
bool config_is_open(const struct config *cfg);

#endif

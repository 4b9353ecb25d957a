/* Parses the items of kafka.listeners: NAME=LISTEN=ADVERTISE, such as outside=:19092=localhost:29092. Pure
 * functions. */
#ifndef GM_CONFIG_KAFKA_LISTENERS_H
#define GM_CONFIG_KAFKA_LISTENERS_H

#include "base/address.h"
#include "base/slice.h"
#include "config/config.h"

struct config_listener {
    struct slice name, listen, advertise; /* borrowed from the item */
    struct address advertised;            /* `advertise`, parsed */
    bool tls;                             /* set by config_listener_at */
};

/* Returns false if the item is malformed. */
bool config_listener_parse(struct slice item, struct config_listener *ret);
/* Parses and validates the item at this index. Returns NULL or an error message. */
const char *config_listener_at(const struct config *cfg, unsigned index, struct config_listener *ret);

#endif

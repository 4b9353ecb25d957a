/* The items of kafka.listeners: NAME=LISTEN=ADVERTISE, such as outside=:19092=localhost:29092. Pure. */
#ifndef GM_CONFIG_LISTENERS_H
#define GM_CONFIG_LISTENERS_H

#include "base/address.h"
#include "base/slice.h"
#include "config/config.h"

struct config_listener {
    struct slice name, listen, advertise; /* borrowed from the item */
    struct address told;                  /* `advertise`, parsed */
    bool tls;                             /* set by config_listener_at */
};

/* False: it has not that form. */
bool config_listener_parse(struct slice item, struct config_listener *ret);
/* NULL, or what is wrong with the item at this index. */
const char *config_listener_at(const struct config *cfg, unsigned index, struct config_listener *ret);

#endif

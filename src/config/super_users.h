/* Reads kafka.super_users: "User:NAME;...". */
#ifndef GM_CONFIG_SUPER_USERS_H
#define GM_CONFIG_SUPER_USERS_H

#include "base/slice.h"
#include "config/config.h"

bool config_is_kafka_super_user(const struct config *cfg, struct slice user);

#endif

/* AMQP URIs with RabbitMQ's query parameters. Pure; any thread. */
#ifndef GM_SERVER_SHOVEL_URI_H
#define GM_SERVER_SHOVEL_URI_H

#include "base/slice.h"

enum { URI_PART_SIZE = 256, URI_SIZE = 8192 };

/* Absent parts are empty. */
struct shovel_uri {
    char host[URI_PART_SIZE]; /* empty: this cluster */
    char user[URI_PART_SIZE], password[URI_SIZE], vhost[URI_PART_SIZE];
    char ca[URI_PART_SIZE], certificate[URI_PART_SIZE], key[URI_PART_SIZE], server_name[URI_PART_SIZE];
    char shown[4 * URI_PART_SIZE]; /* without credentials and query */
    int port, heartbeat_s, connect_ms;
    bool tls, verify, external, has_password;
};

/* Returns NULL, or a constant text that says what is wrong. */
const char *shovel_uri_parse(struct slice text, struct slice default_vhost, struct shovel_uri *ret);

#endif

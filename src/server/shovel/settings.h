/* Reads the values of shovel and upstream parameters (settings.def). Pure; results are borrowed. */
#ifndef GM_SERVER_SHOVEL_SETTINGS_H
#define GM_SERVER_SHOVEL_SETTINGS_H

#include "protocols/amqp/codec.h"
#include "server/shovel/shovel.h"

/* Also finds the older spelling of a key. NULL: it is absent or null. */
const json_t *shovel_setting(const json_t *settings, const char *key);
struct slice shovel_text(const json_t *settings, const char *key); /* data is NULL if absent */
int64_t shovel_number(const json_t *settings, const char *key, int64_t absent);
bool shovel_flag(const json_t *settings, const char *key);
bool shovel_says(const json_t *settings, const char *key, const char *word);
void shovel_table(const json_t *settings, const char *key, struct buf *out);

/* A URI setting is a string or a list. The index wraps around. */
size_t shovel_uri_count(const json_t *uris);
struct slice shovel_uri_at(const json_t *uris, size_t index);

/* Applies dest-publish-properties. False: a name or type is wrong. */
bool shovel_override_properties(const json_t *overrides, struct amqp_properties *p);
bool shovel_uses_amqp_1_0(const json_t *settings);

#endif

/* Reads and converts Kafka's server.properties and JAAS files. */
#ifndef GM_CTL_CONVERT_KAFKA_H
#define GM_CTL_CONVERT_KAFKA_H

#include "ctl/convert/text_file.h"

void kafka_properties_read(struct conversion *c, struct text_file f);
void kafka_jaas_read(struct conversion *c, struct text_file f);
/* Returns the NAME=VALUE options (owned) by section. A file has KafkaServer sections, and a single entry has
 * the section "". Only the PLAIN login module has user_* options. */
json_t *kafka_jaas_sections(struct conversion *c, const struct setting *s);

bool kafka_properties_knows(const char *name);
bool kafka_properties_ignores(const char *name);
void kafka_properties_convert(struct conversion *c);
void kafka_listeners_convert(struct conversion *c);

/* ---- kafka_access.c ---- */

void kafka_jaas_parse(struct conversion *c);    /* before the listeners are converted */
void kafka_add_all_users(struct conversion *c); /* if the listeners are unknown */
/* Takes a property with and without the listener's prefix. Returns the one in effect, or NULL. */
const struct setting *kafka_listener_setting(struct conversion *c, const char *listener, const char *name);
/* Returns "optional" or "required", or NULL if the listener asks for no client certificate. */
const char *kafka_certificate_mode(struct conversion *c, const char *listener, const char *protocol);
/* Adds the listener's users. Returns its settings for security.listeners (owned). */
json_t *kafka_listener_policy(struct conversion *c, const char *listener, const char *protocol,
                              const char *certificate);
void kafka_authorizer_convert(struct conversion *c);

#endif

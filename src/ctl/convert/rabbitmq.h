/* Reads and converts rabbitmq.conf and enabled_plugins. */
#ifndef GM_CTL_CONVERT_RABBITMQ_H
#define GM_CTL_CONVERT_RABBITMQ_H

#include "ctl/convert/text_file.h"

void rabbitmq_conf_read(struct conversion *c, struct text_file f);
/* Reads enabled_plugins. Reports other Erlang terms, as in advanced.config, as unsupported. */
void rabbitmq_terms_read(struct conversion *c, struct text_file f);

bool rabbitmq_conf_knows(const char *name);
bool rabbitmq_conf_ignores(const char *name);
void rabbitmq_conf_convert(struct conversion *c);
/* Call after the definitions were read. */
void rabbitmq_queue_type_convert(struct conversion *c, bool has_definitions);

/* After the conversion. A password hash may be that of "guest", so it does not count. */
bool rabbitmq_guest_has_own_password(const struct conversion *c);
bool rabbitmq_named_administrator_has_guest_password(const struct conversion *c);
bool rabbitmq_has_administrator(const struct conversion *c);

#endif

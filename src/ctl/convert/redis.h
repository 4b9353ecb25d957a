/* Reads and converts redis.conf, ACL files and the arguments of redis-server. */
#ifndef GM_CTL_CONVERT_REDIS_H
#define GM_CTL_CONVERT_REDIS_H

#include "ctl/convert/text_file.h"

void redis_conf_read(struct conversion *c, struct text_file f);
void redis_acl_read(struct conversion *c, struct text_file f);
/* `argv` is [FILE] [--NAME VALUE ...] ..., followed by NULL. */
void redis_arguments_read(struct conversion *c, const char *where, char **argv);
/* Splits a line with Redis' quoting rules. Reports a malformed line, and returns no words for it. */
char **redis_conf_split(struct conversion *c, const char *where, const char *line);
/* `words` are the user's name and rules, followed by NULL. */
void redis_acl_add_user(struct conversion *c, const char *where, char **words);

bool redis_conf_knows(const char *name);
bool redis_conf_ignores(const char *name);
bool redis_conf_maps(const char *name); /* to an option, by itself */
bool redis_conf_is_sharded(const struct conversion *c);
/* Whether the persistence settings accept the loss of recent writes. */
bool redis_conf_accepts_loss(const struct conversion *c);
void redis_conf_convert(struct conversion *c);

#endif

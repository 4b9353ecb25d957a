/* Maps a certificate's name to a user name, like Kafka's ssl.principal.mapping.rules (KIP-371). The rules are
 * a comma-separated list of DEFAULT and RULE:PATTERN/REPLACEMENT/[L|U]. The first rule that matches the whole
 * name applies. Immutable; any thread. */
#ifndef GM_IO_PRINCIPAL_RULES_H
#define GM_IO_PRINCIPAL_RULES_H

#include "base/buf.h"

struct principal_rules;

/* NULL or empty text means DEFAULT. Returns NULL with a message in `why` if the text is invalid. */
struct principal_rules *principal_rules_new(const char *text, struct buf *why);
void principal_rules_free(struct principal_rules *all); /* NULL is fine */
/* Returns false if no rule matches, or the result is empty or does not fit. */
bool principal_rules_apply(const struct principal_rules *all, struct slice name, char *ret, size_t size);

#endif

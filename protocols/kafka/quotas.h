/* Enforces quotas for users and client ids (KIP-13, KIP-55, KIP-124).
 *
 * Each quota is a topology setting and applies per node, as in Kafka. A client may burst one second ahead of
 * its rate. Beyond that, the response carries a throttle time, and the connection is muted for that long
 * (KIP-219). Without quotas, a request costs one flag check.
 *
 * On the session's worker unless noted otherwise. */
#ifndef GM_KAFKA_QUOTAS_H
#define GM_KAFKA_QUOTAS_H

#include "protocols/kafka/session.h"

#define QUOTA_NAME_MAX 1024
#define QUOTA_SETTING "kafka_quota."

enum quota_kind { QUOTA_PRODUCE, QUOTA_FETCH, QUOTA_REQUEST, QUOTA_KINDS };
enum quota_part { QUOTA_USER, QUOTA_CLIENT, QUOTA_PARTS };
enum quota_match { QUOTA_NAMED, QUOTA_DEFAULT, QUOTA_ABSENT }; /* in order of precedence */

struct quota_entity {
    enum quota_match match[QUOTA_PARTS];
    struct slice name[QUOTA_PARTS]; /* borrowed; empty unless it is named */
};

/* Builds the NUL-terminated setting name: the prefix, a digit for each of the two matches, the user, a byte
 * 1, the client id, a byte 1, a digit for the kind. The setting's value is a double as be64. */
const char *quota_setting(struct buf *out, const struct quota_entity *e, enum quota_kind kind);
/* From a name without the prefix. */
bool quota_setting_parse(struct slice name, struct quota_entity *ret, enum quota_kind *ret_kind);
double quota_value(struct slice value); /* 0: none */

void kafka_quotas_init(struct kafka_front *f);
void kafka_quotas_fini(struct kafka_front *f);
void kafka_quotas_tick(struct kafka_front *f, struct worker *w); /* on any worker */

static inline bool kafka_quotas_apply(const struct kafka_session *s)
{
    return atomic_load_explicit(&s->front->quotas_on, memory_order_relaxed) || s->quota != NULL;
}
/* Call before handling a request if quotas apply. Sets rq->throttle_ms. The caller must propagate
 * KAFKA_RETRY. */
int kafka_quota_admit(struct kafka_session *s, struct kafka_request *rq);
/* The functions below need a session with `quota`. This one charges a request's handling time. */
void kafka_quota_done(struct kafka_session *s, uint64_t ns);
/* Charges the size of a fetch response and returns its throttle time. */
int32_t kafka_quota_fetched(struct kafka_session *s, size_t bytes);
/* Caps a fetch at ten seconds' worth of quota. */
int32_t kafka_quota_fetch_max(struct kafka_session *s, int32_t asked);
bool kafka_quota_is_muted(const struct kafka_session *s);
void kafka_quota_free(struct kafka_quota *q); /* NULL is fine */

#endif

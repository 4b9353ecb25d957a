#include "protocols/amqp/stats/publish_counters.h"

const struct metrics_family *amqp_sizes;

void amqp_sizes_register(void)
{
#define X(bytes, text) text,
    static const char *const bounds[] = {AMQP_SIZES(X)};
#undef X

    if (amqp_sizes == NULL) /* a recreated front end reuses it */
        amqp_sizes = metrics_counters_register(AMQP_SIZES_METRIC, "Published messages by body size in bytes",
                                               NULL, "up_to", bounds, ARRAY_LEN(bounds));
}

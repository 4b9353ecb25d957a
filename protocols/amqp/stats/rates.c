#include "protocols/amqp/stats/rates.h"

#include <string.h>

#include "base/mem.h"

struct amqp_samples {
    uint64_t at_us[2]; /* the latest first */
    uint64_t counters[];
};

void amqp_samples_add(struct amqp_samples **past, uint64_t now_us, const uint64_t *counters, size_t count)
{
    size_t size = count * sizeof(*counters);
    struct amqp_samples *p = *past;

    if (p == NULL)
        p = *past = mem_zalloc(sizeof(*p) + 2 * size);
    else if (!amqp_sample_is_older(p->at_us[0], now_us, AMQP_SAMPLE_US))
        return;
    p->at_us[1] = p->at_us[0];
    p->at_us[0] = now_us;
    memcpy(p->counters + count, p->counters, size);
    memcpy(p->counters, counters, size);
}

uint64_t amqp_samples_get(const struct amqp_samples *past, uint64_t now_us, uint64_t *ret, size_t count)
{
    for (size_t i = 0; past != NULL && i < 2; i++) {
        if (amqp_sample_is_older(past->at_us[i], now_us, AMQP_SPAN_MIN_US)) {
            memcpy(ret, past->counters + i * count, count * sizeof(*ret));
            return (now_us - past->at_us[i]) / 1000;
        }
    }
    return 0;
}

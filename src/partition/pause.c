#include "partition/pause.h"

#include <stdatomic.h>

#include "partition/private.h"

enum { NODE_REASONS = PAUSED_RESERVED - 1 };
_Static_assert(PAUSE_REASONS <= 16, "struct partition has 16 bits for them");

bool partitions_set_paused(struct partitions *ps, uint32_t reasons, bool paused)
{
    CHECK((reasons & ~(uint32_t)NODE_REASONS) == 0);
    if (paused)
        return (atomic_fetch_or(&ps->pauses, reasons) & reasons) != reasons;
    return (atomic_fetch_and(&ps->pauses, ~reasons) & reasons) != 0;
}

void partition_set_paused(struct partition *p, uint32_t reasons, bool paused)
{
    CHECK((reasons & NODE_REASONS) == 0);
    if (paused)
        p->pauses |= (uint16_t)reasons;
    else
        p->pauses &= (uint16_t)~reasons;
}

const _Atomic uint32_t *partitions_pauses(const struct partitions *ps)
{
    return &ps->pauses;
}

uint32_t partition_pauses(const struct partition *p)
{
    return p->pauses | p->ps->pauses;
}

const char *pause_reason_text(unsigned bit)
{
    static const char *const texts[] = {
#define X(name, accesses, text) text,
#include "partition/pause_reasons.def"
#undef X
    };

    CHECK(bit < PAUSE_REASONS);
    return texts[bit];
}

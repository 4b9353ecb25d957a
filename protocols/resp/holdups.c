#include "protocols/resp/holdups.h"

#include "protocols/resp/pause.h"
#include "protocols/resp/session.h"

bool resp_is_out_of_memory(const struct resp_front *f)
{
    return __atomic_load_n(&f->over_memory, __ATOMIC_RELAXED);
}

bool resp_is_paused(const struct resp_front *f)
{
    return pause_is_ordered(f);
}

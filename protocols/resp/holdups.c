#include "protocols/resp/holdups.h"

#include "protocols/resp/pause.h"
#include "protocols/resp/session.h"

bool resp_is_paused(const struct resp_front *f)
{
    return pause_is_ordered(f);
}

#include "protocols/resp/admin/write_blockers.h"

#include "protocols/resp/admin/pause.h"
#include "protocols/resp/session.h"

bool resp_is_paused(const struct resp_front *f)
{
    return pause_by_client(f);
}

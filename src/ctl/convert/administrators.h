#ifndef GM_CTL_CONVERT_ADMINISTRATORS_H
#define GM_CTL_CONVERT_ADMINISTRATORS_H

#include "ctl/convert/conversion.h"

/* Call after all servers are converted, and before security.listeners is written. */
void administrators_limit(struct conversion *c);

#endif

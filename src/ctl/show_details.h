/* What `topic show` and `queue show` add to the row of the listing. Each part comes from its own subcommand,
 * so that subcommand's access rules apply. A part that the server refuses or lacks is unknown. */
#ifndef GM_CTL_SHOW_DETAILS_H
#define GM_CTL_SHOW_DETAILS_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

/* Adds single values to `row`. Returns the tables by member name (owned); an unknown table is null. */
json_t *show_details_fetch(const struct ctl_options *o, const struct verb *v, json_t *row);
void show_details_print(const struct ctl_options *o, const json_t *tables);

#endif

/* The reassignment subcommands: cluster drain, decommission, replace, rebalance and moves. The cluster does
 * the work; gomsgctl requests it, prints it and, with --wait, polls its progress. Single-threaded. */
#ifndef GM_CTL_REASSIGNMENTS_H
#define GM_CTL_REASSIGNMENTS_H

#include "ctl/command_line.h"

bool moves_has_verb(const char *words);
/* argv has the subcommand's two words, then its arguments and options except --wait. Returns the exit
 * code. */
int moves_main(const struct ctl_options *o, int argc, char **argv, bool wait);

#endif

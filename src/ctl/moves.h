/* cluster drain, decommission, replace, rebalance and moves. The cluster does the work; gomsgctl asks for it,
 * shows it and, with --wait, watches it. One thread. */
#ifndef GM_CTL_MOVES_H
#define GM_CTL_MOVES_H

#include "ctl/command_line.h"

bool moves_has_verb(const char *words);
/* argv: the verb's two words, then its arguments and options but for --wait. Returns the exit code. */
int moves_main(const struct ctl_options *o, int argc, char **argv, bool wait);

#endif

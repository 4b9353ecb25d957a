/* Shell completion. The scripts in conf/completion list no subcommands. On each Tab they run `gomsgctl
 * __complete WORD ...`, which uses verbs.def and queries the node for object names. */
#ifndef GM_CTL_SHELL_COMPLETION_H
#define GM_CTL_SHELL_COMPLETION_H

#include "ctl/verbs.h"

int complete_print_script(const struct verb *v, const char *shell); /* the exit code */
/* Skips argv[0]; the last word is the one being typed. Prints one line per match, with its help after a tab.
 * Prints nothing if a file name is expected. */
void complete_words(int argc, char **argv);

#endif

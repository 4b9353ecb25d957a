/* Completion in shells. Their scripts (conf/completion) know no verb: at each Tab they run
 * `gomsgctl __complete WORD ...`, which answers from verbs.def, and from the node for names. */
#ifndef GM_CTL_COMPLETE_H
#define GM_CTL_COMPLETE_H

#include "ctl/verbs.h"

int complete_print_script(const struct verb *v, const char *shell); /* the exit code */
/* argv[0] is passed over, and the last word is the one being typed. Prints a line for each word
 * that fits, with its help behind a tab; nothing where a file is wanted. */
void complete_words(int argc, char **argv);

#endif

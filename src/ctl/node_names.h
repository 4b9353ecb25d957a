/* Translates between node ids and node names. The names are fetched once, when first needed.
 * Single-threaded. */
#ifndef GM_CTL_NODE_NAMES_H
#define GM_CTL_NODE_NAMES_H

#include "ctl/command_line.h"

/* Supplies the names, so that they need not be fetched: rows with "node" and "name". */
void node_names_set(json_t *rows);
/* Returns the id (owned) of the node with this name. A number is always an id. On failure, prints the reason,
 * stores the exit code and returns NULL. */
char *node_names_resolve(const struct ctl_options *o, const char *word, int *ret_code);
/* Prepares a result for display. In table rows, names replace ids; in a single object and in sentences, they
 * follow the ids. Does nothing with --json or --no-header. */
void node_names_apply(const struct ctl_options *o, json_t *result);
/* The same on a terminal only, for output from which existing scripts read ids. */
void node_names_apply_on_terminal(const struct ctl_options *o, json_t *result);
/* Returns the text (owned) with the name after each "node ID". With `o` NULL, it does not fetch the names. */
char *node_names_in_text(const struct ctl_options *o, const char *text);
/* Gives a node's row the state's name for text output. JSON has older names, which differ by command. */
void node_names_apply_state(json_t *row);

#endif

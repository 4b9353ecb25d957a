/* The options of a restore onto several nodes. */
#ifndef GM_CTL_RESTORE_PART_H
#define GM_CTL_RESTORE_PART_H

#include "cluster/backup/restore.h"

struct part_options {
    const char *node, *of, *id; /* borrowed; NULL: not given */
    char new_id[33];
    struct restore_source source; /* only its part is set */
};

/* Returns whether argv[*at] is one of these options, and then advances *at to its value. */
bool part_option_read(struct part_options *p, int argc, char *const *argv, int *at);
/* Validates them and sets `source`. The first node makes an id unless it has one, and prints it.
 * Returns false after printing an error. */
bool part_options_apply(struct part_options *p);
/* Prints how to start the restored node. */
void part_print_next_step(const struct restore_source *from, const char *data_dir, uint32_t partitions);

#endif

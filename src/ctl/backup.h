/* gomsgctl backup, backup list, backup verify, backup copy and restore. Each returns the exit code. */
#ifndef GM_CTL_BACKUP_H
#define GM_CTL_BACKUP_H

#include "ctl/command_line.h"

/* argv has the unparsed arguments after the subcommand. */
int backup_main(const struct ctl_options *o, int argc, char *const *argv);
int backup_verify_main(const struct ctl_options *o, int argc, char *const *argv);
int backup_copy_main(const struct ctl_options *o, int argc, char *const *argv);
int restore_main(const struct ctl_options *o, int argc, char *const *argv);
int backup_list_main(const struct ctl_options *o, const char *url);

struct backup_folder;
struct buf;
struct manifest;
/* The newest backup in a destination; empty if there is none. ERR_FOREIGN: it is that of another cluster. */
int backup_load_previous(struct backup_folder *f, const char *location, const uint8_t cluster_id[16],
                         struct buf *why, struct manifest *ret);

#endif

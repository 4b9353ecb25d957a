/* gomsgctl backup, backup list, backup verify and restore. Each returns the exit code. */
#ifndef GM_CTL_BACKUP_H
#define GM_CTL_BACKUP_H

#include "ctl/command_line.h"

/* argv has the unparsed arguments after the subcommand. */
int backup_main(const struct ctl_options *o, int argc, char *const *argv);
int backup_verify_main(const struct ctl_options *o, int argc, char *const *argv);
int restore_main(const struct ctl_options *o, int argc, char *const *argv);
int backup_list_main(const struct ctl_options *o, const char *url);

#endif

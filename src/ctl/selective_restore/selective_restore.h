/* `gomsgctl topic restore`, `keys restore` and `queue restore`: copy one object from a backup into a running
 * cluster. They write as ordinary clients, so access rules and replication apply. Each returns the exit code. */
#ifndef GM_CTL_SELECTIVE_RESTORE_SELECTIVE_RESTORE_H
#define GM_CTL_SELECTIVE_RESTORE_SELECTIVE_RESTORE_H

#include "ctl/command_line.h"
#include "ctl/verbs.h"

int topic_restore_main(const struct ctl_line *l, const struct verb *v);
int keys_restore_main(const struct ctl_line *l, const struct verb *v);
int queue_restore_main(const struct ctl_line *l, const struct verb *v);

#endif

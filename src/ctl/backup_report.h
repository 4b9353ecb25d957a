/* The output of the backup and restore commands. */
#ifndef GM_CTL_BACKUP_REPORT_H
#define GM_CTL_BACKUP_REPORT_H

#include <jansson.h>

#include "cluster/backup/restore.h"
#include "ctl/command_line.h"
#include "ctl/progress.h"

struct backup_meter {
    struct progress progress;
    uint64_t done;
};
void backup_meter_add(void *arg, size_t bytes); /* arg is the meter */

/* Also warns of offline topics. `contents` may be NULL. */
json_t *backup_report_of(const struct manifest *m, const struct backup_contents *contents);
void backup_report_number(json_t *report, const char *name, uint64_t n);
void backup_report_id(json_t *report, const char *name, const uint8_t id[16]);

/* These print and free their last argument, and return the exit code. */
int backup_report_show(const struct ctl_options *o, json_t *report);
int backup_refuse(struct buf *why);

#endif

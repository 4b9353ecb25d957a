/* `GOMSG backup`: the steps of cluster/backup/steps.h, and the backups that are under way on this node. */
#ifndef GM_SERVER_ADMIN_ADMIN_BACKUP_H
#define GM_SERVER_ADMIN_ADMIN_BACKUP_H

#include "base/buf.h"

struct backups;
struct server;

struct backups *backups_new(struct server *s);
/* Ends those under way; while partitions and logs are there, and no step runs. NULL is fine. */
void backups_free(struct backups *b);
/* On one thread, which may block. argv[0] is the step. `answer` gets the bytes, or the error's text. */
int backups_step(struct backups *b, unsigned argc, const struct slice *argv, struct buf *answer);

#endif

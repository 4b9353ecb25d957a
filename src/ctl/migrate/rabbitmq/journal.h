/* The journal of a migration between two AMQP servers. It records each queue's progress and in-flight
 * messages, so that a later run recognizes the messages that the source redelivers. Single-threaded. */
#ifndef GM_CTL_MIGRATE_RABBITMQ_JOURNAL_H
#define GM_CTL_MIGRATE_RABBITMQ_JOURNAL_H

#include <jansson.h>

#include "base/buf.h"

enum { JOURNAL_BATCH_MAX = 1000 };

struct journal_entry {
    uint64_t hash;  /* of the message */
    uint64_t id;    /* deduplication id sent to the target */
    bool confirmed; /* by the target, and counted */
};

/* The state of one queue. All zero until something is moved. */
struct journal_page {
    uint64_t mark; /* random; identifies this migration's messages at the target */
    uint64_t moved, bytes, sum, maybe_twice;
    uint64_t next_offset;            /* streams: first offset not fully migrated */
    uint64_t target_depth;           /* before the in-flight batch */
    bool acking;                     /* the in-flight batch may have been acked at the source */
    bool target_nonempty;            /* the target had messages before the migration */
    struct journal_entry *in_flight; /* owned array */
    size_t n;
};

/* `whose` names the two servers; a journal for other servers is rejected. Prints the error and returns NULL
 * on failure. */
struct journal *journal_open(const char *path, const char *whose);
/* Finds or creates the named page. It is borrowed until journal_close. */
struct journal_page *journal_page(struct journal *j, const char *name);
/* Writes the page. It survives a process crash, and with `sync` a machine crash. Prints the error on
 * failure. */
bool journal_write(struct journal *j, const char *name, bool sync);
/* `done` means that the migration succeeded: only stream offsets are kept, and without any the file is
 * deleted. */
void journal_close(struct journal *j, bool done);

#endif

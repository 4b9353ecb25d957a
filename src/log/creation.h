/* Creates the files of new logs in the background, before their first append. Any thread.
 *
 * The first append can also create them, but that takes a directory and two files, and the next sync round must
 * fsync all three. Thousands of new logs would delay their thread and every commit of the node. A caller that
 * can wait therefore asks log_needs_files first.
 *
 * One job at a time creates a batch of logs. During a burst it also fsyncs their files before the log manifest
 * lists them, so sync rounds only have to journal the records. */
#ifndef GM_LOG_CREATION_H
#define GM_LOG_CREATION_H

#include "base/list.h"

struct log;

/* Replicas go first: their leader has appended already, and counts the delay as lag. */
enum log_creation_class { LOG_CREATE_REPLICA, LOG_CREATE_LEADER, LOG_CREATION_CLASSES };

/* The caller's memory, until `done` is called. */
struct log_creation {
    struct list node; /* private */
    struct log *log;  /* private; counted */
    /* On a background thread, without locks. It must not block. After a failure the append reports the error. */
    void (*done)(struct log_creation *c);
};

/* False for good once a creation of this log is done. */
bool log_needs_files(const struct log *l);
void log_create(struct log *l, enum log_creation_class klass, struct log_creation *c);

#endif

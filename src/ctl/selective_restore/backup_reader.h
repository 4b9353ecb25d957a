/* Opens a backup and reads single logs from it. Single-threaded. A function that returns false has printed the
 * reason. */
#ifndef GM_CTL_SELECTIVE_RESTORE_BACKUP_READER_H
#define GM_CTL_SELECTIVE_RESTORE_BACKUP_READER_H

#include "cluster/backup/directory.h"
#include "cluster/topology/state.h"
#include "ctl/subcommand_options.h"
#include "kv/kv.h"

enum { RESTORE_ARGUMENTS_MAX = 3 };

struct backup_reader { /* zero-initialised */
    const char *name;  /* borrowed; the value of --name */
    /* Borrowed: the backup's location, the object, and a queue's vhost or NULL. */
    const char *arguments[RESTORE_ARGUMENTS_MAX];
    struct backup_folder *folder; /* owned */
    struct manifest manifest;
    struct topo_state topology;
};

/* Prints a message that is safe for a terminal, and returns false. */
bool restore_fail(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Prints the result of a restore, and frees it. */
void restore_report(const struct ctl_options *o, json_t *report);

/* Returns whether `err` is 0, and frees `why`. `what` names the object if `why` is empty. */
bool backup_reader_check(int err, struct buf *why, const char *what);

/* Parses the command line. `flags` must store --name in b->name. */
bool backup_reader_parse(struct backup_reader *b, const struct ctl_line *l, const struct verb *v,
                         const struct flag *flags);
bool backup_reader_open(struct backup_reader *b);
void backup_reader_close(struct backup_reader *b);

/* The log's snapshot or checkpoint, or NULL. */
const struct backup_piece *backup_reader_state(const struct backup_reader *b, const struct backup_log *l);
/* In the following, `fn` returns ERR_CANCELLED if it has printed an error itself. */
bool backup_reader_piece(struct backup_reader *b, const struct backup_log *l, const struct backup_piece *p,
                         folder_chunk_fn *fn, void *arg);
/* Passes chunks of whole, verified batches, from the segment that has the offset `from`. */
bool backup_reader_chunks(struct backup_reader *b, const struct backup_log *l, int64_t from,
                          folder_chunk_fn *fn, void *arg);
typedef int backup_batch_fn(void *arg, const struct batch_header *h, struct slice batch);
bool backup_reader_batches(struct backup_reader *b, const struct backup_log *l, int64_t from,
                           backup_batch_fn *fn, void *arg);
int batches_each(struct slice batches, backup_batch_fn *fn, void *arg);

/* Returns a partition's keyspace at the backup point (owned), or NULL. Without `with_keys`, it has only the
 * internal database. */
struct kv *backup_reader_keyspace(struct backup_reader *b, uint32_t partition, bool with_keys);

#endif

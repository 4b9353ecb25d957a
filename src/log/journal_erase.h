/* The commit journal (journal.h) holds copies of recent log records. A checkpoint only invalidates them, so
 * they stay readable on disk after their segments are deleted. */
#ifndef GM_LOG_JOURNAL_ERASE_H
#define GM_LOG_JOURNAL_ERASE_H

struct log_store;

/* Checkpoints the journal and deletes its files. Blocks on disk, and sync rounds wait meanwhile. */
int log_store_erase_journal(struct log_store *s);

#endif

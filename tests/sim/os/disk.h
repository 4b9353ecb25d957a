/* A disk that knows what is durable, under the product's own file code.
 *
 * Files lie in a directory on a tmpfs as they are, so that reads and stores into mappings need no
 * help. The calls that change or sync files are taken by the linker (-Wl,--wrap, SIM_OS_WRAP_DISK
 * in disk.mk) and keep a second account beside them: of each file the bytes and the length
 * that its last sync made durable, and of the directories the changes that no sync covers yet. It
 * lies in a shared mapping of a file: a process may die at any moment, and the next one or the
 * simulator goes on with it. One process at a time uses a disk.
 *
 * What a power cut leaves (disk_power_cut), as ext4 with data=ordered and XFS allow it:
 *   names      created, renamed and removed in order: some first part of the changes since the last
 *              sync of a directory or of the file system. A sync of a directory covers what was
 *              changed before it elsewhere, too, since there is one journal. The sync of a file
 *              does not cover its name.
 *   contents   each sector or page written since the last sync is there or not, by itself. Where a
 *              file grew, its length is the old one, the new one or one between, and zeros stand
 *              where nothing was written. A file that was cut may have its old end again, unless a
 *              later change of names is durable.
 * Syncs cover: fsync, fdatasync the file; msync its range; syncfs everything. The kernel's own
 * write-back happens by chance at any call (disk_faults.writeback).
 *
 *     struct disk *d = disk_open("/dev/shm/sim-1");    in the simulator
 *     disk_format(d, seed);
 *     fork: disk_use(d); run the node with disk_root(d) as its data directory
 *     when it has ended, in whatever way: disk_power_cut(d), or nothing, and run it again
 *
 * Everything drawn comes from the seed of disk_format: where the node's threads run one at a time
 * in an order of the seed, so does all that happens here. */
#ifndef GM_TESTS_SIM_OS_DISK_H
#define GM_TESTS_SIM_OS_DISK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct disk;

/* ---- the simulator's side: while no process uses the disk, if nothing else is said ------------
 */

/* The disk that lives in `dir`, made when missing. Its parent should be a tmpfs. */
struct disk *disk_open(const char *dir);
/* Lets go of it; with `remove` everything of it goes. */
void disk_close(struct disk *d, bool remove);
/* Empty, without faults, and all chance from this seed. Quick: for thousands of runs on one. */
void disk_format(struct disk *d, uint64_t seed);
/* `to` becomes a copy of what `from` shows now, all of it durable: an old disk that may come back.
 */
void disk_copy(const struct disk *from, struct disk *to);
/* The directory to give to the node. Valid as long as the disk is. */
const char *disk_root(const struct disk *d);

void disk_power_cut(struct disk *d);
/* An orderly shutdown of the machine: all that was written is durable. */
void disk_shut_down(struct disk *d);
/* Flips one bit in a file whose path below the root contains `part`, of the bytes [from, to) or
 * what the file has of them. Only behind disk_power_cut or disk_shut_down: what is in the page
 * cache is not read again. False: there is no such file. */
bool disk_flip(struct disk *d, const char *part, uint64_t from, uint64_t to, char *ret_path, size_t size,
               uint64_t *ret_at);
/* As `to`: the end of the file without its trailing zeros, which are usually preallocated space. */
#define DISK_DATA_END 0
/* Truncates such a file to a random length below DISK_DATA_END, under the same conditions. */
bool disk_truncate(struct disk *d, const char *part, char *ret_path, size_t size, uint64_t *ret_length);

/* Chances in a million calls, and the room for blocks (0: endless). Any time, any process. */
struct disk_faults {
    uint32_t write_enospc, write_eio; /* writes, cuts, allocations */
    uint32_t name_enospc, name_eio;   /* creating, renaming, removing */
    uint32_t sync_eio;
    uint32_t read_eio;
    uint32_t writeback; /* the kernel writes back part of what is dirty, and its journal */
    uint64_t capacity;  /* bytes; in pages of 4 KiB */
};
void disk_set_faults(struct disk *d, const struct disk_faults *f);
uint64_t disk_used(const struct disk *d); /* bytes of blocks, as faults.capacity counts them */

/* The process that uses the disk ends as by kill -9 at its n-th call from now on that changes or
 * syncs something: before it, behind it, or with half a write done. 0: not. Its exit code is
 * DISK_DIED. With disk_power_cut behind it this is a power cut at that call. */
void disk_die_at(struct disk *d, uint64_t n);
#define DISK_DIED 77
uint64_t disk_calls(const struct disk *d); /* such calls since disk_format */

/* ---- the node's side ---------------------------------------------------------------------------
 */

/* From here on the file calls of this process go to d, where they are below its root. */
void disk_use(struct disk *d);

enum disk_call { DISK_READ, DISK_WRITE, DISK_SYNC, DISK_NAMES };
/* Called in front of each call, without locks: where a scheduler lets others run or time pass.
 * `bytes`: how much a write or a sync has to write. */
void disk_set_pause(void (*fn)(void *arg, enum disk_call call, size_t bytes), void *arg);
/* The same in front of and behind this thread's opening of a file that is there; else that takes no time. */
void disk_set_open_pause(void (*fn)(void));
/* Each call a line on stderr. */
void disk_set_trace(bool on);

#endif

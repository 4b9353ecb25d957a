#include "server/common/system_limits.h"

#include <stdio.h>
#include <sys/resource.h>
#include <sys/statvfs.h>

#include "base/memory_budget.h"
#include "base/buf.h"
#include "base/fileio.h"

/* Returns the first number in a file, or UINT64_MAX. */
static uint64_t number_in(const char *path)
{
    struct buf b = {0};
    unsigned long long v = UINT64_MAX;

    if (file_read(path, 4096, &b) == 0) {
        buf_put_u8(&b, 0);
        if (sscanf((const char *)b.data, "%llu", &v) != 1)
            v = UINT64_MAX;
    }
    buf_fini(&b);
    return v;
}

bool limits_lack_inodes(const struct config *config)
{
    enum { INODES_MIN = 16 }; /* a new log takes several */
    struct statvfs st;

    /* File systems without a fixed inode count, such as btrfs, report a total of 0. */
    return statvfs(config->node_data_dir, &st) == 0 && st.f_files != 0 && st.f_favail < INODES_MIN;
}

unsigned limits_check(const struct config *config,
                      void (*say)(void *arg, const char *finding, const char *advice), void *arg)
{
    uint64_t connections =
        (uint64_t)((config->resp_listen.count != 0 ? CONFIG_GET(config, resp_max_connections) : 0) +
                   (config->kafka_listen.count != 0 ? config->kafka_max_connections : 0) +
                   (config->amqp_listen.count != 0 ? config->amqp_max_connections : 0));
    uint64_t maps = number_in("/proc/sys/vm/max_map_count"),
             keys = (uint64_t)CONFIG_GET(config, kv_maxmemory);
    uint64_t memory = (uint64_t)CONFIG_GET(config, node_memory_limit);
    struct rlimit files;
    unsigned found = 0;
    char text[200];

    if (memory == 0)
        memory = budget_of_system();
    /* A quarter of the descriptors is for segment files (P11). */
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur != RLIM_INFINITY &&
        files.rlim_cur - files.rlim_cur / 4 < connections) {
        snprintf(text, sizeof(text),
                 "%llu open files are allowed, fewer than the connections allowed (%llu) and a quarter for "
                 "segment files",
                 (unsigned long long)files.rlim_cur, (unsigned long long)connections);
        say(arg, text, "raise it (LimitNOFILE= of the unit, ulimit -n), or lower *.max_connections");
        found++;
    }
    if (maps < 4 * (uint64_t)config->log_hot_max + 4096) {
        snprintf(text, sizeof(text), "vm.max_map_count is %llu, too few for log.hot_max",
                 (unsigned long long)maps);
        say(arg, text, "sysctl -w vm.max_map_count=262144, or lower log.hot_max");
        found++;
    }
    if (keys > memory) {
        snprintf(text, sizeof(text), "kv.maxmemory is %llu MiB, and there are %llu MiB of memory",
                 (unsigned long long)(keys >> 20), (unsigned long long)(memory >> 20));
        say(arg, text,
            "lower it, to leave room for connections and the page cache too: the system kills a process that "
            "takes more than there is");
        found++;
    }
    return found;
}

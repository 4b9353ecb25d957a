/* Imports an RDB file. The whole file is verified first, so a corrupt or truncated one changes nothing. */
#include "ctl/migrate/redis/rdb_import.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "ctl/migrate/redis/module_data.h"
#include "ctl/progress.h"
#include "ctl/render.h"
#include "ctl/subcommand_options.h"
#include "rdb/crc64.h"
#include "rdb/rdb.h"

static void file_shrank(int number)
{
    static const char text[] = "\ngomsgctl: the file was truncated while being read\n";

    (void)number;
    if (write(STDERR_FILENO, text, sizeof(text) - 1) < 0)
        _exit(EXIT_REFUSED);
    _exit(EXIT_REFUSED);
}

bool import_map(int fd, const char *name, struct import_file *ret)
{
    const struct sigaction act = {.sa_handler = file_shrank};
    struct stat st;
    void *p = MAP_FAILED;

    if (fd < 0 || fstat(fd, &st) < 0) {
        fprintf(stderr, "gomsgctl: %s: %s\n", name, strerror(errno));
    } else if (!S_ISREG(st.st_mode) || st.st_size == 0) {
        fprintf(stderr, "gomsgctl: %s: %s\n", name,
                S_ISREG(st.st_mode) ? "it is empty" : "not a regular file");
    } else {
        p = mmap(NULL, (size_t)st.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
        if (p == MAP_FAILED)
            fprintf(stderr, "gomsgctl: %s: %s\n", name, strerror(errno));
    }
    if (fd >= 0)
        close(fd);
    if (p == MAP_FAILED)
        return false;
    sigaction(SIGBUS, &act, NULL);
    madvise(p, (size_t)st.st_size, MADV_SEQUENTIAL);
    *ret = (struct import_file){name, slice_of(p, (size_t)st.st_size)};
    return true;
}

/* The CRC over a file including its trailing checksum is 0. With `rdbchecksum no`, Redis writes eight zero
 * bytes instead. */
bool import_check(const struct import_file *s)
{
    enum { CHUNK = 4 << 20 };
    struct progress progress;
    uint64_t crc = 0, stored = 0;
    struct rdb_file f;
    int err = rdb_file_open(&f, s->bytes);

    if (err != 0) {
        if (err == ERR_LEVEL)
            fprintf(stderr,
                    "gomsgctl: %s has version %d of the RDB format; versions %d to %d and Valkey's %d are "
                    "supported\n",
                    s->name, f.version, RDB_VERSION_MIN, RDB_VERSION_MAX, RDB_VERSION_VALKEY);
        else
            fprintf(stderr, "gomsgctl: %s is not a Redis RDB file\n", s->name);
        return false;
    }
    memcpy(&stored, s->bytes.data + s->bytes.len - MIN_OF(s->bytes.len, sizeof(stored)), sizeof(stored));
    progress_begin(&progress, "checking", s->bytes.len);
    for (size_t at = 0; at < s->bytes.len && stored != 0; at += CHUNK) {
        crc = crc64(crc, s->bytes.data + at, MIN_OF((size_t)CHUNK, s->bytes.len - at));
        progress_update(&progress, at, 0);
    }
    progress_end(&progress);
    if (crc != 0)
        fprintf(stderr, "gomsgctl: %s is corrupt or truncated: checksum mismatch; nothing was changed\n",
                s->name);
    return crc == 0;
}

static void print_unknown_type(const struct import_file *s, const struct rdb_item *item)
{
    char *name = render_name(item->key);

    fprintf(stderr, "gomsgctl: %s cannot be read beyond the key %s, which has the unknown type %u\n", s->name,
            name, item->type);
    mem_free(name);
}

bool import_send(struct loader *m, const struct import_file *s)
{
    struct progress progress;
    struct rdb_file f;
    struct rdb_item item;
    int err = rdb_file_open(&f, s->bytes);
    bool ok = true;

    progress_begin(&progress, "importing", s->bytes.len);
    while (err == 0 && ok && m->fatal == NULL && (err = rdb_file_next(&f, &item)) == 1) {
        err = 0;
        if (item.what == RDB_KEY)
            ok = loader_key(m, &item);
        else if (item.what == RDB_FUNCTION)
            ok = loader_library(m, item.value);
        else
            module_data_skip(m, item.value);
        progress_update(&progress, (uint64_t)(f.r.p - s->bytes.data), tally_keys(&m->loaded));
    }
    ok = ok && nodes_finish(m->nodes);
    progress_end(&progress);
    if (m->fatal != NULL)
        fprintf(stderr, "gomsgctl: the server refuses further writes: %s\n", m->fatal);
    if (err == ERR_UNSUPPORTED)
        print_unknown_type(s, &item);
    else if (err != 0)
        fprintf(stderr, "gomsgctl: %s is corrupt\n", s->name);
    rdb_file_close(&f);
    return ok && err == 0 && m->fatal == NULL;
}

int import_rdb_main(const struct ctl_line *l, const struct verb *v)
{
    struct database_map map = DATABASE_MAP_NONE;
    bool replace = false;
    const struct flag flags[] = {{"--replace", FLAG_SWITCH, 0, 0, &replace},
                                 {"--database", FLAG_COUNT, 0, DATABASE_TARGET_MAX, &map.target},
                                 {"--source-database", FLAG_COUNT, 0, INT32_MAX, &map.source},
                                 {0}};
    const char *name = NULL;
    struct import_file file;
    struct loader m;
    int code;

    if (!flags_read(l, v, 2, flags, &name))
        return EXIT_USAGE;
    if (name == NULL)
        return help_usage(v);
    if (!import_map(open(name, O_RDONLY | O_CLOEXEC), name, &file) || !import_check(&file))
        return EXIT_REFUSED;
    if (!loader_open(&m, &l->options, replace, &code))
        return code;
    m.parts.staged = true;
    code = EXIT_REFUSED;
    if (loader_map_database(&m, map) && database_map_note_file(&m.databases, file.bytes)) {
        code = import_send(&m, &file) && m.reasons_count == 0 ? EXIT_DONE : EXIT_REFUSED;
        loader_report(&m, &l->options);
    }
    loader_close(&m);
    return code;
}

/* The layout of the search module's data is private, but RDB tags each field with its type. The strings
 * include the names of all indexes and aliases, and data without strings defines nothing. */
#include "ctl/migrate/redis/module_data.h"

#include <stdio.h>

#include "base/mem.h"
#include "ctl/render.h"
#include "rdb/module_fields.h"

#define INDEXES_TYPE "ft_index0"
#define DICTIONARIES_TYPE "scdtype00"

enum { NAME_BYTES_MAX = 1024, NAMES_MAX = 100000 };

/* Returns false if there are too many. */
static bool collect_names(struct reader *r, struct names *names)
{
    struct buf room = {0};
    struct slice s;

    while (names->index.count < NAMES_MAX && (s = rdb_module_next_string(r, &room)).data != NULL) {
        s.len -= s.len != 0 && s.data[s.len - 1] == '\0';
        if (s.len != 0 && s.len <= NAME_BYTES_MAX)
            names_add_key(names, 0, s);
    }
    buf_fini(&room);
    return names->index.count < NAMES_MAX;
}

static void print_names(const struct names *names)
{
    fputs("\ngomsgctl: search indexes are not imported from an RDB file; run FT.CREATE or use import redis. "
          "Their definitions name these indexes, fields, prefixes and aliases:",
          stderr);
    for (struct reader r = reader_of(buf_slice(&names->all)); reader_left(&r) != 0;) {
        struct slice name;
        uint32_t db;
        char *shown;

        names_split_key(reader_lslice(&r), &db, &name);
        shown = render_name(name);
        fprintf(stderr, " %s", shown);
        mem_free(shown);
    }
    fputs(names->index.count < NAMES_MAX ? "\n" : " ...\n", stderr);
}

void module_data_skip(struct loader *m, struct slice value)
{
    struct reader r = reader_of(value);
    struct names names = {0};
    char type[RDB_MODULE_NAME_LEN + 1], why[64];

    (void)rdb_module_read_id(&r, type);
    if (strcmp(type, INDEXES_TYPE) == 0) {
        if (!collect_names(&r, m->search_names != NULL ? m->search_names : &names))
            loader_skip(m, 0, SLICE_NONE, "search aliases, because the definitions have too many names");
        if (names.index.count != 0) {
            print_names(&names);
            loader_skip(m, 0, SLICE_NONE, "search index definitions");
        }
    } else if (strcmp(type, DICTIONARIES_TYPE) == 0) {
        (void)collect_names(&r, &names);
        if (names.index.count != 0)
            loader_skip(m, 0, SLICE_NONE, "spelling dictionaries");
    } else {
        snprintf(why, sizeof(why), "module data of type %s", type);
        loader_skip(m, 0, SLICE_NONE, why);
    }
    names_fini(&names);
}

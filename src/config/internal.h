/* Inside src/config: the rows of options.def as data, values, and the two readers. */
#ifndef GM_CONFIG_INTERNAL_H
#define GM_CONFIG_INTERNAL_H

#include <stddef.h>

#include "base/mutex.h"
#include "config/config.h"

enum option_type {
    OPT_BOOL,
    OPT_INT,
    OPT_FLOAT,
    OPT_BYTES,
    OPT_MS,
    OPT_US,
    OPT_STRING,
    OPT_PATH,
    OPT_SECRET,
    OPT_LIST,
    OPT_LISTEN,
    OPT_ADVERTISE,
    OPT_ENUM,
    OPT_DATABASES,
};

struct option {
    const char *section, *name;
    const char *full; /* "section.name" */
    enum option_type type;
    const char *words;
    const char *def;
    int64_t min, max;
    bool reloadable, cluster_only, shared;
    const char *help;
    size_t offset; /* of the field in struct config */
};

extern const struct option options[];
extern const unsigned option_count;

enum { CONFIG_ERRORS_MAX = 20, CONFIG_FILE_MAX = 1 << 20 };

enum source_kind { SOURCE_DEFAULT, SOURCE_FILE, SOURCE_COMMAND_LINE, SOURCE_RUNTIME, SOURCE_ENVIRONMENT, SOURCE_DERIVED, SOURCE_SEEDS /* default_listen.c */, SOURCE_UPGRADE };

struct stored_default {
    bool exists;
    int64_t value;
};

struct config_source {
    enum source_kind kind;
    unsigned line;
    char *file; /* owned; for SOURCE_ENVIRONMENT, the variable's name */
    char *note; /* owned; value_parse's warning, or NULL */
    bool loaded_default; /* it was loaded with its default, which a file may spell out */
    struct stored_default stored; /* config_set_stored_default */
    bool shared; /* the cluster's value is in force, */
    int64_t own; /* and this is the node's own; kind, line and file are its */
};

union value {
    int64_t i;
    double f;
    char *s;                 /* owned */
    struct config_list list; /* owned */
};

/* The option's index or -1. */
int option_find(const char *full);
/* The nearest one by edit distance; NULL when nothing is near. */
const char *option_nearest(const char *full);
const char *section_nearest(const char *section);
bool section_exists(const char *section);

/* value.c: 0, or ERR_INVALID with the reason (no newline) in why. With 0, why may get a warning. */
int value_parse(const struct option *o, const char *text, union value *ret, struct buf *why);
/* A list from items; takes nothing. */
int value_parse_items(const struct option *o, const char *const *items, unsigned count, union value *ret,
                      struct buf *why);
bool value_looks_unexpanded(const struct option *o, const union value *v);
void value_fini(const struct option *o, union value *v);
void value_print(const struct option *o, const union value *v, struct buf *out);
bool value_equal(const struct option *o, const union value *a, const union value *b);
union value value_load(const struct option *o, const struct config *cfg); /* borrowed */
/* Frees the old value and takes the new; numbers by an atomic store. */
void value_store(const struct option *o, struct config *cfg, union value v);
/* The two halves of value_store. The second computes the fields that depend on several options. */
void value_store_only(const struct option *o, struct config *cfg, union value v);
void value_derive(struct config *cfg);

/* Guards values and sources. Taken last; nothing is called under it. */
extern struct mutex config_values_lock;
/* Checks the options that limit each other. 0, or ERR_INVALID with lines in `errors`. */
int config_check_limits(const struct config *cfg, struct buf *errors);
void config_note_values(const struct config *cfg, struct buf *out); /* a line for each suspicious value */

/* Whether the option has its default, also when a file says so. */
bool config_is_default(const struct config *cfg, unsigned index);

/* With the defaults. */
struct config *config_new(void);
/* By config_set, and not the cluster's; *ret is a number then. */
bool config_changed_running(const struct config *cfg, unsigned index, union value *ret);
/* As it stands in a file. */
void config_print_value(const struct option *o, const union value *v, struct buf *out);

/* default_listen.c: listeners that nobody set, of a node whose seeds are other machines. */
void config_reach(struct config *cfg);

/* derived_timers.c */
void config_derive_timers(struct config *cfg);

/* environment.c: reads the GOMSG_* variables into cfg, with errors as in yaml_read. */
void environment_read(struct config *cfg, struct buf *errors, unsigned *count);
/* Appends a line for each unknown GOMSG_* variable. */
void environment_notes(struct buf *out);

/* yaml.c: reads text into cfg. Errors are lines in `errors`, counted in *count. */
void yaml_read(struct config *cfg, const char *file, const char *text, size_t len, struct buf *errors,
               unsigned *count);

/* "where: what" as one line, unless there are CONFIG_ERRORS_MAX already. */
void config_error(struct buf *errors, unsigned *count, const char *where, const char *fmt, ...)
    __attribute__((format(printf, 4, 5)));
void config_set_source(struct config *cfg, unsigned index, enum source_kind kind, const char *file,
                       unsigned line);
/* After config_set_source; an empty note is none. */
void config_set_note(struct config *cfg, unsigned index, struct slice note);

#endif

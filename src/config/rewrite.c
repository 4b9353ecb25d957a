/* Writes runtime changes back to the configuration file. It edits single lines to preserve comments and
 * order, and parses the new text to verify the values before it replaces the file. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "config/internal.h"

static struct mutex rewrite_lock = {
    .m = PTHREAD_MUTEX_INITIALIZER}; /* concurrent rewrites would lose changes */

/* The offset of a line, numbered from 1. `text` ends with a newline and a NUL. */
static size_t line_start(const char *text, unsigned line)
{
    const char *at = text;

    for (; line > 1 && *at != '\0'; line--)
        at = strchr(at, '\n') + 1;
    return (size_t)(at - text);
}

/* The text after a section's header line, or NULL if the section is missing. */
static const char *section_body(const char *text, const char *section)
{
    size_t len = strlen(section);

    for (const char *at = text; *at != '\0'; at = strchr(at, '\n') + 1)
        if (strncmp(at, section, len) == 0 && at[len] == ':')
            return strchr(at, '\n') + 1;
    return NULL;
}

/* The indentation of the next option if it is in the section, else 2. */
static int indent_of(const char *at)
{
    for (; *at != '\0'; at = strchr(at, '\n') + 1) {
        size_t n = strspn(at, " ");

        if (strchr("#\r\n", at[n]) == NULL)
            return n != 0 ? (int)n : 2;
    }
    return 2;
}

/* A line's trailing comment with its leading spaces. Gives up at a quote, which may enclose a '#'. */
static struct slice comment_of(const char *line)
{
    const char *end = strchr(line, '\n'), *at = line + strcspn(line, "#'\"\n");

    if (*at != '#')
        return SLICE_LIT("");
    while (at > line && at[-1] == ' ')
        at--;
    return slice_of(at, (size_t)(end - at));
}

/* Returns `text` with the option set. `line` is 0 if the file does not have it yet. The caller frees. */
static char *with_option(const char *text, const struct option *o, unsigned line, const union value *v)
{
    const char *at = line != 0 ? text + line_start(text, line) : section_body(text, o->section);
    struct buf b = {0};

    if (at == NULL)
        buf_printf(&b, "%s%s:\n", text, o->section);
    else
        buf_put(&b, text, (size_t)(at - text));
    buf_printf(&b, "%*s%s: ", at != NULL ? indent_of(at) : 2, "", o->name);
    config_print_value(o, v, &b);
    if (line != 0)
        buf_put_slice(&b, comment_of(at));
    buf_put_u8(&b, '\n');
    if (at != NULL)
        buf_put_str(&b, line != 0 ? strchr(at, '\n') + 1 : at);
    buf_put_u8(&b, 0);
    return (char *)b.data;
}

/* Parses only the file and skips cross-option checks, which the command line may satisfy. */
static struct config *read_text(const char *file, const char *text, struct buf *errors)
{
    struct config *cfg = config_new();
    unsigned count = 0;

    yaml_read(cfg, file, text, strlen(text), errors, &count);
    if (count == 0)
        return cfg;
    config_free(cfg);
    return NULL;
}

/* Whether `is` equals `was`, except that the option at `index` has the value `v`. */
static bool differs_only_in(const struct config *was, const struct config *is, unsigned index,
                            const union value *v)
{
    for (unsigned i = 0; i < option_count; i++) {
        union value wanted = i == index ? *v : value_load(&options[i], was),
                    got = value_load(&options[i], is);

        if (!value_equal(&options[i], &wanted, &got))
            return false;
    }
    return true;
}

/* Sets one option in *text and updates *read, its parsed form. */
static int put(const char *file, char **text, struct config **read, unsigned index, union value v,
               struct buf *errors)
{
    const struct option *o = &options[index];
    const struct config_source *s = &(*read)->sources[index];
    union value current = value_load(o, *read);
    struct buf unused = {0};
    struct config *next;
    char *edited;

    if (value_equal(o, &current, &v))
        return 0;
    edited = with_option(*text, o, s->kind == SOURCE_FILE ? s->line : 0, &v);
    next = read_text(file, edited, &unused);
    buf_fini(&unused);
    mem_free(*text);
    *text = edited;
    if (next == NULL || !differs_only_in(*read, next, index, &v)) {
        buf_printf(errors, "%s: %s cannot be written; each option needs a line of its own\n", file, o->full);
        config_free(next);
        return ERR_INVALID;
    }
    config_free(*read);
    *read = next;
    return 0;
}

/* The service's system call filter rejects fchown, even one that would change nothing. */
static bool copy_owner(int fd, const struct stat *of)
{
    struct stat st;

    return fstat(fd, &st) == 0 &&
           ((st.st_uid == of->st_uid && st.st_gid == of->st_gid) || fchown(fd, of->st_uid, of->st_gid) == 0);
}

/* As file_replace, but the file may hold a secret: the new one has the old one's owner and mode from the start. */
static int replace(const char *path, const char *text)
{
    char *tmp = mem_printf("%s.XXXXXX", path);
    struct stat st;
    int fd = stat(path, &st) == 0 && access(path, W_OK) == 0 ? mkostemp(tmp, O_CLOEXEC) : -1;
    int err = fd < 0 ? err_from_errno(errno) : 0;

    if (err == 0 && (!copy_owner(fd, &st) || fchmod(fd, st.st_mode & 0777) != 0))
        err = err_from_errno(errno);
    if (err == 0)
        err = file_pwrite_all(fd, text, strlen(text), 0);
    if (err == 0 && (fsync(fd) != 0 || rename(tmp, path) != 0))
        err = err_from_errno(errno);
    if (fd >= 0)
        close(fd);
    if (err != 0 && fd >= 0)
        unlink(tmp);
    if (err == 0) {
        strrchr(tmp, '/')[1] = '\0';
        err = file_sync_dir(tmp);
    }
    mem_free(tmp);
    return err;
}

static int edit(const struct config *cfg, const char *file, char **text, const char *name, const char *value,
                struct buf *errors)
{
    struct config *read = read_text(file, *text, errors);
    int err = read == NULL ? ERR_INVALID : 0, index = option_find(name);
    union value v;

    CHECK(index >= 0);
    for (unsigned i = 0; i < option_count && err == 0; i++)
        if (config_changed_running(cfg, i, &v))
            err = put(file, text, &read, i, v, errors);
    if (err == 0)
        err = value_parse(&options[index], value, &v, errors);
    if (err == 0) {
        err = put(file, text, &read, (unsigned)index, v, errors);
        value_fini(&options[index], &v);
    }
    config_free(read);
    return err;
}

int config_rewrite(const struct config *cfg, const char *file, const char *name, const char *value,
                   struct buf *errors)
{
    char *path = realpath(file, NULL), *text = NULL; /* preserve a symlink */
    int err = path == NULL ? err_from_errno(errno) : 0;
    struct buf old = {0};

    mutex_lock(&rewrite_lock);
    if (err == 0)
        err = file_read(path, CONFIG_FILE_MAX, &old);
    if (err == 0) {
        if (old.len != 0 && old.data[old.len - 1] != '\n')
            buf_put_u8(&old, '\n');
        buf_put_u8(&old, 0);
        text = mem_strdup((const char *)old.data);
        err = strlen(text) + 1 == old.len ? edit(cfg, file, &text, name, value, errors) : ERR_MALFORMED;
    }
    if (err == 0 && strcmp(text, (const char *)old.data) != 0)
        err = replace(path, text);
    mutex_unlock(&rewrite_lock);
    if (err != 0 && errors->len == 0)
        buf_printf(errors, "%s: %s\n", file, err_text(err));
    buf_fini(&old);
    mem_free(text);
    free(path);
    return err;
}

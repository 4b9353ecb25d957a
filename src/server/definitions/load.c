/* Finds, reads and validates the files of node.definitions. */
#include <dirent.h>
#include <errno.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/stat.h>

#include "base/user_text.h"
#include "config/variable.h"
#include "server/definitions/private.h"

enum { FILE_BYTES_MAX = 64 << 20 };

#define BLANKS " \t"

typedef bool reader_fn(struct definitions *d, const char *path, const char *text, struct buf *why);

static bool read_json(struct definitions *d, const char *path, const char *text, struct buf *why)
{
    json_error_t error;
    json_t *document = json_loads(text, JSON_ALLOW_NUL, &error);
    const json_t *once = json_object_get(document, "first_start_only");
    bool good = false;

    if (document == NULL) /* error.text quotes the file */
        buf_printf(why, "%s:%d: invalid JSON at column %d", path, error.line, error.column);
    else if (!json_is_object(document))
        buf_printf(why, "%s:1: definitions must be a JSON object", path);
    else if (once != NULL && !json_is_boolean(once))
        buf_printf(why, "%s: first_start_only must be true or false", path);
    else
        good =
            !definitions_take_file(d, json_is_true(once)) || definitions_put_rabbitmq(d, path, document, why);
    json_decref(document);
    return good;
}

static bool read_acl_line(struct definitions *d, const char *path, unsigned number, char *line,
                          struct buf *why)
{
    char *rules = NULL;
    const char *keyword = strtok_r(line, BLANKS, &rules), *name;
    json_t *item;

    if (keyword == NULL || keyword[0] == '#')
        return true;
    name = strtok_r(NULL, BLANKS, &rules);
    if (strcmp(keyword, "user") != 0 || name == NULL) {
        buf_printf(why, "%s:%u: a line must have the form: user NAME RULE...", path, number);
        return false;
    }
    item = json_pack("{s:o, s:o}", "name", json_string_nocheck(name), "rules",
                     json_string_nocheck(rules == NULL ? "" : rules));
    item_set_place(item, mem_printf("%s:%u", path, number));
    definitions_put(d, "redis", item);
    return true;
}

static bool read_acl(struct definitions *d, const char *path, const char *text, struct buf *why)
{
    char *copy = mem_strdup(text), *rest = copy;
    bool good = true;

    for (unsigned number = 1; good && rest != NULL; number++)
        good = read_acl_line(d, path, number, strsep(&rest, "\n"), why);
    mem_free(copy);
    return good;
}

static reader_fn *reader_for(const char *path)
{
    static const struct {
        const char *extension;
        reader_fn *read;
    } formats[] = {{".json", read_json},
                   {".acl", read_acl},
                   {".yaml", definitions_read_yaml},
                   {".yml", definitions_read_yaml}};
    const char *dot = strrchr(path, '.');

    for (size_t i = 0; dot != NULL && i < ARRAY_LEN(formats); i++)
        if (strcasecmp(dot, formats[i].extension) == 0)
            return formats[i].read;
    return NULL;
}

/* The parsers do not name these causes. */
static void add_likely_cause(const char *text, bool is_yaml, struct buf *why)
{
    for (unsigned number = 1; *text != '\0'; number++) {
        struct slice line = slice_of(text, strcspn(text, "\n"));
        size_t indent = strspn(text, BLANKS);
        const char *mistake = user_text_find_mistake(line);

        if (is_yaml && indent < line.len && memchr(text, '\t', indent) != NULL)
            mistake = "is indented with a tab; YAML allows spaces only";
        if (mistake != NULL && text[indent] != '#') {
            buf_printf(why, " (line %u %s)", number, mistake);
            return;
        }
        text += line.len + (text[line.len] != '\0');
    }
}

static bool read_file(struct definitions *d, const char *path, struct buf *why)
{
    reader_fn *read = reader_for(path);
    unsigned flags = TEXT_TRIM_END | (read == read_acl ? TEXT_ANY_BYTES : 0); /* Redis has binary names */
    char *text;
    bool good;

    if (user_text_read(path, FILE_BYTES_MAX, flags, &text, why) < 0)
        return false;
    good = read != NULL && read(d, path, text, why);
    if (read == NULL)
        buf_printf(why, "%s: the name must end in .json, .acl, .yaml or .yml", path);
    else if (!good)
        add_likely_cause(text, read == definitions_read_yaml, why);
    mem_free(text);
    return good;
}

/* Kubernetes keeps a volume's files in hidden directories, and links to them. */
static int is_definitions_file(const struct dirent *entry)
{
    return entry->d_name[0] != '.' && reader_for(entry->d_name) != NULL;
}

static bool read_directory(struct definitions *d, const char *dir, struct buf *why)
{
    struct dirent **entries = NULL;
    int count = scandir(dir, &entries, is_definitions_file, alphasort);
    bool good = count >= 0;

    if (!good)
        buf_printf(why, "%s: %s", dir, err_text(err_from_errno(errno)));
    /* Docker mounts an empty directory in place of a missing file. The passwords in it would not apply. */
    if (count == 0 && reader_for(dir) != NULL) {
        buf_printf(why, "%s: is a directory; does the mounted file exist?", dir);
        good = false;
    }
    for (int i = 0; i < count; i++) {
        char *path = mem_printf("%s/%s", dir, entries[i]->d_name);

        good = good && read_file(d, path, why);
        mem_free(path);
        free(entries[i]);
    }
    free(entries);
    return good;
}

static bool check_each(const struct definitions *d, const char *kind, item_check_fn *check, struct buf *why)
{
    json_t *items = definitions_list(d, kind);
    bool good = true;

    for (size_t i = 0; good && i < json_array_size(items); i++)
        good = check(d, json_array_get(items, i), why);
    json_decref(items);
    return good;
}

static bool check_all(const struct definitions *d, struct buf *why)
{
    json_t *document = definitions_of_rabbitmq(d);
    bool good = check_each(d, "users", declared_user_check, why) &&
                check_each(d, "redis", declared_redis_check, why) &&
                check_each(d, "acls", declared_acl_check, why) &&
                check_each(d, "topics", declared_topic_check, why) && api_declared_check(document, why);

    json_decref(document);
    return good;
}

static struct definitions *read_all(const struct config_list *paths, bool first_start, struct buf *why)
{
    struct definitions *d = mem_zalloc(sizeof(*d));
    bool good = true;

    d->kinds = json_object();
    d->includes_first_start = first_start;
    for (unsigned i = 0; good && i < paths->count; i++) {
        const char *path = paths->items[i];
        struct stat st;

        good = stat(path, &st) == 0 && S_ISDIR(st.st_mode) ? read_directory(d, path, why)
                                                           : read_file(d, path, why);
    }
    if (good && check_all(d, why))
        return d;
    definitions_free(d);
    return NULL;
}

int definitions_load(const struct config_list *paths, struct definitions **ret, struct buf *why)
{
    struct definitions *d;

    *ret = NULL;
    if (paths->count == 0)
        return 0;
    d = read_all(paths, false, why);
    if (d != NULL && d->has_skipped)
        d->at_first_start = read_all(paths, true, why);
    if (d == NULL || (d->has_skipped && d->at_first_start == NULL)) {
        buf_put_u8(why, '\n');
        definitions_free(d);
        return ERR_INVALID;
    }
    *ret = d;
    return 0;
}

void definitions_free(struct definitions *d)
{
    if (d == NULL)
        return;
    definitions_free(d->at_first_start);
    json_decref(d->kinds);
    mem_free(d);
}

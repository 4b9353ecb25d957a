/* Splits text files into lines. */
#include "ctl/convert/text_file.h"

#include <fnmatch.h>
#include <glob.h>
#include <limits.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/user_text.h"
#include "base/utf8.h"

enum { FILE_BYTES_MAX = 1 << 20, FILES_MAX = 100 };
#define BLANKS " \t\f\r\n"

struct text_file text_open(struct conversion *c, const char *path)
{
    struct buf why = {0};
    char *text = NULL;

    if (++c->files_read > FILES_MAX) {
        conversion_report_at(c, SEVERITY_INVALID, path, "file",
                             "more than 100 files were read; does it include itself?");
    } else if (user_text_read(path, FILE_BYTES_MAX, TEXT_ANY_BYTES, &text, &why) < 0) {
        char *where = conversion_printf(c, "%.*s", (int)why.len, (const char *)why.data),
             *end = strstr(where + strlen(path), ": ");

        *end = '\0';
        conversion_report_at(c, SEVERITY_INVALID, where, "file", end + 2);
    }
    buf_fini(&why);
    return (struct text_file){.path = path, .rest = conversion_take(c, text != NULL ? text : mem_strdup(""))};
}

char *text_next_line(struct text_file *f)
{
    char *line = f->rest, *end = strchrnul(line, '\n');

    if (*line == '\0')
        return NULL;
    f->rest = end + (*end != '\0');
    *end = '\0';
    f->line++;
    return line + strspn(line, BLANKS);
}

const char *text_where(struct conversion *c, const struct text_file *f)
{
    return conversion_printf(c, "%s:%u", f->path, f->line);
}

char **text_glob(struct conversion *c, const char *pattern)
{
    glob_t found = {0};
    size_t count = glob(pattern, GLOB_BRACE, NULL, &found) == 0 ? found.gl_pathc : 0;
    char **paths = conversion_take(c, mem_calloc(count + 1, sizeof(char *)));

    for (size_t i = 0; i < count; i++)
        paths[i] = conversion_printf(c, "%s", found.gl_pathv[i]);
    globfree(&found);
    return paths;
}

const char *text_absolute_path(struct conversion *c, const char *path)
{
    char dir[PATH_MAX];

    if (path[0] == '/' || getcwd(dir, sizeof(dir)) == NULL)
        return path;
    return strcmp(path, ".") == 0 ? conversion_printf(c, "%s", dir)
                                  : conversion_printf(c, "%s/%s", dir, path);
}

char *text_trim(char *text)
{
    size_t len = strlen(text);

    while (len > 0 && strchr(BLANKS, text[len - 1]) != NULL)
        text[--len] = '\0';
    return text + strspn(text, BLANKS);
}

bool text_matches(const char *text, const char *patterns)
{
    char *copy = mem_strdup(patterns), *rest = copy;
    bool found = false;

    while (!found && rest != NULL)
        found = fnmatch(strsep(&rest, " "), text, FNM_CASEFOLD) == 0;
    mem_free(copy);
    return found;
}

const char *text_printable(struct conversion *c, const char *text)
{
    char *copy = conversion_printf(c, "%s", text);
    bool valid = utf8_is_valid(slice_str(text));

    for (unsigned char *at = (unsigned char *)copy; *at != '\0'; at++)
        if (*at < ' ' || *at == 0x7f || (!valid && *at > 0x7f))
            *at = '?';
    return copy;
}

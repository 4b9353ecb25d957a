#include "ctl/rabbitmq_definitions.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/user_text.h"
#include "ctl/client/admin_client.h"

enum { FILE_BYTES_MAX = 512 << 20 };

static int print_errno(const char *file)
{
    fprintf(stderr, "gomsgctl: %s: %s\n", file, strerror(errno));
    return EXIT_REFUSED;
}

/* The file holds password hashes, so a new one is private to its owner. Space is allocated first, so that a
 * full disk does not destroy the previous export. A rename would lose the file's owner and links. */
static int open_allocated(const char *file, off_t size)
{
    int fd = open(file, O_WRONLY | O_CREAT, 0600), err;
    struct stat before;
    bool full;

    if (fd < 0 || fstat(fd, &before) < 0 || !S_ISREG(before.st_mode))
        return fd;
    err = posix_fallocate(fd, 0, size);
    full = err == ENOSPC || err == EDQUOT || err == EFBIG;
    if (ftruncate(fd, full ? before.st_size : size) < 0)
        err = errno;
    else if (!full)
        return fd;
    close(fd);
    errno = err;
    return -1;
}

static int write_file(const char *file, const char *text)
{
    int fd = strcmp(file, "-") == 0 ? dup(STDOUT_FILENO) : open_allocated(file, (off_t)strlen(text));
    FILE *out = fd < 0 ? NULL : fdopen(fd, "w");
    bool written = out != NULL && fputs(text, out) >= 0;

    return out != NULL && fclose(out) == 0 && written ? EXIT_DONE : print_errno(file);
}

/* The member precedes the lists, which can be too large to parse here. */
static void warn_of_omitted_users(const char *definitions)
{
    static const char member[] = ",\"omitted_users\":";
    const char *at = memmem(definitions, strcspn(definitions, "\n"), member, strlen(member));
    json_t *names = at == NULL ? NULL : json_loads(at + strlen(member), JSON_DISABLE_EOF_CHECK, NULL);

    for (size_t i = 0; i < json_array_size(names); i++)
        fprintf(stderr,
                "gomsgctl: omitted the user %s: definitions cannot express that it is disabled or has deny "
                "rules\n",
                json_string_value(json_array_get(names, i)));
    json_decref(names);
}

static int export_to(const struct ctl_options *o, int argc, char **argv)
{
    char *words[] = {argv[0], argv[1], argc > 3 ? argv[3] : NULL};
    int code;
    json_t *reply = client_ask_json(o, argc - 1, words, false, &code);
    const char *definitions = json_string_value(json_object_get(reply, "text"));

    if (definitions != NULL) {
        warn_of_omitted_users(definitions);
        code = write_file(argv[2], definitions);
    } else if (reply != NULL) {
        fprintf(stderr, "gomsgctl: the server's response contains no definitions\n");
        code = EXIT_REFUSED;
    }
    json_decref(reply);
    return code;
}

/* Omits error->text, which quotes the file and so can contain a password. */
static void print_syntax_error(const char *path, const char *text, const json_error_t *error)
{
    struct slice rest = slice_str(text), line = SLICE_NONE;
    const char *mistake;

    for (int i = 0; i < error->line && rest.data != NULL; i++)
        line = slice_cut(&rest, '\n');
    mistake = user_text_find_mistake(line);
    fprintf(stderr, "gomsgctl: %s, line %d: invalid JSON at column %d%s%s\n", path, error->line,
            error->column, mistake == NULL ? "" : "; the line ", mistake == NULL ? "" : mistake);
}

/* Prints the error and returns NULL if the file is not JSON. */
static json_t *read_json(const char *path)
{
    struct buf why = {0};
    json_t *document = NULL;
    json_error_t error;
    char *text = NULL;

    if (user_text_read(path, FILE_BYTES_MAX, TEXT_OR_STDIN, &text, &why) < 0)
        fprintf(stderr, "gomsgctl: %.*s\n", (int)why.len, (const char *)why.data);
    else if ((document = json_loads(text, JSON_ALLOW_NUL, &error)) == NULL)
        print_syntax_error(path, text, &error);
    mem_free(text);
    buf_fini(&why);
    return document;
}

/* Also parses the file locally, to report a syntax error with its line number. */
static int import_from(const struct ctl_options *o, int argc, char **argv)
{
    json_t *definitions = read_json(argv[2]);
    char *words[] = {argv[0], argv[1], NULL, argc > 3 ? argv[3] : NULL};
    int code;

    if (definitions == NULL)
        return EXIT_REFUSED;
    /* curl saves a management API error like any other response. */
    if (json_is_array(definitions) || json_is_string(json_object_get(definitions, "error"))) {
        fprintf(stderr, "gomsgctl: %s contains %s instead of definitions\n", argv[2],
                json_is_array(definitions) ? "a list" : "an error response");
        json_decref(definitions);
        return EXIT_REFUSED;
    }
    words[2] = json_dumps(definitions, JSON_COMPACT);
    mem_free(client_call(o, argc, words, false, &code));
    free(words[2]);
    json_decref(definitions);
    return code;
}

int definitions_main(const struct ctl_options *o, int argc, char **argv)
{
    return strcmp(argv[1], "export") == 0 ? export_to(o, argc, argv) : import_from(o, argc, argv);
}

/* gomsgd: parse the command line, build the server, run it until a signal ends it. See gomsgd(8).
 *
 * Exit codes: 0 an orderly end, 1 the server could not start or failed, 2 wrong usage or configuration,
 * 3 the node was removed from its cluster. */
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/crash_report.h"
#include "base/diag.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/process_arguments.h"
#include "base/version.h"
#include "base/word_wrap.h"
#include "config/config.h"
#include "server/server.h"

enum { EXIT_GOOD = 0, EXIT_FAILED = 1, EXIT_USAGE = 2, EXIT_REMOVED = 3 };

static void usage(FILE *out)
{
    char *about = mem_printf("One server for Redis, Kafka and RabbitMQ clients. By default it runs standalone on "
                             "loopback with its%cdata in ./data. gomsg.yaml(5) lists the options; --print-config "
                             "shows those in force.\n",
                             terminal_width(out) != 0 ? ' ' : '\n');

    fprintf(out, "usage: gomsgd [--config FILE] [--section.name=value ...]\n"
                 "       gomsgd --check-config | --print-config | --version | --help%s[with the above]\n\n",
            terminal_width(out) != 0 ? "\n              " : "  ");
    terminal_put(out, slice_str(about), 0);
    mem_free(about);
}

/* A script must not take a file that was cut short, as on a full disk, for the answer. */
static int end_output(void)
{
    if (fflush(stdout) == 0 && !ferror(stdout))
        return EXIT_GOOD;
    fprintf(stderr, "gomsgd: standard output could not be written\n");
    return EXIT_FAILED;
}

/* `rest` has room for all arguments. */
static int act(int argc, char **argv, char **rest)
{
    enum { RUN, CHECK_CONFIG, PRINT_CONFIG } what = RUN;
    const char *file = NULL;
    struct config *config = NULL;
    struct definitions *definitions = NULL;
    struct buf errors = {0};
    int n = 0, code, err;

    for (int i = 1; i < argc; i++) {
        if (strcmp(argv[i], "--config") == 0 || strcmp(argv[i], "-c") == 0) {
            if (i + 1 == argc) {
                fprintf(stderr, "gomsgd: %s needs a file\n", argv[i]);
                return EXIT_USAGE;
            }
            file = argv[++i];
        } else if (strncmp(argv[i], "--config=", 9) == 0) {
            file = argv[i] + 9;
        } else if (strcmp(argv[i], "--check-config") == 0) {
            what = CHECK_CONFIG;
        } else if (strcmp(argv[i], "--print-config") == 0) {
            what = PRINT_CONFIG;
        } else if (strcmp(argv[i], "--version") == 0 || strcmp(argv[i], "-V") == 0) {
            printf("gomsgd %s\n", build_version);
            return end_output();
        } else if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            usage(stdout);
            return end_output();
        } else {
            rest[n++] = argv[i];
        }
    }
    err = config_load(file, n, rest, &config, &errors);
    if (err == 0 && what != PRINT_CONFIG)
        err = definitions_load(&config->node_definitions, &definitions, &errors);
    if (err < 0) {
        fprintf(stderr, "%.*s", (int)errors.len, (const char *)errors.data);
        code = EXIT_USAGE;
    } else if (what == CHECK_CONFIG) {
        config_notes(config, &errors);
        printf("%.*s", (int)errors.len, (const char *)errors.data);
        printf("%s: the configuration is valid\n", file == NULL ? "gomsgd" : file);
        code = end_output();
    } else if (what == PRINT_CONFIG) {
        struct buf text = {0};

        config_print(config, false, &text);
        terminal_put_comments(stdout, buf_slice(&text));
        buf_fini(&text);
        code = end_output();
    } else {
        diag_set_format((enum diag_format)config->diag_format);
        crash_report_install(build_version);
        config_notes(config, &errors);
        buf_put_u8(&errors, '\0');
        errors.len--;
        for (size_t at = 0; at < errors.len; at += strcspn((const char *)errors.data + at, "\n") + 1)
            diag_warn("configuration", "note=\"%.*s\"", (int)strcspn((const char *)errors.data + at, "\n"),
                      (const char *)errors.data + at);
        err = server_run(config, definitions, file, n, rest);
        code = err == 0 ? EXIT_GOOD : err == ERR_FENCED ? EXIT_REMOVED : EXIT_FAILED;
    }
    definitions_free(definitions);
    config_free(config);
    buf_fini(&errors);
    return code;
}

int main(int argc, char **argv)
{
    char **rest = mem_calloc((size_t)argc, sizeof(rest[0]));
    char **copy = process_arguments_copy(argc, argv);
    int code;

    for (int i = 1; i < argc; i++) {
        char *secret = config_secret_in_argument(argv[i]);

        if (secret != NULL)
            process_argument_hide(secret);
    }
    json_set_alloc_funcs(mem_alloc, mem_free); /* so that the memory budget sees JSON values */
    code = act(argc, copy, rest);
    mem_free(copy);
    mem_free(rest);
    return code;
}

/* gomsgctl: asks a node through one Redis command, `GOMSG <verb>`, and renders its JSON. See gomsgctl(1).
 *
 * Exit codes, for scripts: 0 done, 1 refused or failed (the reason is on stderr), 2 wrong usage, 3 no server could be reached. `log dump --verify` exits 1 when it found damage. */
#include <jansson.h>
#include <langinfo.h>
#include <locale.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "base/process_arguments.h"
#include "base/thread.h"
#include "base/version.h"
#include "ctl/certificate_authority.h"
#include "ctl/backup.h"
#include "ctl/bench/bench.h"
#include "ctl/client/admin_client.h"
#include "ctl/container/container.h"
#include "ctl/convert/convert.h"
#include "ctl/shell_completion.h"
#include "ctl/rabbitmq_definitions.h"
#include "ctl/dev.h"
#include "ctl/migrate/redis/rdb_export.h"
#include "ctl/migrate/redis/live_migrate.h"
#include "ctl/migrate/redis/rdb_import.h"
#include "ctl/migrate/kafka/kafka_migrate.h"
#include "ctl/command_line.h"
#include "ctl/topology_events_follow.h"
#include "ctl/listing.h"
#include "ctl/logdump.h"
#include "ctl/node_names.h"
#include "ctl/nouns.h"
#include "ctl/reassignments.h"
#include "ctl/migrate/rabbitmq/rabbitmq_migrate.h"
#include "ctl/render.h"
#include "ctl/selective_restore/selective_restore.h"
#include "ctl/json_output_schema.h"
#include "ctl/topic_to_keys_wait.h"
#include "ctl/argument_warnings.h"
#include "ctl/verbs.h"
#include "ctl/top/top.h"

enum { WAIT_MS = 60000, ASK_AGAIN_MS = 200, NODE_ARGUMENTS_MAX = 2 };

/* What a verb is called with: its words, arguments and options, as the server wants them. */
struct call {
    const struct verb *verb;
    const struct ctl_line *line;
    const struct ctl_options *options;
    int words; /* how many of argv are the verb's own */
    int argc;
    char **argv;
    bool wait, local, old_spelling;
    char *request, *node_ids[NODE_ARGUMENTS_MAX]; /* owned; argv points into them */
};

static bool is(const struct verb *v, const char *words)
{
    return strcmp(v->words, words) == 0;
}

static void print_warning(const char *text)
{
    json_t *answer = json_loads(text, JSON_ALLOW_NUL, NULL);
    char *warning = render_value(json_object_get(answer, "warning"), 's');

    if (warning[0] != '\0')
        fprintf(stderr, "gomsgctl: warning: %s\n", warning);
    mem_free(warning);
    json_decref(answer);
}

static int show(const struct call *c, const char *text)
{
    json_error_t error;
    json_t *answer;

    if (c->verb->shape == DONE)
        print_warning(text);
    if (c->options->json) {
        render_json(text);
        return EXIT_DONE;
    }
    answer = json_loads(text, JSON_DECODE_ANY | JSON_ALLOW_NUL, &error);
    if (answer == NULL) {
        fprintf(stderr, "gomsgctl: the server's response is not JSON: %s\n", error.text);
        return EXIT_REFUSED;
    }
    if (is(c->verb, "doctor") || is(c->verb, "why"))
        node_names_apply(c->options, answer);
    else if (!verb_in_group(c->verb, "check")) /* a probe must not wait for a second request */
        node_names_apply_on_terminal(c->options, answer);
    if (c->verb->shape == OBJECT)
        render_object(answer);
    else if (c->verb->shape == TABLE && json_array_size(answer) == 0)
        listing_report_empty(c->verb);
    else if (c->verb->shape == TABLE)
        render_table(answer, c->verb->columns, c->options->style);
    json_decref(answer);
    return EXIT_DONE;
}

static int run_plainly(const struct call *c)
{
    int code;
    char *text = client_call(c->options, c->argc, c->argv, false, &code);

    if (text != NULL && is(c->verb, "version") && !c->options->json)
        printf("%-28s %s\n", "gomsgctl", PACKAGE_VERSION);
    if (text != NULL)
        code = show(c, text);
    mem_free(text);
    return code;
}

static int run_listing(const struct call *c)
{
    return listing_main(c->options, (struct listing){c->verb, c->argc - c->words, c->argv + c->words, c->local, c->old_spelling});
}

static uint64_t wait_until(const struct call *c)
{
    return clock_mono_us() + (uint64_t)(c->options->timeout_ms != 0 ? c->options->timeout_ms : WAIT_MS) * 1000;
}

/* cluster health --wait: asks until the answer is healthy. Exit codes as ever; 1 when it is not healthy, with --wait after all the time. */
static int run_health(const struct call *c)
{
    uint64_t until = wait_until(c);

    for (;;) {
        bool last = !c->wait || clock_mono_us() > until, healthy;
        int code;
        char *text = client_call(c->options, c->argc, c->argv, !last, &code);
        json_t *answer = text == NULL ? NULL : json_loads(text, 0, NULL);

        healthy = json_is_true(json_object_get(answer, "healthy"));
        json_decref(answer);
        if (text != NULL && (healthy || last))
            code = show(c, text);
        mem_free(text);
        if (healthy || last)
            return code == EXIT_DONE && !healthy ? EXIT_REFUSED : code;
        if (client_report_wrong_password())
            return EXIT_REFUSED;
        thread_sleep_ms(ASK_AGAIN_MS);
    }
}

static int run_sink_wait(const struct call *c)
{
    int code = sink_wait(c->options, c->argc, c->argv, wait_until(c));

    return code == EXIT_DONE ? run_listing(c) : code;
}

/* For probes: 1 unless every row is ok. */
static int run_check(const struct call *c)
{
    int code;
    char *text = client_call(c->options, c->argc, c->argv, false, &code);
    json_t *rows = text == NULL ? NULL : json_loads(text, 0, NULL), *row;
    size_t i;

    if (text != NULL)
        code = show(c, text);
    json_array_foreach (rows, i, row) {
        const char *state = json_string_value(json_object_get(row, "state"));

        if (state == NULL || strcmp(state, "ok") != 0)
            code = EXIT_REFUSED;
    }
    json_decref(rows);
    mem_free(text);
    return code;
}

/* The verb shows a value behind that option, as in "--rate RATE" and "--cancel [PARTITION]". */
static bool takes_value(const struct verb *v, const char *option)
{
    const char *behind;

    if (!verb_has_option(v, option))
        return false;
    behind = strstr(verb_options(v), option) + strlen(option);
    if (*behind++ != ' ')
        return false;
    behind += *behind == '[';
    return *behind >= 'A' && *behind <= 'Z';
}

/* The verb's words and arguments in their order, its options where it shows them: in front of the arguments or behind. False: wrong usage, which was said. */
static bool arrange(struct call *c)
{
    const struct ctl_line *l = c->line;
    bool first = c->verb->arguments[0] == '-' || strncmp(c->verb->arguments, "[-", 2) == 0;
    bool server_reads = strstr(c->verb->arguments, "[OPTION ...]") != NULL;
    int words = c->words, options = 0, n = 0;
    char **found = mem_calloc((size_t)l->argc + 1, sizeof(char *));

    c->argv = mem_calloc((size_t)l->argc + 3, sizeof(char *));
    for (int i = 0; i < l->argc; i++) {
        char *word = l->argv[i];

        /* Options with values stay beside them, and the server reads them. */
        if (i >= l->literal || strncmp(word, "--", 2) != 0 || (server_reads && first && n >= words)) {
            c->argv[n++] = word;
        } else if (!verb_has_option(c->verb, word)) {
            fprintf(stderr, "gomsgctl: %s has no option %s (to pass it as an argument, put it after --)\n", c->verb->words, word);
            help_usage(c->verb);
            mem_free(found);
            return false;
        } else if (strcmp(word, "--wait") == 0) {
            c->wait = true;
        } else if (strcmp(word, "--local") == 0) {
            c->local = true;
        } else {
            found[options++] = word;
            if (server_reads && takes_value(c->verb, word) && i + 1 < l->argc)
                found[options++] = l->argv[++i];
        }
    }
    if (n < words || (!first && n - words < c->verb->min - (strstr(c->verb->arguments, " --") != NULL))) { /* an option is no name */
        help_usage(c->verb);
        mem_free(found);
        return false;
    }
    if (first)
        memmove(c->argv + words + options, c->argv + words, (size_t)(n - words) * sizeof(char *));
    memcpy(c->argv + (first ? words : n), found, (size_t)options * sizeof(char *));
    c->argc = n + options;
    mem_free(found);
    return true;
}

static int run_with_password(struct call *c)
{
    char *password = client_new_password(c->argv[c->words]);
    int code;

    c->argv[c->argc++] = password;
    code = password == NULL ? EXIT_USAGE : run_plainly(c);
    mem_free(password);
    return code;
}

/* Replaces the typed words with those that the server knows: one or two. */
static void translate_words(struct call *c)
{
    char *second = c->request = mem_strdup(verb_request(c->verb));
    int words;

    c->old_spelling = verb_is_old_spelling(c->verb, c->words, c->argv);
    c->argv[0] = strsep(&second, " ");
    words = second == NULL ? 1 : 2;
    memmove(c->argv + words, c->argv + c->words, (size_t)(c->argc - c->words) * sizeof(char *));
    if (second != NULL)
        c->argv[1] = second;
    c->argc += words - c->words;
    c->words = words;
}

/* Replaces node names with ids. Returns the exit code. */
static int resolve_nodes(struct call *c)
{
    int code = EXIT_DONE;

    for (int i = 0; i < MIN_OF(c->argc - c->words, (int)NODE_ARGUMENTS_MAX) && code == EXIT_DONE; i++) {
        struct slice kind = verb_argument_at(c->verb, i);

        if (slice_eq(kind, SLICE_LIT("NODE")) || slice_eq(kind, SLICE_LIT("SUCCESSOR")))
            c->argv[c->words + i] = c->node_ids[i] = node_names_resolve(c->options, c->argv[c->words + i], &code);
    }
    return code;
}

/* The verbs that are more than one question and its answer. */
static int run_verb(struct call *c)
{
    const struct verb *v = c->verb;
    const struct ctl_options *o = c->options;
    int count = c->argc - c->words, code;
    char **arguments;

    if (count < v->min || count > v->max)
        return help_usage(v);
    translate_words(c);
    arguments = c->argv + c->words;
    code = resolve_nodes(c);
    if (code != EXIT_DONE)
        return code;
    if (is(v, "cluster health"))
        return run_health(c);
    if (is(v, "sink lag") && c->wait)
        return run_sink_wait(c);
    if (listing_has_verb(v))
        return run_listing(c);
    if (is(v, "cluster events") && count == 1 && strcmp(arguments[0], "--follow") == 0)
        return events_follow_main(o);
    if (moves_has_verb(v->words))
        return moves_main(o, c->argc, c->argv, c->wait);
    if (verb_in_group(v, "check"))
        return run_check(c);
    if (is(v, "backup"))
        return backup_main(o, c->line->argc - 1, c->line->argv + 1);
    if (is(v, "backup verify"))
        return backup_verify_main(o, c->line->argc - 2, c->line->argv + 2);
    if (is(v, "backup copy"))
        return backup_copy_main(o, c->line->argc - 2, c->line->argv + 2);
    if (is(v, "backup list"))
        return backup_list_main(o, arguments[0]);
    if (is(v, "restore"))
        return restore_main(o, c->line->argc - 1, c->line->argv + 1);
    if (is(v, "export rdb"))
        return export_rdb_main(o, arguments[0]);
    if (verb_in_group(v, "definitions"))
        return definitions_main(o, c->argc, c->argv);
    if (is(v, "log dump"))
        return logdump_main(count, arguments, o->json);
    if (verb_in_group(v, "tls"))
        return authority_main(c->argc - 1, c->argv + 1);
    if (is(v, "completion"))
        return complete_print_script(v, arguments[0]);
    if (is(v, "schema"))
        return schema_main(count, arguments);
    if (strstr(v->arguments, "[PASSWORD") != NULL && count == 1)
        return run_with_password(c);
    code = run_plainly(c);
    if (code == EXIT_DONE)
        warn_about_arguments(v, count, arguments);
    return code;
}

/* With "--name=VALUE" as two words. */
static int run_arranged(struct call *c)
{
    const struct ctl_line *typed = c->line;
    struct ctl_line l = {.options = typed->options, .literal = typed->literal};
    char **names = mem_calloc((size_t)typed->argc, sizeof(char *));
    int code;

    l.argv = mem_calloc(2 * (size_t)typed->argc + 1, sizeof(char *));
    for (int i = 0; i < typed->argc; i++) {
        char *word = typed->argv[i], *equals = strchr(word, '=');

        if (i < typed->literal && strncmp(word, "--", 2) == 0 && equals != NULL)
            names[i] = mem_strdup_slice(slice_of(word, (size_t)(equals - word)));
        if (names[i] != NULL && takes_value(c->verb, names[i])) {
            l.argv[l.argc++] = names[i];
            l.literal++;
            word = equals + 1;
        }
        l.argv[l.argc++] = word;
    }
    c->line = &l;
    code = arrange(c) ? run_verb(c) : EXIT_USAGE;
    c->line = typed;
    for (int i = 0; i < typed->argc; i++)
        mem_free(names[i]);
    mem_free(names);
    mem_free(l.argv);
    return code;
}

static int run(const struct ctl_line *l)
{
    /* Options may stand between the verb's words. */
    char **plain = mem_calloc((size_t)l->argc + 1, sizeof(char *));
    struct call c = {.line = l, .options = &l->options};
    int n = 0, code;

    for (int i = 0; i < l->argc; i++) {
        if (i >= l->literal || strncmp(l->argv[i], "--", 2) != 0)
            plain[n++] = l->argv[i];
    }
    c.verb = verb_find(n, plain, &c.words);
    if (n == 2 && c.words == 2 && !l->options.help && listing_names_vhost(&l->options, plain[0], plain[1]))
        c.verb = verb_find(1, plain, &c.words);
    if (n > 0 && strcmp(plain[0], "help") == 0)
        code = help_about(n - 1, plain + 1);
    else if (l->options.help)
        code = help_about(n, plain);
    else if (n > 0 && strcmp(plain[0], "dev") == 0)
        code = dev_main(l->argc - 1, l->argv + 1, l->options.json, l->options.tls, l->options.style);
    else if (c.verb == NULL)
        code = help_unknown(n, plain);
    else if (is(c.verb, "top") || is(c.verb, "stat"))
        code = watch_main(l, c.verb);
    else if (is(c.verb, "import kafka") || is(c.verb, "export kafka"))
        code = move_kafka_main(l, c.verb);
    else if (is(c.verb, "import rdb"))
        code = import_rdb_main(l, c.verb);
    else if (is(c.verb, "import redis") || is(c.verb, "export redis"))
        code = live_migrate_main(l, c.verb);
    else if (is(c.verb, "import rabbitmq") || is(c.verb, "export rabbitmq"))
        code = rabbit_main(l, c.verb);
    else if (is(c.verb, "topic restore"))
        code = topic_restore_main(l, c.verb);
    else if (is(c.verb, "keys restore"))
        code = keys_restore_main(l, c.verb);
    else if (is(c.verb, "queue restore"))
        code = queue_restore_main(l, c.verb);
    else if (is(c.verb, "config convert"))
        code = convert_main(l, c.verb);
    else if (verb_in_group(c.verb, "bench"))
        code = bench_main(l, c.verb);
    else
        code = run_arranged(&c);
    for (int i = 0; i < NODE_ARGUMENTS_MAX; i++)
        mem_free(c.node_ids[i]);
    mem_free(c.request);
    mem_free(c.argv);
    mem_free(plain);
    return code;
}

/* Names are shown as they are: also where the environment names no locale, as in a container or a service, terminals speak UTF-8. */
static void speak_utf8(void)
{
    setlocale(LC_CTYPE, "");
    if (strcmp(nl_langinfo(CODESET), "UTF-8") != 0)
        setlocale(LC_CTYPE, "C.UTF-8");
}

/* A script must not take a file that was cut short, as on a full disk, for the answer. A reader that has left, as in `stat | head`, had enough. */
static int end_output(int code)
{
    struct pollfd reader = {.fd = fileno(stdout)};

    if (fflush(stdout) == 0 && !ferror(stdout))
        return code;
    if (poll(&reader, 1, 0) == 1 && (reader.revents & (POLLERR | POLLHUP)) != 0)
        return code;
    fprintf(stderr, "gomsgctl: standard output could not be written\n");
    return code == EXIT_DONE ? EXIT_REFUSED : code;
}

static int run_program(int argc, char **argv)
{
    struct ctl_line l;
    int code = EXIT_DONE;

    if (container_run_program(argv, &code))
        return end_output(code);
    speak_utf8();
    if (argc > 1 && strcmp(argv[1], "__complete") == 0) {
        complete_words(argc - 1, argv + 1);
        return EXIT_DONE;
    }
    if (!line_read(argc, argv, &l)) {
        code = EXIT_USAGE;
    } else if (l.options.version) {
        printf("gomsgctl %s\n", build_version);
    } else if (l.argc == 0) {
        help_all(l.options.help ? stdout : stderr);
        code = l.options.help ? EXIT_DONE : EXIT_USAGE;
    } else {
        code = run(&l);
    }
    mem_free(l.argv);
    return end_output(code);
}

/* Passwords appear in URLs, client properties, ACL rules and plain arguments, so only the subcommand stays visible. */
static void hide_arguments(int argc, char **argv)
{
    int start = 1, words = 0;

    while (start < argc && verb_find(argc - start, argv + start, &words) == NULL)
        start++;
    for (int i = 1; i < argc; i++) {
        if (i < start || i >= start + words)
            process_argument_hide(argv[i]);
    }
}

int main(int argc, char **argv)
{
    char **copy = process_arguments_copy(argc, argv);
    int code;

    hide_arguments(argc, argv);
    code = run_program(argc, copy);
    mem_free(copy);
    return code;
}

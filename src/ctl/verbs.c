#include "ctl/verbs.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/suggest.h"
#include "base/word_wrap.h"
#include "ctl/command_line.h"
#include "ctl/nouns.h"

static const struct verb verbs[] = {
#define X(words, arguments, min, max, shape, columns, help)                                                  \
    {words, arguments, min, max, shape, columns, help},
#include "ctl/verbs.def"
#undef X
};

enum { WIDTH = 80, INDENT = 6, HANG = 16 };

/* Returns how many words of argv match the name `at`, or 0 for no match. With `prefix`, argv need
 * only be a prefix of the name, and its last word may be incomplete. */
static int match_name(const char *at, int argc, char *const *argv, bool prefix)
{
    int n = 0;

    while (*at != '\0' && n < argc) {
        size_t len = strcspn(at, " "), typed = strlen(argv[n]);

        if (typed > len || (typed < len && (!prefix || n + 1 < argc)) || strncmp(at, argv[n], typed) != 0)
            return 0;
        at += len + (at[len] == ' ');
        n++;
    }
    return prefix ? (n == argc ? n : 0) : *at == '\0' ? n : 0;
}

/* In order of precedence among matches of the same length. */
enum spelling { AS_LISTED, AS_SENT, PLURAL_NOUN, SPELLINGS };

static int match_spelling(const struct verb *v, enum spelling spelling, int argc, char *const *argv,
                          bool prefix)
{
    const struct noun *n = noun_of(v);
    int action;

    if (spelling != PLURAL_NOUN)
        return match_name(spelling == AS_LISTED ? v->words : verb_request(v), argc, argv, prefix);
    if (argc == 0 || n == NULL || strcmp(argv[0], n->plural) != 0)
        return 0;
    action = match_name(v->words + strlen(n->singular) + 1, argc - 1, argv + 1, prefix);
    return action > 0 || (prefix ? argc == 1 : verb_has_action(v, "list")) ? 1 + action : 0;
}

static bool begins_with(const struct verb *v, int argc, char *const *argv)
{
    for (enum spelling s = 0; s < SPELLINGS; s++)
        if (match_spelling(v, s, argc, argv, true) > 0)
            return true;
    return false;
}

const struct verb *verb_find(int argc, char *const *argv, int *ret_words)
{
    const struct verb *best = NULL;

    *ret_words = 0;
    for (enum spelling s = 0; s < SPELLINGS; s++) {
        for (size_t i = 0; i < ARRAY_LEN(verbs); i++) {
            int n = match_spelling(&verbs[i], s, argc, argv, false);

            if (n > *ret_words) {
                *ret_words = n;
                best = &verbs[i];
            }
        }
    }
    return best;
}

bool verb_is_old_spelling(const struct verb *v, int words, char *const *argv)
{
    return match_name(verb_request(v), words, argv, false) == words && strcmp(verb_request(v), v->words) != 0;
}

struct slice verb_argument_at(const struct verb *v, int nth)
{
    struct slice last = SLICE_LIT("");

    for (const char *at = v->arguments; *(at += strspn(at, "[] ")) != '\0';) {
        struct slice word = slice_of(at, strcspn(at, "[] "));

        at += *at == '-' ? strcspn(at, "]") : word.len;
        if (slice_eq(word, SLICE_LIT("...")))
            return last;
        if (word.data[0] != '-' && word.data[0] != ':' && nth-- == 0)
            return word;
        last = word.data[0] == ':' ? last : word;
    }
    return SLICE_LIT("");
}

const struct verb *verb_at(size_t index)
{
    return index < ARRAY_LEN(verbs) ? &verbs[index] : NULL;
}

const char *verb_options(const struct verb *v)
{
    return strstr(v->arguments, "[OPTION ...]") != NULL ? v->help : v->arguments;
}

bool verb_has_option(const struct verb *v, const char *option)
{
    const char *options = verb_options(v);
    size_t len = strlen(option);

    for (const char *at = options; (at = strstr(at, option)) != NULL; at += len) {
        if ((at == options || strchr(" [", at[-1]) != NULL) && strchr(" ]:", at[len]) != NULL)
            return true;
    }
    return false;
}

/* ---- help ---- */

static void print_wrapped(FILE *out, const char *text)
{
    int column = 0;

    while (*text != '\0') {
        int len = (int)strcspn(text, " ");

        if (column > 0 && column + 1 + len > WIDTH) {
            fputc('\n', out);
            column = 0;
        }
        column += fprintf(out, "%*s%.*s", column == 0 ? INDENT : 1, "", len, text);
        text += len + (text[len] == ' ');
    }
    fputc('\n', out);
}

static void print_line(FILE *out, const char *before, const struct verb *v)
{
    char *line = mem_printf("%s%s%s%s\n", before, v->words, v->arguments[0] == '\0' ? "" : " ", v->arguments);

    terminal_put(out, slice_str(line), HANG);
    mem_free(line);
}

static void print_verb(FILE *out, const struct verb *v)
{
    print_line(out, "  ", v);
    print_wrapped(out, v->help);
}

void help_all(FILE *out)
{
    fprintf(out, "usage: gomsgctl [OPTIONS] SUBCOMMAND [ARGUMENTS]\n\n"
                 "Objects: NOUN list|show|create|delete. A list covers all nodes, unless --local\n"
                 "is given. A NODE is a name or an id.\n\n");
    for (size_t i = 0; i < ARRAY_LEN(verbs); i++)
        print_verb(out, &verbs[i]);
    fprintf(out, "\nOptions, anywhere on the command line:\n");
    line_print_options(out);
    fprintf(out, "\nWithout -s or -d, gomsgctl uses $GOMSG_DATA_DIR if set, or else tries ./data,\n"
                 "the gomsgctl dev cluster and /var/lib/gomsg.\n");
}

static char *join(int argc, char *const *argv)
{
    char *text = mem_strdup(argc > 0 ? argv[0] : "");

    for (int i = 1; i < argc; i++) {
        char *more = mem_printf("%s %s", text, argv[i]);

        mem_free(text);
        text = more;
    }
    return text;
}

bool verb_in_group(const struct verb *v, const char *group)
{
    size_t len = strlen(group);

    return strncmp(v->words, group, len) == 0 && v->words[len] == ' ';
}

/* Returns the closest subcommand name, or NULL if none is similar. */
static const char *nearest(int words, char *const *argv)
{
    char *typed = join(words, argv);
    unsigned distance = MAX_OF((unsigned)strlen(typed) / 4, 2u) + 1;
    const char *best = NULL;

    for (size_t i = 0; i < ARRAY_LEN(verbs); i++) {
        if (begins_with(&verbs[i], words, argv)) {
            best = verbs[i].words;
            break;
        }
        best = suggest_closer(typed, verbs[i].words, best, &distance);
        best = suggest_closer(typed, verb_request(&verbs[i]), best, &distance);
    }
    mem_free(typed);
    return best;
}

/* Returns the closest group name (owned), as for "clster health", or NULL if none is similar. */
static char *nearest_group(const char *typed)
{
    unsigned distance = MAX_OF((unsigned)strlen(typed) / 4, 1u) + 1;
    char *best = NULL;

    for (size_t i = 0; i < ARRAY_LEN(verbs); i++) {
        size_t len = strcspn(verbs[i].words, " ");
        char *group = mem_printf("%.*s", (int)len, verbs[i].words);

        if (verbs[i].words[len] == ' ' && suggest_closer(typed, group, NULL, &distance) != NULL) {
            mem_free(best);
            best = group;
        } else {
            mem_free(group);
        }
    }
    return best;
}

int help_about(int argc, char *const *argv)
{
    int words, shown = 0;
    const struct verb *exact = verb_find(argc, argv, &words);

    if (argc == 0) {
        help_all(stdout);
        return EXIT_DONE;
    }
    if (exact != NULL) {
        print_line(stdout, "usage: gomsgctl ", exact);
        print_wrapped(stdout, exact->help);
        if (strcmp(verb_request(exact), exact->words) != 0)
            printf("%*salso spelled: %s\n", INDENT, "", verb_request(exact));
    }
    for (size_t i = 0; i < ARRAY_LEN(verbs); i++) {
        if (&verbs[i] == exact || !begins_with(&verbs[i], argc, argv))
            continue;
        if (shown++ == 0 && exact != NULL)
            putchar('\n');
        print_verb(stdout, &verbs[i]);
    }
    if (exact == NULL && shown == 0)
        return help_unknown(argc, argv);
    printf("\nSee gomsgctl(1) for details and gomsgctl --help for the options.\n");
    return EXIT_DONE;
}

int help_usage(const struct verb *v)
{
    print_line(stderr, "usage: gomsgctl ", v);
    return EXIT_USAGE;
}

int help_unknown(int argc, char *const *argv)
{
    char *typed = join(MIN_OF(argc, 2), argv), *meant = NULL;
    const char *near = NULL;
    bool group = false;

    for (size_t i = 0; i < ARRAY_LEN(verbs); i++)
        group |= verb_in_group(&verbs[i], argv[0]);
    if (argc > 1)
        near = nearest(2, argv);
    if (near == NULL && !group)
        near = nearest(1, argv);
    if (near == NULL && !group)
        near = meant = nearest_group(argv[0]);
    if (near != NULL)
        fprintf(stderr, "gomsgctl: unknown subcommand \"%s\"; did you mean %s?\n", typed, near);
    else if (!group)
        fprintf(stderr, "gomsgctl: unknown subcommand \"%s\"; gomsgctl --help lists them\n", typed);
    else
        fprintf(stderr,
                argc == 1 ? "gomsgctl: %s requires a subcommand:\n"
                          : "gomsgctl: unknown subcommand \"%s\"; available:\n",
                typed);
    for (size_t i = 0; i < ARRAY_LEN(verbs) && near == NULL; i++) {
        if (verb_in_group(&verbs[i], argv[0]))
            print_line(stderr, "  ", &verbs[i]);
    }
    mem_free(typed);
    mem_free(meant);
    return EXIT_USAGE;
}

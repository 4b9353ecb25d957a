#include "ctl/shell_completion.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"
#include "ctl/nouns.h"

enum { QUERY_MS = 500 };

#define EMBED(name, path)                                                                                    \
    __asm__(".pushsection .rodata\n" #name ": .incbin \"" path "\"\n.byte 0\n.popsection")
EMBED(complete_bash, "conf/completion/gomsgctl");
EMBED(complete_zsh, "conf/completion/_gomsgctl");
EMBED(complete_fish, "conf/completion/gomsgctl.fish");
extern const char complete_bash[], complete_zsh[], complete_fish[];

int complete_print_script(const struct verb *v, const char *shell)
{
    const char *script = strcmp(shell, "bash") == 0   ? complete_bash
                         : strcmp(shell, "zsh") == 0  ? complete_zsh
                         : strcmp(shell, "fish") == 0 ? complete_fish
                                                      : NULL;

    if (script == NULL)
        return help_usage(v);
    fputs(script, stdout);
    return EXIT_DONE;
}

struct offers {
    struct slice typed;
    json_t *help; /* keyed by word, to deduplicate */
};

static void offer(struct offers *o, struct slice word, const char *help)
{
    char *text = mem_strdup_slice(word);

    if (word.len != 0 && strncmp(text, (const char *)o->typed.data, o->typed.len) == 0 &&
        (help[0] != '\0' || json_object_get(o->help, text) == NULL))
        json_object_set_new(o->help, text, json_stringn(help, strcspn(help, ";")));
    mem_free(text);
}

/* ---- options ---- */

static void offer_options_in(struct offers *o, const char *text)
{
    while ((text = strstr(text, "--")) != NULL) {
        size_t len = strspn(text, "-abcdefghijklmnopqrstuvwxyz");

        offer(o, slice_of(text, len), "");
        text += len;
    }
}

static void offer_own_option(void *o, const char *name, const char *help)
{
    char *word = mem_printf("--%s", name);

    offer(o, slice_str(word), help);
    mem_free(word);
}

/* ---- subcommands ---- */

static void offer_next_word(struct offers *o, const struct verb *v, int argc, char *const *argv)
{
    const char *at = v->words;
    size_t len = strcspn(at, " ");

    for (int i = 0; i < argc; i++) {
        if (at[len] == '\0' ||
            !slice_eq(slice_of(at, len), slice_str(i == 0 ? noun_singular(argv[i]) : argv[i])))
            return;
        at += len + 1;
        len = strcspn(at, " ");
    }
    offer(o, slice_of(at, len), at[len] == '\0' ? v->help : "");
}

/* ---- arguments ---- */

/* These names are untrusted, so offer none that has shell metacharacters. */
static bool is_harmless(const json_t *name)
{
    const char *text = json_string_value(name);
    size_t len = json_string_length(name);

    for (size_t i = 0; i < len; i++)
        if (!isalnum((unsigned char)text[i]) && (text[i] == '\0' || strchr("._/@+-", text[i]) == NULL))
            return false;
    return len != 0 && text[0] != '-';
}

static void offer_names(struct offers *o, struct ctl_options options, struct slice kind)
{
    static const char *const lists[][3] = {{"GROUP", "groups"},          {"TOPIC", "topics"},
                                           {"QUEUE", "queues"},          {"EXCHANGE", "exchange", "list"},
                                           {"NODE", "cluster", "nodes"}, {"SUCCESSOR", "cluster", "nodes"},
                                           {"VHOST", "vhost", "list"},   {"USER", "user", "list"}};
    json_t *rows = NULL, *row;
    size_t i;
    int code;

    if (options.user != NULL && getenv("GOMSG_PASSWORD") == NULL) /* it would prompt for the password */
        return;
    options.password_file = NULL;
    if (options.timeout_ms == 0)
        options.timeout_ms = QUERY_MS;
    for (i = 0; i < ARRAY_LEN(lists); i++) {
        char *text =
            slice_eq(kind, slice_str(lists[i][0]))
                ? client_call(&options, lists[i][2] == NULL ? 1 : 2, (char *const *)&lists[i][1], true, &code)
                : NULL;

        if (text != NULL)
            rows = json_loads(text, JSON_ALLOW_NUL, NULL);
        mem_free(text);
    }
    json_array_foreach (rows, i, row)
        if (is_harmless(json_object_get(row, "name")))
            offer(o, slice_str(json_string_value(json_object_get(row, "name"))), "");
    json_decref(rows);
}

/* In `user` and `vhost` subcommands, NAME means USER or VHOST. */
static struct slice kind_of(const struct verb *v, struct slice argument)
{
    if (!slice_eq(argument, SLICE_LIT("NAME")))
        return argument;
    return verb_in_group(v, "user")    ? SLICE_LIT("USER")
           : verb_in_group(v, "vhost") ? SLICE_LIT("VHOST")
                                       : argument;
}

static void offer_argument(struct offers *o, const struct ctl_options *options, struct slice argument)
{
    char *choices = mem_strdup_slice(argument), *save = NULL;

    for (char *choice = strtok_r(choices, "|", &save); choice != NULL; choice = strtok_r(NULL, "|", &save)) {
        if (islower((unsigned char)choice[0]))
            offer(o, slice_str(choice), "");
        else
            offer_names(o, *options, slice_str(choice));
    }
    mem_free(choices);
}

static void offer_all(struct offers *o, const struct ctl_line *l)
{
    char **plain = l->argv;
    const struct verb *v;
    int count = 0, words = 0;
    bool about;

    for (int i = 0; i < l->argc; i++)
        if (strncmp(l->argv[i], "--", 2) != 0)
            plain[count++] = l->argv[i];
    about = count > 0 && (strcmp(plain[0], "help") == 0 || strcmp(plain[0], "schema") == 0);
    v = about ? NULL : verb_find(count, plain, &words);
    if (o->typed.data[0] == '-') {
        if (v != NULL)
            offer_options_in(o, verb_options(v));
        line_each_option(offer_own_option, o);
        return;
    }
    for (size_t i = 0; verb_at(i) != NULL; i++)
        offer_next_word(o, verb_at(i), count - about, plain + about);
    if (v != NULL)
        offer_argument(o, &l->options, kind_of(v, verb_argument_at(v, count - words)));
}

void complete_words(int argc, char **argv)
{
    struct offers o = {slice_str(argc > 1 ? argv[argc - 1] : ""), json_object()};
    struct ctl_line l;
    const char *word;
    json_t *help;

    if (line_read(MAX_OF(argc - 1, 1), argv, &l))
        offer_all(&o, &l);
    json_object_foreach (o.help, word, help)
        printf("%s\t%s\n", word, json_string_value(help));
    json_decref(o.help);
    mem_free(l.argv);
}

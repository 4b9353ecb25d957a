#include "ctl/command_line.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/suggest.h"
#include "ctl/json_output_schema.h"

enum opt_id {
    SERVER,
    DATA_DIR,
    USER,
    PASSWORD_FILE,
    TLS,
    CACERT,
    CERT,
    KEY,
    TIMEOUT,
    JSON,
    NO_HEADER,
    WIDE,
    HELP,
    SHOW_VERSION
};

/* A test compares this table with the manual page gomsgctl(1). */
static const struct known {
    const char *name;
    char letter;
    const char *value; /* NULL: takes none */
    const char *help;
} known[] = {
    [SERVER] = {"server", 's', "HOST[:PORT]", "connect to a node's Redis address"},
    [DATA_DIR] = {"data-dir", 'd', "DIR", "connect to ctl.sock in this data directory"},
    [USER] = {"user", 'u', "NAME", "log in; password: $GOMSG_PASSWORD or prompt"},
    [PASSWORD_FILE] = {"password-file", 0, "FILE", "read the password from FILE; -: standard input"},
    [TLS] = {"tls", 0, NULL, "use TLS; implied by the next three options"},
    [CACERT] = {"cacert", 0, "FILE", "CA certificate (default: the system's CAs)"},
    [CERT] = {"cert", 0, "FILE", "client certificate"},
    [KEY] = {"key", 0, "FILE", "client key, if not in the certificate file"},
    [TIMEOUT] = {"timeout", 0, "TIME", "how long to wait: 30, 500ms, 2m"},
    [JSON] = {"json", 0, NULL, "print JSON; --json=" SCHEMA_VERSION " pins the schema version"},
    [NO_HEADER] = {"no-header", 0, NULL, "omit table headers"},
    [WIDE] = {"wide", 0, NULL, "print all columns, even on a narrow terminal"},
    [HELP] = {"help", 'h', NULL, "show help for one or all subcommands"},
    [SHOW_VERSION] = {"version", 0, NULL, "print the gomsgctl version"},
};

void line_print_options(FILE *out)
{
    for (size_t i = 0; i < ARRAY_LEN(known); i++) {
        const struct known *k = &known[i];
        char letter[] = {'-', k->letter, ',', ' ', '\0'}, *left;

        left = mem_printf("%s--%s %s", k->letter == 0 ? "    " : letter, k->name,
                          k->value == NULL ? "" : k->value);
        fprintf(out, "  %-28s %s\n", left, k->help);
        mem_free(left);
    }
}

void line_each_option(void (*fn)(void *arg, const char *name, const char *help), void *arg)
{
    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        fn(arg, known[i].name, known[i].help);
}

bool line_read_time(const char *text, int *ret_ms)
{
    static const struct {
        const char *unit;
        double ms;
    } units[] = {{"", 1000}, {"s", 1000}, {"ms", 1}, {"m", 60000}, {"h", 3600000}};
    char *end;
    double n = strtod(text, &end);

    if (*text < '0' || *text > '9')
        return false;
    for (size_t i = 0; i < ARRAY_LEN(units); i++) {
        if (strcmp(end, units[i].unit) == 0 && n * units[i].ms >= 1 && n * units[i].ms <= 86400000) {
            *ret_ms = (int)(n * units[i].ms);
            return true;
        }
    }
    return false;
}

static bool take(struct ctl_options *o, enum opt_id opt_id, const char *value)
{
    switch (opt_id) {
    case SERVER:
        o->server = value;
        break;
    case DATA_DIR:
        o->data_dir = value;
        break;
    case USER:
        o->user = value;
        break;
    case PASSWORD_FILE:
        o->password_file = value;
        break;
    case TLS:
        o->tls = true;
        break;
    case CACERT:
    case CERT:
    case KEY:
        *(opt_id == CACERT ? &o->cacert : opt_id == CERT ? &o->cert : &o->key) = value;
        o->tls = true;
        break;
    case TIMEOUT:
        if (!line_read_time(value, &o->timeout_ms)) {
            fprintf(stderr, "gomsgctl: --timeout must be a time such as 30, 500ms or 2m, not \"%s\"\n",
                    value);
            return false;
        }
        break;
    case JSON:
        if (value != NULL && strcmp(value, SCHEMA_VERSION) != 0) {
            fprintf(stderr, "gomsgctl: the supported JSON schema version is " SCHEMA_VERSION ", not \"%s\"\n",
                    value);
            return false;
        }
        o->json = true;
        break;
    case NO_HEADER:
        o->style.bare = true;
        break;
    case WIDE:
        o->style.wide = true;
        break;
    case HELP:
        o->help = true;
        break;
    case SHOW_VERSION:
        o->version = true;
        break;
    }
    return true;
}

/* Returns the option that `word` names, or -1. Before the subcommand, where it is unambiguous, a long name
 * may be abbreviated and a short option may have its value attached. */
static int find(const char *word, bool leading, const char **ret_value)
{
    size_t len = strcspn(word, "=");
    int found = -1;

    *ret_value = NULL;
    for (int i = 0; i < (int)ARRAY_LEN(known); i++) {
        const struct known *k = &known[i];

        if (word[1] != '-') {
            if (k->letter == 0 || word[1] != k->letter || (word[2] != '\0' && (!leading || k->value == NULL)))
                continue;
            *ret_value = word[2] == '\0' ? NULL : word + 2;
            return i;
        }
        if (strncmp(word + 2, k->name, len - 2) != 0 ||
            (k->name[len - 2] != '\0' && (!leading || i == TLS))) /* --t is --timeout */
            continue;
        if (found >= 0)
            return -1; /* ambiguous abbreviation */
        found = i;
        *ret_value = word[len] == '=' ? word + len + 1 : NULL;
        if (k->name[len - 2] == '\0')
            break;
    }
    return found;
}

static bool refuse(const char *word)
{
    const char *best = NULL;
    unsigned distance = 3;

    for (size_t i = 0; i < ARRAY_LEN(known); i++)
        best = suggest_closer(word + 2, known[i].name, best, &distance);
    if (best != NULL)
        fprintf(stderr, "gomsgctl: unknown option %s; did you mean --%s?\n", word, best);
    else
        fprintf(stderr, "gomsgctl: unknown option %s; gomsgctl --help lists them\n", word);
    return false;
}

bool line_read(int argc, char **argv, struct ctl_line *ret)
{
    struct ctl_line l = {.argv = mem_calloc((size_t)argc + 1, sizeof(char *)), .literal = argc};

    *ret = l;
    for (int i = 1; i < argc; i++) {
        const char *word = argv[i], *value;
        int which;

        if (strcmp(word, "--") == 0) {
            l.literal = l.argc;
            while (++i < argc)
                l.argv[l.argc++] = argv[i];
            break;
        }
        which = word[0] == '-' && word[1] != '\0' ? find(word, l.argc == 0, &value) : -1;
        if (which < 0) {
            if (l.argc == 0 && word[0] == '-')
                return refuse(word);
            l.argv[l.argc++] = argv[i]; /* left for the subcommand */
            continue;
        }
        if (known[which].value == NULL && value != NULL && which != JSON) {
            fprintf(stderr, "gomsgctl: --%s takes no value\n", known[which].name);
            return false;
        }
        if (known[which].value != NULL && value == NULL) {
            if (++i == argc) {
                fprintf(stderr, "gomsgctl: --%s requires a value: %s\n", known[which].name,
                        known[which].value);
                return false;
            }
            value = argv[i];
        }
        if (!take(&l.options, (enum opt_id)which, value))
            return false;
    }
    *ret = l;
    return true;
}

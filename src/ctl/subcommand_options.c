#include "ctl/subcommand_options.h"

#include <string.h>

#include "base/slice.h"
#include "config/size.h"
#include "ctl/argument_warnings.h"

static bool take_byte_rate(const struct flag *f, const char *text)
{
    struct buf why = {0};
    bool ok = config_parse_rate(text, f->value, &why) == 0;

    if (!ok)
        fprintf(stderr, "gomsgctl: %s %.*s\n", f->name, (int)why.len, (const char *)why.data);
    else
        warn_about_rate(f->name, text);
    buf_fini(&why);
    return ok;
}

static bool take(const struct flag *f, const char *text)
{
    struct slice number = slice_str(text);
    int64_t count = -1;
    int ms;

    if (f->kind == FLAG_BYTE_RATE)
        return take_byte_rate(f, text);
    if (f->kind == FLAG_TEXT) {
        *(const char **)f->value = text;
        return true;
    }
    if (f->kind == FLAG_COUNT_RATE && number.len > 2 && strcmp(text + number.len - 2, "/s") == 0)
        number.len -= 2;
    if (f->kind == FLAG_TIME && line_read_time(text, &ms))
        count = ms;
    if ((f->kind == FLAG_TIME || slice_to_i64(number, &count)) && count >= f->least && count <= f->most) {
        *(int *)f->value = (int)count;
        return true;
    }
    if (f->kind == FLAG_TIME)
        fprintf(stderr, "gomsgctl: %s must be a time from %dms to %ds, not \"%s\"\n", f->name, f->least,
                f->most / 1000, text);
    else
        fprintf(stderr, "gomsgctl: %s must be a number from %d to %d, not \"%s\"\n", f->name, f->least,
                f->most, text);
    return false;
}

/* Parses the option at argv[*at] and advances *at to its value. */
static bool read_option(const struct ctl_line *l, const struct verb *v, const struct flag *f, int *at)
{
    const char *word = l->argv[*at];
    size_t len = strcspn(word, "=");

    while (f->name != NULL && !slice_eq(slice_of(word, len), slice_str(f->name)))
        f++;
    if (f->name == NULL || !verb_has_option(v, f->name))
        fprintf(stderr, "gomsgctl: %s has no option %s; gomsgctl %s --help lists them\n", v->words, word,
                v->words);
    else if (f->kind == FLAG_SWITCH && word[len] == '=')
        fprintf(stderr, "gomsgctl: %s takes no value\n", f->name);
    else if (f->kind == FLAG_SWITCH)
        return *(bool *)f->value = true;
    else if (word[len] != '=' && ++*at == l->argc)
        fprintf(stderr, "gomsgctl: %s requires a value\n", f->name);
    else
        return take(f, word[len] == '=' ? word + len + 1 : l->argv[*at]);
    return false;
}

bool flags_read(const struct ctl_line *l, const struct verb *v, int words, const struct flag *flags,
                const char **argument)
{
    return flags_read_arguments(l, v, words, flags, argument, argument != NULL);
}

bool flags_read_arguments(const struct ctl_line *l, const struct verb *v, int words, const struct flag *flags,
                          const char **arguments, int most)
{
    for (int i = 0; i < l->argc; i++) {
        if (i < l->literal && strncmp(l->argv[i], "--", 2) == 0) {
            if (!read_option(l, v, flags, &i))
                return false;
        } else if (words > 0) {
            words--;
        } else if (most-- > 0) {
            *arguments++ = l->argv[i];
        } else {
            (void)help_usage(v);
            return false;
        }
    }
    return true;
}

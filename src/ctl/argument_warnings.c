#include "ctl/argument_warnings.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/slice.h"
#include "config/size.h"

/* The tags that grant permissions. Others are only stored and shown, as in RabbitMQ. */
static const char *const tags[] = {"administrator", "monitoring",   "policymaker",
                                   "management",    "impersonator", "kafka"};

static bool is_tag(struct slice word)
{
    for (size_t i = 0; i < ARRAY_LEN(tags); i++) {
        if (slice_ieq(word, tags[i]))
            return true;
    }
    return false;
}

/* Whether the list has a known tag or, if `tag` is false, any other word. */
static bool has_word(const char *list, bool tag)
{
    while (*list != '\0') {
        size_t len = strcspn(list, ", ");

        if (len != 0 && is_tag(slice_of(list, len)) == tag)
            return true;
        list += len + (list[len] != '\0');
    }
    return false;
}

static void check_password(const char *password)
{
    if (has_word(password, true) && !has_word(password, false))
        fputs("gomsgctl: warning: the argument after the name was set as the user's password, not a tag;\n"
              "  gomsgctl user password NAME changes it, gomsgctl user tags NAME TAGS sets tags\n",
              stderr);
}

/* Does not print the word: it may be a misplaced password. */
static void check_tags(const char *list)
{
    if (!has_word(list, false))
        return;
    fputs("gomsgctl: warning: an unknown tag is stored, but grants no permissions; known tags:\n ", stderr);
    for (size_t i = 0; i < ARRAY_LEN(tags); i++)
        fprintf(stderr, " %s%c", tags[i], i + 1 < ARRAY_LEN(tags) ? ',' : '\n');
}

static void warn(const char *name, const struct buf *note)
{
    fprintf(stderr, "gomsgctl: warning: %s %.*s\n", name, (int)note->len, (const char *)note->data);
}

void warn_about_rate(const char *option, const char *text)
{
    struct buf note = {0};
    int64_t size;

    if (config_parse_rate(text, &size, &note) == 0 && note.len != 0)
        warn(option, &note);
    buf_fini(&note);
}

static void check_setting(const char *name, const char *value)
{
    struct buf note = {0};

    if (config_is_rounded(name, value, &note))
        warn(name, &note);
    buf_fini(&note);
}

void warn_about_arguments(const struct verb *v, int count, char *const *arguments)
{
    bool adds = strcmp(v->words, "user create") == 0;

    if (adds && count >= 2)
        check_password(arguments[1]);
    if ((adds || strcmp(v->words, "user tags") == 0) && count == v->max)
        check_tags(arguments[count - 1]);
    if (strcmp(v->words, "config set") == 0)
        check_setting(arguments[0], arguments[1]);
}

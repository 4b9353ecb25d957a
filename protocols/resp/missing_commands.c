#include "protocols/resp/missing_commands.h"

#include <stdio.h>
#include <strings.h>

#include "base/check.h"

static const struct {
    const char *area, *name;
} missing[] = {
#define MISSING(area, name) {area, name},
#include "protocols/resp/missing_commands.def"
#undef MISSING
};

static bool request_is(const char *name, const struct slice *argv, uint32_t argc)
{
    for (uint32_t i = 0; i < argc; i++) {
        size_t len = strcspn(name, " ");

        if (argv[i].len != len || strncasecmp(name, (const char *)argv[i].data, len) != 0)
            return false;
        if (name[len] == '\0')
            return true;
        name += len + 1;
    }
    return false;
}

const char *missing_command_explain(const char *error, const struct slice *argv, uint32_t argc)
{
    static __thread char text[512];

    for (size_t i = 0; i < ARRAY_LEN(missing); i++) {
        if (request_is(missing[i].name, argv, argc)) {
            snprintf(text, sizeof(text), "%s%s(%s: %s is not implemented in GoMsg)", error,
                     error[strlen(error) - 1] == ' ' ? "" : " ", missing[i].area, missing[i].name);
            return text;
        }
    }
    return error;
}

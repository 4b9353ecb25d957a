#include "config/variable.h"

#include <ctype.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/user_text.h"
#include "config/internal.h"

void config_variable_name(const char *option, const char *suffix, char ret[CONFIG_VARIABLE_MAX])
{
    CHECK(snprintf(ret, CONFIG_VARIABLE_MAX, "GOMSG_%s%s", option, suffix) < CONFIG_VARIABLE_MAX);
    for (char *p = ret; *p != '\0'; p++)
        *p = *p == '.' ? '_' : (char)toupper((unsigned char)*p);
}

/* The value matters because the services gomsg-resp-sentinel and gomsg-node produce names of options. */
bool config_variable_is_service_link(const char *name, const char *value)
{
    static const struct {
        const char *name, *value;
    } links[] = {
        {"*_PORT", "*p://*"},     {"*_PORT_[0-9]*_*P*", "*"}, {"*_SERVICE_HOST", "*"},
        {"*_SERVICE_PORT*", "*"}, {"*_NAME", "/*/*"},         {"*_ENV_*", "*"},
    };

    for (size_t i = 0; i < ARRAY_LEN(links); i++)
        if (fnmatch(links[i].name, name, 0) == 0 && fnmatch(links[i].value, value, 0) == 0)
            return true;
    return false;
}

int config_variable_read(const char *option, struct config_variable *ret, struct buf *why)
{
    char direct[CONFIG_VARIABLE_MAX];
    const char *value, *path;

    *ret = (struct config_variable){0};
    config_variable_name(option, "", direct);
    config_variable_name(option, "_FILE", ret->name);
    value = getenv(direct);
    path = getenv(ret->name);
    if (value != NULL && config_variable_is_service_link(direct, value))
        value = NULL;
    if (path == NULL || path[0] == '\0') {
        config_variable_name(option, "", ret->name);
        ret->value = value == NULL ? NULL : mem_strdup(value);
        return 0;
    }
    if (value != NULL && value[0] != '\0') {
        buf_printf(why, "%s is also set; use only one of them", direct);
        return ERR_INVALID;
    }
    ret->from_file = true;
    return user_text_read(path, CONFIG_FILE_MAX, TEXT_SECRET | TEXT_TRIM_END, &ret->value, why);
}

void config_variables_unset(void)
{
    char name[CONFIG_VARIABLE_MAX];

    for (unsigned i = 0; i < option_count; i++) {
        config_variable_name(options[i].full, "", name);
        unsetenv(name);
        config_variable_name(options[i].full, "_FILE", name);
        unsetenv(name);
    }
}

bool config_looks_unexpanded(const char *text)
{
    return fnmatch("*${[A-Za-z_]*}*", text, 0) == 0 || fnmatch("*$([A-Za-z_]*)*", text, 0) == 0;
}

/* The environment variables of options, and values that are kept in files of their own. */
#ifndef GM_CONFIG_VARIABLE_H
#define GM_CONFIG_VARIABLE_H

#include "base/buf.h"

enum { CONFIG_VARIABLE_MAX = 80 };

/* "node.data_dir" gives GOMSG_NODE_DATA_DIR, followed by `suffix`. */
void config_variable_name(const char *option, const char *suffix, char ret[CONFIG_VARIABLE_MAX]);
/* Whether Kubernetes or a Docker link set this variable to describe a service. */
bool config_variable_is_service_link(const char *name, const char *value);

struct config_variable {
    char name[CONFIG_VARIABLE_MAX];
    char *value; /* owned; NULL: the environment does not set the option */
    bool from_file;
};
/* Reads the option's variable or its _FILE form. On an error, sets ret->name and appends the reason to `why`. */
int config_variable_read(const char *option, struct config_variable *ret, struct buf *why);
/* Removes the variables of all options from this process, which must have one thread. */
void config_variables_unset(void);

/* Whether the text contains ${NAME} or $(NAME). */
bool config_looks_unexpanded(const char *text);

#endif

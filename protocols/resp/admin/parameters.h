/* Redis' parameters (parameters.def), and what CONFIG SET keeps beside the configuration. Any worker. */
#ifndef GM_RESP_ADMIN_PARAMETERS_H
#define GM_RESP_ADMIN_PARAMETERS_H

#include "base/buf.h"

enum { PARAMETER_TEXT_MAX = 4200 };

struct exec;
struct parameters;

struct parameter {
    const char *name, *old;
    void (*get)(struct exec *x, char *text, size_t size);               /* NULL: `value` */
    const char *(*set)(struct exec *x, struct slice value, bool apply); /* as parameter_set; or NULL */
    const char *value, *values, *why;
    bool kept, hidden; /* parameters.def */
};

struct parameters *parameters_new(void);
void parameters_free(struct parameters *p);

const struct parameter *parameter_at(size_t i);            /* NULL behind the last */
const struct parameter *parameter_find(struct slice name); /* by either name; NULL: there is none */
void parameter_text(struct exec *x, const struct parameter *p, char *text, size_t size);
/* Checks a value, and with `apply` makes it so. Returns what is wrong with it, or NULL. */
const char *parameter_set(struct exec *x, const struct parameter *p, struct slice value, bool apply);
/* Whether that is requirepass already: as GET tells it, or empty where no password is needed. */
bool parameters_is_password(struct exec *x, struct slice value);
/* The value of resp.parameters, with its NUL: those that differ from their defaults. False: an error was
 * written. */
bool parameters_put_changed(struct exec *x, struct buf *out);

#define KEEPALIVE_DEFAULT_S 300 /* Redis' default of tcp-keepalive */
/* The peer of an idle connection is asked for a sign of life after so many seconds; 0: never. */
void parameters_keepalive(int fd, uint32_t seconds);

#endif

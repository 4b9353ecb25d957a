/* Redis' CONFIG parameters (config_parameters.def), and storage for those that are not server options. Any
 * worker. */
#ifndef GM_RESP_ADMIN_CONFIG_PARAMETERS_H
#define GM_RESP_ADMIN_CONFIG_PARAMETERS_H

#include "base/buf.h"

enum { PARAMETER_TEXT_MAX = 4200 };

struct config_change;
struct exec;
struct no_effect_report;
struct parameters;
struct resp_front;

struct parameter {
    const char *name, *old;
    void (*get)(struct exec *x, char *text, size_t size);               /* NULL: `value` */
    const char *(*set)(struct exec *x, struct slice value, bool apply); /* as parameter_set; or NULL */
    const char *value, *values, *why;
    bool kept, hidden, warns; /* config_parameters.def */
};

struct parameters *parameters_new(void);
void parameters_free(struct parameters *p);

const struct parameter *parameter_at(size_t i);            /* NULL past the end */
const struct parameter *parameter_find(struct slice name); /* by either name; NULL: there is none */
void parameter_text(struct exec *x, const struct parameter *p, char *text, size_t size);
/* Without `apply`, validates the value and adds the options that it sets to x->config_change. With it, sets what
 * is not an option. Returns an error message or NULL. */
const char *parameter_set(struct exec *x, const struct parameter *p, struct slice value, bool apply);
/* Both steps, without a client. The caller publishes `options`. */
const char *parameter_set_now(struct resp_front *f, const struct parameter *p, struct slice value,
                              struct config_change *options);
/* Whether `value` is the current requirepass: the text that GET returns, or empty if there is no password. */
bool parameters_is_password(struct exec *x, struct slice value);
/* Appends the NUL-terminated value of resp.parameters: all parameters that differ from their defaults.
 * Returns false after writing an error. */
bool parameters_put_changed(struct exec *x, struct buf *out);

/* Adds the parameters that were changed and do nothing. Any thread. */
void parameters_find_no_effect(struct resp_front *f, struct no_effect_report *r);
/* Grows whenever a parameter is set. Any thread. */
uint64_t parameters_version(const struct resp_front *f);

#define KEEPALIVE_DEFAULT_S 300 /* Redis' default of tcp-keepalive */
/* Sends TCP keepalive probes after this many idle seconds; 0 disables them. */
void parameters_keepalive(int fd, uint32_t seconds);

#endif

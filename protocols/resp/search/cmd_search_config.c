/* FT.CONFIG, the older way to the search parameters of CONFIG. */
#include "config/config.h"
#include "protocols/resp/search/private.h"

static const struct {
    const char *name, *parameter;
} options[] = {{"TIMEOUT", "search-timeout"}, {"DEFAULT_DIALECT", "search-default-dialect"}};

static void get(struct exec *x)
{
    const struct config *config = x->w->front->o.config;
    const int64_t values[] = {CONFIG_GET(config, resp_search_timeout_ms),
                              CONFIG_GET(config, resp_search_dialect)};
    size_t at = reply_deferred_begin(&x->r), count = 0;

    _Static_assert(ARRAY_LEN(values) == ARRAY_LEN(options), "a value for each option");
    for (size_t i = 0; i < ARRAY_LEN(options); i++) {
        if (!exec_arg_is(x, 2, "*") && !exec_arg_is(x, 2, options[i].name))
            continue;
        if (x->r.proto != 3)
            reply_array(&x->r, 2);
        reply_bulk_str(&x->r, options[i].name);
        reply_bulk_int(&x->r, values[i]);
        count++;
    }
    (x->r.proto == 3 ? reply_deferred_map : reply_deferred_array)(&x->r, at, count);
}

static void set(struct exec *x)
{
    for (size_t i = 0; i < ARRAY_LEN(options); i++) {
        if (exec_arg_is(x, 2, options[i].name)) {
            const struct slice *given = x->argv,
                               renamed[] = {given[0], given[1], slice_str(options[i].parameter), given[3]};

            x->argv = renamed;
            cmd_config_set(x);
            x->argv = given;
            return;
        }
    }
    reply_errorf(&x->r, "ERR the search option %.*s is not implemented", SEARCH_QUOTE(x->argv[2]));
}

void cmd_ft_config(struct exec *x)
{
    if (ft_view(x) == NULL)
        return;
    if (x->argc == 3 && exec_arg_is(x, 1, "GET"))
        get(x);
    else if (x->argc == 4 && exec_arg_is(x, 1, "SET"))
        set(x);
    else
        exec_syntax_error(x);
}

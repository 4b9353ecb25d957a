/* Parses arguments that many commands share: integers, numkeys, COUNT and LIMIT. */
#include "base/err.h"
#include "protocols/resp/exec.h"

bool exec_arg_int(struct exec *x, uint32_t i, int64_t *ret)
{
    if (slice_to_i64(x->argv[i], ret))
        return true;
    reply_err(&x->r, ERR_NOT_INTEGER);
    return false;
}

bool exec_arg_i32(struct exec *x, uint32_t i, int64_t *ret)
{
    if (!exec_arg_int(x, i, ret))
        return false;
    if (*ret >= INT32_MIN && *ret <= INT32_MAX)
        return true;
    reply_error(&x->r, "ERR value is out of range, value must between -2147483648 and 2147483647");
    return false;
}

bool exec_arg_count(struct exec *x, uint32_t i, int64_t *ret)
{
    if (i == x->argc || (slice_to_i64(x->argv[i], ret) && *ret >= 0))
        return true;
    reply_error(&x->r, "ERR value is out of range, must be positive");
    return false;
}

void exec_syntax_error(struct exec *x)
{
    reply_err(&x->r, ERR_SYNTAX);
}

bool exec_numkeys(struct exec *x, uint32_t at, struct command_keys *ret)
{
    int64_t n;

    if (!slice_to_i64(x->argv[at], &n) || n <= 0) {
        reply_error(&x->r, "ERR numkeys should be greater than 0");
        return false;
    }
    if (n >= (int64_t)x->argc - at) {
        exec_syntax_error(x);
        return false;
    }
    *ret = (struct command_keys){.first = at + 1, .last = at + (uint32_t)n, .step = 1};
    return true;
}

bool exec_card_options(struct exec *x, struct command_keys *ret_keys, int64_t *ret_limit)
{
    int64_t n;

    if (slice_to_i64(x->argv[1], &n) && n > (int64_t)x->argc - 2) {
        reply_error(&x->r, "ERR Number of keys can't be greater than number of args");
        return false;
    }
    if (!exec_numkeys(x, 1, ret_keys))
        return false;
    *ret_limit = 0;
    for (uint32_t i = ret_keys->last + 1; i < x->argc; i += 2) {
        if (!exec_arg_is(x, i, "limit") || i + 1 == x->argc) {
            exec_syntax_error(x);
            return false;
        }
        if (!slice_to_i64(x->argv[i + 1], ret_limit) || *ret_limit < 0) {
            reply_error(&x->r, "ERR LIMIT can't be negative");
            return false;
        }
    }
    return true;
}

bool exec_count_option(struct exec *x, uint32_t i, const char *word, uint64_t *ret)
{
    int64_t n;

    if (i == x->argc)
        return true;
    if (!exec_arg_is(x, i, word) || i + 1 == x->argc) {
        exec_syntax_error(x);
        return false;
    }
    if (!slice_to_i64(x->argv[i + 1], &n) || n <= 0) {
        reply_errorf(&x->r, "ERR %s should be greater than 0", word);
        return false;
    }
    if (i + 2 != x->argc) {
        exec_syntax_error(x);
        return false;
    }
    *ret = (uint64_t)n;
    return true;
}

bool exec_fields(struct exec *x)
{
    const char *wrong = NULL;
    int64_t n;

    if (!exec_arg_is(x, 2, "fields"))
        wrong = "ERR Mandatory argument FIELDS is missing or not at the right position";
    else if (!slice_to_i64(x->argv[3], &n) || n <= 0)
        wrong = "ERR Number of fields must be a positive integer";
    else if (n != (int64_t)x->argc - 4)
        wrong = "ERR The `numfields` parameter must match the number of arguments";
    if (wrong != NULL)
        reply_error(&x->r, wrong);
    return wrong == NULL;
}

/* Compare-and-set and compare-and-delete for strings, and DIGEST: https://redis.io/commands/set,
 * https://redis.io/commands/delex, https://valkey.io/commands/delifeq */
#include <inttypes.h>
#include <stdio.h>
#include <xxhash.h>

#include "base/err.h"
#include "protocols/resp/cmd_compare_and_set.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/keyspace_events.h"

bool compare_option(const struct exec *x, uint32_t i, struct compare *ret)
{
    if (i + 1 >= x->argc)
        return false;
    ret->digest = exec_arg_is(x, i, "ifdeq") || exec_arg_is(x, i, "ifdne");
    if (exec_arg_is(x, i, "ifeq") || exec_arg_is(x, i, "ifdeq"))
        ret->how = COMPARE_EQUAL;
    else if (exec_arg_is(x, i, "ifne") || exec_arg_is(x, i, "ifdne"))
        ret->how = COMPARE_UNEQUAL;
    else
        return false;
    ret->with = x->argv[i + 1];
    return true;
}

enum { DIGEST_TEXT = 16 };

/* XXH3 of 64 bits. */
static struct slice digest_of(struct slice value, char text[DIGEST_TEXT + 1])
{
    int n = snprintf(text, DIGEST_TEXT + 1, "%016" PRIx64, (uint64_t)XXH3_64bits(value.data, value.len));

    return slice_of(text, (size_t)n);
}

static bool is_digest(struct exec *x, const struct compare *c)
{
    if (!c->digest || c->with.len == DIGEST_TEXT)
        return true;
    reply_error(&x->r, "ERR must be exactly 16 hexadecimal characters");
    return false;
}

void cmd_digest(struct exec *x)
{
    char text[DIGEST_TEXT + 1];
    struct slice value;
    int err = kv_string_get(exec_kv(x, x->argv[1]), x->argv[1], &value);

    if (err == 0)
        reply_bulk(&x->r, digest_of(value, text));
    else if (err == ERR_NOT_FOUND)
        reply_null(&x->r);
    else
        reply_err(&x->r, err);
}

bool compare_string(struct exec *x, struct kv_ctx *kv, struct slice key, const struct compare *c,
                    bool *ret_holds)
{
    char text[DIGEST_TEXT + 1];
    struct slice value;
    bool same = false;
    int err = kv_string_get(kv, key, &value);

    if (err != 0 && err != ERR_NOT_FOUND) {
        reply_err(&x->r, err);
        return false;
    }
    if (err == 0 && !is_digest(x, c))
        return false;
    if (err == 0 && c->digest) {
        digest_of(value, text);
        same = slice_ieq(c->with, text);
    } else if (err == 0) {
        same = slice_eq(value, c->with);
    }
    *ret_holds = same == (c->how == COMPARE_EQUAL);
    return true;
}

static void delete_if(struct exec *x, const struct compare *c)
{
    struct kv_ctx *kv = exec_kv(x, x->argv[1]);
    bool holds = true;

    if (c->how != COMPARE_NONE && !compare_string(x, kv, x->argv[1], c, &holds))
        return;
    holds = holds && kv_key_del(kv, x->argv[1]);
    if (holds)
        notify(x->w->front, kv, NOTIFY_GENERIC, "del", x->argv[1]);
    reply_int(&x->r, holds);
}

void cmd_delifeq(struct exec *x)
{
    delete_if(x, &(struct compare){.how = COMPARE_EQUAL, .with = x->argv[2]});
}

void cmd_delex(struct exec *x)
{
    struct compare c = {.how = COMPARE_NONE};
    enum kv_type type = kv_key_type(exec_kv(x, x->argv[1]), x->argv[1]);

    if (x->argc != 2 && x->argc != 4)
        reply_errorf(&x->r, "ERR wrong number of arguments for '%s' command", x->cmd->fullname);
    else if (x->argc == 2)
        delete_if(x, &c);
    else if (type == KV_NONE && compare_option(x, 2, &c) && !is_digest(x, &c))
        return;
    else if (type == KV_NONE)
        reply_int(&x->r, 0);
    else if (type != KV_STRING)
        reply_error(&x->r, "ERR Key should be of string type if conditions are specified");
    else if (!compare_option(x, 2, &c))
        reply_error(&x->r, "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    else
        delete_if(x, &c);
}

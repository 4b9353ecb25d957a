/* Transactions that contain only XADDs to one topic, as many clients send for a pipeline. They form one batch
 * and are therefore atomic. EXEC applies WATCH and ACLs as usual. Each XADD adds to the batch, and the last
 * one appends it and writes all replies (topic_key_add.c), so one failed XADD discards them all. EXEC cannot
 * block, so the log is opened first. */
#include "protocols/resp/cluster.h"
#include "protocols/resp/streams/topic_key_private.h"
#include "protocols/resp/transaction.h"

static struct slice key_of(const struct session *s)
{
    return s->topic_keys != NULL ? buf_slice(&s->topic_keys->multi.key) : SLICE_NONE;
}

bool topic_multi_is_queued(const struct session *s)
{
    return key_of(s).len != 0 && transaction_count(s) > 0;
}

void topic_multi_begin(struct session *s, struct slice key)
{
    if (key.len == 0 && s->topic_keys == NULL)
        return;
    buf_clear(&topic_keys_of(s)->multi.key);
    buf_put_slice(&s->topic_keys->multi.key, key);
}

bool topic_multi_refuse_other(struct exec *x)
{
    if (!transaction_queues(x->cmd) || (x->cmd->id == COMMAND_XADD && slice_eq(x->argv[1], key_of(x->s))))
        return false;
    return !topic_key_refuse(x, key_of(x->s), "a transaction with more than XADDs to one key");
}

/* False: an error was written, or EXEC is parked. */
static bool open_log(struct exec *x, bool *ret_is_topic)
{
    struct slice argv[] = {SLICE_LIT("xadd"), key_of(x->s)};
    struct exec add = *x;
    bool ok;

    add.cmd = &command_table[COMMAND_XADD];
    add.argv = argv;
    add.argc = ARRAY_LEN(argv);
    ok = exec_enter_keys(&add, &(struct command_keys){.first = 1, .last = 1, .step = 1}) &&
         topic_key_try(&add, ret_is_topic);
    (void)exec_leave(&add); /* EXEC will get the same error */
    x->outcome = add.outcome;
    return ok;
}

/* Replaces EXEC's reply array with its first error. */
static void discard(struct exec *x, size_t mark)
{
    struct buf *out = x->r.out;
    const uint8_t *error = (const uint8_t *)memchr(out->data + mark, '\n', out->len - mark) + 1;
    const uint8_t *end = memchr(error, '\n', (size_t)(out->data + out->len - error));

    CHECK(end != NULL);
    out->len = mark + (size_t)(end + 1 - error);
    memmove(out->data + mark, error, out->len - mark);
    exec_reply_abort(x, mark);
}

void topic_multi_exec(struct exec *x)
{
    struct topic_multi *m = &x->s->topic_keys->multi;
    size_t mark = x->r.out->len;
    bool is_topic = false;

    if (!x->s->multi_failed && !open_log(x, &is_topic)) {
        if (x->outcome != EXEC_PARKED)
            transaction_drop(x->s);
        return;
    }
    *m = (struct topic_multi){.key = m->key, .left = is_topic ? (uint32_t)transaction_count(x->s) : 0};
    x->cmd->handler(x);
    if (m->appended && x->r.out->data[mark] == '-') /* an error reply would imply "not done" */
        conn_abort(x->s->c, ERR_IO);
    else if (m->began && !m->appended && x->r.out->data[mark] == '*')
        discard(x, mark);
    m->left = 0;
}

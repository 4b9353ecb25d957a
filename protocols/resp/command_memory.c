/* tests/integration/ops/memory_sweep_test.py checks these sizes for every command. */
#include "protocols/resp/command_memory.h"

#include "kv/change_hook.h"

enum {
    ARGUMENT_BYTES = 48, /* its parsed form and its part of the reply */
    ELEMENT_BYTES = 40,  /* an allocation and a slot in a hash table that may be growing */
    KEY_BYTES = 64,      /* an effect, or a handler's state */
    WAITER_BYTES = 256,  /* a key that is waited for or tracked */
    CDC_OPEN_KEY_BYTES = 384,
    CDC_ENVELOPE_BYTES = 512,
    CDC_DELTA_BYTES = 48,
    CDC_PLACES = 2, /* a record is in the outbox and in the log batch */
};

/* An upper bound for a JSON string with escapes, or for base64. */
static uint64_t json_size(struct slice s)
{
    uint64_t escapes = 0;
    bool binary = false;

    for (size_t i = 0; i < s.len; i++) {
        uint8_t c = s.data[i];

        escapes += c == '"' || c == '\\' || c == '\t' || c == '\n' || c == '\r';
        binary |= c < ' ' || c > '~';
    }
    return s.len + escapes + (binary ? s.len / 3 : 0);
}

static uint32_t cdc_copies(struct exec *x, struct slice key)
{
    const struct partition_guard *g = x->guards_count == 0 ? NULL : exec_guard(x, key);

    return g == NULL ? 0 : kv_tap_copies(g->kv.kv, KV_DB_ANY, key);
}

uint32_t command_cdc_copies(struct exec *x)
{
    struct command_keys keys;
    uint32_t most = 0;

    if (!kv_taps_exist() || !(x->cmd->flags & CMD_WRITE) || !command_keys(x->cmd, x->argv, x->argc, &keys))
        return 0;
    EACH_KEY(i, &keys)
    {
        uint32_t copies = cdc_copies(x, x->argv[i]);

        most = MAX_OF(most, copies);
    }
    return most;
}

uint64_t command_cdc_key_memory(struct slice key, uint32_t copies)
{
    return CDC_OPEN_KEY_BYTES + key.len + (CDC_ENVELOPE_BYTES + 3 * json_size(key)) * CDC_PLACES * copies;
}

static uint64_t cdc_memory(struct exec *x, const struct command_keys *keys, const struct slice *argv,
                           uint32_t argc)
{
    uint64_t bytes = 0, text = 0;
    uint32_t most = 0;

    EACH_KEY(i, keys)
    {
        uint32_t copies = cdc_copies(x, argv[i]);

        most = MAX_OF(most, copies);
        bytes += copies == 0 ? 0 : command_cdc_key_memory(argv[i], copies);
    }
    for (uint32_t i = 2; i < argc && most != 0; i++)
        text += json_size(argv[i]) + CDC_DELTA_BYTES;
    return bytes + (text + text / 8) * CDC_PLACES * most; /* an eighth for the allocator's size classes */
}

struct command_memory command_memory(struct exec *x, const struct command *c, const struct slice *argv,
                                     uint32_t argc)
{
    struct command_memory m = {.temporary = (uint64_t)argc * ARGUMENT_BYTES};
    bool waits = (c->flags & CMD_BLOCKING) || ((c->flags & CMD_READONLY) && x->s->track != NULL);
    struct command_keys keys;
    uint64_t bytes = 0;

    for (uint32_t i = 0; i < argc; i++)
        bytes += argv[i].len;
    m.kept = bytes; /* in the log batch, the reply or the session */
    if (c->flags & CMD_DENYOOM)
        m.kept += bytes + (c->acl & (ACL_LIST | ACL_HYPERLOGLOG) ? 0 : (uint64_t)argc * ELEMENT_BYTES);
    if (c->flags & CMD_PUBSUB) /* each argument has a reply of its own */
        m.kept += (uint64_t)argc * ARGUMENT_BYTES;
    if (!command_keys(c, argv, argc, &keys))
        return m;
    if ((c->flags & CMD_WRITE) && !(c->acl & ACL_STRING)) /* an effect is assembled before it is added */
        m.temporary += bytes;
    EACH_KEY(i, &keys)
    {
        m.kept += waits ? WAITER_BYTES + argv[i].len : KEY_BYTES;
    }
    if (kv_taps_exist() && (c->flags & CMD_WRITE))
        m.kept += cdc_memory(x, &keys, argv, argc);
    return m;
}

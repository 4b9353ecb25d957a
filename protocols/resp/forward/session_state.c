#include "protocols/resp/forward/session_state.h"

#include <string.h>

#include "base/mem.h"
#include "protocols/resp/acl/acl.h"
#include "protocols/resp/admin/monitor.h"
#include "protocols/resp/client_tracking.h"
#include "protocols/resp/database_binding.h"
#include "protocols/resp/forward/forward.h"
#include "protocols/resp/transaction.h"

/* The single bytes of a policy. Its strings are for other protocols. */
enum { POLICY_BYTES = 11 };
static_assert(offsetof(struct listener_policy, name) == POLICY_BYTES, "other releases read these bytes");

/* By bit number. */
static const size_t flag_fields[] = {
    offsetof(struct session, no_evict),  offsetof(struct session, no_touch),
    offsetof(struct session, reply_off), offsetof(struct session, reply_skip),
    offsetof(struct session, in_multi),  offsetof(struct session, multi_failed),
    offsetof(struct session, pinged),    offsetof(struct session, uses_real_index),
};

static bool *flag_at(struct session *s, size_t bit)
{
    return (bool *)((char *)s + flag_fields[bit]);
}

/* ---- the replica ---- */

static bool is_tied_to_node(const struct session *s)
{
    return session_is_subscribed(s) || monitor_active(s) || s->follower != NULL || s->debug != 0 ||
           (s->track != NULL && s->track->redirect != 0) || transaction_watch_count(s) != 0 ||
           transaction_bytes(s) > SESSION_STATE_MAX || !list_empty(&s->holds) || s->pops != NULL;
}

static void put_text(struct buf *out, const char *text)
{
    buf_put_lslice(out, text == NULL ? SLICE_NONE : slice_str(text));
}

/* u8 enabled | u8 options | u8 CLIENT CACHING | be32 count | lslice prefix... */
static void put_tracking(struct buf *out, const struct track *t)
{
    buf_put_u8(out, t != NULL);
    if (t == NULL)
        return;
    buf_put_u8(out, (uint8_t)t->options);
    buf_put_u8(out, t->caching);
    buf_put_be32(out, t->prefixes_count);
    for (uint32_t i = 0; i < t->prefixes_count; i++)
        buf_put_lslice(out, t->prefixes[i]);
}

bool session_state_encode(struct session *s, struct buf *out)
{
    uint16_t flags = 0;

    CHECK(out->len == 0);
    if (is_tied_to_node(s))
        return false;
    for (size_t bit = 0; bit < ARRAY_LEN(flag_fields); bit++)
        flags |= (uint16_t)(*flag_at(s, bit) << bit);
    buf_put_be32(out, 0);
    buf_put(out, s->login.policy, POLICY_BYTES);
    login_encode(&s->login, out);
    buf_put_u8(out, s->proto);
    buf_put_be16(out, flags);
    buf_put_u8(out, (uint8_t)session_database(s));
    put_text(out, s->name);
    put_text(out, s->lib_name);
    put_text(out, s->lib_ver);
    put_tracking(out, s->track);
    transaction_encode_queue(s, out);
    be32_put(out->data, (uint32_t)(out->len - 4));
    return out->len <= SESSION_STATE_MAX;
}

/* ---- the primary ---- */

void session_state_read_policy(struct reader *r, struct listener_policy *ret)
{
    const uint8_t *bytes = reader_take(r, POLICY_BYTES);

    *ret = (struct listener_policy){0};
    if (bytes != NULL)
        memcpy(ret, bytes, POLICY_BYTES);
}

static char *read_text(struct reader *r)
{
    struct slice text = reader_lslice(r);

    return text.len == 0 ? NULL : mem_strdup_slice(text);
}

/* be32 count | lslice... The caller frees the array. */
static struct slice *read_slices(struct reader *r, uint32_t *ret_count)
{
    struct slice *all;

    *ret_count = reader_be32(r);
    if (*ret_count > reader_left(r)) {
        r->bad = true;
        *ret_count = 0;
    }
    all = mem_calloc(*ret_count + 1, sizeof(all[0]));
    for (uint32_t i = 0; i < *ret_count; i++)
        all[i] = reader_lslice(r);
    return all;
}

static void read_tracking(struct session *s, struct reader *r)
{
    unsigned options = reader_u8(r);
    bool caching = reader_u8(r) != 0;
    uint32_t count;
    struct slice *prefixes = read_slices(r, &count);

    if (!r->bad) {
        tracking_begin(s, options, 0, 0, prefixes, count);
        s->track->caching = caching;
    }
    mem_free(prefixes);
}

/* EXEC checks the user's permissions again. */
static void read_queued_command(struct session *s, struct reader *r)
{
    struct buf reply = {0};
    /* As within EXEC, the command cannot be parked. */
    struct exec x = {.s = s, .w = s->w, .r = {.out = &reply, .proto = s->proto}, .in_exec = true};
    struct slice *argv = read_slices(r, &x.argc);

    x.argv = argv;
    x.cmd = r->bad || x.argc == 0 ? NULL : command_resolve(argv, x.argc);
    if (x.cmd == NULL || x.cmd->handler == NULL || !command_arity_ok(x.cmd, x.argc) || !s->in_multi)
        r->bad = true;
    else if (forward_refuse_node_command(&x))
        transaction_fail(s);
    else
        transaction_queue(&x);
    buf_fini(&reply);
    mem_free(argv);
}

bool session_state_apply(struct session *s, struct reader *r)
{
    uint16_t flags;
    uint8_t index;

    if (!acl_resume(s, r))
        return false;
    s->proto = reader_u8(r) == 3 ? 3 : 2;
    flags = reader_be16(r);
    for (size_t bit = 0; bit < ARRAY_LEN(flag_fields); bit++)
        *flag_at(s, bit) = flags >> bit & 1;
    index = reader_u8(r);
    if (session_is_bound(s) && index != session_database(s)) /* kv.databases has just changed */
        return false;
    s->db = database_of(s->w->front, index);
    s->name = read_text(r);
    s->lib_name = read_text(r);
    s->lib_ver = read_text(r);
    if (reader_u8(r) != 0)
        read_tracking(s, r);
    while (!r->bad && reader_left(r) != 0)
        read_queued_command(s, r);
    return !r->bad;
}

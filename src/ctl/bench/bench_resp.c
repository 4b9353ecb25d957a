/* bench resp: alternates SET and GET. Each leader gets its own clients, which use keys in its slots. */
#include <hiredis/hiredis.h>
#include <stdlib.h>

#include "base/mem.h"
#include "ctl/bench/bench.h"
#include "ctl/client/admin_client.h"
#include "ctl/client/redis_cluster.h"

enum { KEYS_MAX = 1000, KEYS_BYTES = 16 << 20, KEY_MAX = 64, TRIES_MAX = 1000000, SPARE_BYTES = 64 << 20 };

static struct slice key_of(const struct bench *b, uint32_t number, char text[KEY_MAX])
{
    return slice_of(text, (size_t)snprintf(text, KEY_MAX, "%s:%u", b->name, number));
}

static struct ctl_options options_of(const struct bench *b)
{
    struct ctl_options o = b->options;

    o.server = b->address;
    return o;
}

static long long info_number(const char *info, const char *field)
{
    const char *at = strstr(info, field);

    return at == NULL ? 0 : strtoll(at + strlen(field), NULL, 10);
}

/* The benchmark's keys must not cause other keys to be evicted. */
static bool has_memory(struct bench *b, redisContext *c)
{
    redisReply *r = redisCommand(c, "INFO memory");
    bool valid = r != NULL && r->type == REDIS_REPLY_STRING;
    long long limit = valid ? info_number(r->str, "\nmaxmemory:") : 0;
    long long needed = SPARE_BYTES + 2LL * b->size * b->depth * b->clients;
    bool fits = limit == 0 || info_number(r->str, "\nused_memory:") + needed < limit;

    if (!valid)
        (void)bench_fail(b, "cannot read memory usage from INFO: %s",
                         r == NULL                      ? c->errstr
                         : r->type == REDIS_REPLY_ERROR ? r->str
                                                        : "the reply is not a string");
    else if (!fits)
        (void)bench_fail(b,
                         "a node is within %lld MiB of kv.maxmemory: other keys could be evicted or refused",
                         needed >> 20);
    freeReplyObject(r);
    return valid && fits;
}

struct setup {
    struct bench *b;
    const struct ctl_options *leaders[BENCH_LANES_MAX]; /* per lane */
};

static bool add_lanes(void *arg, const struct ctl_options *leader)
{
    struct setup *o = arg;
    struct bench *b = o->b;

    for (int i = 0; i < b->clients; i++) {
        struct bench_lane *lane = &b->lanes[b->lane_count];

        if (b->lane_count == BENCH_LANES_MAX)
            return bench_fail(b, "more than %d clients in total: lower --clients", BENCH_LANES_MAX);
        if (!wire_adopt_context(&lane->writer, client_connect(leader, false, &b->code)) ||
            (i == 0 && !has_memory(b, lane->writer.c)))
            return false;
        o->leaders[b->lane_count++] = leader;
    }
    return true;
}

static bool choose_keys(struct setup *o, struct nodes *nodes)
{
    struct bench *b = o->b;
    size_t each =
        MAX_OF((size_t)1, MIN_OF((size_t)KEYS_MAX, KEYS_BYTES / (size_t)(b->size + KEY_MAX) / b->lane_count));
    uint32_t number = 0;
    char text[KEY_MAX];

    for (struct bench_lane *lane = b->lanes; lane < b->lanes + b->lane_count; lane++) {
        for (unsigned tries = 0; lane->keys.len / 4 < each && tries < TRIES_MAX; tries++, number++)
            if (nodes_leader_of(nodes, key_of(b, number, text)) == o->leaders[lane->index])
                buf_put_be32(&lane->keys, number);
        if (lane->keys.len == 0)
            return bench_fail(b, "a node no longer serves any slots");
    }
    return true;
}

static void check_reply(void *b, const struct nodes_reply *answer)
{
    if (answer->error != NULL)
        (void)bench_fail(b, "%s", answer->error);
}

static bool open_lanes(struct bench *b)
{
    struct ctl_options options = options_of(b);
    struct nodes *nodes = nodes_open(&options, check_reply, b, &b->code);
    struct setup o = {.b = b};

    if (nodes == NULL)
        return false;
    b->created = nodes_each_leader(nodes, add_lanes, &o) && b->lane_count != 0 && choose_keys(&o, nodes);
    nodes_free(nodes);
    return b->created || bench_fail(b, "no node serves any slots");
}

static void send_command(struct bench *b, struct bench_lane *lane)
{
    struct buf *out = &lane->writer.out;
    char text[KEY_MAX];
    struct slice key = key_of(b, be32_get(lane->keys.data + lane->sent / 2 * 4 % lane->keys.len), text);

    if (lane->sent % 2 != 0) {
        buf_printf(out, "*2\r\n$3\r\nGET\r\n$%zu\r\n%s\r\n", key.len, text);
        return;
    }
    buf_printf(out, "*5\r\n$3\r\nSET\r\n$%zu\r\n%s\r\n$%d\r\n", key.len, text, b->size);
    buf_put_slice(out, buf_slice(&b->value));
    buf_printf(out, "\r\n$2\r\nPX\r\n$6\r\n%d\r\n", BENCH_TTL_MS);
}

static size_t on_replies(struct bench *b, struct bench_lane *lane, struct wire *link)
{
    const uint8_t *at = link->in.data, *end = at + link->in.len, *eol;

    while (at < end && lane->answered < lane->sent && (eol = memchr(at, '\r', (size_t)(end - at))) != NULL) {
        struct slice line = slice_of(at + 1, (size_t)MAX_OF(eol - at - 1, (ptrdiff_t)0));
        unsigned measure = lane->answered % 2;
        int64_t len;
        bool has_value = *at == '$' && slice_to_i64(line, &len) && len == b->size;
        size_t whole = (size_t)(eol - at) + 2 + (has_value ? (size_t)b->size + 2 : 0);

        if (whole > (size_t)(end - at))
            break;
        if (measure == 0 ? *at == '+' : has_value)
            bench_record(b, measure, bench_answered(b, lane), 1);
        else
            bench_record_error(b, measure,
                               *at == '-' ? line : SLICE_LIT("GET did not return the value that was set"));
        at += whole;
        if (b->first_error != NULL)
            break;
    }
    return (size_t)(at - link->in.data);
}

static bool delete_keys(struct bench *b)
{
    struct ctl_options options = options_of(b);
    struct nodes *nodes = nodes_open(&options, check_reply, b, &b->code);
    bool done = nodes != NULL;
    char text[KEY_MAX];

    for (const struct bench_lane *lane = b->lanes; lane < b->lanes + b->lane_count; lane++)
        for (size_t i = 0; done && i < lane->keys.len / 4 && 2 * i < lane->sent; i++)
            done = nodes_send(
                nodes, 0, 0,
                (struct slice[]){SLICE_LIT("DEL"), key_of(b, be32_get(lane->keys.data + 4 * i), text)}, 2);
    done = done && nodes_finish(nodes) && b->code == EXIT_DONE;
    if (nodes != NULL)
        nodes_free(nodes);
    return done;
}

const struct bench_protocol bench_resp = {"resp",       {"set", "get"}, 16,         open_lanes,
                                          send_command, on_replies,     delete_keys};

/* Runs the steps of the backup protocol on all leader nodes. */
#include "ctl/backup_client.h"

#include <hiredis/hiredis.h>

#include "base/address.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/features.h"
#include "base/mem.h"
#include "cluster/backup/offline_topics.h"
#include "cluster/backup/protocol.h"
#include "cluster/backup/remote_records.h"
#include "ctl/client/admin_client.h"

enum { NODES_MAX = 1024, TOUCH_US = BACKUP_IDLE_MS * 1000 / 6 };

struct node {
    uint32_t id;
    char *address;     /* owned; NULL: from the options */
    redisContext *c;   /* owned; NULL: not connected */
    redisReply *reply; /* owned: the last one */
    unsigned long long handle;
    bool begun;
};

struct backup_nodes {
    const struct ctl_options *options;
    struct node nodes[NODES_MAX]; /* the first one supplied the list of the others */
    unsigned count;
    struct buf leaders; /* from the last `begin`: fallbacks if the first node fails */
    uint8_t cluster_id[16];
    uint32_t partitions; /* 0: the cluster is not known yet */
    unsigned *leader_of; /* owned: each partition's index in `nodes` */
    uint64_t touched_us, held_us;
};

/* ---- one node ---- */

static int fail(const struct node *node, int err, const char *text, struct buf *why)
{
    if (why->len != 0) /* keep the first reason */
        return err;
    if (node->address != NULL)
        buf_printf(why, "node %u at %s: ", node->id, node->address);
    for (const char *c = text; *c != '\0'; c++)
        buf_put_u8(why, (unsigned char)*c < ' ' ? '?' : (uint8_t)*c);
    return err;
}

static void send_now(struct node *node)
{
    for (int done = 0; !done && redisBufferWrite(node->c, &done) == REDIS_OK;)
        ;
}

static void send_step(struct node *node, const char *step)
{
    redisAppendCommand(node->c, "GOMSG backup %s %llu", step, node->handle);
    send_now(node);
}

/* Returns ERR_ACCESS if a retry would get the same error. */
static int handle_error(const struct node *node, const char *error, struct buf *why)
{
    bool denied = strncmp(error, "NOPERM ", 7) == 0 || strncmp(error, "NOAUTH ", 7) == 0;
    bool first = why->len == 0;
    char *text = client_format_error(error);
    bool final =
        denied || strncmp(error, "WRONGPASS ", 10) == 0 || strstr(text, err_text(ERR_STANDBY)) != NULL;
    int err = final ? ERR_ACCESS : ERR_AGAIN;

    fail(node, err, text, why);
    if (denied && first && node->address != NULL)
        buf_put_str(why, "\nA backup connects to the Redis port of every leader node, so it needs -u NAME");
    mem_free(text);
    return err;
}

static int receive(struct node *node, struct buf *why, struct slice *ret)
{
    freeReplyObject(node->reply);
    node->reply = NULL;
    if (redisGetReply(node->c, (void **)&node->reply) != REDIS_OK)
        return fail(node, ERR_CLOSED, node->c->errstr, why);
    if (node->reply->type == REDIS_REPLY_STRING || node->reply->type == REDIS_REPLY_STATUS) {
        *ret = slice_of(node->reply->str, node->reply->len);
        return 0;
    }
    if (node->reply->type != REDIS_REPLY_ERROR || strstr(node->reply->str, "nknown command") != NULL)
        return fail(node, ERR_ACCESS, "the server is not GoMsg", why);
    return handle_error(node, node->reply->str, why);
}

static int receive_bytes(struct node *node, size_t len, struct buf *why, struct slice *ret)
{
    int err = receive(node, why, ret);

    return err == 0 && ret->len != len ? fail(node, ERR_MALFORMED, "its response has the wrong length", why)
                                       : err;
}

static int connect_to(const struct backup_nodes *n, struct node *node, struct buf *why)
{
    struct ctl_options o = *n->options;
    struct address parsed;
    struct slice response;
    int code;

    if (node->address != NULL) {
        if (address_parse(node->address, &parsed) != 0 || parsed.is_unix)
            return fail(node, ERR_INVALID,
                        "it has no Redis listener of the kind (TLS or plaintext) used for the first node",
                        why);
        o.server = node->address;
    }
    o.user = NULL; /* log in below, to distinguish a rejection from a starting or failing node */
    node->c = client_connect(&o, true, &code);
    if (node->c == NULL)
        return fail(node, ERR_CLOSED, "the node cannot be reached", why);
    if (n->options->user == NULL)
        return 0;
    redisAppendCommand(node->c, "AUTH %s %s", n->options->user, client_password(n->options));
    return receive(node, why, &response);
}

/* Sends `end` to all nodes at once, because writes may still be paused, and disconnects. */
static void disconnect_all(struct backup_nodes *n)
{
    struct buf ignored = {0};
    struct slice response;

    for (struct node *node = n->nodes; node < n->nodes + n->count; node++) {
        if (node->begun)
            send_step(node, "end");
    }
    for (struct node *node = n->nodes; node < n->nodes + n->count; node++) {
        if (node->begun)
            (void)receive(node, &ignored, &response);
        freeReplyObject(node->reply);
        redisFree(node->c);
        mem_free(node->address);
        *node = (struct node){0};
    }
    n->count = 0;
    buf_fini(&ignored);
}

/* ---- finding the leaders ---- */

static void send_begin(const struct backup_nodes *n, struct node *node)
{
    redisAppendCommand(node->c, "GOMSG backup begin %s", n->options->tls ? "tls" : "plain");
    send_now(node);
}

static int receive_begin(struct backup_nodes *n, struct node *node, struct buf *why)
{
    struct slice response, cluster_id;
    struct reader r;
    uint32_t partitions;
    int err = receive(node, why, &response);

    if (err != 0)
        return err;
    r = reader_of(response);
    node->handle = reader_be64(&r);
    cluster_id = reader_slice(&r, sizeof(n->cluster_id));
    partitions = reader_be32(&r);
    node->id = reader_be32(&r);
    if (r.bad || partitions == 0 || partitions > UINT16_MAX)
        return fail(node, ERR_MALFORMED, "its response is malformed", why);
    node->begun = true;
    if (n->partitions == 0)
        memcpy(n->cluster_id, cluster_id.data, cluster_id.len);
    if (memcmp(n->cluster_id, cluster_id.data, cluster_id.len) != 0)
        return fail(node, ERR_FOREIGN, "the node belongs to another cluster", why);
    if (partitions > n->partitions) {
        n->partitions = partitions;
        n->leader_of = mem_realloc(n->leader_of, partitions * sizeof(*n->leader_of));
    }
    if (node == n->nodes && reader_left(&r) != 0) {
        buf_clear(&n->leaders);
        buf_put(&n->leaders, r.p, reader_left(&r));
    }
    return 0;
}

static bool next_leader(struct reader *r, struct node *ret)
{
    uint32_t id = reader_be32(r);
    struct slice address = reader_lslice(r);

    if (!r->bad)
        *ret = (struct node){.id = id, .address = mem_strdup_slice(address)};
    return !r->bad;
}

static int begin_first(struct backup_nodes *n, struct buf *why)
{
    int err = n->nodes[0].c != NULL ? 0 : connect_to(n, n->nodes, why);

    n->count = 1;
    if (err != 0)
        return err;
    send_begin(n, n->nodes);
    return receive_begin(n, n->nodes, why);
}

/* Begins at the node in the options, or else at any previously known leader. */
static int begin_anywhere(struct backup_nodes *n, struct buf *why)
{
    struct buf known = {0};
    struct reader r;
    int err = begin_first(n, why);

    buf_put_slice(&known, buf_slice(&n->leaders));
    r = reader_of(buf_slice(&known));
    while (err != 0 && err != ERR_ACCESS) {
        disconnect_all(n);
        if (!next_leader(&r, n->nodes))
            break;
        err = begin_first(n, why);
    }
    if (err == 0)
        buf_clear(why);
    buf_fini(&known);
    return err;
}

static int begin_others(struct backup_nodes *n, struct buf *why)
{
    struct reader r = reader_of(buf_slice(&n->leaders));
    int err = 0;

    for (struct node other; err == 0 && n->count < NODES_MAX && next_leader(&r, &other);) {
        if (other.id == n->nodes[0].id) {
            mem_free(other.address);
            continue;
        }
        n->nodes[n->count] = other;
        err = connect_to(n, &n->nodes[n->count++], why);
    }
    if (err != 0)
        return err;
    for (unsigned i = 1; i < n->count; i++)
        send_begin(n, &n->nodes[i]);
    for (unsigned i = 1; i < n->count; i++) {
        int one = receive_begin(n, &n->nodes[i], why);

        err = err != 0 ? err : one;
    }
    return err;
}

/* ---- the backup point ---- */

/* Sends to all nodes before it waits for any reply. */
static int step_all(struct backup_nodes *n, const char *step, size_t reply_len, struct buf *why)
{
    struct slice response;
    int err = 0;

    for (unsigned i = 0; i < n->count; i++)
        send_step(&n->nodes[i], step);
    for (unsigned i = 0; i < n->count; i++) {
        int one = receive_bytes(&n->nodes[i], reply_len, why, &response);

        err = err != 0 ? err : one;
    }
    return err;
}

static int fetch_share(struct node *node, uint64_t size, struct buf *why, struct manifest *ret)
{
    struct buf bytes = {0};
    struct slice range;
    int err = 0;

    while (bytes.len < size && err == 0) {
        unsigned long long len = MIN_OF(size - bytes.len, (uint64_t)BACKUP_RANGE_MAX);

        redisAppendCommand(node->c, "GOMSG backup list %llu %llu %llu", node->handle,
                           (unsigned long long)bytes.len, len);
        err = receive_bytes(node, len, why, &range);
        if (err == 0)
            buf_put_slice(&bytes, range);
    }
    if (err == 0 && (err = manifest_decode(buf_slice(&bytes), true, ret)) != 0)
        err = err == ERR_LEVEL ? fail(node, ERR_ACCESS, "the cluster is newer than this gomsgctl", why)
                               : fail(node, err, "its list of logs is inconsistent", why);
    buf_fini(&bytes);
    return err;
}

static void add_share(struct backup_nodes *n, unsigned from, const struct manifest *share,
                      struct manifest *all)
{
    for (size_t i = 0; i < share->log_count; i++) {
        const struct backup_log *l = &share->logs[i];

        n->leader_of[l->partition] = from;
        manifest_copy_log(all, share, l);
    }
}

/* Uses the newest topology, which has everything that any of the logs depends on. */
static int merge_manifests(struct backup_nodes *n, struct buf *why, struct manifest *all)
{
    uint64_t newest = 0;
    int err = 0;

    all->partitions = n->partitions;
    memcpy(all->cluster_id, n->cluster_id, sizeof(all->cluster_id));
    for (unsigned i = 0; i < n->count && err == 0; i++) {
        const uint8_t *finished = (const uint8_t *)n->nodes[i].reply->str;
        uint64_t index = be64_get(finished);
        struct manifest share = {0};

        err = fetch_share(&n->nodes[i], be64_get(finished + 8), why, &share);
        if (err == 0 && share.partitions != n->partitions)
            err = fail(&n->nodes[i], ERR_AGAIN, "partitions are being added", why);
        if (err == 0)
            add_share(n, i, &share, all);
        if (err == 0 && index >= newest) {
            newest = index;
            all->level = share.level;
            buf_clear(&all->topology);
            buf_put_slice(&all->topology, buf_slice(&share.topology));
        }
        all->time_ms = MAX_OF(all->time_ms, share.time_ms);
        manifest_fini(&share);
    }
    manifest_sort(all);
    if (err == 0 && !manifest_is_complete(all))
        manifest_add_offline_partitions(all);
    if (err != 0 || manifest_is_complete(all))
        return err;
    buf_put_str(why, "not every partition has a leader; see gomsgctl why writes");
    return ERR_NO_LEADER;
}

static int pause_and_fix(struct backup_nodes *n, struct buf *why)
{
    static const char *const steps[] = {"hold", "cut", "resume"};
    uint64_t began_us = clock_mono_us(), took_us;
    int err = 0;

    for (size_t i = 0; i < ARRAY_LEN(steps) && err == 0; i++)
        err = step_all(n, steps[i], 0, why);
    took_us = clock_mono_us() - began_us;
    n->held_us = MIN_OF(took_us, (uint64_t)BACKUP_HOLD_MS * 1000);
    return err;
}

uint64_t backup_nodes_held_us(const struct backup_nodes *n)
{
    return n->held_us;
}

int backup_nodes_fix_point(struct backup_nodes *n, struct buf *why, struct manifest *ret)
{
    int err;

    *ret = (struct manifest){0};
    n->held_us = 0;
    if (n->nodes[0].begun)
        disconnect_all(n);
    err = begin_anywhere(n, why);
    if (err == 0)
        err = begin_others(n, why);
    if (err == 0)
        err = pause_and_fix(n, why);
    if (err == 0)
        err = step_all(n, "finish", 16, why);
    n->touched_us = clock_mono_us();
    if (err == 0)
        err = merge_manifests(n, why, ret);
    if (err != 0)
        disconnect_all(n);
    return err;
}

/* ---- its files ---- */

int backup_nodes_read(struct backup_nodes *n, const struct backup_log *l, const struct backup_piece *p,
                      uint64_t pos, size_t len, struct buf *why, struct slice *ret)
{
    struct node *node = &n->nodes[n->leader_of[l->partition]];

    redisAppendCommand(node->c, "GOMSG backup read %llu %llu %llu %llu", node->handle,
                       (unsigned long long)p->file, (unsigned long long)pos, (unsigned long long)len);
    return receive_bytes(node, len, why, ret);
}

int backup_nodes_sum(struct backup_nodes *n, const struct backup_log *l, const struct backup_piece *p,
                     uint64_t pos, size_t len, struct buf *why, uint32_t *crc)
{
    struct node *node = &n->nodes[n->leader_of[l->partition]];
    struct slice response;
    int err;

    redisAppendCommand(node->c, "GOMSG backup sum %llu %llu %llu %llu %u", node->handle,
                       (unsigned long long)p->file, (unsigned long long)pos, (unsigned long long)len, *crc);
    err = receive_bytes(node, 4, why, &response);
    if (err == 0)
        *crc = be32_get(response.data);
    return err;
}

void backup_nodes_check(struct backup_nodes *n, const struct backup_log *l, const struct backup_piece *p,
                        struct buf *why)
{
    struct node *node = &n->nodes[n->leader_of[l->partition]];
    struct slice response;

    redisAppendCommand(node->c, "GOMSG backup check %llu %llu", node->handle, (unsigned long long)p->file);
    if (receive_bytes(node, 1, why, &response) == 0 && response.data[0] != 0)
        buf_printf(why, "; node %u confirms the corruption: see %s on that node", node->id,
                   p->role == PIECE_STATE ? "the server log" : "gomsgctl doctor");
    else
        buf_printf(why, "; the source is node %u", node->id);
}

/* ---- remote records ---- */

static int list_objects(struct node *node, struct slice entries, struct buf *rows, struct buf *why)
{
    struct reader r = reader_of(entries);
    struct claim_entry e;
    int err = 0;

    for (const uint8_t *at = r.p; err == 0 && claim_next_entry(&r, &e); at = r.p) {
        struct slice response;

        redisAppendCommand(node->c, "GOMSG backup objects %b", at, (size_t)(r.p - at));
        err = receive(node, why, &response);
        if (err == 0)
            buf_put_lslice(rows, response);
    }
    return err;
}

int backup_nodes_claim(struct backup_nodes *n, struct manifest *m, uint64_t fixed_us, struct buf *why)
{
    struct buf entries = {0};
    struct slice response;
    int err = m->level >= TIER_CLAIMS_LEVEL ? backup_remote_entries(m, &entries, why) : 0;

    if (err == 0 && entries.len != 0) {
        redisAppendCommand(n->nodes->c, "GOMSG backup claim %llu %b",
                           (unsigned long long)(clock_boot_us() - fixed_us) / 1000, entries.data,
                           entries.len);
        err = receive(n->nodes, why, &response);
        if (err == 0)
            buf_put_slice(&m->remote, response);
    }
    if (err == 0)
        err = list_objects(n->nodes, buf_slice(&entries), &m->remote, why);
    if (err != 0)
        backup_release_claim(n->options, m);
    if (err != 0)
        buf_clear(&m->remote);
    buf_fini(&entries);
    return err;
}

void backup_release_claim(const struct ctl_options *o, const struct manifest *m)
{
    unsigned long long token = backup_remote_of(m).token;
    struct backup_nodes *n;
    struct slice response;
    struct buf why = {0};

    if (token == 0)
        return;
    n = mem_zalloc(sizeof(*n));
    n->options = o;
    if (connect_to(n, &n->nodes[n->count++], &why) == 0) {
        redisAppendCommand(n->nodes->c, "GOMSG backup release %llu", token);
        (void)receive(n->nodes, &why, &response);
    }
    if (why.len != 0)
        fprintf(
            stderr,
            "gomsgctl: an unused claim stays in the bucket; run gomsgctl tier release backup-%016llx: %.*s\n",
            token, (int)why.len, (const char *)why.data);
    backup_nodes_free(n);
    buf_fini(&why);
}

/* Ignores errors: a failed node matters only if more must be read from it. */
void backup_nodes_keepalive(struct backup_nodes *n)
{
    struct buf ignored = {0};

    if (clock_mono_us() - n->touched_us < TOUCH_US)
        return;
    (void)step_all(n, "touch", 0, &ignored);
    n->touched_us = clock_mono_us();
    buf_fini(&ignored);
}

struct backup_nodes *backup_nodes_open(const struct ctl_options *o, int *ret_code)
{
    redisContext *c = client_connect(o, false, ret_code);
    struct backup_nodes *n;

    if (c == NULL)
        return NULL;
    n = mem_zalloc(sizeof(*n));
    n->options = o;
    n->nodes[n->count++].c = c;
    return n;
}

void backup_nodes_free(struct backup_nodes *n)
{
    if (n == NULL)
        return;
    disconnect_all(n);
    buf_fini(&n->leaders);
    mem_free(n->leader_of);
    mem_free(n);
}

void backup_report_completion(const struct ctl_options *o)
{
    int code;
    redisContext *c = client_connect(o, true, &code);
    void *reply;

    if (c == NULL)
        return;
    redisAppendCommand(c, "GOMSG backup completed now");
    if (redisGetReply(c, &reply) == REDIS_OK)
        freeReplyObject(reply);
    redisFree(c);
}

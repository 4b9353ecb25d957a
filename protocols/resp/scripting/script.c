#include "protocols/resp/scripting/script.h"

#include <lauxlib.h>
#include <openssl/evp.h>

#include "base/memory_budget.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/thread.h"
#include "protocols/resp/scripting/busy_script.h"
#include "protocols/resp/cluster.h"
#include "protocols/resp/cmd_outbox.h"
#include "protocols/resp/scripting/debugger.h"
#include "protocols/resp/scripting/functions.h"
#include "protocols/resp/handlers.h"
#include "protocols/resp/admin/write_blockers.h"
#include "protocols/resp/scripting/lua_sandbox.h"
#include "protocols/resp/admin/monitor.h"
#include "protocols/resp/primary/primary.h"
#include "protocols/resp/scripting/script_watchdog.h"
#include "protocols/resp/strmap.h"
#include "protocols/resp/transaction.h"

#define EVAL_KEPT_MAX                                                                                        \
    500u /* scripts cached only by EVAL: applications that inline values send a new one each time */
#define EVAL_SHARE 64      /* they use at most 1/N of the node's memory */
#define COMPILED_MAX 2000u /* per interpreter; it is then recreated */

struct script {
    struct strnode node;
    struct list order; /* in scripts.by_eval */
    bool loaded;       /* by SCRIPT LOAD: kept until SCRIPT FLUSH */
    char sha[SHA1_HEX + 1];
    size_t len;
    char text[];
};

struct scripts {
    struct mutex mutex;
    struct strmap known GUARDED_BY(mutex);
    struct list by_eval GUARDED_BY(mutex); /* the least recently used first */
    uint32_t by_eval_count GUARDED_BY(mutex);
    uint64_t bytes GUARDED_BY(mutex), by_eval_bytes GUARDED_BY(mutex); /* of texts */
    uint64_t evicted GUARDED_BY(mutex);
    uint64_t stale_bytes GUARDED_BY(mutex); /* of evicted texts that interpreters may still have compiled */
    uint64_t additions;                     /* atomic; written under the mutex */
    uint64_t flushes;                       /* atomic: interpreters are recreated when it changes */
};

void sha1_hex(struct slice text, char ret[SHA1_HEX + 1])
{
    static const char digits[] = "0123456789abcdef";
    uint8_t sum[EVP_MAX_MD_SIZE];

    CHECK(EVP_Digest(text.data, text.len, sum, NULL, EVP_sha1(), NULL) == 1);
    for (int i = 0; i < SHA1_HEX / 2; i++) {
        ret[i * 2] = digits[sum[i] >> 4];
        ret[i * 2 + 1] = digits[sum[i] & 15];
    }
    ret[SHA1_HEX] = '\0';
}

/* ---- the node's script cache ---- */

struct scripts *scripts_new(void)
{
    struct scripts *s = mem_zalloc(sizeof(*s));

    mutex_init(&s->mutex);
    list_init(&s->by_eval);
    return s;
}

static void forget(struct strnode *n, void *arg)
{
    (void)arg;
    mem_free(CONTAINER_OF(n, struct script, node));
}

static void forget_all(struct scripts *s) REQUIRES(s->mutex)
{
    strmap_each(&s->known, forget, NULL);
    strmap_fini(&s->known);
    s->known = (struct strmap){0};
    list_init(&s->by_eval);
    s->by_eval_count = 0;
    s->bytes = s->by_eval_bytes = s->stale_bytes = 0;
}

void scripts_free(struct scripts *s)
{
    if (s == NULL)
        return;
    mutex_lock(&s->mutex);
    forget_all(s);
    mutex_unlock(&s->mutex);
    mutex_fini(&s->mutex);
    mem_free(s);
}

struct scripts_totals scripts_totals(struct scripts *s)
{
    struct scripts_totals t;

    mutex_lock(&s->mutex);
    t = (struct scripts_totals){.count = s->known.count, .bytes = s->bytes, .evicted = s->evicted};
    mutex_unlock(&s->mutex);
    return t;
}

static struct script *cache_find(struct scripts *s, const char *sha) REQUIRES(s->mutex)
{
    struct strnode *n = strmap_find(&s->known, slice_of(sha, SHA1_HEX));

    return n != NULL ? CONTAINER_OF(n, struct script, node) : NULL;
}

static void lru_remove(struct scripts *s, struct script *k) REQUIRES(s->mutex)
{
    list_remove(&k->order);
    s->by_eval_count--;
    s->by_eval_bytes -= k->len;
}

/* Always keeps the newest script, whatever its size. An interpreter can only drop all compiled scripts at
 * once. */
static void evict(struct scripts *s) REQUIRES(s->mutex)
{
    uint64_t bytes_max = budget_limit() == 0 ? UINT64_MAX : budget_limit() / EVAL_SHARE;

    while (s->by_eval_count > EVAL_KEPT_MAX || (s->by_eval_count > 1 && s->by_eval_bytes > bytes_max)) {
        struct script *k = LIST_ENTRY(s->by_eval.next, struct script, order);

        lru_remove(s, k);
        strmap_remove(&s->known, &k->node);
        s->bytes -= k->len;
        s->stale_bytes += k->len;
        s->evicted++;
        mem_free(k);
    }
    if (s->stale_bytes > bytes_max) {
        s->stale_bytes = 0;
        __atomic_add_fetch(&s->flushes, 1, __ATOMIC_RELEASE);
    }
}

static void cache_add(struct scripts *s, const char *sha, struct slice text, bool loaded)
{
    struct script *k;

    mutex_lock(&s->mutex);
    k = cache_find(s, sha);
    if (k == NULL) {
        k = mem_alloc(sizeof(*k) + text.len);
        k->loaded = loaded;
        k->len = text.len;
        memcpy(k->text, text.data, text.len);
        memcpy(k->sha, sha, SHA1_HEX + 1);
        k->node.key = slice_of(k->sha, SHA1_HEX);
        strmap_add(&s->known, &k->node);
        s->bytes += k->len;
        if (!loaded) {
            list_push_back(&s->by_eval, &k->order);
            s->by_eval_count++;
            s->by_eval_bytes += k->len;
            evict(s);
            __atomic_add_fetch(&s->additions, 1, __ATOMIC_RELAXED);
        }
    } else if (loaded && !k->loaded) {
        k->loaded = true;
        lru_remove(s, k);
    }
    mutex_unlock(&s->mutex);
}

/* Updates the LRU order, or returns false if the script was evicted. The order matters only when a script is
 * added, so a worker takes the mutex only for the first use after that. */
static bool touch(struct scripts *s, struct lua_compiled *c)
{
    uint64_t additions = __atomic_load_n(&s->additions, __ATOMIC_RELAXED);
    struct script *k;

    if (GM_LIKELY(c->used_at == additions))
        return true;
    mutex_lock(&s->mutex);
    k = cache_find(s, c->sha);
    if (k != NULL && !k->loaded) {
        list_remove(&k->order);
        list_push_back(&s->by_eval, &k->order);
    }
    mutex_unlock(&s->mutex);
    if (k != NULL)
        c->used_at = additions;
    return k != NULL;
}

/* ---- an interpreter's compiled scripts ---- */

enum {
    FLAG_NO_WRITES = 1 << 0,
    FLAG_ALLOW_OOM = 1 << 1,
    FLAG_ALLOW_STALE = 1 << 2,
    FLAG_NO_CLUSTER = 1 << 3,
    FLAG_CROSS_SLOT = 1 << 4,
    FLAG_OWN_KEYS = 1 << 6, /* uses only its declared keys */
    FLAG_SUFFIXED_KEYS = 1 << 8,
    FLAG_SHEBANG = SCRIPT_SHEBANG,
};

/* The topology stores the flags of functions by these positions. */
static const char *const flag_names[] = {"no-writes", "allow-oom", "allow-stale", "no-cluster",
                                         "allow-cross-slot-keys"};

uint32_t script_flag(struct slice name)
{
    for (unsigned i = 0; i < ARRAY_LEN(flag_names); i++)
        if (slice_eq(name, slice_str(flag_names[i])))
            return 1u << i;
    return 0;
}

const char *script_flag_name(unsigned bit)
{
    return bit < ARRAY_LEN(flag_names) ? flag_names[bit] : NULL;
}

/* Parses a first line such as "#!lua flags=no-writes,allow-oom". *ret_len is its length without the newline.
 * Returns false after writing an error. */
static bool read_shebang(struct reply *r, struct slice text, uint32_t *ret_flags, size_t *ret_len)
{
    const uint8_t *at, *end;

    *ret_flags = 0;
    *ret_len = 0;
    if (text.len < 2 || memcmp(text.data, "#!", 2) != 0)
        return true;
    *ret_flags = FLAG_SHEBANG;
    end = memchr(text.data, '\n', text.len);
    if (end == NULL) {
        reply_error(r, "ERR Invalid script shebang");
        return false;
    }
    *ret_len = (size_t)(end - text.data);
    at = memchr(text.data, ' ', *ret_len);
    if (at == NULL)
        at = end;
    if (!slice_eq(slice_of(text.data, (size_t)(at - text.data)), SLICE_LIT("#!lua"))) {
        reply_errorf(r, "ERR Unexpected engine in script shebang: %.*s", (int)(at - text.data),
                     (const char *)text.data);
        return false;
    }
    while (at < end) {
        const uint8_t *from = ++at;

        while (at < end && *at != ' ')
            at++;
        if (at == from)
            continue;
        if (at - from < 6 || memcmp(from, "flags=", 6) != 0) {
            reply_errorf(r, "ERR Unknown lua shebang option: %.*s", (int)(at - from), (const char *)from);
            return false;
        }
        for (from += 6; from < at; from++) {
            const uint8_t *comma = memchr(from, ',', (size_t)(at - from));
            struct slice name = slice_of(from, (size_t)((comma != NULL ? comma : at) - from));
            uint32_t flag = script_flag(name);

            if (flag == 0) {
                reply_errorf(r, "ERR Unexpected flag in script shebang: %.*s", (int)name.len,
                             (const char *)name.data);
                return false;
            }
            *ret_flags |= flag;
            from += name.len;
        }
    }
    return true;
}

static bool has_no_writes(struct slice text)
{
    struct buf error = {0};
    struct reply r = {.out = &error, .proto = 2};
    uint32_t flags;
    size_t len;
    bool no_writes = read_shebang(&r, text, &flags, &len) && (flags & FLAG_NO_WRITES);

    buf_fini(&error);
    return no_writes;
}

uint32_t script_command_flags(struct resp_worker *w, const struct command *c, const struct slice *argv)
{
    struct scripts *s = w->front->scripts;
    const struct function *f;
    bool no_writes = false;

    if (c->id == COMMAND_EVAL) {
        no_writes = has_no_writes(argv[1]);
    } else if (c->id == COMMAND_EVALSHA && argv[1].len == SHA1_HEX) {
        struct script *k;

        mutex_lock(&s->mutex);
        k = cache_find(s, (const char *)argv[1].data);
        no_writes = k != NULL && has_no_writes(slice_of(k->text, k->len));
        mutex_unlock(&s->mutex);
    } else if (c->id == COMMAND_FCALL) {
        f = function_find(w, argv[1]);
        no_writes = f != NULL && (f->flags & FLAG_NO_WRITES);
    }
    return no_writes ? c->flags & ~(uint32_t)CMD_MAY_REPLICATE : c->flags;
}

/* Leaves the function on the stack; false: an error was written. */
static bool compile(lua_State *L, struct reply *r, struct slice text, uint32_t *ret_flags)
{
    size_t skip;
    int err;

    if (!read_shebang(r, text, ret_flags, &skip))
        return false;
    text = slice_of(text.data + skip, text.len - skip);
    if (text.len > 0 && text.data[0] == LUA_SIGNATURE[0]) {
        reply_error(r, "ERR Error compiling script (new function): compiled code is not loaded");
        return false;
    }
    err = luaL_loadbuffer(L, (const char *)text.data, text.len, "@user_script");
    if (err == 0) {
        enum script_keys used = script_keys_used(text);

        *ret_flags |= used == SCRIPT_DECLARED_KEYS ? FLAG_OWN_KEYS : 0;
        *ret_flags |= used == SCRIPT_SUFFIXED_KEYS ? FLAG_SUFFIXED_KEYS : 0;
        *ret_flags |= outbox_is_named(text) ? SCRIPT_OUTBOX : 0;
        return true;
    }
    reply_errorf(r, "ERR Error compiling script (new function): %s", lua_tostring(L, -1));
    lua_pop(L, 1);
    return false;
}

static uint64_t first_key_of(const char *sha)
{
    return hash_bytes(sha, 16) >> 1;
}

static struct lua_compiled *find_compiled(struct lua_vm *h, const char *sha)
{
    for (uint64_t key = first_key_of(sha);; key++) {
        struct lua_compiled *c = map_lookup(&h->compiled, key);

        if (c == NULL || memcmp(c->sha, sha, SHA1_HEX) == 0)
            return c;
    }
}

/* Caches the function on top of the stack. */
static struct lua_compiled *keep_compiled(struct lua_vm *h, const char *sha, uint32_t flags)
{
    uint64_t key = first_key_of(sha);
    struct lua_compiled *c;

    while ((c = map_insert(&h->compiled, key, sizeof(*c)))->ref != 0)
        key++;
    memcpy(c->sha, sha, SHA1_HEX + 1);
    c->flags = flags;
    c->used_at = UINT64_MAX;
    c->ref = luaL_ref(h->L, LUA_REGISTRYINDEX);
    return c;
}

static void drop_vm(struct resp_worker *w)
{
    lua_vm_free(w->lua);
    w->lua = NULL;
}

static struct lua_vm *vm_of(struct resp_worker *w)
{
    uint64_t flushes = __atomic_load_n(&w->front->scripts->flushes, __ATOMIC_ACQUIRE);

    if (w->lua != NULL && (GM_UNLIKELY(w->lua->flushes != flushes) || w->lua->compiled.count >= COMPILED_MAX))
        drop_vm(w);
    if (w->lua == NULL) {
        w->lua = lua_vm_new(w, NULL);
        w->lua->flushes = flushes;
    }
    return w->lua;
}

/* EVALSHA's script; NULL: an error was written. */
static struct lua_compiled *by_sha(struct exec *x, struct lua_vm *h, struct slice arg)
{
    struct scripts *s = x->w->front->scripts;
    struct lua_compiled *c;
    struct script *k;
    char sha[SHA1_HEX + 1];
    uint32_t flags;
    bool ok = false;

    if (arg.len == SHA1_HEX) {
        for (int i = 0; i < SHA1_HEX; i++)
            sha[i] = (char)(arg.data[i] >= 'A' && arg.data[i] <= 'Z' ? arg.data[i] | 0x20 : arg.data[i]);
        sha[SHA1_HEX] = '\0';
        c = find_compiled(h, sha);
        if (GM_UNLIKELY(c == NULL)) {
            mutex_lock(&s->mutex);
            k = cache_find(s, sha);
            if (k != NULL)
                ok = compile(h->L, &x->r, slice_of(k->text, k->len), &flags);
            mutex_unlock(&s->mutex);
            if (ok)
                c = keep_compiled(h, sha, flags);
            else if (k != NULL)
                return NULL;
        }
        if (GM_LIKELY(c != NULL && touch(s, c)))
            return c;
    }
    reply_error(&x->r, "NOSCRIPT No matching script. Please use EVAL.");
    return NULL;
}

/* EVAL's script. A short one is never rejected for lack of memory, because it may delete keys. */
static struct lua_compiled *by_text(struct exec *x, struct lua_vm *h, struct slice text)
{
    struct scripts *s = x->w->front->scripts;
    struct lua_compiled *c;
    char sha[SHA1_HEX + 1];
    uint32_t flags;

    sha1_hex(text, sha);
    c = find_compiled(h, sha);
    if (c != NULL && touch(s, c))
        return c;
    if (!exec_claim(x, text.len) || (c == NULL && !compile(h->L, &x->r, text, &flags)))
        return NULL;
    cache_add(s, sha, text, false);
    return c != NULL ? c : keep_compiled(h, sha, flags);
}

/* ---- running ---- */

static bool has_hash_tag(struct slice key)
{
    const uint8_t *open = key.len == 0 ? NULL : memchr(key.data, '{', key.len);
    const uint8_t *close = open == NULL ? NULL : memchr(open, '}', (size_t)(key.data + key.len - open));

    return close != NULL && close != open + 1;
}

static bool stays_in_declared_slots(const struct exec *x, const struct script_entry *c, uint32_t keys)
{
    if (!(c->flags & FLAG_SUFFIXED_KEYS))
        return (c->flags & FLAG_OWN_KEYS) != 0;
    for (uint32_t i = 0; i < keys; i++)
        if (!has_hash_tag(x->argv[3 + i]))
            return false;
    return true;
}

/* In a cluster, locks the partition of the script's keys. A standalone node locks all partitions, unless the
 * script provably needs only some and is not being debugged. */
static bool enter(struct exec *x, const struct script_entry *c, uint32_t keys)
{
    uint32_t n = 0;

    if (cluster_on(x->w->front) && keys > 0)
        return exec_enter_keys(x, &(struct command_keys){.first = 3, .last = 2 + keys, .step = 1});
    if (cluster_on(x->w->front) || !stays_in_declared_slots(x, c, keys) || x->s->debug != DEBUG_OFF ||
        (keys == 0 && (c->flags & SCRIPT_OUTBOX)))
        return exec_enter_all(x);
    for (uint32_t i = 0; i < keys; i++)
        n = exec_index_add(x, n, exec_index_of_key(x, x->argv[3 + i]));
    return n == 0 || exec_enter_indexes(x, n);
}

static void push_arguments(lua_State *L, const struct slice *argv, uint32_t n)
{
    lua_createtable(L, (int)n, 0);
    for (uint32_t i = 0; i < n; i++) {
        lua_pushlstring(L, (const char *)argv[i].data, argv[i].len);
        lua_rawseti(L, -2, (int)i + 1);
    }
}

static void set_arguments(lua_State *L, const char *name, const struct slice *argv, uint32_t n)
{
    lua_pushstring(L, name);
    push_arguments(L, argv, n);
    lua_rawset(L, LUA_AT_GLOBALS);
}

/* Without the table's metamethods: the script is over, and nothing would catch their errors. */
static void push_field(lua_State *L, int table, const char *name)
{
    lua_pushstring(L, name);
    lua_rawget(L, table - 1);
}

/* Replies with the raised error on top of the stack. */
static void reply_raised(struct lua_vm *h, struct reply *r, const char *name)
{
    const char *err, *source;
    lua_State *L = h->L;
    struct buf text = {0};

    if (!lua_istable(L, -1)) {
        err = lua_tostring(L, -1);
        reply_errorf(r, "ERR Error running script %s, %.100s", name, err != NULL ? err : "execution failure");
        lua_pop(L, 1);
        return;
    }
    push_field(L, -1, "err");
    push_field(L, -2, "source");
    push_field(L, -3, "line");
    err = lua_tostring(L, -3);
    source = lua_tostring(L, -2);
    buf_put_str(&text, err != NULL ? err : "ERR unknown error");
    if (source != NULL && lua_isnumber(L, -1))
        buf_printf(&text, " script: %s, on %s:%d.", name, source, (int)lua_tointeger(L, -1));
    buf_put_u8(&text, 0);
    reply_error(r, (const char *)text.data);
    buf_fini(&text);
    lua_pop(L, 4);
}

/* Replies with the value on top, or with an error if memory is short. As after any error, the script's writes
 * remain. */
static void reply_value(struct lua_vm *h, struct reply *r, bool wrote)
{
    size_t mark = r->out->len;

    r->refusable = true;
    lua_write_reply(h->L, r);
    if (GM_LIKELY(!r->starved || !wrote))
        return; /* without writes, the caller reports the error */
    r->starved = false;
    r->out->len = mark;
    reply_error(r, "OOM the script has run and written, but there is no memory for its reply");
}

static void run(struct exec *x, struct lua_vm *h, const struct script_entry *c, uint32_t keys)
{
    struct resp_front *f = x->w->front;
    int64_t *exec_time_us = x->in_exec ? transaction_time_us(x->s) : NULL;
    uint32_t db = x->s->db;
    bool wrote, lost;
    int err;

    h->x = x;
    h->proto = 2;
    h->calls = 0;
    h->held = x->guards_count;
    h->wrote_to = UINT32_MAX;
    h->home_key = keys != 0 ? x->argv[3] : SLICE_NONE;
    h->readonly = (x->cmd->flags & CMD_READONLY) || (c->flags & FLAG_NO_WRITES);
    h->allows_oom = (c->flags & FLAG_ALLOW_OOM) != 0;
    h->first_db = x->s->db;
    h->over_memory = !h->allows_oom && resp_is_out_of_memory(f, x->s->db);
    h->began_ns = clock_mono_ns();
    h->name = c->name;
    if (!c->is_function) {
        set_arguments(h->L, "KEYS", x->argv + 3, keys);
        set_arguments(h->L, "ARGV", x->argv + 3 + keys, x->argc - 3 - keys);
    }
    lua_rawgeti(h->L, LUA_REGISTRYINDEX, c->ref);
    if (c->is_function) {
        push_arguments(h->L, x->argv + 3, keys);
        push_arguments(h->L, x->argv + 3 + keys, x->argc - 3 - keys);
    }
    x->w->script_time_us = exec_time_us != NULL ? *exec_time_us : 0;
    __atomic_store_n(&x->w->script_phase, LUA_RUNS, __ATOMIC_RELEASE);
    h->limited = true;
    script_release_worker(h);
    err = lua_pcall(h->L, c->is_function ? 2 : 0, 1, LUA_AT_HANDLER);
    h->limited = false;
    lua_vm_collect(h);
    script_acquire_worker(h);
    lost = GM_UNLIKELY(h->long_run != NULL) && !busy_end(h);
    wrote = __atomic_exchange_n(&x->w->script_phase, LUA_IDLE, __ATOMIC_ACQ_REL) == LUA_WROTE;
    x->s->db = db;
    if (exec_time_us != NULL)
        *exec_time_us = x->w->script_time_us;
    x->error_counted = !lost && lua_error_is_counted(h->L);
    if (GM_UNLIKELY(lost)) {
        lua_pop(h->L, 1);
        reply_error(&x->r, BUSY_LOST);
    } else if (err != 0) {
        reply_raised(h, &x->r, c->name);
    } else {
        reply_value(h, &x->r, wrote);
    }
    h->x = NULL;
    lua_vm_cleanup(h);
}

/* Checks the shebang flags before the script runs. Returns true after writing an error. */
static bool refuse_script(struct exec *x, const struct script_entry *c)
{
    const struct resp_front *f = x->w->front;

    if (!(c->flags & FLAG_SHEBANG))
        return false;
    if ((c->flags & FLAG_NO_CLUSTER) && cluster_has_slots(f)) {
        reply_error(&x->r, "ERR Can not run script on cluster, 'no-cluster' flag is set.");
        return true;
    }
    if (c->flags & FLAG_NO_WRITES)
        return false;
    if (x->cmd->flags & CMD_READONLY) {
        reply_error(&x->r, "ERR Can not execute a script with write flag using *_ro command.");
        return true;
    }
    if (primary_is_follower(f)) {
        reply_error(&x->r, "READONLY Can not run script with write flag on readonly replica");
        return true;
    }
    if (exec_all_lack_followers(x)) {
        reply_err(&x->r, ERR_NO_REPLICAS);
        return true;
    }
    if (!(c->flags & FLAG_ALLOW_OOM) && resp_is_out_of_memory(f, x->s->db)) {
        reply_err(&x->r, ERR_NOMEM);
        return true;
    }
    return false;
}

bool script_keys_ok(struct exec *x, int64_t keys)
{
    if (keys > (int64_t)x->argc - 3)
        reply_error(&x->r, "ERR Number of keys can't be greater than number of args");
    else if (keys < 0)
        reply_error(&x->r, "ERR Number of keys can't be negative");
    else
        return true;
    return false;
}

/* Rejects the script if any outbox backlog is full: its targets are unknown, and it cannot be stopped once it
 * has written. Returns true after writing an error. */
static bool refuse_outbox(struct exec *x, const struct script_entry *e, uint32_t keys)
{
    const struct partition_guard *home =
        keys != 0 ? exec_held(x, exec_index_of_key(x, x->argv[3])) : outbox_any_held(x);

    if ((e->flags & FLAG_NO_WRITES) || (x->cmd->flags & CMD_READONLY) || home == NULL ||
        !outbox_has_full_lane(home))
        return false;
    metrics_add(METRIC_OUTBOX_REFUSED, 1);
    reply_error(&x->r, OUTBOX_FULL_TEXT);
    return true;
}

/* Returns true if the script is parked. One that cannot get OOM has no reason to wait. */
static bool await_memory(struct exec *x, const struct script_entry *e)
{
    if (x->in_exec || (x->cmd->flags & CMD_READONLY) || (e->flags & (FLAG_NO_WRITES | FLAG_ALLOW_OOM)))
        return false;
    return resp_await_memory(x, x->s->db);
}

void script_execute(struct exec *x, struct lua_vm *h, const struct script_entry *e, uint32_t keys)
{
    if (GM_UNLIKELY(resp_is_out_of_memory(x->w->front, x->s->db)) && await_memory(x, e))
        return;
    if (refuse_script(x, e) || (!x->in_exec && !enter(x, e, keys)))
        return;
    if (GM_UNLIKELY(e->flags & SCRIPT_OUTBOX) && refuse_outbox(x, e, keys))
        return;
    if (monitor_wanted(x->w->front)) /* before its commands */
        monitor_show(x);
    if (GM_LIKELY(x->s->debug == DEBUG_OFF) || e->is_function) {
        run(x, h, e, keys);
    } else if (debugger_begin(x, h)) {
        run(x, h, e, keys);
        debugger_end(x, h);
    }
}

static void eval(struct exec *x,
                 struct lua_compiled *(*find)(struct exec *x, struct lua_vm *h, struct slice arg))
{
    struct lua_compiled *c;
    struct lua_vm *h;
    int64_t keys;

    if (!exec_arg_int(x, 2, &keys) || !script_keys_ok(x, keys))
        return;
    h = vm_of(x->w);
    c = find(x, h, x->argv[1]);
    if (c == NULL)
        return;
    script_execute(x, h, &(struct script_entry){c->sha, c->flags, c->ref, false}, (uint32_t)keys);
    if (GM_UNLIKELY(h->spent))
        drop_vm(x->w);
}

static void eval_text(struct exec *x)
{
    eval(x, by_text);
}

void cmd_eval(struct exec *x)
{
    if (GM_UNLIKELY(x->s->debug != DEBUG_OFF))
        debugger_eval(x, eval_text);
    else
        eval_text(x);
}

void cmd_evalsha(struct exec *x)
{
    if (GM_UNLIKELY(x->s->debug != DEBUG_OFF))
        debugger_eval(x, eval_text); /* which refuses it */
    else if (x->argv[1].len == SHA1_HEX)
        eval(x, by_sha);
    else /* fails before numkeys is checked */
        by_sha(x, NULL, x->argv[1]);
}

bool script_sleep(struct resp_worker *w, uint64_t us)
{
    struct lua_vm *h = w->lua != NULL && w->lua->x != NULL ? w->lua : w->functions->home;
    uint64_t until = clock_mono_us() + us;

    while (clock_mono_us() < until && __atomic_load_n(&w->script_phase, __ATOMIC_RELAXED) != LUA_KILLED) {
        if (h->debugger == NULL)
            busy_serve(h, 1);
        else
            thread_sleep_ms(1);
        busy_poll(h);
    }
    return h->long_run == NULL || busy_reacquire(h);
}

/* ---- SCRIPT ---- */

static bool is_loaded(struct scripts *s, const char *sha)
{
    const struct script *k;
    bool loaded;

    mutex_lock(&s->mutex);
    k = cache_find(s, sha);
    loaded = k != NULL && k->loaded;
    mutex_unlock(&s->mutex);
    return loaded;
}

void cmd_script_load(struct exec *x)
{
    struct lua_vm *h = vm_of(x->w);
    char sha[SHA1_HEX + 1];
    uint32_t flags;

    sha1_hex(x->argv[2], sha);
    if (!is_loaded(x->w->front->scripts, sha)) {
        if (budget_is_spent()) {
            reply_err(&x->r, ERR_NOMEM);
            return;
        }
        if (!exec_claim(x, x->argv[2].len))
            return;
    }
    if (find_compiled(h, sha) == NULL) {
        if (!compile(h->L, &x->r, x->argv[2], &flags))
            return;
        keep_compiled(h, sha, flags);
    }
    cache_add(x->w->front->scripts, sha, x->argv[2], true);
    reply_bulk_str(&x->r, sha);
}

void cmd_script_exists(struct exec *x)
{
    struct scripts *s = x->w->front->scripts;

    reply_array(&x->r, x->argc - 2);
    mutex_lock(&s->mutex);
    for (uint32_t i = 2; i < x->argc; i++)
        reply_int(&x->r, x->argv[i].len == SHA1_HEX && cache_find(s, (const char *)x->argv[i].data) != NULL);
    mutex_unlock(&s->mutex);
}

void cmd_script_show(struct exec *x)
{
    struct scripts *s = x->w->front->scripts;
    const struct script *k;

    mutex_lock(&s->mutex);
    k = x->argv[2].len == SHA1_HEX ? cache_find(s, (const char *)x->argv[2].data) : NULL;
    if (k != NULL)
        reply_bulk(&x->r, slice_of(k->text, k->len));
    else
        reply_error(&x->r, "NOSCRIPT No matching script.");
    mutex_unlock(&s->mutex);
}

void cmd_script_flush(struct exec *x)
{
    struct scripts *s = x->w->front->scripts;

    if (x->argc > 3 || (x->argc == 3 && !exec_arg_is(x, 2, "sync") && !exec_arg_is(x, 2, "async"))) {
        reply_error(&x->r, "ERR SCRIPT FLUSH only support SYNC|ASYNC option");
        return;
    }
    mutex_lock(&s->mutex);
    forget_all(s);
    __atomic_add_fetch(&s->flushes, 1, __ATOMIC_RELEASE);
    mutex_unlock(&s->mutex);
    reply_ok(&x->r);
}

/* The keyspace hook that detects changes to captured keys. A key is *open* from its first write in a command,
 * when its old value is saved. It is closed before the next command writes a captured key, or at
 * partition_leave. The batch's effects then show whether it changed, and the keyspace holds its new value. */
#include "base/hash.h"
#include "base/mem.h"
#include "protocols/resp/replication/propagate.h"
#include "server/cdc/private.h"

/* Per lock hold. Beyond this, records contain only the written data. Otherwise a long transaction on one key
 * would stage that key's size once per command. */
#define STAGED_SOFT_MAX (32u << 20)

enum { SCAN_KEYS = 1024 };

struct name {
    uint32_t db;
    struct slice key;
};

struct open_key {
    struct list node;
    struct name name; /* the bytes follow the struct */
    bool by_time;     /* opened by field expiry */
    bool replaced;    /* the old value was replaced entirely */
    struct key_summary was;
    struct buf image;   /* owned: the old value, if a capture needs it */
    struct buf effects; /* owned: of struct effect, while it is being closed */
};

static struct capture_tap *tap_of(const struct kv_tap *tap)
{
    return CONTAINER_OF(tap, struct capture_tap, tap);
}

bool capture_matches(const struct capture *c, uint32_t db, struct slice key)
{
    struct slice match = c->spec.match;

    if ((db != c->db && db != KV_DB_ANY) || key.len < c->prefix ||
        (c->prefix != 0 && (key.data[0] != match.data[0] || memcmp(key.data, match.data, c->prefix) != 0)))
        return false;
    return (c->prefix + 1 == match.len && match.data[c->prefix] == '*') || slice_glob(match, key, false);
}

/* Returns the key's next matching capture after `after` (NULL: the first), or NULL. */
static const struct capture *next_capture(const struct capture_tap *t, const struct capture *after,
                                          struct name name)
{
    const struct capture *end = t->set->all + t->set->count;

    for (const struct capture *c = after == NULL ? t->set->all : after + 1; c < end; c++)
        if (capture_matches(c, name.db, name.key))
            return c;
    return NULL;
}

#define EACH_CAPTURE(c, t, name)                                                                             \
    for (const struct capture *(c) = next_capture(t, NULL, name); (c) != NULL; (c) = next_capture(t, c, name))

/* ---- open keys ---- */

static uint64_t hash_of(const void *entry)
{
    const struct open_key *k = entry;

    return hash_bytes(k->name.key.data, k->name.key.len);
}

static bool has_name(const void *entry, const void *arg)
{
    const struct name *own = &((const struct open_key *)entry)->name, *name = arg;

    return own->db == name->db && slice_eq(own->key, name->key);
}

static struct open_key *find_open(const struct capture_tap *t, struct name name)
{
    table_slot *slot = table_find(&t->open_by_name, hash_bytes(name.key.data, name.key.len), has_name, &name);

    return slot == NULL ? NULL : table_slot_entry(*slot);
}

static uint64_t value_max(const struct capture_tap *t, const struct capture *c)
{
    return t->staged.len < STAGED_SOFT_MAX && !records_memory_is_low() ? c->spec.value_max : 0;
}

static void save_old_value(const struct capture_tap *t, struct open_key *k)
{
    struct kv_ctx kv = kv_peek_ctx(t->g->kv.kv, k->name.db);
    bool wanted = false;

    k->was = key_summary_of(&kv, k->name.key);
    EACH_CAPTURE(c, t, k->name)
    wanted |= c->spec.before && k->was.bytes <= value_max(t, c);
    if (wanted && k->was.type != KV_NONE)
        (void)image_put_whole(&k->image, &kv, k->name.key, &k->was);
    records_count_pending(k->image.len);
}

static struct open_key *open_key(struct capture_tap *t, struct name name)
{
    struct open_key *k = mem_alloc(sizeof(*k) + name.key.len);

    *k = (struct open_key){.name = {name.db, slice_of(k + 1, name.key.len)}};
    if (name.key.len != 0)
        memcpy(k + 1, name.key.data, name.key.len);
    save_old_value(t, k);
    if (list_empty(&t->open))
        t->effects_from = t->g->fx.batch->bytes.len;
    list_push_back(&t->open, &k->node);
    table_insert(&t->open_by_name, hash_of(k), k);
    return k;
}

static void forget_open_keys(struct capture_tap *t)
{
    struct list *node;

    while ((node = list_pop_front(&t->open)) != NULL) {
        struct open_key *k = LIST_ENTRY(node, struct open_key, node);

        buf_fini(&k->image);
        buf_fini(&k->effects);
        mem_free(k);
    }
    table_fini(&t->open_by_name, NULL, NULL);
}

/* ---- closing them ---- */

/* A stream's consumer groups are not part of its value. */
static bool changes_value(enum effect_kind kind)
{
    return kind != EFFECT_KV_DEL_MANY && kind != EFFECT_KV_FLUSH && kind < EFFECT_KV_STREAM_GROUP;
}

static void assign_effects(struct capture_tap *t)
{
    struct effect_walk walk = effect_walk_from(t->g, t->effects_from);
    struct effect e;

    while (effect_walk_next(&walk, &e)) {
        struct open_key *k = changes_value(e.kind) ? find_open(t, (struct name){e.db, e.name}) : NULL;

        if (k == NULL)
            continue;
        if (e.kind == EFFECT_KV_DEL || e.kind == EFFECT_KV_STRING_SET || e.kind == EFFECT_KV_JSON_SET) {
            k->replaced = true;
            buf_clear(&k->effects);
        }
        buf_put(&k->effects, &e, sizeof(e));
    }
}

/* As in Debezium, a deletion identifies its key even without the `before` option. */
static struct slice before_of(const struct change *ch, const struct open_key *k, struct buf *space)
{
    const struct topo_capture *spec = &ch->capture->spec;

    if (k->was.type == KV_NONE || (!spec->before && ch->op != 'd'))
        return SLICE_NONE;
    if (spec->before && k->image.len != 0 && k->was.bytes <= spec->value_max)
        return buf_slice(&k->image);
    image_put_open(space, k->name.key, &k->was);
    buf_put_u8(space, '}');
    return buf_slice(space);
}

static void emit_deletion(struct capture_tap *t, const struct open_key *k, const char *event)
{
    EACH_CAPTURE(c, t, k->name)
    {
        struct change ch = {.tap = t, .capture = c, .key = k->name.key, .op = 'd', .event = event};
        struct buf space = {0};

        ch.before = before_of(&ch, k, &space);
        record_stage(&ch, SLICE_NONE);
        buf_fini(&space);
    }
}

static void emit_deltas(struct change *ch, const struct open_key *k)
{
    struct effect e;

    deltas_begin(ch, k->was.type == KV_NONE && !k->replaced);
    for (size_t at = 0; at < k->effects.len; at += sizeof(e)) {
        memcpy(&e, k->effects.data + at, sizeof(e));
        deltas_of_effect(ch, &e);
    }
    record_stage_deltas(ch, false);
}

static void emit_write(struct capture_tap *t, const struct open_key *k, const struct key_summary *now)
{
    struct kv_ctx kv = kv_peek_ctx(t->g->kv.kv, k->name.db);
    bool is_new = k->was.type == KV_NONE;

    EACH_CAPTURE(c, t, k->name)
    {
        struct change ch = {t, c, k->name.key, is_new ? 'c' : 'u', CAPTURE_EVENT_SET, .now = *now};
        struct buf space = {0};

        ch.before = before_of(&ch, k, &space);
        if (now->bytes > (is_new || k->replaced ? VALUE_MAX_NEW : value_max(t, c)) ||
            !record_stage_whole(&ch, &kv))
            emit_deltas(&ch, k);
        buf_fini(&space);
    }
}

static void close_key(struct capture_tap *t, const struct open_key *k)
{
    struct kv_ctx kv = kv_peek_ctx(t->g->kv.kv, k->name.db);
    struct key_summary now = key_summary_of(&kv, k->name.key);

    if (now.type != KV_NONE)
        emit_write(t, k, &now);
    else if (k->was.type != KV_NONE)
        emit_deletion(t, k, k->by_time ? CAPTURE_EVENT_EXPIRED : CAPTURE_EVENT_DEL);
}

static void close_open_keys(struct kv_tap *tap)
{
    struct capture_tap *t = tap_of(tap);

    t->command = 0;
    if (list_empty(&t->open))
        return;
    assign_effects(t);
    LIST_FOREACH (node, &t->open) {
        const struct open_key *k = LIST_ENTRY(node, struct open_key, node);

        if (k->effects.len != 0)
            close_key(t, k);
    }
    forget_open_keys(t);
}

/* ---- keyspace callbacks ---- */

static bool wants(const struct kv_tap *tap, uint32_t db, struct slice key)
{
    return next_capture(tap_of(tap), NULL, (struct name){db, key}) != NULL;
}

static uint32_t copies(const struct kv_tap *tap, uint32_t db, struct slice key)
{
    const struct capture_tap *t = tap_of(tap);
    struct name name = {db, key};
    uint32_t n = 0;

    EACH_CAPTURE(c, t, name)
    n += records_copies(t, c, key);
    return n;
}

static void on_write(struct kv_tap *tap, uint32_t db, struct slice key)
{
    struct capture_tap *t = tap_of(tap);
    uint64_t command = kv_tap_command();

    if (command == 0 || command != t->command)
        close_open_keys(tap);
    t->command = command;
    if (find_open(t, (struct name){db, key}) == NULL)
        (void)open_key(t, (struct name){db, key});
}

static void on_expire(struct kv_tap *tap, uint32_t db, struct slice key, enum kv_lapse how)
{
    struct capture_tap *t = tap_of(tap);
    struct open_key k = {.name = {db, key}};

    close_open_keys(tap);
    if (how == KV_LAPSE_FIELDS) {
        open_key(t, k.name)->by_time = true;
        return;
    }
    save_old_value(t, &k);
    emit_deletion(t, &k, how == KV_LAPSE_EVICTED ? CAPTURE_EVENT_EVICTED : CAPTURE_EVENT_EXPIRED);
    buf_fini(&k.image);
}

struct flush {
    struct capture_tap *t;
    struct kv_ctx kv;
};

/* Omits the value, so the cost of a flush depends only on the number of keys. */
static void flush_key(struct slice key, enum kv_type type, void *arg)
{
    struct flush *f = arg;
    struct open_key k = {.name = {f->kv.db, key}};

    (void)type;
    if (!wants(&f->t->tap, f->kv.db, key))
        return;
    k.was = key_summary_of(&f->kv, key);
    emit_deletion(f->t, &k, CAPTURE_EVENT_DEL);
}

static void on_flush(struct kv_tap *tap, uint32_t db)
{
    struct capture_tap *t = tap_of(tap);
    struct flush f = {t, kv_peek_ctx(t->g->kv.kv, db)};
    struct kv_walk walk = {0};
    bool captured = false;

    for (uint32_t i = 0; i < t->set->count; i++)
        captured |= t->set->all[i].db == db;
    close_open_keys(tap);
    while (captured && kv_walk_keys(&f.kv, &walk, SCAN_KEYS, flush_key, &f) != KV_WALK_END)
        continue;
}

static bool refuses(struct kv_tap *tap, uint32_t db, struct slice key, struct buf *why)
{
    struct capture_tap *t = tap_of(tap);
    struct name name = {db, key};

    EACH_CAPTURE(c, t, name)
    if (records_refused(t, c, key, why))
        return true;
    return false;
}

static void on_leave(struct kv_tap *tap)
{
    struct capture_tap *t = tap_of(tap);

    if (list_empty(&t->open) && t->staged.len == 0)
        return;
    close_open_keys(tap);
    records_send(t);
}

/* ---- attaching the hook ---- */

static struct capture_tap *tap_new(struct captures *all)
{
    struct capture_tap *t = mem_zalloc(sizeof(*t));

    t->tap = (struct kv_tap){NULL, wants, copies, on_write, on_expire, refuses, on_flush, on_leave};
    t->all = all;
    list_init(&t->open);
    table_init(&t->open_by_name, hash_of);
    return t;
}

void capture_on_enter(struct partition_tapper *tapper, struct partition_guard *g)
{
    struct captures *all = CONTAINER_OF(tapper, struct captures, tapper);
    struct capture_tap **place = &all->taps[partition_index(g->p)], *t = *place;

    if (t == NULL)
        t = *place = tap_new(all);
    /* Discard leftovers from a lock hold that appended nothing. */
    if (!list_empty(&t->open))
        forget_open_keys(t);
    buf_clear(&t->staged);
    if (t->set != __atomic_load_n(&all->set, __ATOMIC_ACQUIRE)) {
        capture_set_unref(t->set);
        t->set = capture_set_ref(all);
        t->tap.initials = t->set->initials;
    }
    t->g = g;
    t->command = 0;
    t->ordinal = 0;
    records_begin();
    kv_set_tap(g->kv.kv, t->set->count == 0 ? NULL : &t->tap);
}

void capture_tap_free(struct capture_tap *t)
{
    if (t == NULL)
        return;
    forget_open_keys(t);
    capture_set_unref(t->set);
    buf_fini(&t->staged);
    buf_fini(&t->part);
    mem_free(t);
}

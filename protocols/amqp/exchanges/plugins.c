/* Arguments, bindings and headers of the plugins' exchanges; see plugins.h. */
#include "protocols/amqp/exchanges/plugins.h"

#include "base/check.h"
#include "base/hash.h"
#include "protocols/amqp/exchanges/jms_selector.h"

#define CACHE_SIZE_MAX 10000000       /* the keys have to fit into a checkpoint */
#define CACHE_TTL_MAX_MS 315360000000 /* ten years */
#define HISTORY_LENGTH 20
#define HISTORY_BYTES (16 << 20) /* of bodies: a new binding gets them in one step */

static bool is_word(const struct amqp_value *v, const char *word)
{
    return v->type == 'S' && slice_eq(v->bytes, slice_str(word));
}

/* As Erlang prints it. */
static void put_term(struct buf *out, const struct amqp_value *v)
{
    bool text = v->type == 'S';

    buf_put_str(out, !text ? "" : v->bytes.len == 0 ? "<<" : "<<\"");
    amqp_value_text(v, out);
    buf_put_str(out, !text ? "" : v->bytes.len == 0 ? ">>" : "\">>");
}

static bool read_decimal(struct slice text, int64_t *ret)
{
    size_t first = text.len > 0 && (text.data[0] == '+' || text.data[0] == '-');
    int64_t n = 0;

    for (size_t i = first; i < text.len; i++) {
        if (text.data[i] < '0' || text.data[i] > '9')
            return false;
        n = n >= INT64_MAX / 10 ? INT64_MAX : n * 10 + (text.data[i] - '0');
    }
    *ret = first != 0 && text.data[0] == '-' ? -n : n;
    return text.len > first;
}

bool amqp_binding_weight(struct slice key, int64_t *ret)
{
    return read_decimal(key, ret);
}

/* Reads an integer or a numeric string. Returns -1 if absent, 0 if not a positive number. */
static int64_t positive_in(struct slice table, const char *name)
{
    struct amqp_value v;

    if (!amqp_table_find(table, name, &v))
        return -1;
    if (v.type == 'S' ? !read_decimal(v.bytes, &v.i) : !amqp_value_is_integer(&v))
        return 0;
    return MAX_OF(v.i, 0);
}

/* ---- declaring and binding ---- */

static void check_consistent_hash(struct slice args, struct buf *why)
{
    struct amqp_value header, property;

    amqp_table_find(args, "hash-header", &header);
    amqp_table_find(args, "hash-property", &property);
    if (header.type != 0 && property.type != 0) {
        buf_put_str(why, "hash-header and hash-property are mutually exclusive");
    } else if (header.type != 0 && header.type != 'S') {
        buf_put_str(why, "hash-header must be the name of a header");
    } else if (property.type != 0 && !is_word(&property, "correlation_id") &&
               !is_word(&property, "message_id") && !is_word(&property, "timestamp")) {
        buf_put_str(why, "Unsupported property: ");
        amqp_value_text(&property, why);
    }
}

static void check_recent_history(struct slice args, struct buf *why)
{
    struct amqp_value v;

    if (!amqp_table_find(args, "x-recent-history-length", &v) || (amqp_value_is_integer(&v) && v.i > 0))
        return;
    buf_put_str(why, "Invalid argument ");
    put_term(why, &v);
    buf_put_str(why, ", 'x-recent-history-length' must be a positive integer");
}

static void check_deduplication(struct slice args, struct buf *why)
{
    int64_t size = positive_in(args, "x-cache-size");
    struct amqp_value v;

    if (size <= 0)
        buf_put_str(why, "Missing or invalid argument, 'x-cache-size' must be an integer greater than 0");
    else if (size > CACHE_SIZE_MAX)
        buf_printf(why, "Invalid argument, 'x-cache-size' must be at most %d", CACHE_SIZE_MAX);
    else if (positive_in(args, "x-cache-ttl") == 0)
        buf_put_str(why, "Invalid argument, 'x-cache-ttl' must be an integer greater than 0");
    else if (amqp_table_find(args, "x-cache-persistence", &v) && !is_word(&v, "disk") &&
             !is_word(&v, "memory"))
        buf_put_str(why, "Invalid argument, 'x-cache-persistence' must be either 'disk' or 'memory'");
}

/* Stateful exchange types are not allowed. */
bool amqp_delayed_type(struct slice args, enum topo_exchange_type *ret)
{
    struct amqp_value v;

    return amqp_table_find(args, "x-delayed-type", &v) && v.type == 'S' &&
           topo_exchange_type_of(v.bytes, ret) && *ret != TOPO_DELAYED && *ret != TOPO_RECENT_HISTORY &&
           *ret != TOPO_DEDUPLICATION;
}

bool amqp_exchange_args_check(enum topo_exchange_type type, struct slice args, struct buf *why)
{
    size_t before = why->len;

    if (type == TOPO_DELAYED && !amqp_delayed_type(args, &type))
        buf_put_str(why, "Invalid argument, 'x-delayed-type' must be an existing exchange type");
    else if (type == TOPO_CONSISTENT_HASH)
        check_consistent_hash(args, why);
    else if (type == TOPO_RECENT_HISTORY)
        check_recent_history(args, why);
    else if (type == TOPO_DEDUPLICATION)
        check_deduplication(args, why);
    return why->len == before;
}

static bool has_selectors(const struct topo_exchange *x)
{
    enum topo_exchange_type type = x->type;

    return (type != TOPO_DELAYED || amqp_delayed_type(x->args, &type)) && type == TOPO_JMS_TOPIC;
}

static void check_selector(struct slice args, struct buf *why)
{
    struct amqp_value v;

    if (amqp_table_find(args, AMQP_SELECTOR_ARG, &v) && v.type == 'S')
        (void)amqp_selector_check(v.bytes, why);
    else
        buf_put_str(why, "Missing or invalid argument, '" AMQP_SELECTOR_ARG "' must be a string");
}

bool amqp_binding_check(const struct topo_exchange *x, const struct topo_binding *b, struct buf *why)
{
    size_t before = why->len;
    int64_t weight;

    if (x->type == TOPO_CONSISTENT_HASH && !amqp_binding_weight(b->routing_key, &weight)) {
        buf_put_str(why, "The binding key must be an integer: ");
        put_term(why, &(struct amqp_value){.type = 'S', .bytes = b->routing_key});
    } else if (x->type == TOPO_CONSISTENT_HASH && weight <= 0) {
        buf_put_str(why, "The binding key must be greater than 0");
    } else if (x->type == TOPO_LOCAL_RANDOM && b->routing_key.len != 0) {
        buf_printf(why, "Non empty binding '%.*s' key not permitted", (int)b->routing_key.len,
                   (const char *)b->routing_key.data);
    } else if (x->type == TOPO_LOCAL_RANDOM && b->kind != TOPO_TO_QUEUE) {
        buf_put_str(why, "Destination not found");
    } else if (has_selectors(x)) {
        check_selector(b->args, why);
    }
    return why->len == before;
}

/* ---- duplicates ---- */

/* Keys are stored in logs, so these hashes must never change. Integers of different widths hash equally. */
static bool key_in(struct slice headers, struct queue_key *ret)
{
    struct amqp_value v;
    uint8_t number[17], kind;
    uint64_t real;

    if (!amqp_table_find(headers, "x-deduplication-header", &v) || v.type == 'V')
        return false;
    kind = amqp_value_is_integer(&v) ? 'l' : v.type == 'x' ? 'S' : v.type;
    if (strchr("SFA", kind) == NULL) {
        memcpy(&real, &v.f, sizeof(real));
        be64_put(number, (uint64_t)v.i);
        be64_put(number + 8, real);
        number[16] = v.scale;
        v.bytes = slice_of(number, sizeof(number));
    }
    be64_put(ret->bytes, siphash13(v.bytes.data, v.bytes.len, kind, 1));
    be64_put(ret->bytes + 8, siphash13(v.bytes.data, v.bytes.len, kind, 2));
    return true;
}

static bool key_of(struct slice properties, struct queue_key *ret)
{
    struct amqp_properties p;

    return amqp_properties_read(properties, &p) == 0 && key_in(p.headers, ret);
}

const struct queue_filter *amqp_filter_of(const struct topology *v, uint64_t exchange_id,
                                          struct slice properties, struct queue_filter *space)
{
    const struct topo_exchange *x = topo_exchange_by_id(v, exchange_id);
    struct amqp_properties p;
    int64_t size, ttl_ms;

    if (x == NULL || amqp_properties_read(properties, &p) != 0 || !key_in(p.headers, &space->key))
        return NULL;
    size = positive_in(x->args, "x-cache-size");
    ttl_ms = positive_in(p.headers, "x-cache-ttl");
    if (ttl_ms <= 0)
        ttl_ms = positive_in(x->args, "x-cache-ttl");
    space->id = x->id;
    space->size = size <= 0 || size > CACHE_SIZE_MAX ? CACHE_SIZE_MAX : (uint32_t)size;
    space->ttl_ms = ttl_ms <= 0 || ttl_ms > CACHE_TTL_MAX_MS ? -1 : ttl_ms;
    return space;
}

void amqp_plugins_queue_spec(const struct topo_queue *q, struct queue_spec *spec)
{
    struct amqp_value v;

    if (topo_queue_is_history(q)) {
        int64_t length = positive_in(q->args, "x-recent-history-length");

        /* The queue has its exchange's arguments, of which only the length applies. */
        queue_spec_init(spec, q->id);
        spec->durable = q->durable;
        spec->max_length = length > 0 ? length : HISTORY_LENGTH;
        spec->max_length_bytes = HISTORY_BYTES;
        spec->is_history = true;
    } else if (amqp_table_find(q->args, "x-message-deduplication", &v) &&
               ((v.type == 't' && v.i != 0) || is_word(&v, "true"))) {
        spec->key_of = key_of;
    }
}

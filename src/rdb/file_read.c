/* Reads an RDB file item by item. */
#include "base/check.h"
#include "base/err.h"
#include "rdb/decode.h"

/* Opcodes that can replace a type byte: RDB_OPCODE_* in Redis' rdb.h. */
enum {
    SLOT_INFO = 244,
    FUNCTION = 245,
    MODULE_DATA = 247,
    IDLE = 248,
    FREQUENCY = 249,
    AUX = 250,
    SIZES = 251,
    EXPIRES_MS = 252,
    EXPIRES = 253,
    SELECT = 254,
    END = 255,
};
enum { MODULE_VALUE = 7 }; /* type byte; module aux data has the same encoding */

int rdb_file_open(struct rdb_file *f, struct slice all)
{
    bool valkey = all.len >= 9 && memcmp(all.data, "VALKEY", 6) == 0;
    int version = 0;

    *f = (struct rdb_file){.r = reader_of(all)};
    if (!valkey && (all.len < 9 || memcmp(all.data, "REDIS", 5) != 0))
        return ERR_MALFORMED;
    for (int i = valkey ? 6 : 5; i < 9; i++) {
        if (all.data[i] < '0' || all.data[i] > '9')
            return ERR_MALFORMED;
        version = version * 10 + all.data[i] - '0';
    }
    f->version = version;
    f->r.p += 9;
    if (valkey)
        return version == RDB_VERSION_VALKEY ? 0 : ERR_LEVEL;
    return version < RDB_VERSION_MIN || version > RDB_VERSION_MAX ? ERR_LEVEL : 0;
}

void rdb_file_close(struct rdb_file *f)
{
    buf_fini(&f->key);
}

/* Reads an expiry time in units of `unit` ms. Times up to the 1970 epoch mean "expired", not "never". */
static int64_t read_time(struct reader *r, unsigned width, int64_t unit)
{
    const uint8_t *p = reader_take(r, width);
    int64_t v = 0;

    if (p != NULL)
        memcpy(&v, p, width);
    return v > 0 ? v * unit : 1;
}

static int read_key(struct rdb_file *f, struct rdb_item *ret)
{
    const uint8_t *from;
    int err = rdb_read_string(&f->r, &f->key, f->digits, &ret->key);

    if (err != 0)
        return err;
    if (rdb_type_is_foreign(ret->type, f->version))
        return ERR_UNSUPPORTED;
    from = f->r.p;
    err = rdb_value_skip(&f->r, ret->type, &ret->value_bytes);
    if (err != 0)
        return err;
    ret->value = slice_of(from, (size_t)(f->r.p - from));
    return 1;
}

static int read_function(struct rdb_file *f, struct rdb_item *ret)
{
    int err = rdb_read_string(&f->r, &f->key, f->digits, &ret->value);

    ret->what = RDB_FUNCTION;
    return err != 0 ? err : 1;
}

static int read_module_data(struct reader *r, struct rdb_item *ret)
{
    const uint8_t *from = r->p;

    ret->what = RDB_OTHER;
    if (rdb_value_skip(r, MODULE_VALUE, &ret->value_bytes) != 0)
        return ERR_MALFORMED;
    ret->value = slice_of(from, (size_t)(r->p - from));
    return 1;
}

int rdb_file_next(struct rdb_file *f, struct rdb_item *ret)
{
    struct reader *r = &f->r;

    *ret = (struct rdb_item){.what = RDB_KEY, .db = f->db};
    while (!r->bad) {
        uint8_t opcode = reader_u8(r);
        uint64_t n;

        switch (opcode) {
        case END:
            return 0;
        case SELECT:
            n = rdb_read_length(r);
            if (n > INT32_MAX)
                return ERR_MALFORMED;
            ret->db = f->db = (uint32_t)n;
            break;
        case EXPIRES:
            ret->expire_at_ms = read_time(r, 4, 1000);
            break;
        case EXPIRES_MS:
            ret->expire_at_ms = read_time(r, 8, 1);
            break;
        case SLOT_INFO:
            rdb_read_length(r);
            __attribute__((fallthrough));
        case SIZES:
            rdb_read_length(r);
            __attribute__((fallthrough));
        case IDLE:
            rdb_read_length(r);
            break;
        case FREQUENCY:
            reader_u8(r);
            break;
        case AUX: /* a name and a value, such as the creation time */
            rdb_value_skip(r, RDB_PUT_STRING, &n);
            rdb_value_skip(r, RDB_PUT_STRING, &n);
            break;
        case FUNCTION:
            return read_function(f, ret);
        case MODULE_DATA:
            return read_module_data(r, ret);
        default:
            if (opcode == RDB_KEY_META && f->version != RDB_VERSION_VALKEY) {
                rdb_skip_key_meta(r);
                ret->annotated = true;
                break;
            }
            ret->type = opcode;
            return r->bad ? ERR_MALFORMED : read_key(f, ret);
        }
    }
    return ERR_MALFORMED;
}

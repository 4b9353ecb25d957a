#include "rdb/module_fields.h"

#include "rdb/decode.h"

enum { TYPE_MODULE = 7, VERSION_BITS = 10 };
enum tag { TAG_END = 0, TAG_SIGNED = 1, TAG_UNSIGNED = 2, TAG_FLOAT = 3, TAG_DOUBLE = 4, TAG_STRING = 5 };

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

void rdb_module_put_begin(struct buf *b, const char *name, unsigned version)
{
    uint64_t id = 0;

    for (int i = 0; i < RDB_MODULE_NAME_LEN; i++)
        id = id << 6 | (uint64_t)(strchr(alphabet, name[i]) - alphabet);
    buf_put_u8(b, TYPE_MODULE);
    rdb_put_count(b, id << VERSION_BITS | version);
}

void rdb_module_put_unsigned(struct buf *b, uint64_t n)
{
    rdb_put_count(b, TAG_UNSIGNED);
    rdb_put_count(b, n);
}

void rdb_module_put_double(struct buf *b, double v)
{
    rdb_put_count(b, TAG_DOUBLE);
    rdb_put_score(b, v);
}

void rdb_module_put_string(struct buf *b, struct slice s)
{
    rdb_put_count(b, TAG_STRING);
    rdb_put_string(b, s);
}

void rdb_module_put_end(struct buf *b)
{
    rdb_put_count(b, TAG_END);
}

unsigned rdb_module_read_id(struct reader *r, char ret_name[RDB_MODULE_NAME_LEN + 1])
{
    uint64_t id = rdb_read_length(r);

    for (int i = 0; i < RDB_MODULE_NAME_LEN; i++)
        ret_name[i] = alphabet[id >> (58 - 6 * i) & 63];
    ret_name[RDB_MODULE_NAME_LEN] = '\0';
    return id & ((1U << VERSION_BITS) - 1);
}

static bool read_tag(struct reader *r, enum tag expected)
{
    if (rdb_read_length(r) != expected)
        r->bad = 1;
    return !r->bad;
}

uint64_t rdb_module_read_unsigned(struct reader *r)
{
    return read_tag(r, TAG_UNSIGNED) ? rdb_read_length(r) : 0;
}

double rdb_module_read_double(struct reader *r)
{
    double v = 0;
    const uint8_t *p = read_tag(r, TAG_DOUBLE) ? reader_take(r, sizeof(v)) : NULL;

    if (p != NULL)
        memcpy(&v, p, sizeof(v));
    return v;
}

struct slice rdb_module_read_string(struct reader *r, struct buf *room)
{
    struct slice s;

    buf_clear(room);
    if (read_tag(r, TAG_STRING) && rdb_read_string(r, room, buf_reserve(room, 24), &s) == 0)
        return s;
    r->bad = 1;
    return SLICE_NONE;
}

struct slice rdb_module_next_string(struct reader *r, struct buf *room)
{
    while (!r->bad) {
        struct reader ahead = *r;
        uint64_t tag = rdb_read_length(&ahead);

        if (tag == TAG_STRING)
            return rdb_module_read_string(r, room);
        *r = ahead;
        if (tag == TAG_END)
            break;
        if (tag == TAG_SIGNED || tag == TAG_UNSIGNED)
            (void)rdb_read_length(r);
        else if (tag == TAG_FLOAT || tag == TAG_DOUBLE)
            (void)reader_take(r, tag == TAG_FLOAT ? sizeof(float) : sizeof(double));
        else
            r->bad = 1;
    }
    return SLICE_NONE;
}

void rdb_module_read_end(struct reader *r)
{
    (void)read_tag(r, TAG_END);
}

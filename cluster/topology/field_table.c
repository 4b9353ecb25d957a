#include "cluster/topology/field_table.h"

#include <string.h>

static uint64_t integer_part(double f)
{
    return f >= -0x1p63 && f < 0x1p63 ? (uint64_t)(int64_t)f : 0;
}

bool topo_field_next(struct reader *r, struct topo_field *ret)
{
    uint64_t bits64;
    uint32_t bits32;
    double real;
    float single;

    if (reader_left(r) == 0)
        return false;
    *ret = (struct topo_field){.name = reader_slice(r, reader_u8(r))};
    ret->type = reader_u8(r);
    switch (ret->type) {
    case 'S':
    case 'x':
    case 'F':
    case 'A':
        ret->bytes = reader_slice(r, reader_be32(r));
        break;
    case 't':
        ret->number = reader_u8(r) != 0;
        break;
    case 'b':
        ret->number = (uint64_t)(int8_t)reader_u8(r);
        break;
    case 'B':
        ret->number = reader_u8(r);
        break;
    case 's':
        ret->number = (uint64_t)(int16_t)reader_be16(r);
        break;
    case 'u':
        ret->number = reader_be16(r);
        break;
    case 'I':
        ret->number = (uint64_t)(int32_t)reader_be32(r);
        break;
    case 'D':
        reader_u8(r);
        /* fall through */
    case 'i':
        ret->number = reader_be32(r);
        break;
    case 'l':
    case 'L':
    case 'T':
        ret->number = reader_be64(r);
        break;
    case 'f':
        bits32 = reader_be32(r);
        memcpy(&single, &bits32, sizeof(single));
        ret->number = integer_part(single);
        break;
    case 'd':
        bits64 = reader_be64(r);
        memcpy(&real, &bits64, sizeof(real));
        ret->number = integer_part(real);
        break;
    case 'V':
        break;
    default:
        r->bad = 1;
    }
    return !r->bad;
}

struct topo_field topo_field_find(struct slice table, const char *name)
{
    struct reader r = reader_of(table);

    for (struct topo_field field; topo_field_next(&r, &field);) {
        if (slice_eq(field.name, slice_str(name)))
            return field;
    }
    return (struct topo_field){0};
}

#include "cluster/topology/key_layout.h"

#include "cluster/topology/commands.h"
#include "cluster/topology/compare_and_set.h"

#define SETTING "keys.layout"

enum { FLAG_PRIMARY = 1, FLAG_AT_STARTUP = 2, FLAG_FAILED = 4 };

bool key_layout_decode(struct slice value, struct key_layout *ret)
{
    struct reader r = reader_of(value);
    unsigned phase = reader_u8(&r), flags = reader_u8(&r);
    uint64_t generation = reader_be64(&r), offset_base = reader_be64(&r);
    struct slice refusal = reader_lslice(&r);

    if (r.bad || phase > LAYOUT_CLEANING || refusal.len >= sizeof(ret->refusal))
        return false;
    *ret = (struct key_layout){.phase = (enum layout_phase)phase,
                               .primary = (flags & FLAG_PRIMARY) != 0,
                               .at_startup = (flags & FLAG_AT_STARTUP) != 0,
                               .failed = (flags & FLAG_FAILED) != 0,
                               .generation = generation,
                               .offset_base = offset_base};
    if (refusal.len != 0)
        memcpy(ret->refusal, refusal.data, refusal.len);
    return true;
}

void key_layout_encode(const struct key_layout *l, struct buf *out)
{
    buf_put_u8(out, (uint8_t)l->phase);
    buf_put_u8(out, (l->primary ? FLAG_PRIMARY : 0) | (l->at_startup ? FLAG_AT_STARTUP : 0) |
                        (l->failed ? FLAG_FAILED : 0));
    buf_put_be64(out, l->generation);
    buf_put_be64(out, l->offset_base);
    buf_put_lslice(out, slice_str(l->refusal));
}

struct key_layout topo_key_layout(const struct topology *v)
{
    struct key_layout l = {0};

    (void)key_layout_decode(topo_config(v, SETTING), &l);
    return l;
}

void topo_cmd_key_layout(struct buf *out, const struct topology *v, const struct key_layout *l)
{
    struct buf value = {0};

    key_layout_encode(l, &value);
    topo_cmd_guard(out, v, TOPO_OF_SETTING, SLICE_LIT(SETTING));
    topo_cmd_config_put(out, SLICE_LIT(SETTING), buf_slice(&value));
    buf_fini(&value);
}

#include "cluster/topology/cluster_link.h"

#include <stdio.h>

#include "base/crc32c.h"
#include "base/mem.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/reassignment.h"

void cluster_link_encode(const struct cluster_link *l, struct buf *out)
{
    bool knows_promotion = l->replaced_version != 0 || l->tolerated_generation != 0;

    buf_put_be64(out, l->version);
    buf_put_u8(out, (uint8_t)l->role);
    buf_put_be32(out, l->generation);
    buf_put_be64(out, l->throttle);
    buf_put_be64(out, (uint64_t)l->point_ms);
    buf_put_be64(out, l->lag_bytes);
    buf_put_u8(out, l->partial);
    buf_put_u8(out, l->lossless);
    buf_put_u8(out, l->truncates);
    buf_put_be32(out, (uint32_t)l->first_epoch);
    buf_put_be32(out, (uint32_t)l->lossy_epoch);
    buf_put(out, l->peer_id, sizeof(l->peer_id));
    buf_put_lslice(out, slice_str(l->name));
    buf_put_lslice(out, slice_str(l->addresses));
    buf_put_lslice(out, slice_str(l->advertised));
    buf_put_lslice(out, slice_str(l->problem));
    if (l->history == 0 && !l->drill && !l->starts_over && !knows_promotion)
        return;
    buf_put_be64(out, l->history);
    buf_put_u8(out, l->drill);
    buf_put_u8(out, l->starts_over);
    if (!knows_promotion)
        return;
    buf_put_be64(out, l->replaced_version);
    buf_put_be32(out, l->tolerated_generation);
}

static void read_text(struct reader *r, char *to, size_t size)
{
    struct slice text = reader_lslice(r);

    r->bad |= text.len >= size;
    if (!r->bad && text.len != 0)
        memcpy(to, text.data, text.len);
}

bool cluster_link_decode(struct slice in, struct cluster_link *ret)
{
    struct reader r = reader_of(in);
    const uint8_t *peer_id;

    memset(ret, 0, sizeof(*ret));
    ret->version = reader_be64(&r);
    ret->role = (enum link_role)reader_u8(&r);
    ret->generation = reader_be32(&r);
    ret->throttle = reader_be64(&r);
    ret->point_ms = (int64_t)reader_be64(&r);
    ret->lag_bytes = reader_be64(&r);
    ret->partial = reader_u8(&r) != 0;
    ret->lossless = reader_u8(&r) != 0;
    ret->truncates = reader_u8(&r) != 0;
    ret->first_epoch = (int32_t)reader_be32(&r);
    ret->lossy_epoch = (int32_t)reader_be32(&r);
    peer_id = reader_take(&r, sizeof(ret->peer_id));
    if (peer_id != NULL)
        memcpy(ret->peer_id, peer_id, sizeof(ret->peer_id));
    read_text(&r, ret->name, sizeof(ret->name));
    read_text(&r, ret->addresses, sizeof(ret->addresses));
    read_text(&r, ret->advertised, sizeof(ret->advertised));
    read_text(&r, ret->problem, sizeof(ret->problem));
    if (reader_left(&r) != 0) {
        ret->history = reader_be64(&r);
        ret->drill = reader_u8(&r) != 0;
        ret->starts_over = reader_u8(&r) != 0;
    }
    if (reader_left(&r) != 0) {
        ret->replaced_version = reader_be64(&r);
        ret->tolerated_generation = reader_be32(&r);
    }
    return !r.bad && ret->role <= LINK_PROMOTING && ret->point_ms >= 0;
}

void topo_cluster_link(const struct topology *v, struct cluster_link *ret)
{
    (void)cluster_link_decode(topo_config(v, LINK_SETTING), ret); /* all zero without the setting */
}

char *cluster_link_all_addresses(const struct cluster_link *l)
{
    bool both = l->addresses[0] != '\0' && l->advertised[0] != '\0';

    return mem_printf("%s%s%s", l->addresses, both ? "," : "", l->advertised);
}

unsigned topo_partition_factor(const struct topology *v, const struct topo_partition *p)
{
    if (p->factor == 0 || v->link_role <= LINK_DEMOTED)
        return p->factor;
    return p->factor < topo_effective_factor(v, v->replication_factor) ? 0 : p->factor;
}

void topo_cmd_link_update(struct buf *out, const struct cluster_link *next, struct slice patch)
{
    struct reader rest = reader_of(patch);
    struct buf state = {0};

    cluster_link_encode(next, &state);
    buf_put_u8(out, TOPO_CMD_LINK_UPDATE);
    buf_put_lslice(out, buf_slice(&state));
    buf_put_be32(out, link_stored_chunks(patch));
    buf_put_be32(out, crc32c(0, rest.p, patch.len));
    (void)reader_take(&rest, (size_t)link_stored_chunks(patch) * LINK_CHUNK_BYTES);
    buf_put_lslice(out, reader_slice(&rest, reader_left(&rest)));
    buf_fini(&state);
}

void topo_cmd_link_chunk(struct buf *out, struct slice patch, uint32_t index)
{
    char name[32];

    snprintf(name, sizeof(name), LINK_CHUNK_SETTING "%08x", index);
    topo_cmd_config_put(out, slice_str(name),
                        slice_of(patch.data + (size_t)index * LINK_CHUNK_BYTES, LINK_CHUNK_BYTES));
}

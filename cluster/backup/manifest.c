/* Encodes and decodes a backup manifest; see manifest.h. */
#include "cluster/backup/manifest.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/vec.h"
#include "log/topic_compaction.h"
#include "log/effect.h"

#define MAGIC "GMBACKUP"
#define NUMBER_MAX ((uint64_t)1 << 56) /* of offsets and sizes */

enum { MAGIC_SIZE = 8, PARTITIONS_MAX = 16384, TOPIC_INDEX_BITS = 20 };

_Static_assert(LOG_MAIN == 0 && LOG_QUEUE == 1 && LOG_TOPIC == 2, "these numbers are in backups");

void manifest_fini(struct manifest *m)
{
    buf_fini(&m->topology);
    buf_fini(&m->senders);
    buf_fini(&m->remote);
    mem_free(m->logs);
    mem_free(m->pieces);
    *m = (struct manifest){0};
}

void manifest_add_log(struct manifest *m, const struct backup_log *l)
{
    VEC_RESERVE(m->logs, m->log_count, m->log_cap, 64);
    m->has_bodies |= l->kind == BACKUP_BODY;
    m->logs[m->log_count] = *l;
    m->logs[m->log_count].first = m->piece_count;
    m->logs[m->log_count].senders_at = m->senders.len;
    m->logs[m->log_count].senders_len = 0;
    m->logs[m->log_count++].count = 0;
}

void manifest_add_senders(struct manifest *m, struct slice senders)
{
    buf_put_slice(&m->senders, senders);
    m->logs[m->log_count - 1].senders_len += senders.len;
}

struct slice manifest_senders(const struct manifest *m, const struct backup_log *l)
{
    return slice_of(l->senders_len == 0 ? NULL : m->senders.data + l->senders_at, l->senders_len);
}

void manifest_add_piece(struct manifest *m, const struct backup_piece *p)
{
    VEC_RESERVE(m->pieces, m->piece_count, m->piece_cap, 64);
    m->pieces[m->piece_count++] = *p;
    m->logs[m->log_count - 1].count++;
}

static int compare_logs(const void *left, const void *right)
{
    const struct backup_log *a = left, *b = right;

    if (a->kind != b->kind)
        return a->kind < b->kind ? -1 : 1;
    return a->id < b->id ? -1 : a->id > b->id;
}

void manifest_sort(struct manifest *m)
{
    size_t kept = 1;

    if (m->log_count == 0)
        return;
    qsort(m->logs, m->log_count, sizeof(*m->logs), compare_logs);
    for (size_t i = 1; i < m->log_count; i++) {
        if (m->logs[i].kind != BACKUP_BODY || compare_logs(&m->logs[kept - 1], &m->logs[i]) != 0)
            m->logs[kept++] = m->logs[i];
    }
    m->log_count = kept;
}

void manifest_add_body(struct manifest *m, struct body_ref ref, uint32_t partition, uint64_t file)
{
    manifest_add_log(m, &(struct backup_log){.kind = BACKUP_BODY, .id = ref.id, .partition = partition});
    manifest_add_piece(
        m, &(struct backup_piece){
               .role = PIECE_BODY, .bytes = ref.size, .crc = ref.crc, .has_crc = true, .file = file});
}

const struct backup_log *manifest_find_body(const struct manifest *m, struct body_ref ref)
{
    const struct backup_log *l = manifest_find(m, BACKUP_BODY, ref.id);

    return l != NULL && m->pieces[l->first].bytes == ref.size && m->pieces[l->first].crc == ref.crc ? l
                                                                                                    : NULL;
}

const struct backup_log *manifest_find(const struct manifest *m, enum log_kind kind, uint64_t id)
{
    const struct backup_log key = {.kind = kind, .id = id};

    return m->log_count == 0 ? NULL : bsearch(&key, m->logs, m->log_count, sizeof(key), compare_logs);
}

size_t manifest_piece_count(const struct manifest *m)
{
    size_t count = 0;

    for (size_t k = 0; k < m->log_count; k++)
        count += m->logs[k].count;
    return count;
}

uint64_t manifest_bytes(const struct manifest *m)
{
    uint64_t bytes = 0;

    for (size_t k = 0; k < m->log_count; k++)
        for (size_t i = 0; i < m->logs[k].count; i++)
            bytes += m->pieces[m->logs[k].first + i].bytes;
    return bytes;
}

void manifest_copy_log(struct manifest *m, const struct manifest *from, const struct backup_log *l)
{
    manifest_add_log(m, l);
    manifest_add_senders(m, manifest_senders(from, l));
    for (size_t i = 0; i < l->count; i++)
        manifest_add_piece(m, &from->pieces[l->first + i]);
}

void manifest_merge(struct manifest *m, const struct manifest *from)
{
    for (size_t i = 0; i < from->log_count; i++)
        manifest_copy_log(m, from, &from->logs[i]);
    manifest_sort(m);
}

bool manifest_is_complete(const struct manifest *m)
{
    size_t mains = 0;

    for (size_t i = 0; i < m->log_count; i++) {
        if (i > 0 && compare_logs(&m->logs[i - 1], &m->logs[i]) >= 0)
            return false;
        mains += m->logs[i].kind == LOG_MAIN;
    }
    return mains == m->partitions;
}

/* ---- encoding ---- */

static uint32_t version_of(const struct manifest *m)
{
    return m->remote.len != 0 || m->has_bodies ? 3 : m->senders.len != 0 ? 2 : 1;
}

static void put_log(const struct manifest *m, const struct backup_log *l, bool sources, struct buf *out)
{
    buf_put_u8(out, (uint8_t)l->kind);
    buf_put_uvarint(out, l->id);
    buf_put_uvarint(out, l->partition);
    buf_put_uvarint(out, (uint64_t)l->start);
    buf_put_uvarint(out, (uint64_t)l->end);
    buf_put_uvarint(out, l->count);
    for (size_t i = 0; i < l->count; i++) {
        const struct backup_piece *p = &m->pieces[l->first + i];

        buf_put_u8(out, (uint8_t)p->role);
        buf_put_uvarint(out, (uint64_t)p->base);
        buf_put_uvarint(out, (uint64_t)p->next);
        buf_put_uvarint(out, p->bytes);
        buf_put_be32(out, p->crc);
        if (sources) {
            buf_put_u8(out, p->has_crc);
            buf_put_uvarint(out, p->file);
        }
    }
    if (version_of(m) >= 2)
        buf_put_lslice(out, manifest_senders(m, l));
}

void manifest_encode(const struct manifest *m, bool sources, struct buf *out)
{
    size_t from = out->len;

    buf_put_str(out, MAGIC);
    buf_put_be32(out, version_of(m));
    buf_put_be32(out, m->level);
    buf_put(out, m->cluster_id, sizeof(m->cluster_id));
    buf_put_be64(out, (uint64_t)m->time_ms);
    buf_put_be32(out, m->partitions);
    buf_put_lslice(out, buf_slice(&m->topology));
    buf_put_uvarint(out, m->log_count);
    for (size_t i = 0; i < m->log_count; i++)
        put_log(m, &m->logs[i], sources, out);
    if (version_of(m) >= 3)
        buf_put_lslice(out, buf_slice(&m->remote));
    buf_put_be32(out, crc32c(0, out->data + from, out->len - from));
}

static uint64_t read_below(struct reader *r, uint64_t limit)
{
    uint64_t n = reader_uvarint(r);

    r->bad |= n >= limit;
    return r->bad ? 0 : n;
}

static void read_piece(struct reader *r, bool sources, struct manifest *m)
{
    struct backup_piece p = {.role = (enum piece_role)read_below(r, PIECE_BODY + 1), .has_crc = true};

    p.base = (int64_t)read_below(r, NUMBER_MAX);
    p.next = (int64_t)read_below(r, NUMBER_MAX);
    p.bytes = read_below(r, NUMBER_MAX);
    p.crc = reader_be32(r);
    if (sources) {
        p.has_crc = reader_u8(r) != 0;
        p.file = reader_uvarint(r);
    }
    manifest_add_piece(m, &p);
}

/* Segments must be contiguous from start to end, except that a queue may have gaps. A main log must continue
 * from its snapshot. */
static bool is_consistent(const struct manifest *m, const struct backup_log *l)
{
    size_t states = l->count != 0 && m->pieces[l->first].role == PIECE_STATE;
    int64_t at = l->count > states ? m->pieces[l->first + states].base : l->end;
    int64_t snapshot = states != 0 ? m->pieces[l->first].base : 0;
    bool holes = l->kind == LOG_QUEUE;

    if (l->kind == BACKUP_BODY)
        return l->count == 1 && m->pieces[l->first].role == PIECE_BODY;
    if (l->start > l->end || (!holes && at > l->start))
        return false;
    if (l->kind == LOG_MAIN && (l->id != l->partition || snapshot < l->start || snapshot > l->end))
        return false;
    for (size_t i = states; i < l->count; i++) {
        const struct backup_piece *p = &m->pieces[l->first + i];

        if (p->role != PIECE_SEGMENT || p->next <= p->base || p->base < at || (!holes && p->base != at))
            return false;
        at = p->next;
    }
    return holes ? at <= l->end : at == l->end;
}

static void read_log(struct reader *r, bool sources, struct manifest *m)
{
    struct backup_log l = {.kind = (enum log_kind)read_below(r, BACKUP_BODY + 1)};

    l.id = reader_uvarint(r);
    l.partition = (uint32_t)read_below(r, m->partitions);
    l.start = (int64_t)read_below(r, NUMBER_MAX);
    l.end = (int64_t)read_below(r, NUMBER_MAX);
    manifest_add_log(m, &l);
    for (uint64_t n = reader_uvarint(r); n > 0 && !r->bad; n--)
        read_piece(r, sources, m);
    r->bad |= !is_consistent(m, &m->logs[m->log_count - 1]);
}

int manifest_decode(struct slice in, bool sources, struct manifest *ret)
{
    const uint8_t *cluster_id;
    uint32_t version;
    struct reader r;

    *ret = (struct manifest){0};
    if (in.len < MAGIC_SIZE + 4 || memcmp(in.data, MAGIC, MAGIC_SIZE) != 0 ||
        crc32c(0, in.data, in.len - 4) != be32_get(in.data + in.len - 4))
        return ERR_CORRUPT;
    r = reader_of(slice_of(in.data + MAGIC_SIZE, in.len - MAGIC_SIZE - 4));
    version = reader_be32(&r);
    if (version > MANIFEST_VERSION || (ret->level = reader_be32(&r)) > EFFECT_LEVEL_MAX)
        return ERR_LEVEL;
    cluster_id = reader_take(&r, sizeof(ret->cluster_id));
    ret->time_ms = (int64_t)reader_be64(&r);
    ret->partitions = reader_be32(&r);
    buf_put_slice(&ret->topology, reader_lslice(&r));
    if (r.bad || ret->partitions == 0 || ret->partitions > PARTITIONS_MAX)
        return ERR_CORRUPT;
    memcpy(ret->cluster_id, cluster_id, sizeof(ret->cluster_id));
    for (uint64_t n = reader_uvarint(&r); n > 0 && !r.bad; n--) {
        read_log(&r, sources, ret);
        if (version >= 2)
            manifest_add_senders(ret, reader_lslice(&r));
    }
    if (version >= 3)
        buf_put_slice(&ret->remote, reader_lslice(&r));
    return r.bad || reader_left(&r) != 0 ? ERR_CORRUPT : 0;
}

/* ---- paths in a data directory ---- */

uint64_t backup_topic_log_id(uint64_t topic_id, uint32_t index)
{
    return topic_id << TOPIC_INDEX_BITS | index;
}

char *backup_log_dir(const struct backup_log *l, struct slice topic, uint32_t topic_first_home)
{
    if (l->kind == LOG_MAIN)
        return mem_printf("p-%04u/main", l->partition);
    if (l->kind == LOG_QUEUE)
        return mem_printf("p-%04u/queue/%016llx", l->partition, (unsigned long long)l->id);
    return mem_printf("p-%04u/topic/%.*s-%u", topic_first_home, (int)topic.len, (const char *)topic.data,
                      (unsigned)(l->id & ((1u << TOPIC_INDEX_BITS) - 1)));
}

char *backup_state_path(const struct backup_log *l, const char *dir, int64_t base)
{
    if (l->kind == LOG_MAIN)
        return mem_printf("p-%04u/kv/snapshot-%020lld", l->partition, (long long)base);
    return mem_printf("%s/%s", dir, l->kind == LOG_QUEUE ? "checkpoint" : LOG_PRODUCERS_FILE);
}

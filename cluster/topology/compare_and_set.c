/* Compare-and-set guards for topology commands; see compare_and_set.h. */
#include "cluster/topology/compare_and_set.h"

#include "base/err.h"
#include "base/hash.h"
#include "cluster/topology/commands.h"
#include "cluster/topology/hold_epoch.h"
#include "cluster/topology/policy/parameter.h"
#include "cluster/topology/state_private.h"

static void describe_user(struct buf *out, const struct topo_user *u)
{
    buf_put(out, u->salt, sizeof(u->salt));
    buf_put(out, u->hash, sizeof(u->hash));
    buf_put_lslice(out, u->foreign_hash);
    buf_put_lslice(out, u->tags);
}

static void describe_permission(struct buf *out, const struct topo_permission *p)
{
    buf_put_lslice(out, p->configure);
    buf_put_lslice(out, p->write);
    buf_put_lslice(out, p->read);
}

uint64_t topo_setting_digest(struct slice name, struct slice value)
{
    return siphash13(value.data, value.len, siphash13(name.data, name.len, 0, 0), 0);
}

static bool add_digest(struct slice name, struct slice value, void *sum)
{
    *(uint64_t *)sum += topo_setting_digest(name, value);
    return true;
}

uint64_t topo_settings_digest(const struct topology *v, struct slice prefix)
{
    uint64_t sum = 0;

    topo_each_config(v, prefix, add_digest, &sum);
    return sum;
}

/* Appends nothing if the subject does not exist. These bytes are stored in the Raft log. */
static void describe(struct buf *out, const struct topology *v, enum topo_subject subject, struct slice key)
{
    const void *o;

    switch (subject) {
    case TOPO_OF_SETTING:
        if ((o = pmap_get(&v->configs, key)) != NULL)
            buf_put_lslice(out, ((const struct topo_config_item *)o)->value);
        break;
    case TOPO_OF_PARAMETER:
        if ((o = pmap_get(&v->parameters, key)) != NULL)
            buf_put_lslice(out, ((const struct topo_parameter *)o)->value);
        break;
    case TOPO_OF_USER:
        if ((o = pmap_get(&v->users, key)) != NULL)
            describe_user(out, o);
        break;
    case TOPO_OF_PERMISSION:
        if ((o = pmap_get(&v->permissions, key)) != NULL)
            describe_permission(out, o);
        break;
    case TOPO_OF_FACTOR:
        buf_put_be32(out, v->replication_factor);
        break;
    case TOPO_OF_MIN_INSYNC:
        buf_put_be32(out, v->min_insync);
        break;
    case TOPO_OF_HOLDS:
        buf_put_be32(out, topo_hold_epoch(v));
        [[fallthrough]];
    case TOPO_OF_LEADERSHIP:
        if (key.len == 4 && (o = topo_partition_at(v, be32_get(key.data))) != NULL)
            buf_put_be32(out, (uint32_t)((const struct topo_partition *)o)->epoch);
        break;
    case TOPO_OF_TOPIC:
        if ((o = topo_topic_find(v, key)) != NULL)
            buf_put_be64(out, topo_setting_digest(key, ((const struct topo_topic *)o)->configs));
        break;
    case TOPO_OF_SETTINGS:
        buf_put_be64(out, topo_settings_digest(v, key));
        break;
    }
}

static void put_guard(struct buf *out, enum topo_subject subject, struct slice key, struct slice was)
{
    buf_put_u8(out, TOPO_CMD_GUARD);
    buf_put_u8(out, (uint8_t)subject);
    buf_put_lslice(out, key);
    buf_put_lslice(out, was);
}

void topo_cmd_guard(struct buf *out, const struct topology *v, enum topo_subject subject, struct slice key)
{
    struct buf was = {0};

    if (v == NULL)
        return;
    describe(&was, v, subject, key);
    put_guard(out, subject, key, buf_slice(&was));
    buf_fini(&was);
}

void topo_cmd_guard_epoch(struct buf *out, uint32_t partition, int32_t epoch)
{
    uint8_t key[4], was[4];

    be32_put(key, partition);
    be32_put(was, (uint32_t)epoch);
    put_guard(out, TOPO_OF_LEADERSHIP, slice_of(key, sizeof(key)), slice_of(was, sizeof(was)));
}

void topo_cmd_guard_holds(struct buf *out, uint32_t partition, int32_t epoch, uint32_t hold_epoch)
{
    size_t epoch_bytes = epoch != 0 ? 4 : 0;
    uint8_t key[4], was[8];

    be32_put(key, partition);
    be32_put(was, hold_epoch);
    be32_put(was + 4, (uint32_t)epoch);
    put_guard(out, TOPO_OF_HOLDS, slice_of(key, epoch_bytes), slice_of(was, 4 + epoch_bytes));
}

void topo_cmd_guard_leader(struct buf *out, const struct topology *v, uint32_t partition, uint32_t node_id)
{
    const struct topo_partition *record = topo_partition_at(v, partition);

    if (record != NULL) /* epochs begin at 1 */
        topo_cmd_guard_epoch(out, partition, record->leader == node_id ? record->epoch : 0);
}

struct slice topo_command_unguarded(struct slice command)
{
    struct reader r = reader_of(command);

    if (reader_u8(&r) != TOPO_CMD_GUARD)
        return command;
    (void)reader_u8(&r);
    (void)reader_lslice(&r);
    (void)reader_lslice(&r);
    return reader_slice(&r, reader_left(&r));
}

/* Redis Cluster clients send the same change to every node concurrently. */
static bool is_noop_put(const struct topology *v, struct slice command)
{
    struct reader r = reader_of(command);
    const struct topo_config_item *item;

    if (reader_u8(&r) != TOPO_CMD_CONFIG_PUT)
        return false;
    item = pmap_get(&v->configs, reader_lslice(&r));
    return item != NULL && slice_eq(item->value, reader_lslice(&r));
}

/* An undecodable command gets its own error regardless of the state (topo_command_check). */
static int refuse(uint32_t level, struct slice command)
{
    struct topo_state empty = {.v.level = level};
    struct topo_result answer;

    (void)topo_state_apply(&empty, command, &answer);
    topo_state_free(&empty);
    if (answer.err == ERR_CORRUPT || answer.err == ERR_LEVEL || answer.err == ERR_UNSUPPORTED)
        return answer.err;
    return ERR_MISMATCH;
}

int topo_apply_guard(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    uint8_t subject = reader_u8(r);
    struct slice key = reader_lslice(r), was = reader_lslice(r), command = reader_slice(r, reader_left(r));
    struct reader guarded = reader_of(command);
    struct buf now = {0};
    bool holds;

    if (r->bad || command.len == 0 || command.data[0] == TOPO_CMD_GUARD)
        return ERR_CORRUPT;
    if (subject < TOPO_OF_SETTING || subject > TOPO_OF_HOLDS)
        return ERR_LEVEL;
    describe(&now, &s->v, subject, key);
    holds = slice_eq(was, buf_slice(&now)) || is_noop_put(&s->v, command);
    buf_fini(&now);
    return holds ? topo_apply_command(s, &guarded, ret) : refuse(s->v.level, command);
}

#include "cluster/topology/settings_change.h"

#include "base/err.h"
#include "cluster/topology/cluster_link.h"
#include "cluster/topology/compare_and_set.h"
#include "cluster/topology/libraries.h"
#include "cluster/topology/settings.h"
#include "cluster/topology/state_private.h"

void topo_cmd_settings_change(struct buf *out, struct slice commands)
{
    struct reader r = reader_of(commands);
    struct slice first = reader_lslice(&r);

    CHECK(!r.bad);
    if (reader_left(&r) != 0)
        buf_put_u8(out, TOPO_CMD_SETTINGS_CHANGE);
    buf_put_slice(out, reader_left(&r) != 0 ? commands : first);
}

/* Returns the error with which a CONFIG_PUT or CONFIG_EDIT would fail. */
static int check_setting(const struct topology *v, struct slice command)
{
    struct reader r = reader_of(command);
    uint8_t type = reader_u8(&r);
    struct slice name = reader_lslice(&r);

    (void)reader_lslice(&r);
    if (type == TOPO_CMD_CONFIG_EDIT)
        (void)reader_lslice(&r);
    if (r.bad || (type != TOPO_CMD_CONFIG_PUT && type != TOPO_CMD_CONFIG_EDIT))
        return ERR_CORRUPT;
    if (topo_is_standby(v) && topo_setting_is_copied(v->level, name))
        return ERR_STANDBY;
    return topo_setting_bypasses_index(v, name) ? ERR_MISMATCH : 0;
}

static bool is_cluster_settings(struct slice command)
{
    struct reader r = reader_of(topo_command_unguarded(command));

    return reader_u8(&r) == TOPO_CMD_CLUSTER_SETTINGS;
}

/* After the checks, only the first command can fail, and then nothing has changed. */
int topo_apply_settings_change(struct topo_state *s, struct reader *r, struct topo_result *ret)
{
    struct reader ahead = *r;
    unsigned count = 0;
    int err = 0;

    for (; err == 0 && (count < 2 || reader_left(&ahead) != 0); count++) {
        struct slice command = reader_lslice(&ahead);

        if (count != 0 || !is_cluster_settings(command))
            err = check_setting(&s->v, command);
    }
    for (unsigned i = 0; err == 0 && i < count; i++) {
        struct reader command = reader_of(reader_lslice(r));

        err = topo_apply_command(s, &command, ret);
    }
    return err;
}

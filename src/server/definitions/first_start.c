/* Decides whether the files marked first_start_only apply.
 *
 * 1. A node with such files and an empty data directory creates PENDING_FILE before anything else, so that a
 *    first start that fails or crashes is completed by the next one.
 * 2. The files apply while PENDING_FILE exists and the topology lacks DONE_SETTING. The setting keeps an empty
 *    node that joins later from applying them again.
 * 3. After applying its definitions, the node stores DONE_SETTING and removes PENDING_FILE. */
#include <unistd.h>

#include "base/diag.h"
#include "base/fileio.h"
#include "cluster/topology/commands.h"
#include "server/definitions/private.h"

#define PENDING_FILE "first-start"
#define DONE_SETTING "definitions.first_start"

static bool data_dir_has(const char *data_dir, const char *name)
{
    char *path = mem_printf("%s/%s", data_dir, name);
    bool exists = access(path, F_OK) == 0;

    mem_free(path);
    return exists;
}

static int set_pending(const char *data_dir, bool pending)
{
    char *path = mem_printf("%s/" PENDING_FILE, data_dir);
    int err = 0;

    if (pending != data_dir_has(data_dir, PENDING_FILE))
        err = pending ? file_replace(path, "", 0) : file_remove(path);
    if (err < 0)
        diag_error("cannot record the first start", "file=%s error=\"%s\"", path, err_text(err));
    mem_free(path);
    return err;
}

int definitions_begin(const struct definitions *d, const char *data_dir)
{
    if (d == NULL || d->at_first_start == NULL)
        return set_pending(data_dir, false);
    if (data_dir_has(data_dir, "node.id") || data_dir_has(data_dir, "raft"))
        return 0;
    return set_pending(data_dir, true);
}

static bool is_done(const struct server *s)
{
    bool done = topo_config(topology_pin(s->topology), DONE_SETTING).data != NULL;

    topology_unpin(s->topology);
    return done;
}

bool first_start_is_pending(const struct server *s)
{
    return data_dir_has(s->config->node_data_dir, PENDING_FILE) && !is_done(s);
}

void first_start_plan_done(const struct definitions *d, const struct server *s, const json_t *item,
                           struct buf *command)
{
    (void)d;
    (void)item;
    if (!is_done(s))
        topo_cmd_config_put(command, SLICE_LIT(DONE_SETTING), SLICE_LIT("done"));
}

int first_start_end(const struct server *s)
{
    return set_pending(s->config->node_data_dir, false);
}

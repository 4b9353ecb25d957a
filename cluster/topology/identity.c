#include "cluster/topology/identity.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "base/rand.h"
#include "log/effect.h"

void identity_hex(const uint8_t id[16], char text[33])
{
    for (int i = 0; i < 16; i++)
        snprintf(text + 2 * i, 3, "%02x", id[i]);
}

static bool parse_hex(const char *text, uint8_t id[16])
{
    for (int i = 0; i < 16; i++) {
        unsigned v;

        if (!isxdigit((unsigned char)text[2 * i]) || !isxdigit((unsigned char)text[2 * i + 1]) ||
            sscanf(text + 2 * i, "%2x", &v) != 1)
            return false;
        id[i] = (uint8_t)v;
    }
    return text[32] == '\0';
}

/* The last line sums those before it; files of earlier builds have none. */
static bool sum_is_right(const struct buf *b)
{
    const char *text = (const char *)b->data, *line = strstr(text, "\nsum: ");
    unsigned sum = 0;

    if (strlen(text) + 1 != b->len)
        return false; /* a zero in the midst of it */
    return line == NULL ||
           (sscanf(line, "\nsum: %8x\n", &sum) == 1 && sum == crc32c(0, text, (size_t)(line + 1 - text)));
}

/* Only files of level 1, such as those that an operator wrote, may end before the epoch. */
static bool is_truncated(const char *text, uint32_t level)
{
    const char *line = strstr(text, "\nepoch: ");

    return line == NULL ? level > 1 : strchr(line + 1, '\n') == NULL;
}

int identity_load(const char *data_dir, struct identity *ret)
{
    char *path = mem_printf("%s/node.id", data_dir), cluster[33] = "", node[33] = "", formed[4] = "";
    struct buf b = {0};
    int err = file_read(path, 4096, &b);

    mem_free(path);
    if (err == 0) {
        buf_put_u8(&b, 0);
        unsigned long long epoch = 0, floor = 0;

        ret->node_id = 0;
        if (sscanf((char *)b.data, "cluster_id: %32s\nnode_uuid: %32s\nlevel: %u\nformed: %3s\nnode_id: %u\nepoch: %llu\nraft_floor: %llu\n", cluster, node,
                   &ret->level, formed, &ret->node_id, &epoch, &floor) < 4 ||
            !parse_hex(cluster, ret->cluster_id) || !parse_hex(node, ret->node_uuid) || !sum_is_right(&b) ||
            is_truncated((const char *)b.data, ret->level))
            err = ERR_CORRUPT;
        else if (ret->level > EFFECT_LEVEL_MAX)
            err = ERR_LEVEL;
        ret->formed = strcmp(formed, "yes") == 0;
        ret->epoch = epoch;
        ret->raft_floor = floor;
    }
    buf_fini(&b);
    return err;
}

int identity_save(const char *data_dir, const struct identity *id)
{
    char cluster[33], node[33], *path = mem_printf("%s/node.id", data_dir);
    struct buf b = {0};
    int err;

    identity_hex(id->cluster_id, cluster);
    identity_hex(id->node_uuid, node);
    buf_printf(&b, "cluster_id: %s\nnode_uuid: %s\nlevel: %u\nformed: %s\nnode_id: %u\nepoch: %llu\n", cluster, node, id->level,
               id->formed ? "yes" : "no", id->node_id, (unsigned long long)id->epoch);
    if (id->raft_floor != 0) /* the previous release ignores this line */
        buf_printf(&b, "raft_floor: %llu\n", (unsigned long long)id->raft_floor);
    buf_printf(&b, "sum: %08x\n", crc32c(0, b.data, b.len));
    err = file_replace(path, b.data, b.len);
    buf_fini(&b);
    mem_free(path);
    return err;
}

/* node.id is written before raft/, so no start leaves the one without the other. */
static bool has_raft(const char *data_dir)
{
    char *path = mem_printf("%s/raft", data_dir);
    bool has = access(path, F_OK) == 0;

    mem_free(path);
    return has;
}

int identity_open(const char *data_dir, struct identity *ret, char *why, size_t size)
{
    int err = file_make_dirs(data_dir);

    if (err == 0)
        err = identity_load(data_dir, ret);
    if (err == 0)
        err = file_sync_dir(data_dir); /* a process that was killed may have left a name that a power cut takes back */
    if (err == ERR_NOT_FOUND && !has_raft(data_dir)) {
        /* A crash between here and the forming leaves an identity that is not formed yet; it is used again. */
        *ret = (struct identity){.level = 1}; /* nothing is written above what the topology says, once there is one */
        rand_secure(ret->node_uuid, 16);
        err = file_make_dirs_durable(data_dir);
        if (err == 0)
            err = identity_save(data_dir, ret);
    }
    if (err == ERR_LEVEL)
        snprintf(why, size, "%s was written by a newer version (feature level %u, this one knows %u)", data_dir, ret->level, EFFECT_LEVEL_MAX);
    else if (err == ERR_NOT_FOUND || err == ERR_CORRUPT)
        snprintf(why, size, "%s/node.id is %s. A standalone node recreates it when started without that file and without cluster.seeds; treat any other node as one that lost its disk",
                 data_dir, err == ERR_CORRUPT ? "damaged" : "missing");
    else if (err < 0)
        snprintf(why, size, "%s/node.id: %s", data_dir, err_text(err));
    return err;
}

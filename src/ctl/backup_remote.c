#include "ctl/backup_remote.h"

#include <stdlib.h>

#include "base/err.h"
#include "base/mem.h"
#include "ctl/backup_bucket.h"

static char *variable_or(const char *name, struct slice otherwise)
{
    const char *value = getenv(name);

    return mem_strdup_slice(value != NULL && value[0] != '\0' ? slice_str(value) : otherwise);
}

static bool needs_bucket(const struct manifest *m, const struct remote_reading *how)
{
    struct buf entries = {0}, ignored = {0};
    struct claim_entry e;
    bool needs = false;

    (void)backup_remote_entries(m, &entries, &ignored);
    for (struct reader r = reader_of(buf_slice(&entries)); !needs && claim_next_entry(&r, &e);)
        needs =
            e.from < e.to && (how->topic_id == 0 || (e.topic.id == how->topic_id && e.index == how->index));
    buf_fini(&entries);
    buf_fini(&ignored);
    return needs;
}

void backup_locate_tiered(const struct manifest *m, char **ret_bucket, char **ret_prefix)
{
    if (backup_has_own_records(m) && m->location != NULL) {
        bucket_of_copied_records(m->location, ret_bucket, ret_prefix);
    } else {
        *ret_bucket = variable_or("GOMSG_S3_BUCKET", backup_remote_of(m).bucket);
        *ret_prefix = variable_or("GOMSG_S3_PREFIX", backup_remote_of(m).prefix);
    }
}

int backup_open_tiered(const struct manifest *m, struct buf *why, struct s3 **ret)
{
    char *bucket, *prefix;
    int err = ERR_UNSUPPORTED;

    backup_locate_tiered(m, &bucket, &prefix);
    if (bucket[0] == '\0')
        buf_put_str(
            why, "the backup refers to remote records of tiered topics, but is too old to name their bucket; "
                 "set GOMSG_S3_BUCKET and GOMSG_S3_PREFIX");
    else
        err = bucket_open_client(bucket, prefix, why, ret);
    mem_free(bucket);
    mem_free(prefix);
    return err;
}

int backup_read_tiered(const struct manifest *m, struct remote_reading how, struct buf *why)
{
    int err;

    if (!needs_bucket(m, &how))
        return 0;
    err = backup_open_tiered(m, why, &how.s3);
    if (err == 0)
        err = backup_read_remote(m, &how, why);
    s3_close(how.s3);
    return err;
}

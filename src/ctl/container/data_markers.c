/* The files in which a data directory records how the image created it (docs/internals/on-disk.md). */
#include <unistd.h>

#include "base/err.h"
#include "base/fileio.h"
#include "ctl/container/container.h"

#define DEFAULT_USER_FILE "default-user"
#define CHOSEN_MODE_FILE "image-chose-primary"
#define GUEST_PASSWORD_FILE "guest-password-user"

static bool has_file(struct conversion *c, const char *data_dir, const char *name)
{
    return access(conversion_printf(c, "%s/%s", data_dir, name), F_OK) == 0;
}

bool data_holds_node(struct conversion *c, const char *data_dir)
{
    return has_file(c, data_dir, "node.id") || has_file(c, data_dir, "raft");
}

/* gomsgd keeps the file first-start until it has created the default user. */
static bool has_its_users(struct conversion *c, const char *data_dir)
{
    return data_holds_node(c, data_dir) && !has_file(c, data_dir, "first-start");
}

static const char *marker_name(struct conversion *c, enum origin o)
{
    return conversion_printf(c, "replaces-%s", origin_name(c, o));
}

bool data_replaces(struct conversion *c, const char *data_dir, enum origin o)
{
    return has_file(c, data_dir, marker_name(c, o));
}

bool data_has_chosen_mode(struct conversion *c, const char *data_dir)
{
    return has_file(c, data_dir, CHOSEN_MODE_FILE);
}

const char *data_default_user(struct conversion *c, const char *data_dir)
{
    if (!has_its_users(c, data_dir) || !has_file(c, data_dir, DEFAULT_USER_FILE))
        return NULL;
    return text_open(c, conversion_printf(c, "%s/" DEFAULT_USER_FILE, data_dir)).rest;
}

const char *data_guest_password_user(struct conversion *c, const char *data_dir)
{
    if (!has_its_users(c, data_dir))
        return NULL;
    if (!has_file(c, data_dir, GUEST_PASSWORD_FILE))
        return "guest";
    return text_open(c, conversion_printf(c, "%s/" GUEST_PASSWORD_FILE, data_dir)).rest;
}

/* NULL removes the file, which a start that failed may have left. */
static void write_file(struct conversion *c, const char *data_dir, const char *name, const char *text)
{
    const char *path = conversion_printf(c, "%s/%s", data_dir, name);
    int err = 0;

    if (text == NULL)
        unlink(path);
    else if ((err = file_make_dirs(data_dir)) == 0)
        err = file_replace(path, text, strlen(text));
    if (err < 0)
        conversion_report_at(c, SEVERITY_INVALID, data_dir, "volume", err_text(err));
}

void data_write_markers(struct conversion *c, const char *data_dir, const char *default_user)
{
    if (!has_its_users(c, data_dir) || c->resets_default_user)
        write_file(c, data_dir, GUEST_PASSWORD_FILE, c->guest_password_user);
    if (data_default_user(c, data_dir) == NULL)
        write_file(c, data_dir, DEFAULT_USER_FILE, default_user);
    if (!data_holds_node(c, data_dir))
        write_file(c, data_dir, CHOSEN_MODE_FILE, c->chose_primary_mode ? "" : NULL);
    for (enum origin o = 0; o < ORIGIN_COUNT && !data_holds_node(c, data_dir); o++)
        write_file(c, data_dir, marker_name(c, o), c->uses[o] ? "" : NULL);
}

/* Puts the data on the volume that the user mounted, which may be at another image's data path. */
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "ctl/container/container.h"

#define CONTROL_SOCKET IMAGE_DATA_DIR "/ctl.sock"
#define FORMER_FILES "{*.rdb,*.aof,appendonlydir/*,{,*/,*/*/}meta.properties,{,mnesia/}*@*/*}"

enum { ANONYMOUS_NAME_LEN = 64 };
enum volume_kind { VOLUME_NONE, VOLUME_ANONYMOUS, VOLUME_NAMED };

/* Subdirectories come before their parents. */
static const char *const usual_dirs[ORIGIN_COUNT] = {
    "/data,/bitnami/redis/data,/bitnami/valkey/data,/bitnami/redis,/bitnami,/var/lib/redis",
    ("/var/lib/kafka/data,/var/lib/kafka,/bitnami/kafka/data,/bitnami/kafka,/bitnami,/kafka,"
     "/tmp/kraft-combined-logs,/tmp/kafka-logs"),
    "/var/lib/rabbitmq/mnesia,/var/lib/rabbitmq,/bitnami/rabbitmq/mnesia,/bitnami/rabbitmq,/bitnami",
};

/* Container engines name the volumes that an image declares with 64 hexadecimal digits. */
static bool is_anonymous(const char *source)
{
    const char *name = strstr(source, "/volumes/");

    return name != NULL && strspn(name + strlen("/volumes/"), "0123456789abcdef") == ANONYMOUS_NAME_LEN;
}

/* Finds the volume at `path`, or with `or_parent` the one that contains it. */
static enum volume_kind find_volume(const char *path, bool or_parent)
{
    FILE *mounts = fopen("/proc/self/mountinfo", "re");
    char source[PATH_MAX], target[PATH_MAX];
    enum volume_kind kind = VOLUME_NONE;

    if (mounts == NULL)
        return kind;
    while (fscanf(mounts, "%*s %*s %*s %4095s %4095s%*[^\n]", source, target) == 2) {
        size_t len = strlen(target);

        if (len > 1 && strncmp(path, target, len) == 0 &&
            (path[len] == '\0' || (or_parent && path[len] == '/')))
            kind = is_anonymous(source) ? VOLUME_ANONYMOUS : VOLUME_NAMED;
    }
    fclose(mounts);
    return kind;
}

bool volume_is_mounted(const char *path)
{
    return find_volume(path, false) != VOLUME_NONE;
}

static bool has_files(struct conversion *c, const char *dir)
{
    for (char **path = text_glob(c, conversion_printf(c, "%s/*", dir)); *path != NULL; path++)
        if (!text_matches(*path, "*/ctl.sock */lost+found"))
            return true;
    return false;
}

static void add_volumes(struct conversion *c, json_t *volumes, const char *dirs, bool or_parent)
{
    for (char **dir = conversion_split(c, dirs, ","); *dir != NULL; dir++) {
        char resolved[PATH_MAX];
        const char *path = realpath(*dir, resolved) != NULL ? resolved : text_absolute_path(c, *dir);

        if (find_volume(path, or_parent) != VOLUME_NONE)
            json_object_set_new_nocheck(volumes, path, json_true());
    }
}

/* Returns the mounted data directories of other images (owned), as keys in order of preference. */
static json_t *find_former_volumes(struct conversion *c)
{
    json_t *volumes = json_object();

    for (int o = 0; o < ORIGIN_COUNT; o++) {
        if (c->former_dirs[o] != NULL)
            add_volumes(c, volumes, c->former_dirs[o], true);
        if (c->uses[o])
            add_volumes(c, volumes, usual_dirs[o], false);
    }
    for (int o = 0; o < ORIGIN_COUNT; o++)
        add_volumes(c, volumes, usual_dirs[o], false);
    return volumes;
}

bool volume_belongs_to(struct conversion *c, enum origin o)
{
    json_t *volumes = json_object();
    bool found;

    if (c->former_dirs[o] != NULL)
        add_volumes(c, volumes, c->former_dirs[o], true);
    add_volumes(c, volumes, usual_dirs[o], false);
    json_object_del(volumes, "/bitnami");
    found = json_object_size(volumes) > 0;
    json_decref(volumes);
    return found;
}

/* Existing data decides, so that a change of the mounts never starts an empty node next to it. */
static const char *choose(struct conversion *c, json_t *volumes)
{
    const char *existing = has_files(c, IMAGE_DATA_DIR) ? IMAGE_DATA_DIR : NULL, *volume;
    const char *first = find_volume(IMAGE_DATA_DIR, false) == VOLUME_NAMED ? IMAGE_DATA_DIR : NULL;
    json_t *unused;

    json_object_foreach (volumes, volume, unused) {
        const char *dir = conversion_printf(c, "%s/gomsg", volume);

        if (first == NULL)
            first = dir;
        if (*text_glob(c, conversion_printf(c, "%s/gomsgd.pid", dir)) == NULL)
            continue;
        if (existing != NULL)
            conversion_report_at(
                c, SEVERITY_INVALID, dir, "volume",
                conversion_printf(c, "%s also holds GoMsg data; choose one with GOMSG_NODE_DATA_DIR",
                                  existing));
        existing = dir;
    }
    return existing != NULL ? existing : first != NULL ? first : IMAGE_DATA_DIR;
}

static void check_volume(struct conversion *c, const char *volume, const char *data_dir)
{
    const char *former = *text_glob(c, conversion_printf(c, "%s/" FORMER_FILES, volume));
    bool chosen = strcmp(data_dir, conversion_printf(c, "%s/gomsg", volume)) == 0;
    bool first_start = chosen && !has_files(c, data_dir);

    if (former != NULL)
        conversion_report_at(
            c, first_start ? SEVERITY_UNSUPPORTED : SEVERITY_IGNORED, former, "former-data",
            "GoMsg neither loads nor changes the former server's data; migrate it with gomsgctl import");
    else if (!chosen)
        conversion_report_at(c, SEVERITY_IGNORED, volume, "volume",
                             conversion_printf(c, "the data is in %s", data_dir));
    if (first_start && access(volume, F_OK) == 0 && access(volume, R_OK | W_OK) != 0 &&
        access(data_dir, W_OK) != 0)
        conversion_report_at(
            c, SEVERITY_INVALID, volume, "volume",
            conversion_printf(
                c, "user %u cannot write to it; change its owner, or run the container as its owner",
                (unsigned)getuid()));
}

const char *volume_choose_data_dir(struct conversion *c, const char *configured)
{
    json_t *volumes = find_former_volumes(c), *unused;
    const char *dir = configured != NULL ? configured : choose(c, volumes), *volume;

    json_object_foreach (volumes, volume, unused) {
        check_volume(c, volume, dir);
    }
    json_decref(volumes);
    return dir;
}

const char *volume_find_data_dir(struct conversion *c, const char *configured)
{
    size_t findings = json_array_size(c->findings);
    const char *dir = volume_choose_data_dir(c, configured);

    while (json_array_size(c->findings) > findings)
        json_array_remove(c->findings, findings);
    return dir;
}

void volume_link_control_socket(struct conversion *c, const char *data_dir)
{
    const char *target = conversion_printf(c, "%s/ctl.sock", text_absolute_path(c, data_dir));
    char resolved[PATH_MAX];
    struct stat status;

    if (lstat(CONTROL_SOCKET, &status) == 0 && S_ISLNK(status.st_mode))
        unlink(CONTROL_SOCKET);
    if (realpath(data_dir, resolved) != NULL && strcmp(resolved, IMAGE_DATA_DIR) == 0)
        return;
    if (symlink(target, CONTROL_SOCKET) != 0 && getenv("GOMSG_DATA_DIR") == NULL)
        conversion_report_at(
            c, SEVERITY_IGNORED, CONTROL_SOCKET, "link",
            conversion_printf(
                c, "it cannot be created; set GOMSG_DATA_DIR=%s for gomsgctl and the health checks",
                data_dir));
}

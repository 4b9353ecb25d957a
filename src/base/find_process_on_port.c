#include "base/find_process_on_port.h"

#include <dirent.h>
#include <pwd.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/mem.h"

enum { TCP_LISTEN_STATE = 0x0a };

/* A listening socket with this port in /proc/net/tcp or tcp6. */
static bool find_socket(const char *table, unsigned port, unsigned long *ret_inode, unsigned *ret_uid)
{
    FILE *f = fopen(table, "re");
    char line[512];
    bool found = false;

    if (f == NULL)
        return false;
    while (!found && fgets(line, sizeof(line), f) != NULL) {
        unsigned at, state;

        /* sl local:port remote:port state queues timer retransmits uid timeout inode */
        found = sscanf(line, " %*d: %*[0-9A-Fa-f]:%x %*s %x %*s %*s %*s %u %*d %lu", &at, &state, ret_uid,
                       ret_inode) == 4 &&
                at == port && state == TCP_LISTEN_STATE;
    }
    fclose(f);
    return found;
}

static bool has_socket(const char *pid, const char *socket)
{
    char *path = mem_printf("/proc/%s/fd", pid), target[64];
    DIR *d = opendir(path);
    struct dirent *e;
    bool found = false;

    while (d != NULL && !found && (e = readdir(d)) != NULL) {
        ssize_t n = readlinkat(dirfd(d), e->d_name, target, sizeof(target) - 1);

        target[n < 0 ? 0 : n] = '\0';
        found = strcmp(target, socket) == 0;
    }
    if (d != NULL)
        closedir(d);
    mem_free(path);
    return found;
}

static char *name_of(const char *pid)
{
    char *path = mem_printf("/proc/%s/comm", pid), name[64] = "";
    FILE *f = fopen(path, "re");

    if (f != NULL && fgets(name, sizeof(name), f) != NULL)
        name[strcspn(name, "\n")] = '\0';
    if (f != NULL)
        fclose(f);
    mem_free(path);
    return mem_printf("%s, pid %s", name[0] == '\0' ? "a process" : name, pid);
}

char *port_holder(uint16_t port)
{
    unsigned long inode;
    unsigned uid;
    char socket[64], *found = NULL;
    const struct passwd *user;
    struct dirent *e;
    DIR *d;

    if (!find_socket("/proc/net/tcp", port, &inode, &uid) &&
        !find_socket("/proc/net/tcp6", port, &inode, &uid))
        return NULL;
    snprintf(socket, sizeof(socket), "socket:[%lu]", inode);
    d = opendir("/proc");
    while (d != NULL && found == NULL && (e = readdir(d)) != NULL) {
        if (e->d_name[0] >= '1' && e->d_name[0] <= '9' && has_socket(e->d_name, socket))
            found = name_of(e->d_name);
    }
    if (d != NULL)
        closedir(d);
    if (found != NULL)
        return found;
    user = getpwuid(uid);
    return user != NULL ? mem_printf("a process of user %s", user->pw_name)
                        : mem_printf("a process of user %u", uid);
}

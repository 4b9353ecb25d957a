#include "server/loopback_trust.h"

#include <unistd.h>

#include "base/diag.h"
#include "base/err.h"
#include "base/fileio.h"
#include "base/mem.h"
#include "cluster/topology/acl/passwords.h"
#include "server/internal.h"

static char *marker_path(const struct server *s)
{
    return mem_printf("%s/login-required", s->config->node_data_dir);
}

void loopback_trust_load(struct server *s)
{
    char *path = marker_path(s);

    s->uses_passwords = access(path, F_OK) == 0;
    mem_free(path);
}

static void store(struct server *s, bool uses_passwords)
{
    char *path = marker_path(s);
    int err;

    __atomic_store_n(&s->uses_passwords, uses_passwords, __ATOMIC_RELAXED);
    server_set_logins(s);
    if (uses_passwords && CONFIG_GET(s->config, security_trust_loopback) == CONFIG_TRUST_AUTO)
        diag_info("local clients must now log in, because a user has a password",
                  "option=security.trust_loopback");
    err = uses_passwords ? file_replace(path, "", 0) : file_remove(path);
    if (err < 0)
        diag_warn("cannot record whether local clients must log in", "file=%s error=\"%s\"", path,
                  err_text(err));
    mem_free(path);
}

void loopback_trust_update(struct server *s, bool is_current)
{
    static struct mutex updating = {.m = PTHREAD_MUTEX_INITIALIZER};
    bool uses_passwords;

    mutex_lock(&updating);
    uses_passwords = topo_passwords_are_used(topology_pin(s->topology));
    topology_unpin(s->topology);
    if (uses_passwords != __atomic_load_n(&s->uses_passwords, __ATOMIC_RELAXED) &&
        (uses_passwords || is_current))
        store(s, uses_passwords);
    mutex_unlock(&updating);
}

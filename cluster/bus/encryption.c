#include "cluster/bus/encryption.h"

#include "cluster/bus/private.h"
#include "io/tls.h"

enum { ENCRYPTED_BUS_LEVEL = 15 }; /* the first builds that can encrypt with the secret have this level_max */

static bool requires_certificates(const struct bus *b)
{
    return b->options.tls != NULL && !b->options.tls_optional;
}

static bool has_key(struct bus *b, bool former)
{
    bool has;

    mutex_lock(&b->lock);
    has = b->options.keys[former] != NULL && (former ? b->former_secret : b->secret)[0] != '\0';
    mutex_unlock(&b->lock);
    return has;
}

void encryption_prepare_listener(struct bus *b, struct listener_options *o)
{
    struct tls *const *keys = b->options.keys;

    o->tls = b->options.tls != NULL ? b->options.tls : keys[0];
    o->tls_use = requires_certificates(b) ? TLS_FOR_NODES : TLS_FOR_NODES_OR_PLAIN;
    if (requires_certificates(b) || keys[0] == NULL)
        return;
    tls_accept_keys_of(keys[0], keys[1]);
    if (b->options.tls != NULL)
        tls_accept_keys_of(b->options.tls, keys[0]);
}

static bool may_dial(struct bus *b, enum bus_encryption method)
{
    if (method == BUS_BY_CERTIFICATE)
        return b->options.tls != NULL;
    if (requires_certificates(b))
        return false;
    if (method != BUS_PLAINTEXT)
        return has_key(b, method == BUS_BY_FORMER_SECRET);
    return !has_key(b, false) ||
           __atomic_load_n(&b->options.level_min, __ATOMIC_RELAXED) < ENCRYPTED_BUS_LEVEL;
}

enum bus_encryption encryption_to_dial(struct bus *b, enum bus_encryption from)
{
    while (from < BUS_ENCRYPTIONS && !may_dial(b, from))
        from++;
    return from;
}

struct tls *encryption_tls(const struct bus *b, enum bus_encryption method)
{
    CHECK(method < BUS_ENCRYPTIONS);
    if (method == BUS_BY_CERTIFICATE)
        return b->options.tls;
    return method == BUS_PLAINTEXT ? NULL : b->options.keys[method == BUS_BY_FORMER_SECRET];
}

bool encryption_is_required(struct bus *b, const struct hello *theirs)
{
    return theirs->level_max >= ENCRYPTED_BUS_LEVEL && has_key(b, false);
}

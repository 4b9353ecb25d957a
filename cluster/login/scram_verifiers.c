/* Derives SCRAM salts and verifiers. SCRAM sends the salt to any client, so it is not secret, but it must not
 * reveal whether a user exists. It is derived from the cluster id and the name, so it is stable across nodes
 * and restarts, even for unknown names. All passwords of a user share it, so each works with SCRAM. */
#include "cluster/login/scram_verifiers.h"

#include <openssl/crypto.h>
#include <openssl/hmac.h>

#include "base/mem.h"
#include "cluster/login/private.h"
#include "cluster/topology/commands.h"

enum {
    SALT_BYTES = 24,
    PASSWORDS_MAX = 8, /* the last N of a command; a user keeps verifiers for no more */
};

struct login_verifiers {
    struct buf user;
    struct scram_verifier like[2];
    unsigned count;
    struct {
        struct buf hash, password;
    } ring[PASSWORDS_MAX];
};

static void own_salt(const struct topology *v, struct slice name, enum sasl_mechanism m,
                     struct scram_verifier *ret)
{
    uint8_t key[sizeof(v->cluster_id) + 1] = {(uint8_t)m};

    if (v != NULL)
        memcpy(key + 1, v->cluster_id, sizeof(v->cluster_id));
    *ret =
        (struct scram_verifier){.mechanism = m, .iterations = SCRAM_ITERATIONS_MIN, .salt_len = SALT_BYTES};
    CHECK(HMAC(EVP_sha256(), key, sizeof(key), name.data, name.len, ret->salt, NULL) != NULL);
}

void login_salt_of(const struct topology *v, struct slice name, enum sasl_mechanism m,
                   struct scram_verifier *ret)
{
    const struct topo_user *u = v == NULL ? NULL : topo_user_find(v, name);
    struct reader r = reader_of(u == NULL ? SLICE_NONE : u->verifiers);

    own_salt(v, name, m, ret);
    for (struct topo_verifier kept; topo_verifier_next(&r, &kept);)
        if (kept.mechanism == m && scram_verifier_read(ret, m, kept.bytes))
            break;
    memset(ret->stored_key, 0, sizeof(ret->stored_key));
    memset(ret->server_key, 0, sizeof(ret->server_key));
}

struct login_verifiers *login_verifiers_new(const struct topology *v, struct slice user, bool adds)
{
    struct login_verifiers *d;

    if (v == NULL)
        return NULL;
    d = mem_zalloc(sizeof(*d));
    buf_put_slice(&d->user, user);
    /* A verifier set via Kafka has a client-chosen salt, which additional verifiers must share. */
    (adds ? login_salt_of : own_salt)(v, user, SASL_SCRAM_SHA_256, &d->like[0]);
    (adds ? login_salt_of : own_salt)(v, user, SASL_SCRAM_SHA_512, &d->like[1]);
    return d;
}

static void wipe(struct buf *b)
{
    if (b->len != 0)
        OPENSSL_cleanse(b->data, b->len);
    buf_fini(b);
}

void login_verifiers_add(struct login_verifiers *d, struct slice hash, struct slice password)
{
    unsigned at = d->count++ % PASSWORDS_MAX;

    wipe(&d->ring[at].hash);
    wipe(&d->ring[at].password);
    buf_put_slice(&d->ring[at].hash, hash);
    buf_put_slice(&d->ring[at].password, password);
}

void login_verifiers_derive(struct login_verifiers *d, struct buf *command)
{
    struct buf all = {0}, bytes = {0};

    for (unsigned back = 1; back <= MIN_OF(d->count, (unsigned)PASSWORDS_MAX); back++) {
        unsigned at = (d->count - back) % PASSWORDS_MAX;

        for (size_t i = 0; command != NULL && i < ARRAY_LEN(d->like); i++) {
            struct scram_verifier v = d->like[i];

            scram_derive(&v, buf_slice(&d->ring[at].password));
            buf_clear(&bytes);
            scram_verifier_put(&bytes, &v);
            topo_verifier_put(&all, &(struct topo_verifier){(uint8_t)v.mechanism,
                                                            buf_slice(&d->ring[at].hash), buf_slice(&bytes)});
        }
        wipe(&d->ring[at].hash);
        wipe(&d->ring[at].password);
    }
    if (command != NULL)
        topo_cmd_user_verifiers(command, buf_slice(&d->user), buf_slice(&all));
    buf_fini(&all);
    buf_fini(&bytes);
    buf_fini(&d->user);
    mem_free(d);
}

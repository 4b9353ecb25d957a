/* TLS 1.3 with a pre-shared key and an ephemeral key exchange (RFC 8446, 2.2). The server needs no certificate
 * and the client trusts none, so only the key can authenticate either side. */
#include <openssl/hmac.h>
#include <openssl/sha.h>
#include <string.h>

#include "base/diag.h"
#include "io/tls_private.h"

#define CIPHER "TLS_AES_128_GCM_SHA256"
/* Handshakes share a thread with Raft's heartbeats. A system's openssl.cnf may prefer P-384, which takes
 * over ten times as long as the first two. */
#define GROUPS "X25519:P-256:P-384"
#define NODE_PREFIX "gomsg-node-"

/* Whoever sees a handshake can test guesses of the secret. Each guess costs this many hashes. */
enum { STRETCH_ROUNDS = 16384 };

static void store_key(struct tls *tls, struct tls_key *key)
{
    mutex_lock(&tls->lock);
    tls->key = *key;
    mutex_unlock(&tls->lock);
    OPENSSL_cleanse(key, sizeof(*key));
}

void tls_set_link_secret(struct tls *tls, const char *secret)
{
    struct tls_key key = {.identity = "gomsg-link"};

    SHA256((const unsigned char *)secret, strlen(secret), key.bytes);
    store_key(tls, &key);
}

void tls_set_node_secret(struct tls *tls, const char *secret)
{
    struct tls_key key = {0};
    uint8_t digest[SHA256_DIGEST_LENGTH];

    if (secret[0] != '\0') {
        CHECK(PKCS5_PBKDF2_HMAC(secret, (int)strlen(secret), (const uint8_t *)NODE_PREFIX,
                                sizeof(NODE_PREFIX) - 1, STRETCH_ROUNDS, EVP_sha256(), sizeof(key.bytes),
                                key.bytes) == 1);
        /* During a change of the secret, the identity tells the server which key the client has. */
        SHA256(key.bytes, sizeof(key.bytes), digest);
        snprintf(key.identity, sizeof(key.identity), NODE_PREFIX "%016llx",
                 (unsigned long long)be64_get(digest));
    }
    store_key(tls, &key);
}

void tls_accept_keys_of(struct tls *tls, struct tls *other)
{
    CHECK(tls->also_accepts == NULL && tls != other);
    tls->also_accepts = other;
}

/* Copies the key, unless there is none or `wanted` names another. Returns its size, or 0. */
static unsigned copy_key(struct tls *tls, const char *wanted, struct tls_key *ret)
{
    mutex_lock(&tls->lock);
    *ret = tls->key;
    mutex_unlock(&tls->lock);
    return ret->identity[0] != '\0' && (wanted == NULL || strcmp(wanted, ret->identity) == 0)
               ? sizeof(ret->bytes)
               : 0;
}

static unsigned client_key(SSL *ssl, const char *hint, char *identity, unsigned identity_size,
                           unsigned char *bytes, unsigned size)
{
    struct tls_key key;
    unsigned found = copy_key(SSL_get_app_data(ssl), NULL, &key);

    (void)hint;
    CHECK(size >= found);
    snprintf(identity, identity_size, "%s", key.identity);
    memcpy(bytes, key.bytes, found);
    OPENSSL_cleanse(&key, sizeof(key));
    return found;
}

static unsigned server_key(SSL *ssl, const char *identity, unsigned char *bytes, unsigned size)
{
    struct tls_key key;
    unsigned found = 0;

    for (struct tls *tls = SSL_get_app_data(ssl); tls != NULL && found == 0; tls = tls->also_accepts)
        found = copy_key(tls, identity, &key);
    CHECK(size >= found);
    memcpy(bytes, key.bytes, found);
    OPENSSL_cleanse(&key, sizeof(key));
    if (found == 0 && strncmp(identity, NODE_PREFIX, strlen(NODE_PREFIX)) == 0)
        DIAG_EVERY(DIAG_WARN, "refused a node", "reason=\"%s\"",
                   "the secrets differ: cluster.secret must be the same on every node");
    return found;
}

SSL_CTX *tls_psk_context(void)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());

    CHECK(ctx != NULL);
    SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION);
    SSL_CTX_set_ciphersuites(ctx, CIPHER);
    SSL_CTX_set1_groups_list(ctx, GROUPS);
    SSL_CTX_set_psk_client_callback(ctx, client_key);
    SSL_CTX_set_psk_server_callback(ctx, server_key);
    SSL_CTX_set_num_tickets(ctx, 0);
    return ctx;
}

void tls_psk_begin(struct tls_conn *t)
{
    SSL_set_app_data(t->ssl, t->tls);
    if (t->dialled || t->use == TLS_FOR_CLIENTS || t->tls->also_accepts == NULL)
        return;
    SSL_set_psk_server_callback(t->ssl, server_key);
    SSL_set_ciphersuites(t->ssl, CIPHERS_1_3); /* tls.ciphers may lack that of the key */
}

/* TLS 1.3 with a pre-shared key and an ephemeral key exchange (RFC 8446, 2.2). The server has no certificate
 * and the client trusts none, so only the key can authenticate either side. */
#include <openssl/sha.h>
#include <string.h>

#include "io/tls_private.h"

#define IDENTITY "gomsg-link"

static unsigned derive_key(const SSL *ssl, unsigned char *key, unsigned size)
{
    const char *secret = SSL_CTX_get_app_data(SSL_get_SSL_CTX(ssl));

    if (size < SHA256_DIGEST_LENGTH)
        return 0;
    SHA256((const unsigned char *)secret, strlen(secret), key);
    return SHA256_DIGEST_LENGTH;
}

static unsigned client_key(SSL *ssl, const char *hint, char *identity, unsigned identity_size,
                           unsigned char *key, unsigned key_size)
{
    (void)hint;
    snprintf(identity, identity_size, IDENTITY);
    return derive_key(ssl, key, key_size);
}

static unsigned server_key(SSL *ssl, const char *identity, unsigned char *key, unsigned key_size)
{
    return strcmp(identity, IDENTITY) == 0 ? derive_key(ssl, key, key_size) : 0;
}

SSL_CTX *tls_psk_context(const char *secret)
{
    SSL_CTX *ctx = SSL_CTX_new(TLS_method());

    CHECK(ctx != NULL);
    SSL_CTX_set_app_data(ctx, (void *)secret);
    SSL_CTX_set_min_proto_version(ctx, TLS1_3_VERSION);
    SSL_CTX_set_ciphersuites(ctx, "TLS_AES_128_GCM_SHA256");
    SSL_CTX_set_psk_client_callback(ctx, client_key);
    SSL_CTX_set_psk_server_callback(ctx, server_key);
    SSL_CTX_set_num_tickets(ctx, 0);
    return ctx;
}

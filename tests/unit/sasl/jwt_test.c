#include <criterion/criterion.h>
#include <openssl/core_names.h>
#include <openssl/ec.h>
#include <openssl/pem.h>
#include <openssl/rsa.h>

#include "base/check.h"
#include "sasl/base64.h"
#include "sasl/jwt.h"

#define NOW_MS 1000000000
#define GOOD "{\"sub\":\"ada\",\"iss\":\"us\",\"aud\":[\"x\",\"gomsg\"],\"exp\":1000060}"

static void put_url(struct buf *out, const void *data, size_t len)
{
    size_t at = out->len;

    base64_put(out, slice_of(data, len));
    for (size_t i = at; i < out->len; i++)
        out->data[i] = out->data[i] == '+' ? '-' : out->data[i] == '/' ? '_' : out->data[i];
    while (out->len > at && out->data[out->len - 1] == '=')
        out->len--;
}

static size_t half_of(EVP_PKEY *key)
{
    return (size_t)(EVP_PKEY_get_bits(key) + 7) / 8;
}

/* With the algorithm `alg`, whatever the header says. */
static void sign(struct buf *token, EVP_PKEY *key, const char *alg, const char *header, const char *claims)
{
    const char *hash = alg[2] == '2' ? "SHA256" : alg[2] == '3' ? "SHA384" : alg[2] == '5' ? "SHA512" : NULL;
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    uint8_t signature[512];
    size_t len = sizeof(signature);
    EVP_PKEY_CTX *of_key;

    put_url(token, header, strlen(header));
    buf_put_u8(token, '.');
    put_url(token, claims, strlen(claims));
    cr_assert_eq(EVP_DigestSignInit_ex(ctx, &of_key, hash, NULL, NULL, key, NULL), 1);
    if (alg[0] == 'P')
        cr_assert_eq(EVP_PKEY_CTX_set_rsa_padding(of_key, RSA_PKCS1_PSS_PADDING), 1);
    cr_assert_eq(EVP_DigestSign(ctx, signature, &len, token->data, token->len), 1);
    EVP_MD_CTX_free(ctx);
    if (EVP_PKEY_is_a(key, "EC")) {
        const uint8_t *der = signature;
        ECDSA_SIG *pair = d2i_ECDSA_SIG(NULL, &der, (long)len);

        len = 2 * half_of(key);
        BN_bn2binpad(ECDSA_SIG_get0_r(pair), signature, (int)len / 2);
        BN_bn2binpad(ECDSA_SIG_get0_s(pair), signature + len / 2, (int)len / 2);
        ECDSA_SIG_free(pair);
    }
    buf_put_u8(token, '.');
    put_url(token, signature, len);
}

static void put_number(struct buf *out, const char *member, EVP_PKEY *key, const char *param)
{
    uint8_t bytes[512];
    BIGNUM *n = NULL;

    cr_assert_eq(EVP_PKEY_get_bn_param(key, param, &n), 1);
    buf_printf(out, "\",\"%s\":\"", member);
    put_url(
        out, bytes,
        (size_t)(EVP_PKEY_is_a(key, "EC") ? BN_bn2binpad(n, bytes, (int)half_of(key)) : BN_bn2bin(n, bytes)));
    BN_free(n);
}

static void put_jwks(struct buf *out, EVP_PKEY *key)
{
    uint8_t raw[32];
    size_t len = sizeof(raw);

    buf_put_str(out, "{\"keys\":[{\"kty\":\"oct\",\"k\":\"AAAA\"},{\"kid\":\"one\",\"kty\":\"");
    if (EVP_PKEY_is_a(key, "RSA")) {
        buf_put_str(out, "RSA");
        put_number(out, "n", key, OSSL_PKEY_PARAM_RSA_N);
        put_number(out, "e", key, OSSL_PKEY_PARAM_RSA_E);
    } else if (EVP_PKEY_is_a(key, "EC")) {
        buf_printf(out, "EC\",\"crv\":\"P-%d", EVP_PKEY_get_bits(key));
        put_number(out, "x", key, OSSL_PKEY_PARAM_EC_PUB_X);
        put_number(out, "y", key, OSSL_PKEY_PARAM_EC_PUB_Y);
    } else {
        cr_assert_eq(EVP_PKEY_get_raw_public_key(key, raw, &len), 1);
        buf_put_str(out, "OKP\",\"crv\":\"Ed25519\",\"x\":\"");
        put_url(out, raw, len);
    }
    buf_put_str(out, "\"}]}");
}

static struct token_keys *keys_of(EVP_PKEY *key, bool as_pem)
{
    BIO *pem = BIO_new(BIO_s_mem());
    struct token_keys *keys = NULL;
    struct buf text = {0};

    cr_assert_eq(PEM_write_bio_PUBKEY(pem, key), 1);
    if (as_pem)
        buf_advance(&text, (size_t)BIO_read(pem, buf_reserve(&text, 4096), 4096));
    else
        put_jwks(&text, key);
    (void)token_keys_read(buf_slice(&text), &keys);
    BIO_free(pem);
    buf_fini(&text);
    return keys;
}

static bool takes(const struct token_keys *keys, EVP_PKEY *key, const char *alg, const char *header,
                  const char *claims)
{
    const struct token_rules rules = {"us", "gomsg", "sub"};
    struct buf token = {0}, user = {0};
    int64_t expires_ms;
    bool taken;

    sign(&token, key, alg, header, claims);
    taken = token_check(keys, &rules, buf_slice(&token), NOW_MS, &user, &expires_ms) == NULL;
    cr_assert(!taken || (slice_eq(buf_slice(&user), SLICE_LIT("ada")) && expires_ms == NOW_MS + 60000));
    token.data[token.len - 4] ^= 3;
    cr_assert_not_null(token_check(keys, &rules, buf_slice(&token), NOW_MS, &user, &expires_ms));
    buf_fini(&token);
    buf_fini(&user);
    return taken;
}

static void try_key(EVP_PKEY *key, const char *algorithms)
{
    for (int as_pem = 0; as_pem < 2; as_pem++) {
        struct token_keys *keys = keys_of(key, as_pem);

        cr_assert_not_null(keys, "%s", algorithms);
        for (size_t at = 0; at < strlen(algorithms); at += 6) {
            char header[64];

            snprintf(header, sizeof(header), "{\"alg\":\"%.5s\",\"kid\":\"one\"}", algorithms + at);
            cr_assert(takes(keys, key, algorithms + at, header, GOOD), "%s", header);
        }
        token_keys_unref(keys);
    }
    EVP_PKEY_free(key);
}

Test(token, every_algorithm_with_keys_of_both_forms)
{
    try_key(EVP_RSA_gen(2048), "RS256 RS384 RS512 PS256 PS384 PS512");
    try_key(EVP_EC_gen("P-256"), "ES256");
    try_key(EVP_EC_gen("P-384"), "ES384");
    try_key(EVP_EC_gen("P-521"), "ES512");
    try_key(EVP_PKEY_Q_keygen(NULL, NULL, "ED25519"), "EdDSA");
}

Test(token, what_is_not_signed_by_us_for_us_and_for_now_is_refused)
{
    static const char *const headers[] = {
        "{\"alg\":\"none\"}",
        "{\"alg\":\"HS256\"}",
        "{\"alg\":\"RS256\"}",
        "{}",
        "[",
        "{\"alg\":\"ES256\",\"kid\":\"two\"}",
        "{\"alg\":\"ES256\",\"crit\":[\"b64\"]}",
    };
    static const char *const claims[] = {
        "{\"sub\":\"ada\",\"iss\":\"us\",\"aud\":\"gomsg\"}",
        "{\"sub\":\"ada\",\"iss\":\"us\",\"aud\":\"gomsg\",\"exp\":1000000}",
        "{\"sub\":\"ada\",\"iss\":\"us\",\"aud\":\"gomsg\",\"exp\":1000060,\"nbf\":1000040}",
        "{\"sub\":\"ada\",\"iss\":\"them\",\"aud\":\"gomsg\",\"exp\":1000060}",
        "{\"sub\":\"ada\",\"iss\":\"us\",\"aud\":[\"other\",7],\"exp\":1000060}",
        "{\"sub\":\"ada\",\"iss\":\"us\",\"exp\":1000060}",
        "{\"sub\":7,\"iss\":\"us\",\"aud\":\"gomsg\",\"exp\":1000060}",
        "{\"sub\":\"bob\",\"sub\":\"ada\",\"iss\":\"us\",\"aud\":\"gomsg\",\"exp\":1000060}",
        "[]",
    };
    const char *header = "{\"alg\":\"ES256\"}";
    EVP_PKEY *key = EVP_EC_gen("P-256"), *other = EVP_EC_gen("P-256");
    struct token_keys *keys = keys_of(key, false);

    cr_assert(takes(keys, key, "ES256", header, GOOD));
    cr_assert_not(takes(keys, other, "ES256", header, GOOD));
    for (size_t i = 0; i < ARRAY_LEN(headers); i++)
        cr_assert_not(takes(keys, key, "ES256", headers[i], GOOD), "%s", headers[i]);
    for (size_t i = 0; i < ARRAY_LEN(claims); i++)
        cr_assert_not(takes(keys, key, "ES256", header, claims[i]), "%s", claims[i]);
    token_keys_unref(keys);
    EVP_PKEY_free(key);
    EVP_PKEY_free(other);
}

static bool takes_with(const char *in_header, const char *in_claims)
{
    EVP_PKEY *key = EVP_EC_gen("P-256");
    struct token_keys *keys = keys_of(key, false);
    char header[256], claims[12000];
    bool taken;

    snprintf(header, sizeof(header), "{%s%s\"alg\":\"ES256\"}", in_header, in_header[0] == '\0' ? "" : ",");
    snprintf(claims, sizeof(claims), "{%s%s%s", in_claims, in_claims[0] == '\0' ? "" : ",", &GOOD[1]);
    taken = takes(keys, key, "ES256", header, claims);
    token_keys_unref(keys);
    EVP_PKEY_free(key);
    return taken;
}

Test(token, only_bearer_access_tokens_are_accepted)
{
    static const struct {
        const char *header, *claims;
        bool taken;
    } cases[] = {
        {"\"typ\":\"JWT\"", "\"typ\":\"Bearer\",\"nonce\":\"n\"", true},
        {"\"typ\":\"application/AT+JWT\"", "\"at_hash\":\"h\"", true},
        {"\"typ\":\"application/okta-internal-at+jwt\"", "", true},
        {"", "\"token_use\":\"access\",\"events\":[\"concerts\"],\"cnf\":null,\"nbf\":999999.5", true},
        {"\"typ\":\"logout+jwt\"", "", false},
        {"\"typ\":\"id_token+jwt\"", "", false},
        {"\"typ\":\"dpop+jwt\"", "\"typ\":\"Bearer\"", false},
        {"", "\"typ\":\"ID\"", false},
        {"", "\"typ\":\"Refresh\"", false},
        {"", "\"typ\":\"Logout\"", false},
        {"", "\"typ\":\"ID\",\"typ\":\"ID\"", false},
        {"", "\"token_use\":\"id\"", false},
        {"", "\"tokenName\":\"id_token\"", false},
        {"", "\"at_hash\":\"h\"", false},
        {"", "\"c_hash\":\"h\"", false},
        {"", "\"events\":{\"http:\\/\\/schemas.openid.net/event/backchannel-logout\":{}}", false},
        {"\"typ\":\"at+jwt\"", "\"cnf\":{\"jkt\":\"t\"}", false},
        {"", "\"cnf\":{\"x5t#S256\":\"t\"}", false},
        {"", "\"nbf\":\"9999999999\"", false},
        {"", "\"nbf\":null", false},
        {"", "\"nbf\":1e999", false},
    };

    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        cr_expect_eq(takes_with(cases[i].header, cases[i].claims), cases[i].taken, "%s %s", cases[i].header,
                     cases[i].claims);
}

Test(token, claims_that_are_not_read_may_hold_anything)
{
    static const char *const claims[] = {
        "\"id\":123456789012345678901234567890",
        "\"x\":[1e999,{\"y\":NaN}]",
        "\"name\":\"a\\u0000b\"",
        "\"sub\\u0000\":\"bob\"",
        "\"name\":\"\\ud83d\"",
        "\"name\":\"\xe9\"",
        "\"x\":1,\"x\":2",
        "\"x\":{\"sub\":1,\"sub\":2}",
        "\"x\":\"\\u0000\\\",\\\"sub\\\":\\\"bob\\\\\" , \"y\" : \"}\"",
    };
    char deep[8005] = "\"x\":";

    for (size_t i = 0; i < ARRAY_LEN(claims); i++)
        cr_expect(takes_with("", claims[i]), "%s", claims[i]);
    memset(deep + 4, '[', 4000);
    memset(deep + 4004, ']', 4000);
    cr_expect(takes_with("", deep));
}

Test(token, keys_for_encryption_verify_nothing)
{
    static const struct {
        const char *members;
        unsigned keys;
    } cases[] = {
        {"\"use\":\"sig\",\"alg\":\"ES256\"", 1},
        {"\"key_ops\":[\"verify\"]", 1},
        {"\"use\":\"enc\"", 0},
        {"\"key_ops\":[\"encrypt\",\"wrapKey\"]", 0},
        {"\"alg\":\"ECDH-ES+A128KW\"", 0},
        {"\"alg\":\"RSA-OAEP-256\"", 0},
    };
    EVP_PKEY *key = EVP_EC_gen("P-256");

    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        struct token_keys *keys;
        struct buf set = {0};

        put_jwks(&set, key);
        set.len -= strlen("}]}");
        buf_printf(&set, ",%s}]}", cases[i].members);
        cr_assert_null(token_keys_read_published(buf_slice(&set), &keys));
        cr_expect_eq(token_keys_count(keys), cases[i].keys, "%s", cases[i].members);
        token_keys_unref(keys);
        buf_fini(&set);
    }
    EVP_PKEY_free(key);
}

Test(token, weak_keys_and_files_without_any_are_refused)
{
    EVP_PKEY *weak = EVP_RSA_gen(1024);
    struct token_keys *keys;

    cr_assert_null(keys_of(weak, true));
    cr_assert_not_null(token_keys_read(SLICE_NONE, &keys));
    cr_assert_not_null(token_keys_read(SLICE_LIT("{\"keys\":[{\"kty\":\"EC\",\"x\":\"AA\"}]}"), &keys));
    EVP_PKEY_free(weak);
}

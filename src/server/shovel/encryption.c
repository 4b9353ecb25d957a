#include "server/shovel/encryption.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include "sasl/base64.h"

enum { TAG_SIZE = 16, KEY_SIZE = 64 };

static const char *const uri_settings[] = {"src-uri", "dest-uri", "uri"};

bool shovel_encryption_is_on(const struct config *cfg)
{
    return cfg->security_encryption_key[0] != '\0';
}

/* Appends the result. Encrypting sets `tag`, and decrypting verifies it. */
static bool run_cipher(const char *secret, bool encrypts, struct slice context, struct slice input,
                       uint8_t tag[TAG_SIZE], struct buf *out)
{
    const struct slice label = SLICE_LIT("gomsg shovel URI");
    EVP_CIPHER *cipher = EVP_CIPHER_fetch(NULL, "AES-256-SIV", NULL);
    EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
    uint8_t key[KEY_SIZE], *result = buf_reserve(out, input.len);
    int len;
    bool ok = HMAC(EVP_sha512(), secret, (int)strlen(secret), label.data, label.len, key, NULL) != NULL &&
              cipher != NULL && ctx != NULL &&
              EVP_CipherInit_ex2(ctx, cipher, key, NULL, encrypts, NULL) == 1 &&
              (encrypts || EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_SET_TAG, TAG_SIZE, tag) == 1) &&
              EVP_CipherUpdate(ctx, NULL, &len, context.data, (int)context.len) == 1 &&
              EVP_CipherUpdate(ctx, result, &len, input.data, (int)input.len) == 1 &&
              EVP_CipherFinal_ex(ctx, result, &len) == 1 &&
              (!encrypts || EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_GET_TAG, TAG_SIZE, tag) == 1);

    if (ok)
        buf_advance(out, input.len);
    OPENSSL_cleanse(key, sizeof(key));
    EVP_CIPHER_CTX_free(ctx);
    EVP_CIPHER_free(cipher);
    ERR_clear_error(); /* TLS on this thread shares the error queue */
    return ok;
}

static bool is_ciphertext(const json_t *setting)
{
    return json_object_size(setting) == 1 && json_is_string(json_object_get(setting, "encrypted"));
}

/* Both return the new setting, or NULL to keep it. */
typedef json_t *transform_fn(const struct config *cfg, struct slice context, const json_t *setting);

static json_t *decrypted(const struct config *cfg, struct slice context, const json_t *setting)
{
    const char *const secrets[] = {cfg->security_encryption_key, cfg->security_former_encryption_key};
    struct buf bytes = {0}, text = {0};
    json_t *plain = NULL;
    bool is_valid = is_ciphertext(setting) &&
                    base64_read(&bytes, api_slice(json_object_get(setting, "encrypted")), BASE64_PADDED) &&
                    bytes.len > TAG_SIZE;

    for (size_t i = 0; is_valid && i < ARRAY_LEN(secrets) && text.len == 0; i++)
        if (secrets[i][0] != '\0' &&
            run_cipher(secrets[i], false, context, slice_of(bytes.data + TAG_SIZE, bytes.len - TAG_SIZE),
                       bytes.data, &text))
            plain = json_loadb((const char *)text.data, text.len, JSON_DECODE_ANY, NULL);
    buf_fini(&bytes);
    buf_fini(&text);
    return plain;
}

static json_t *encrypted(const struct config *cfg, struct slice context, const json_t *setting)
{
    struct buf text = {0}, bytes = {0};
    uint8_t tag[TAG_SIZE] = {0};
    json_t *result;

    if (is_ciphertext(setting))
        return NULL;
    CHECK(json_dump_callback(setting, admin_json_write, &text, JSON_COMPACT | JSON_ENCODE_ANY) == 0);
    buf_put(&bytes, tag, TAG_SIZE);
    CHECK(run_cipher(cfg->security_encryption_key, true, context, buf_slice(&text), tag, &bytes));
    memcpy(bytes.data, tag, TAG_SIZE);
    buf_clear(&text);
    base64_put(&text, buf_slice(&bytes));
    result = json_pack("{s:o}", "encrypted", admin_json_slice(buf_slice(&text)));
    buf_fini(&bytes);
    buf_fini(&text);
    return result;
}

static void transform_object(const struct config *cfg, const struct topo_parameter *p, json_t *object,
                             transform_fn *transform)
{
    for (size_t i = 0; i < ARRAY_LEN(uri_settings); i++) {
        const json_t *setting = json_object_get(object, uri_settings[i]);
        struct buf context = {0};
        json_t *changed;

        if (setting == NULL)
            continue;
        buf_put_lslice(&context, p->component);
        buf_put_lslice(&context, p->scope);
        buf_put_lslice(&context, p->name);
        buf_put_str(&context, uri_settings[i]);
        changed = transform(cfg, buf_slice(&context), setting);
        if (changed != NULL)
            json_object_set_new(object, uri_settings[i], changed);
        buf_fini(&context);
    }
}

/* An upstream set has no valid use for a URI, but definitions may store one. */
static void transform_value(const struct config *cfg, const struct topo_parameter *p, json_t *value,
                            transform_fn *transform)
{
    transform_object(cfg, p, value, transform);
    for (size_t i = 0; i < json_array_size(value); i++)
        transform_object(cfg, p, json_array_get(value, i), transform);
}

void shovel_decrypt(const struct config *cfg, const struct topo_parameter *p, json_t *value)
{
    transform_value(cfg, p, value, decrypted);
}

void shovel_encrypt(const struct config *cfg, const struct topo_parameter *p, json_t *value)
{
    CHECK(cfg->security_encryption_key[0] != '\0');
    shovel_decrypt(cfg, p, value); /* it may have the former key */
    transform_value(cfg, p, value, encrypted);
}

bool shovel_is_encrypted(const json_t *value)
{
    for (size_t i = 0; i < ARRAY_LEN(uri_settings); i++)
        if (is_ciphertext(json_object_get(value, uri_settings[i])))
            return true;
    return false;
}

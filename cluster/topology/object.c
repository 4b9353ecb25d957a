#include "cluster/topology/object.h"

#include <openssl/evp.h>
#include <openssl/crypto.h>
#include <stddef.h>

#include "base/check.h"
#include "base/mem.h"

/* Copies the bytes of s to *at, moves *at on, and returns the copy. */
static struct slice place(uint8_t **at, struct slice s)
{
    struct slice copy = slice_of(*at, s.len);

    if (s.len != 0)
        memcpy(*at, s.data, s.len);
    *at += s.len;
    return copy;
}

/* `strings`: where slices stand in the object. */
static void *copy(const void *object, size_t size, const uint16_t *strings, size_t n)
{
    size_t total = size;
    uint8_t *o, *at;

    for (size_t i = 0; i < n; i++)
        total += ((const struct slice *)((const uint8_t *)object + strings[i]))->len;
    o = mem_alloc(total);
    at = o + size;
    memcpy(o, object, size);
    for (size_t i = 0; i < n; i++) {
        struct slice *s = (struct slice *)(o + strings[i]);

        *s = place(&at, *s);
    }
    return o;
}

#define COPY(type, ...)                                                                                      \
    struct type *type##_copy(const struct type *o)                                                           \
    {                                                                                                        \
        static const uint16_t strings[] = {__VA_ARGS__};                                                     \
                                                                                                             \
        return copy(o, sizeof(*o), strings, ARRAY_LEN(strings));                                             \
    }
#define AT(type, member) offsetof(struct type, member)

COPY(topo_vhost, AT(topo_vhost, name))
COPY(topo_user, AT(topo_user, name), AT(topo_user, foreign_hash), AT(topo_user, tags), AT(topo_user, rules), AT(topo_user, verifiers))
COPY(topo_permission, AT(topo_permission, user), AT(topo_permission, vhost), AT(topo_permission, configure), AT(topo_permission, write),
     AT(topo_permission, read))
COPY(topo_rule, AT(topo_rule, user), AT(topo_rule, name), AT(topo_rule, vhost), AT(topo_rule, exchange), AT(topo_rule, host))
COPY(topo_parameter, AT(topo_parameter, component), AT(topo_parameter, scope), AT(topo_parameter, name), AT(topo_parameter, value))
COPY(topo_exchange, AT(topo_exchange, vhost), AT(topo_exchange, name), AT(topo_exchange, args))
COPY(topo_queue, AT(topo_queue, vhost), AT(topo_queue, name), AT(topo_queue, args))
COPY(topo_binding, AT(topo_binding, routing_key), AT(topo_binding, args))
COPY(topo_topic, AT(topo_topic, name), AT(topo_topic, configs), AT(topo_topic, inherited), AT(topo_topic, homes), AT(topo_topic, moves))
COPY(topo_node, AT(topo_node, name), AT(topo_node, rack), AT(topo_node, endpoints[0].host), AT(topo_node, endpoints[1].host),
     AT(topo_node, endpoints[2].host), AT(topo_node, endpoints[3].host), AT(topo_node, endpoints[4].host),
     AT(topo_node, endpoints[5].host), AT(topo_node, endpoints[6].host), AT(topo_node, endpoints[7].host),
     AT(topo_node, endpoints[8].host))
_Static_assert(TOPO_LISTENERS == 9, "a listener without a copy of its host");
COPY(topo_config_item, AT(topo_config_item, name), AT(topo_config_item, value))

static void digest(struct slice salt, struct slice password, uint8_t hash[32])
{
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    unsigned len = 32;

    CHECK(ctx != NULL && EVP_DigestInit_ex(ctx, EVP_sha256(), NULL) == 1);
    CHECK(EVP_DigestUpdate(ctx, salt.data, salt.len) == 1 && EVP_DigestUpdate(ctx, password.data, password.len) == 1);
    CHECK(EVP_DigestFinal_ex(ctx, hash, &len) == 1 && len == 32);
    EVP_MD_CTX_free(ctx);
}

void topo_password_hash(const uint8_t salt[4], struct slice password, uint8_t hash[32])
{
    digest(slice_of(salt, 4), password, hash);
}

void topo_password_word(struct slice password, char ret[TOPO_PASSWORD_WORD + 1])
{
    static const char digits[] = "0123456789abcdef";
    uint8_t hash[32];

    digest(SLICE_LIT(""), password, hash);
    ret[0] = '#';
    for (size_t i = 0; i < sizeof(hash); i++) {
        ret[1 + 2 * i] = digits[hash[i] >> 4];
        ret[2 + 2 * i] = digits[hash[i] & 15];
    }
    ret[TOPO_PASSWORD_WORD] = '\0';
}

/* The next word of a user's rules, and what is left behind it; false at the end, and where the selectors begin, whose words are not the user's. */
static bool next_word(struct slice *rules, struct slice *ret)
{
    const uint8_t *blank = rules->len == 0 ? NULL : memchr(rules->data, ' ', rules->len);
    size_t n = blank == NULL ? rules->len : (size_t)(blank - rules->data);

    if (rules->len == 0 || rules->data[0] == '(')
        return false;
    *ret = slice_of(rules->data, n);
    n += blank != NULL;
    *rules = slice_of(rules->data + n, rules->len - n);
    return true;
}

bool topo_user_has_rule(const struct topo_user *u, struct slice word)
{
    struct slice rules = u->rules;
    bool found = false;

    for (struct slice w; next_word(&rules, &w);)
        found |= w.len == word.len && CRYPTO_memcmp(w.data, word.data, w.len) == 0;
    return found;
}

void topo_rules_without_passwords(struct buf *out, struct slice rules)
{
    size_t at = out->len;

    for (struct slice w; next_word(&rules, &w);) {
        if (w.len == 0 || w.data[0] == '#' || slice_eq(w, SLICE_LIT("nopass")))
            continue;
        if (out->len != at)
            buf_put_u8(out, ' ');
        buf_put_slice(out, w);
    }
    if (rules.len != 0 && out->len != at)
        buf_put_u8(out, ' ');
    buf_put_slice(out, rules);
}

bool topo_is_foreign_hash(struct slice hash)
{
    return hash.len == TOPO_MD5_BYTES || hash.len == TOPO_SHA512_BYTES;
}

/* An OpenSSL that is limited to FIPS has no MD5: then no password fits. */
static bool fits_foreign_hash(const struct topo_user *u, struct slice password)
{
    const EVP_MD *kind = u->foreign_hash.len == TOPO_MD5_BYTES ? EVP_md5() : EVP_sha512();
    EVP_MD_CTX *ctx = EVP_MD_CTX_new();
    uint8_t hash[EVP_MAX_MD_SIZE];
    bool made = ctx != NULL && EVP_DigestInit_ex(ctx, kind, NULL) == 1 &&
                EVP_DigestUpdate(ctx, u->salt, sizeof(u->salt)) == 1 &&
                EVP_DigestUpdate(ctx, password.data, password.len) == 1 &&
                EVP_DigestFinal_ex(ctx, hash, NULL) == 1;

    EVP_MD_CTX_free(ctx);
    return made && CRYPTO_memcmp(hash, u->foreign_hash.data, u->foreign_hash.len) == 0;
}

bool topo_user_password_ok(const struct topo_user *u, struct slice password)
{
    char word[TOPO_PASSWORD_WORD + 1];
    uint8_t hash[32];

    topo_password_hash(u->salt, password, hash);
    if (password.len != 0 && CRYPTO_memcmp(hash, u->hash, sizeof(hash)) == 0)
        return true;
    if (password.len != 0 && u->foreign_hash.len != 0 && fits_foreign_hash(u, password))
        return true;
    if (u->rules.len == 0)
        return false;
    topo_password_word(password, word);
    return topo_user_has_rule(u, slice_str(word));
}

const char *topo_user_barred(const struct topology *v, struct slice name, bool from_loopback)
{
    const struct topo_user *u = topo_user_find(v, name);

    if (u == NULL)
        return "there is no such user";
    if (slice_eq(name, SLICE_LIT("guest")) && !from_loopback)
        return "guest is for clients on the server's machine; gomsgctl user add creates others";
    if (topo_user_has_rule(u, SLICE_LIT("off")))
        return "the user is disabled (gomsgctl user enable)";
    return NULL;
}

const char *topo_login(const struct topology *v, struct slice name, struct slice password, bool from_loopback)
{
    const struct topo_user *u = topo_user_find(v, name);
    const char *why = topo_user_barred(v, name, from_loopback);

    if (why != NULL)
        return why;
    return topo_user_has_rule(u, SLICE_LIT("nopass")) || topo_user_password_ok(u, password) ? NULL : "the password is wrong";
}

static bool has_tag(struct slice tags, const char *tag)
{
    for (size_t at = 0, end; at < tags.len; at = end + 1) {
        for (end = at; end < tags.len && tags.data[end] != ',' && tags.data[end] != ' '; end++)
            ;
        if (slice_ieq(slice_of(tags.data + at, end - at), tag))
            return true;
    }
    return false;
}

bool topo_user_has_tag(const struct topo_user *u, const char *tag)
{
    return has_tag(u->tags, tag);
}

bool topo_tags_administer(struct slice tags)
{
    return has_tag(tags, "administrator");
}

enum topo_rights topo_user_rights(const struct topo_user *u)
{
    if (!topo_tags_administer(u->tags))
        return has_tag(u->tags, "monitoring") ? TOPO_MONITORS : TOPO_USES;
    return slice_eq(u->name, SLICE_LIT("guest")) && topo_user_password_ok(u, SLICE_LIT("guest")) ? TOPO_MONITORS : TOPO_ADMINISTERS;
}

#include "sasl/sasl.h"

static const char *const names[SASL_MECHANISMS] = {
    [SASL_PLAIN] = "PLAIN",
    [SASL_SCRAM_SHA_256] = "SCRAM-SHA-256",
    [SASL_SCRAM_SHA_512] = "SCRAM-SHA-512",
    [SASL_OAUTHBEARER] = "OAUTHBEARER",
    [SASL_EXTERNAL] = "EXTERNAL",
};

const char *sasl_name(enum sasl_mechanism m)
{
    return names[m];
}

enum sasl_mechanism sasl_find(struct slice name)
{
    unsigned m = 0;

    while (m < SASL_MECHANISMS && !slice_eq(name, slice_str(names[m])))
        m++;
    return (enum sasl_mechanism)m;
}

bool sasl_split(struct slice *rest, uint8_t end, struct slice *ret)
{
    const uint8_t *at = rest->len == 0 ? NULL : memchr(rest->data, end, rest->len);

    if (at == NULL)
        return false;
    *ret = slice_of(rest->data, (size_t)(at - rest->data));
    *rest = slice_of(at + 1, rest->len - ret->len - 1);
    return true;
}

bool sasl_read_name(struct buf *out, struct slice name)
{
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];

        if (c == '=') {
            struct slice code = slice_of(name.data + i + 1, name.len - i > 2 ? 2 : 0);

            c = slice_eq(code, SLICE_LIT("2C")) ? ',' : slice_eq(code, SLICE_LIT("3D")) ? '=' : 0;
            i += 2;
        }
        if (c == 0)
            return false;
        buf_put_u8(out, c);
    }
    return name.len != 0;
}

bool sasl_read_header(struct slice *rest, struct buf *ret_as)
{
    struct slice binding, authzid;

    if (!sasl_split(rest, ',', &binding) || !sasl_split(rest, ',', &authzid))
        return false;
    if (!slice_eq(binding, SLICE_LIT("n")) && !slice_eq(binding, SLICE_LIT("y")))
        return false;
    if (authzid.len == 0)
        return true;
    return authzid.len > 2 && memcmp(authzid.data, "a=", 2) == 0 &&
           sasl_read_name(ret_as, slice_of(authzid.data + 2, authzid.len - 2));
}

bool sasl_read_plain(struct slice message, struct slice *ret_as, struct slice *ret_user,
                     struct slice *ret_password)
{
    if (!sasl_split(&message, 0, ret_as) || !sasl_split(&message, 0, ret_user))
        return false;
    *ret_password = message;
    return true;
}

bool sasl_read_bearer(struct slice message, struct buf *ret_as, struct slice *ret_token)
{
    struct slice pair, key, scheme;

    *ret_token = SLICE_NONE;
    if (!sasl_read_header(&message, ret_as) || !sasl_split(&message, 1, &pair) || pair.len != 0)
        return false;
    while (sasl_split(&message, 1, &pair)) {
        if (pair.len == 0)
            return message.len == 0 && ret_token->len != 0;
        if (!sasl_split(&pair, '=', &key))
            return false;
        if (!slice_eq(key, SLICE_LIT("auth")))
            continue;
        if (!sasl_split(&pair, ' ', &scheme) || !slice_ieq(scheme, "bearer"))
            return false;
        *ret_token = pair;
    }
    return false;
}

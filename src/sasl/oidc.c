#include "sasl/oidc.h"

#include <jansson.h>
#include <stdio.h>

static bool is_https(const char *url)
{
    return strncmp(url, "https://", 8) == 0;
}

static const char *after_scheme(const char *url)
{
    return is_https(url) ? url + 8 : strncmp(url, "http://", 7) == 0 ? url + 7 : "";
}

bool oidc_url_is_loopback(const char *url)
{
    static const char *const hosts[] = {"127.0.0.1", "[::1]", "localhost"};
    const char *rest = after_scheme(url);

    for (size_t i = 0; i < sizeof(hosts) / sizeof(hosts[0]); i++) {
        if (strncmp(rest, hosts[i], strlen(hosts[i])) != 0)
            continue;
        rest += strlen(hosts[i]);
        if (*rest == ':')
            rest += 1 + strspn(rest + 1, "0123456789");
        return *rest == '/' || *rest == '\0';
    }
    return false;
}

const char *oidc_url_check(const char *url)
{
    const char *host = after_scheme(url);
    size_t host_len = strcspn(host, "/");

    if (host_len == 0 || (!is_https(url) && !oidc_url_is_loopback(url)))
        return "the URL must start with https://HOST; http:// is allowed only for loopback";
    if (memchr(host, '@', host_len) != NULL)
        return "the URL must not contain credentials";
    for (const unsigned char *c = (const unsigned char *)url; *c != '\0'; c++)
        if (*c <= ' ' || *c > '~' || *c == '"' || *c == '\\')
            return "the URL contains a character that must be percent-encoded";
    return strlen(url) < OIDC_URL_MAX ? NULL : "the URL is longer than 2047 bytes";
}

/* OpenID Connect Discovery 1.0, section 4.1. */
void oidc_discovery_url(const char *issuer, char ret[OIDC_URL_MAX])
{
    size_t len = strlen(issuer);

    if (len != 0 && issuer[len - 1] == '/')
        len--;
    snprintf(ret, OIDC_URL_MAX, "%.*s/.well-known/openid-configuration", (int)len, issuer);
}

/* Section 4.3 requires an identical issuer. */
const char *oidc_read_discovery(struct slice document, const char *issuer, char ret[OIDC_URL_MAX])
{
    json_t *object = json_loadb((const char *)document.data, document.len, JSON_REJECT_DUPLICATES, NULL);
    const char *named = json_string_value(json_object_get(object, "issuer"));
    const char *url = json_string_value(json_object_get(object, "jwks_uri"));
    const char *error = NULL;

    if (named == NULL || url == NULL)
        error = "it is not a discovery document with issuer and jwks_uri";
    else if (strcmp(named, issuer) != 0)
        error = "its issuer differs from security.token_issuer";
    else if (oidc_url_check(url) != NULL || (is_https(issuer) && !is_https(url)))
        error = "its jwks_uri is not a valid HTTPS URL";
    else
        memcpy(ret, url, strlen(url) + 1);
    json_decref(object);
    return error;
}

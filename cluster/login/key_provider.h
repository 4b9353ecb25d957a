/* Keeps an identity provider's token verification keys current. One thread downloads them periodically and
 * on request. A download replaces all keys, and a failed one changes nothing. Any thread; only
 * key_provider_free blocks. */
#ifndef GM_CLUSTER_LOGIN_KEY_PROVIDER_H
#define GM_CLUSTER_LOGIN_KEY_PROVIDER_H

#include "cluster/login/http_download.h"
#include "sasl/jwt.h"
#include "sasl/oidc.h"

struct key_provider;

/* Strings are borrowed until key_provider_free. */
struct key_provider_options {
    const char *keys_url; /* "": discover it from the issuer */
    const char *issuer, *ca;
    uint64_t refresh_ms;
};

struct key_provider_status {
    unsigned keys;
    uint64_t downloads, failures;
    int64_t downloaded_ms;          /* wall clock time of the last success; 0: none */
    char url[OIDC_URL_MAX];         /* of the last request */
    char error[DOWNLOAD_ERROR_MAX]; /* of the last attempt, or "" */
};

/* Returns NULL or an error message. Does not wait for the first download. */
const char *key_provider_new(const struct key_provider_options *options, struct key_provider **ret);
void key_provider_free(struct key_provider *p); /* NULL is fine */
/* Returns a new reference, or NULL before the first download. */
struct token_keys *key_provider_keys(struct key_provider *p);
/* Requests a download, and returns the time of the request. */
uint64_t key_provider_request(struct key_provider *p);
/* Whether an attempt that started after that request has ended. */
bool key_provider_has_tried(struct key_provider *p, uint64_t requested_us);
void key_provider_get_status(struct key_provider *p, struct key_provider_status *ret);
void key_provider_register_metrics(struct key_provider *p); /* clear the gauges before freeing `p` */

#endif

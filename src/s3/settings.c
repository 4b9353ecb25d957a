/* Builds a client from the s3 options and the AWS environment variables. */
#include <stdlib.h>

#include "base/err.h"
#include "base/libcurl.h"
#include "base/mem.h"
#include "config/config.h"
#include "s3/private.h"

#define ALPHANUMERIC "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

enum { PATH_STYLE_AUTO, PATH_STYLE_ALWAYS }; /* s3.path_style */

const char *s3_env(const char *name, const char *otherwise)
{
    const char *value = getenv(name);

    return value != NULL && value[0] != '\0' ? value : otherwise;
}

static const char *option_or(const char *option, const char *otherwise)
{
    return option[0] != '\0' ? option : otherwise;
}

static bool consists_of(const char *text, const char *allowed)
{
    return text[strspn(text, allowed)] == '\0';
}

/* The host and port of a URL without a path; empty if it is not one. */
static struct slice authority_of(const char *url)
{
    size_t at = strncmp(url, "https://", 8) == 0 ? 8 : strncmp(url, "http://", 7) == 0 ? 7 : 0;
    size_t len = strspn(url + at, ALPHANUMERIC "-._:[]");

    return slice_of(url + at, at != 0 && consists_of(url + at + len, "/") ? len : 0);
}

static char *normalize_prefix(struct slice rest, bool *ret_valid)
{
    struct buf path = {0};

    *ret_valid = true;
    for (size_t i = 0; i < rest.len; i++)
        *ret_valid &= rest.data[i] >= ' ';
    while (rest.len != 0) {
        struct slice part = slice_cut(&rest, '/');

        *ret_valid &= !slice_eq(part, SLICE_LIT(".")) && !slice_eq(part, SLICE_LIT(".."));
        buf_put_slice(&path, part);
        buf_put_str(&path, part.len != 0 ? "/" : "");
    }
    buf_put_u8(&path, 0);
    return (char *)path.data;
}

static char *endpoint_of(const struct s3 *s, const char *service, const char *custom)
{
    return custom != NULL ? mem_strdup(custom)
                          : mem_printf("https://%s.%s.amazonaws.com%s", service, s->region,
                                       strncmp(s->region, "cn-", 3) == 0 ? ".cn" : "");
}

/* A compatible service answers STS requests at its s3.endpoint, but Amazon's endpoints for S3 do not. */
static const char *custom_sts_endpoint(const struct config *config)
{
    bool has_sts = config->s3_endpoint[0] != '\0' && strstr(config->s3_endpoint, ".amazonaws.com") == NULL;

    return s3_env("AWS_ENDPOINT_URL_STS", s3_env("AWS_ENDPOINT_URL", has_sts ? config->s3_endpoint : NULL));
}

static bool set_endpoints(struct s3 *s, const struct config *config)
{
    const char *custom =
        option_or(config->s3_endpoint, s3_env("AWS_ENDPOINT_URL_S3", s3_env("AWS_ENDPOINT_URL", NULL)));
    char *endpoint = endpoint_of(s, "s3", custom);
    struct slice host = authority_of(endpoint);
    bool in_path = config->s3_path_style == PATH_STYLE_AUTO ? custom != NULL || strchr(s->bucket, '.') != NULL
                                                            : config->s3_path_style == PATH_STYLE_ALWAYS;

    s->origin =
        mem_printf("%.*s%s%s%.*s", (int)((const char *)host.data - endpoint), endpoint,
                   in_path ? "" : s->bucket, in_path ? "" : ".", (int)host.len, (const char *)host.data);
    s->bucket_path = in_path ? mem_printf("/%s", s->bucket) : mem_strdup("");
    s->sts_endpoint = endpoint_of(s, "sts", custom_sts_endpoint(config));
    mem_free(endpoint);
    return host.len != 0 && authority_of(s->sts_endpoint).len != 0;
}

/* Returns what is wrong, or NULL. */
static const char *configure(struct s3 *s, const struct config *config, const char *prefix)
{
    bool valid;

    s->region = mem_strdup(
        option_or(config->s3_region, s3_env("AWS_REGION", s3_env("AWS_DEFAULT_REGION", "us-east-1"))));
    s->ca = mem_strdup(option_or(config->s3_ca, s3_env("AWS_CA_BUNDLE", "")));
    s->encryption =
        mem_strdup(strcasecmp(config->s3_encryption, "AES256") == 0 ? "AES256" : config->s3_encryption);
    s->credentials_file = mem_strdup(config->s3_credentials_file);
    s->timeout_ms = (uint32_t)config->s3_timeout_ms;
    s->prefix = normalize_prefix(slice_str(prefix), &valid);
    if (!valid)
        return "the prefix in a bucket cannot contain control characters, . or ..";
    if (strspn(s->bucket, ALPHANUMERIC) == 0 || !consists_of(s->bucket, ALPHANUMERIC "-._"))
        return "a bucket name consists of letters, digits, dots and dashes";
    if (!consists_of(s->region, ALPHANUMERIC "-_"))
        return "s3.region consists of letters, digits and dashes";
    if (!consists_of(s->encryption, ALPHANUMERIC "-_:/"))
        return "s3.encryption must be AES256, aws:kms or the id of a KMS key";
    if (!set_endpoints(s, config))
        return "s3.endpoint and AWS_ENDPOINT_URL must be http://HOST[:PORT] or https://HOST[:PORT]";
    libcurl_init();
    return NULL;
}

int s3_open(const struct config *config, const char *bucket, const char *prefix, struct buf *why,
            struct s3 **ret)
{
    struct s3 *s = mem_zalloc(sizeof(*s));
    const char *problem;

    mutex_init(&s->lock);
    s->bucket = mem_strdup(bucket);
    problem = configure(s, config, prefix);
    if (problem != NULL) {
        buf_put_str(why, problem);
        s3_close(s);
        return ERR_INVALID;
    }
    *ret = s;
    return 0;
}

void s3_close(struct s3 *s)
{
    if (s == NULL)
        return;
    s3_http_close(s);
    mutex_fini(&s->lock);
    mem_free(s->bucket);
    mem_free(s->region);
    mem_free(s->ca);
    mem_free(s->encryption);
    mem_free(s->credentials_file);
    mem_free(s->prefix);
    mem_free(s->origin);
    mem_free(s->bucket_path);
    mem_free(s->sts_endpoint);
    mem_free(s);
}

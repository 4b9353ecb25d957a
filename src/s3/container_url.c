/* Decides where container credentials are requested, by the rules of the AWS SDKs. */
#include "base/ip_network.h"
#include "base/libcurl.h"
#include "base/mem.h"
#include "s3/private.h"

#define ECS_AGENT "169.254.170.2"

/* Loopback, and the agents of ECS and EKS Pod Identity. No name is resolved: its address could change. */
static bool allows_plain_http(const char *host)
{
    static const char *const networks[] = {"127.0.0.0/8", "::1", ECS_AGENT, "169.254.170.23", "fd00:ec2::23"};
    const char *unbracketed = host + (host[0] == '[');
    char *text = mem_strdup_slice(slice_of(unbracketed, strcspn(unbracketed, "]")));
    struct ip_network address, network;
    bool is_address = ip_network_parse(text, &address), allowed = strcasecmp(host, "localhost") == 0;

    for (size_t i = 0; i < ARRAY_LEN(networks) && is_address; i++) {
        CHECK(ip_network_parse(networks[i], &network));
        allowed |= ip_network_contains(&network, address.ip);
    }
    mem_free(text);
    return allowed;
}

/* libcurl parses the URL, so the host that is checked is the one that it contacts. */
static bool is_allowed(const char *url)
{
    char *host = NULL, *user = NULL;
    CURLU *parts = curl_url();
    bool allowed;

    CHECK(parts != NULL);
    allowed =
        curl_url_set(parts, CURLUPART_URL, url, 0) == CURLUE_OK &&
        curl_url_get(parts, CURLUPART_HOST, &host, 0) == CURLUE_OK &&
        curl_url_get(parts, CURLUPART_USER, &user, 0) == CURLUE_NO_USER &&
        (strncmp(url, "https://", 8) == 0 || (strncmp(url, "http://", 7) == 0 && allows_plain_http(host)));
    curl_free(host);
    curl_free(user);
    curl_url_cleanup(parts);
    return allowed;
}

char *s3_container_url(const char *relative, const char *full, struct buf *why)
{
    char *url = relative != NULL ? mem_printf("http://" ECS_AGENT "%s", relative) : mem_strdup(full);

    if ((relative == NULL || relative[0] == '/') && is_allowed(url))
        return url;
    buf_put_str(why, relative != NULL ? S3_RELATIVE_URI " must be a path that begins with a slash"
                                      : S3_FULL_URI
                         " must be an https:// URL, or an http:// URL of a loopback address or of the "
                         "ECS or EKS agent, without a user name");
    mem_free(url);
    return NULL;
}

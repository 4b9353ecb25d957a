/* Protects against CSRF and DNS rebinding. A browser on a trusted machine also runs untrusted pages. These
 * can submit forms to this node or, by pointing their own name at it, read its responses. */
#include <arpa/inet.h>

#include "server/api/console.h"

/* Without port and brackets. */
static struct slice host_of(struct slice authority)
{
    bool bracketed = authority.len != 0 && authority.data[0] == '[';
    const uint8_t *end;

    if (authority.len == 0)
        return authority;
    end = memchr(authority.data, bracketed ? ']' : ':', authority.len);
    return end == NULL ? authority
                       : slice_of(authority.data + bracketed, (size_t)(end - authority.data) - bracketed);
}

static bool is_address(struct slice host)
{
    char text[INET6_ADDRSTRLEN];
    struct in6_addr unused;

    if (host.len >= sizeof(text))
        return false;
    snprintf(text, sizeof(text), "%.*s", SHOWN(host));
    return inet_pton(AF_INET, text, &unused) == 1 || inet_pton(AF_INET6, text, &unused) == 1;
}

bool api_host_is_trusted(const struct api_request *r)
{
    struct slice host = host_of(http_call_header(r->call, "Host"));
    struct slice advertised = host_of(slice_str(r->server->config->http_advertise));
    char name[256];

    snprintf(name, sizeof(name), "%.*s", SHOWN(advertised));
    return host.len == 0 || is_address(host) || slice_ieq(host, "localhost") || slice_ieq(host, name);
}

/* Browsers send Sec-Fetch-Site only over TLS and to loopback, but send Origin with every state-changing
 * request. A proxy may rewrite Host. A cross-site page cannot add custom headers without CORS permission. */
bool api_is_cross_site(const struct api_request *r)
{
    struct slice site = http_call_header(r->call, "Sec-Fetch-Site");
    struct slice origin = http_call_header(r->call, "Origin"), host = http_call_header(r->call, "Host");
    const uint8_t *slashes = origin.len == 0 ? NULL : memmem(origin.data, origin.len, "://", 3);

    if (site.len != 0)
        return slice_ieq(site, "cross-site") || slice_ieq(site, "same-site");
    if (origin.len == 0 || http_call_header(r->call, "X-Requested-With").len != 0)
        return false;
    if (slashes == NULL)
        return true;
    origin = slice_of(slashes + 3, origin.len - (size_t)(slashes + 3 - origin.data));
    return !slice_eq(origin, host) && !slice_eq(origin, http_call_header(r->call, "X-Forwarded-Host"));
}

/* Protects against CSRF and DNS rebinding. A browser on a trusted machine also runs untrusted pages. These
 * can submit forms to this node or, by pointing their own name at it, read its responses. */
#include "protocols/http/host_header.h"
#include "server/api/console.h"

bool api_host_is_trusted(const struct api_request *r)
{
    return http_host_is_own(http_call_header(r->call, "Host"), r->server->config->http_advertise);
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

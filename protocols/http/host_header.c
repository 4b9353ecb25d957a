#include "protocols/http/host_header.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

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
    snprintf(text, sizeof(text), "%.*s", (int)host.len, (const char *)host.data);
    return inet_pton(AF_INET, text, &unused) == 1 || inet_pton(AF_INET6, text, &unused) == 1;
}

bool http_host_is_own(struct slice header, const char *advertised)
{
    struct slice host = host_of(header), own = host_of(slice_str(advertised == NULL ? "" : advertised));
    char name[256];

    snprintf(name, sizeof(name), "%.*s", (int)own.len, (const char *)own.data);
    if (host.len == 0 || is_address(host) || slice_ieq(host, "localhost") || slice_ieq(host, name))
        return true;
    return gethostname(name, sizeof(name)) == 0 && slice_ieq(host, name);
}

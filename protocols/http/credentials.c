#include "protocols/http/credentials.h"

#include <strings.h>

#define BEARER "Bearer "

struct http_credentials http_credentials_of(struct MHD_Connection *c)
{
    const char *header = MHD_lookup_connection_value(c, MHD_HEADER_KIND, MHD_HTTP_HEADER_AUTHORIZATION);
    struct http_credentials found = {.secret = slice_str("")};

    if (header != NULL && strncasecmp(header, BEARER, strlen(BEARER)) == 0) {
        header += strlen(BEARER);
        found.user = slice_str("");
        found.secret = slice_str(header + strspn(header, " "));
        return found;
    }
    found.basic_user = MHD_basic_auth_get_username_password(c, &found.basic_password);
    if (found.basic_user != NULL)
        found.user = slice_str(found.basic_user);
    if (found.basic_password != NULL)
        found.secret = slice_str(found.basic_password);
    return found;
}

void http_credentials_fini(struct http_credentials *credentials)
{
    MHD_free(credentials->basic_user);
    MHD_free(credentials->basic_password);
}

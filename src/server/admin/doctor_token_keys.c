/* Reports the state of the key downloads from the identity provider. */
#include "base/clock.h"
#include "cluster/login/tokens.h"
#include "server/admin/admin.h"

void doctor_check_token_keys(struct server *s, json_t *out)
{
    struct key_provider *p = logins_provider(s->logins);
    struct key_provider_status status;
    struct buf finding = {0};
    const char *advice = "";

    if (p == NULL)
        return;
    key_provider_get_status(p, &status);
    if (status.downloads == 0)
        buf_put_str(&finding, "no token verification keys have been downloaded");
    else
        buf_printf(&finding, "token verification keys: %u, downloaded %lld s ago", status.keys,
                   (long long)(clock_wall_ms() - status.downloaded_ms) / 1000);
    if (status.error[0] != '\0')
        buf_printf(&finding, "; cannot use %s: %s", status.url, status.error);
    if (status.error[0] != '\0' || status.keys == 0)
        advice = "check the identity provider, its URL and security.token_ca";
    else if (s->config->security_token_issuer[0] == '\0')
        advice = "set security.token_issuer: a provider may sign other tenants' tokens with the same keys";
    json_array_append_new(out, json_pack("{s:s, s:s, s:o, s:s}", "check", "tokens", "level",
                                         advice[0] == '\0' ? "ok" : "warn", "finding",
                                         admin_json_slice(buf_slice(&finding)), "advice", advice));
    buf_fini(&finding);
}

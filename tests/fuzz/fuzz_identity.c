/* Input from an identity provider or a certificate: discovery documents, key sets, claims, scopes, subjects
 * and principal mapping rules. */
#include "base/check.h"
#include "base/mem.h"
#include "cluster/topology/acl/principal.h"
#include "io/certificate_name.h"
#include "io/principal_rules.h"
#include "sasl/jwt.h"
#include "sasl/oidc.h"
#include "sasl/token_scopes.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void as_provider_document(struct slice input)
{
    struct token_keys *keys = NULL;
    char url[OIDC_URL_MAX];

    if (oidc_read_discovery(input, "https://id.example", url) == NULL)
        CHECK(strncmp(url, "https://", 8) == 0);
    (void)token_keys_read_published(input, &keys);
    (void)token_key_is_unknown(keys, input);
    token_keys_unref(keys);
}

static void check_rule(const struct topo_rule *rule, void *arg)
{
    enum rule_face face = rule_kinds[rule->kind].face;

    (void)arg;
    CHECK((face == FACE_KAFKA || face == FACE_RABBITMQ) && rule->name.len <= RULE_TEXT_MAX);
    (void)scope_pattern_matches(rule->name, SLICE_LIT("orders.eu"), SLICE_LIT("/"));
}

static void as_claims(struct slice input)
{
    char path[] = "realm_access.roles", alias[] = "app=gomsg.redis:~{sub}:* gomsg.read:*/{sub}";
    char *paths[] = {path}, *aliases[] = {alias};
    const struct scope_options options = {"gomsg", NULL, paths, aliases, 1, 1};
    json_t *claims = json_loadb((const char *)input.data, input.len, 0, NULL);
    struct buf scopes = {0}, principal = {0};

    if (token_scopes_collect(claims, &options, &scopes) == NULL) {
        CHECK(scopes.len == 0 || memchr(scopes.data, 0, scopes.len) == NULL);
        principal_put(&principal, SLICE_LIT("ada"), buf_slice(&scopes));
        CHECK(slice_eq(principal_name(buf_slice(&principal)), SLICE_LIT("ada")));
        principal_each_rule(buf_slice(&principal), check_rule, NULL);
    }
    json_decref(claims);
    buf_fini(&scopes);
    buf_fini(&principal);
}

static void as_mapping_rules(struct slice input)
{
    char *text = mem_strdup_slice(input), user[256];
    struct buf why = {0};
    struct principal_rules *rules = principal_rules_new(text, &why);

    CHECK((rules == NULL) == (why.len != 0));
    if (rules != NULL && principal_rules_apply(rules, SLICE_LIT("CN=Ada,OU=dev,O=shop"), user, sizeof(user)))
        CHECK(user[0] != '\0');
    principal_rules_free(rules);
    buf_fini(&why);
    mem_free(text);
}

static void as_subject(struct slice der)
{
    X509_NAME *subject = d2i_X509_NAME(NULL, &der.data, (long)der.len);
    X509 *certificate = X509_new();

    if (subject != NULL)
        (void)X509_set_subject_name(certificate, subject);
    for (unsigned source = TLS_COMMON_NAME; source <= TLS_SAN_EMAIL; source++) {
        struct buf name = {0};

        (void)certificate_name(certificate, (enum tls_principal)source, &name);
        buf_fini(&name);
    }
    X509_NAME_free(subject);
    X509_free(certificate);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct slice input = slice_of(data, size);

    as_provider_document(input);
    as_claims(input);
    principal_each_rule(input, check_rule, NULL);
    as_mapping_rules(input);
    as_subject(input);
    return 0;
}

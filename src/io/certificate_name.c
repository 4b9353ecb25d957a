#include "io/certificate_name.h"

#include <openssl/err.h>
#include <openssl/x509v3.h>

#include "base/check.h"

enum { NAME_BYTES_MAX = 4096 };

/* Java's X500Principal knows only the keywords of RFC 2253. RabbitMQ's are in rabbit_cert_info.erl. */
static const struct keyword {
    const char *text;
    int nid;
    enum { BOTH, KAFKA, RABBITMQ } known_to;
} keywords[] = {
    {"CN", NID_commonName, BOTH},
    {"L", NID_localityName, BOTH},
    {"ST", NID_stateOrProvinceName, BOTH},
    {"O", NID_organizationName, BOTH},
    {"OU", NID_organizationalUnitName, BOTH},
    {"C", NID_countryName, BOTH},
    {"STREET", NID_streetAddress, KAFKA},
    {"DC", NID_domainComponent, BOTH},
    {"UID", NID_userId, BOTH},
    {"SN", NID_surname, RABBITMQ},
    {"GIVENNAME", NID_givenName, RABBITMQ},
    {"INITIALS", NID_initials, RABBITMQ},
    {"GENERATIONQUALIFIER", NID_generationQualifier, RABBITMQ},
    {"TITLE", NID_title, RABBITMQ},
    {"SERIALNUMBER", NID_serialNumber, RABBITMQ},
    {"PSEUDONYM", NID_pseudonym, RABBITMQ},
    {"EMAILADDRESS", NID_pkcs9_emailAddress, RABBITMQ},
};

/* With `special`, escapes those characters and the ends of the value (RFC 4514, 2.4). */
static bool put_text(struct buf *out, const ASN1_STRING *value, const char *special)
{
    unsigned char *text = NULL;
    int len = ASN1_STRING_to_UTF8(&text, value);

    for (int i = 0; i < len; i++) {
        if (special != NULL && (strchr(special, text[i]) != NULL || (text[i] == '#' && i == 0) ||
                                (text[i] == ' ' && (i == 0 || i == len - 1))))
            buf_put_u8(out, '\\');
        buf_put_u8(out, text[i]);
    }
    OPENSSL_free(text);
    return len >= 0;
}

static bool put_der_hex(struct buf *out, const ASN1_STRING *value)
{
    unsigned char *der = NULL;
    int len = i2d_ASN1_PRINTABLE(value, &der);

    buf_put_u8(out, '#');
    for (int i = 0; i < len; i++)
        buf_printf(out, "%02x", der[i]);
    OPENSSL_free(der);
    return len > 0;
}

static bool put_attribute(struct buf *out, const X509_NAME_ENTRY *entry, bool as_kafka)
{
    const ASN1_OBJECT *type = X509_NAME_ENTRY_get_object(entry);
    const ASN1_STRING *value = X509_NAME_ENTRY_get_data(entry);
    const char *special = as_kafka ? ",+\"\\<>;=#" : ",+\"\\<>;";
    char oid[128];
    int len;

    for (size_t i = 0; i < ARRAY_LEN(keywords); i++) {
        if (keywords[i].nid == OBJ_obj2nid(type) && keywords[i].known_to != (as_kafka ? RABBITMQ : KAFKA)) {
            buf_printf(out, "%s=", keywords[i].text);
            return put_text(out, value, special);
        }
    }
    len = OBJ_obj2txt(oid, sizeof(oid), type, 1);
    if (len <= 0 || (size_t)len >= sizeof(oid))
        return false;
    buf_printf(out, "%s=", oid);
    return as_kafka ? put_der_hex(out, value) : put_text(out, value, special);
}

static int rdn_at(const X509_NAME *subject, int index)
{
    return X509_NAME_ENTRY_set(X509_NAME_get_entry(subject, index));
}

/* The relative names appear in reverse order, and the attributes of each in their own order. */
static bool put_subject(struct buf *out, const X509_NAME *subject, bool as_kafka)
{
    for (int end = X509_NAME_entry_count(subject), first; end > 0; end = first) {
        first = end - 1;
        while (first > 0 && rdn_at(subject, first - 1) == rdn_at(subject, first))
            first--;
        for (int i = first; i < end; i++) {
            if (out->len != 0)
                buf_put_u8(out, i == first ? ',' : '+');
            if (!put_attribute(out, X509_NAME_get_entry(subject, i), as_kafka))
                return false;
        }
    }
    return true;
}

static bool put_common_name(struct buf *out, const X509_NAME *subject)
{
    int at = X509_NAME_get_index_by_NID(subject, NID_commonName, -1);

    /* Reject multiple common names: the CA may have verified only another one. */
    if (at < 0 || X509_NAME_get_index_by_NID(subject, NID_commonName, at) >= 0)
        return false;
    return put_text(out, X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, at)), NULL);
}

/* Takes the first name of the type, as RabbitMQ does. SPIFFE allows only one URI (X509-SVID, section 2). */
static bool put_alternative_name(struct buf *out, const X509 *certificate, int type)
{
    GENERAL_NAMES *names = X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    unsigned count = 0;
    bool ok = false;

    for (int i = 0; i < sk_GENERAL_NAME_num(names); i++) {
        const GENERAL_NAME *name = sk_GENERAL_NAME_value(names, i);

        if (name->type == type && count++ == 0)
            ok = put_text(out, name->d.ia5, NULL);
    }
    GENERAL_NAMES_free(names);
    return ok && (type != GEN_URI || count == 1);
}

bool certificate_name(const X509 *certificate, enum tls_principal source, struct buf *out)
{
    static const int types[] = {
        [TLS_SAN_URI] = GEN_URI, [TLS_SAN_DNS] = GEN_DNS, [TLS_SAN_EMAIL] = GEN_EMAIL};
    const X509_NAME *subject = X509_get_subject_name(certificate);
    bool ok;

    if (source == TLS_COMMON_NAME)
        ok = put_common_name(out, subject);
    else if (source == TLS_KAFKA_DN || source == TLS_RABBITMQ_DN)
        ok = put_subject(out, subject, source == TLS_KAFKA_DN);
    else
        ok = put_alternative_name(out, certificate, types[source]);
    ERR_clear_error(); /* TLS on this thread shares the error queue */
    return ok && out->len != 0 && out->len <= NAME_BYTES_MAX && memchr(out->data, '\0', out->len) == NULL;
}

/* Reads the XML documents of S3 and STS. */
#include <ctype.h>
#include <expat.h>
#include <stdlib.h>
#include <time.h>

#include "base/check.h"
#include "base/err.h"
#include "s3/private.h"

/* ---- elements ---- */

typedef void element_fn(const char *name, const char *text, void *arg);

struct parser {
    XML_Parser expat;
    struct buf text;
    element_fn *fn;
    void *arg;
};

static void on_start(void *parser, const char *name, const char **attributes)
{
    (void)name;
    (void)attributes;
    buf_clear(&((struct parser *)parser)->text);
}

static void on_text(void *parser, const char *text, int len)
{
    buf_put(&((struct parser *)parser)->text, text, (size_t)len);
}

static void on_end(void *parser, const char *name)
{
    struct parser *p = parser;

    p->fn(name, s3_text(&p->text), p->arg);
    buf_clear(&p->text);
}

/* Entities could expand without bounds. */
static void on_doctype(void *parser, const char *name, const char *system, const char *public, int subset)
{
    (void)name;
    (void)system;
    (void)public;
    (void)subset;
    XML_StopParser(((struct parser *)parser)->expat, XML_FALSE);
}

static bool parse(struct slice document, struct parser *p, XML_StartElementHandler start,
                  XML_EndElementHandler end)
{
    bool valid;

    while (document.len != 0 && isspace(document.data[0])) /* S3 sends spaces during a slow request */
        document = slice_of(document.data + 1, document.len - 1);
    p->expat = XML_ParserCreate(NULL);
    CHECK(p->expat != NULL);
    XML_SetUserData(p->expat, p);
    XML_SetElementHandler(p->expat, start, end);
    XML_SetCharacterDataHandler(p->expat, on_text);
    XML_SetStartDoctypeDeclHandler(p->expat, on_doctype);
    valid = document.len <= S3_DOCUMENT_MAX &&
            XML_Parse(p->expat, (const char *)document.data, (int)document.len, XML_TRUE) == XML_STATUS_OK;
    XML_ParserFree(p->expat);
    buf_fini(&p->text);
    return valid;
}

/* Calls `fn` at the end of each element. */
static bool each_element(struct slice document, element_fn *fn, void *arg)
{
    return parse(document, &(struct parser){.fn = fn, .arg = arg}, on_start, on_end);
}

struct wanted {
    const char *name;
    char *value;
    size_t size;
};

/* The value goes into headers and messages, so it gets no control characters. */
static void copy_value(const char *name, const char *text, void *wanted)
{
    const struct wanted *w = wanted;

    if (w->value[0] != '\0' || strcmp(name, w->name) != 0 || strlen(text) >= w->size)
        return;
    memcpy(w->value, text, strlen(text) + 1);
    for (char *c = w->value; *c != '\0'; c++)
        if (!isprint((unsigned char)*c))
            *c = '?';
}

bool s3_xml_value(struct slice document, const char *name, char *ret, size_t size)
{
    ret[0] = '\0';
    return each_element(document, copy_value, &(struct wanted){name, ret, size}) && ret[0] != '\0';
}

int64_t s3_parse_time(const char *iso8601)
{
    struct tm time = {0};

    return strptime(iso8601, "%Y-%m-%dT%H:%M:%S", &time) == NULL ? 0 : timegm(&time);
}

/* ---- errors ---- */

static const struct {
    const char *code;
    int err;
    const char *meaning;
} known_errors[] = {
    {"NoSuchKey", ERR_NOT_FOUND, "the object does not exist"},
    {"InvalidRange", ERR_MALFORMED, "the object is too short"},
    {"NoSuchBucket", ERR_ACCESS, "the bucket does not exist"},
    {"InvalidAccessKeyId", ERR_ACCESS, "the access key id is wrong"},
    {"SignatureDoesNotMatch", ERR_ACCESS, "the secret access key is wrong"},
    {"RequestTimeTooSkewed", ERR_ACCESS, "the clock of this machine differs from the service's"},
    {"PermanentRedirect", ERR_ACCESS, "the bucket is in another region"},
    {"OperationAborted", ERR_TIMEOUT, "a conflicting request is in progress"},
    {"ConditionalRequestConflict", ERR_TIMEOUT, "a conflicting request is in progress"},
    {"RequestTimeout", ERR_TIMEOUT, "the request was too slow"},
    {"Throttling", ERR_TIMEOUT, "too many requests"},
    {"KMS.ThrottlingException", ERR_TIMEOUT, "too many requests"},
    {"IDPCommunicationError", ERR_TIMEOUT, "the identity provider is unreachable"},
    {"BadDigest", ERR_TIMEOUT, "the data was corrupted in transit"},
    {"XAmzContentSHA256Mismatch", ERR_TIMEOUT, "the data was corrupted in transit"},
};

static void on_root(void *parser, const char *name, const char **attributes)
{
    struct parser *p = parser;

    (void)attributes;
    *(bool *)p->arg = strcmp(name, "Error") == 0 || strcmp(name, "ErrorResponse") == 0; /* S3, STS */
    XML_StopParser(p->expat, XML_FALSE);
}

static bool is_error_document(struct slice body)
{
    bool is_error = false;

    (void)parse(body, &(struct parser){.arg = &is_error}, on_root, NULL);
    return is_error;
}

/* The service may send the status 200 before a request fails. The AWS SDKs retry it like a 500. */
int s3_status_error(long status, struct slice body, struct buf *why)
{
    bool failed_late = status / 100 == 2;
    char code[64], message[512];

    if (failed_late && !is_error_document(body))
        return 0;
    (void)s3_xml_value(body, "Code", code, sizeof(code));
    for (size_t i = 0; i < ARRAY_LEN(known_errors); i++) {
        if (strcmp(code, known_errors[i].code) == 0) {
            buf_printf(why, "%s (%s)", known_errors[i].meaning, code);
            return failed_late ? ERR_TIMEOUT : known_errors[i].err;
        }
    }
    buf_printf(why, "HTTP status %ld%s%s", status, code[0] != '\0' ? " " : "", code);
    if (s3_xml_value(body, "Message", message, sizeof(message)))
        buf_printf(why, ": %s", message);
    return failed_late || status >= 500 || status == 408 || status == 429 ? ERR_TIMEOUT : ERR_ACCESS;
}

/* ---- listings ---- */

struct listing {
    const char *directory;
    s3_entry_fn *fn;
    void *arg;
    struct buf key, *token;
    struct s3_entry entry;
    bool truncated, complete;
};

static void emit_entry(struct listing *l)
{
    if (l->key.len > strlen(l->directory) && slice_begins_with(buf_slice(&l->key), slice_str(l->directory))) {
        l->entry.name = s3_text(&l->key) + strlen(l->directory);
        l->fn(&l->entry, l->arg);
    }
    l->entry = (struct s3_entry){0};
    buf_clear(&l->key);
}

static void read_listed(const char *name, const char *text, void *listing)
{
    struct listing *l = listing;

    if (strcmp(name, "Key") == 0 || strcmp(name, "Prefix") == 0) {
        buf_clear(&l->key);
        buf_put_str(&l->key, text);
    } else if (strcmp(name, "Size") == 0) {
        l->entry.bytes = strtoull(text, NULL, 10);
    } else if (strcmp(name, "LastModified") == 0) {
        l->entry.modified_s = s3_parse_time(text);
    } else if (strcmp(name, "Contents") == 0 || strcmp(name, "CommonPrefixes") == 0) {
        emit_entry(l);
    } else if (strcmp(name, "NextContinuationToken") == 0) {
        buf_put_str(l->token, text);
    } else if (strcmp(name, "IsTruncated") == 0) {
        l->truncated = strcmp(text, "false") != 0;
        l->complete = true;
    }
}

int s3_parse_listing(struct slice document, const char *directory, s3_entry_fn *fn, void *arg,
                     struct buf *token)
{
    struct listing l = {.directory = directory, .fn = fn, .arg = arg, .token = token};
    bool valid;

    buf_clear(token);
    valid = each_element(document, read_listed, &l);
    buf_fini(&l.key);
    if (!l.truncated)
        buf_clear(token);
    return valid && l.complete && l.truncated == (token->len != 0) ? 0 : ERR_MALFORMED;
}

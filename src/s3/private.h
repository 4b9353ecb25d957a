#ifndef GM_S3_PRIVATE_H
#define GM_S3_PRIVATE_H

#include "base/mutex.h"
#include "s3/s3.h"

enum { S3_DOCUMENT_MAX = 4 << 20, S3_IDLE_CONNECTIONS = 16, S3_TIME_TEXT = 17, S3_DIGEST_TEXT = 65 };
enum { S3_UNTHROTTLED_BYTES = 64 << 10 };

#define S3_RELATIVE_URI "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"
#define S3_FULL_URI "AWS_CONTAINER_CREDENTIALS_FULL_URI"

struct s3_credentials {
    char id[256], secret[256], token[8192];
};

/* All strings are owned. */
struct s3 {
    char *bucket, *region, *ca, *encryption, *credentials_file;
    char *prefix;      /* empty, or ends with a slash */
    char *origin;      /* scheme, host and port */
    char *bucket_path; /* "/BUCKET" or "" */
    char *sts_endpoint;
    uint32_t timeout_ms;
    _Atomic bool cancelled;
    struct mutex lock;
    void *idle[S3_IDLE_CONNECTIONS] GUARDED_BY(lock); /* owned libcurl multi handles */
    unsigned idle_count GUARDED_BY(lock);
    struct s3_credentials role GUARDED_BY(lock); /* temporary credentials */
    int64_t role_renewal_s GUARDED_BY(lock), role_expiry_s GUARDED_BY(lock);
};

/* The value of an environment variable, unless it is unset or empty. */
const char *s3_env(const char *name, const char *otherwise);

/* ---- http.c ---- */
struct s3_exchange {
    const char *method, *url;
    struct slice headers; /* each is "name:value\n" */
    struct slice body;
    uint64_t deadline_us;
    size_t response_max;
    bool bypasses_proxy;
    struct buf *response;
    long status;
    bool was_repeated;   /* on a second connection */
    uint64_t sent_bytes; /* of the body */
};
/* One attempt. Returns 0 if there is a response, whatever its status. */
int s3_http(struct s3 *s, struct s3_exchange *x, struct buf *why);
void s3_http_close(struct s3 *s);

/* ---- response.c ---- */
/* Returns 0 for a successful status, unless `body` is an error document. Do not pass the data of an object. */
int s3_status_error(long status, struct slice body, struct buf *why);
/* Copies the text of the first element with this name. False: there is none, or it does not fit. */
bool s3_xml_value(struct slice document, const char *name, char *ret, size_t size);
int64_t s3_parse_time(const char *iso8601); /* seconds; 0 if invalid */
/* Reads a page of ListObjectsV2. `token` is empty after the last page. ERR_MALFORMED. */
int s3_parse_listing(struct slice document, const char *directory, s3_entry_fn *fn, void *arg,
                     struct buf *token);

/* ---- credentials.c ---- */
int s3_credentials(struct s3 *s, uint64_t deadline_us, struct s3_credentials *ret, struct buf *why);
/* `text` is the result of user_text_read for `path`. */
bool s3_parse_credentials(const char *path, struct slice text, const char *profile,
                          struct s3_credentials *ret, struct buf *why);

/* ---- container_url.c ---- */
/* The URL for the values of S3_RELATIVE_URI and S3_FULL_URI, of which one may be NULL. Owned; NULL: it is not
 * allowed. Sends no request. */
char *s3_container_url(const char *relative, const char *full, struct buf *why);

/* ---- throttle.c ---- */
/* Waits until that many bytes may be sent. ERR_CANCELLED. */
int s3_throttle(struct s3 *s, uint64_t bytes);

/* ---- signature.c: AWS Signature Version 4 ---- */
struct s3_canonical {
    const char *method, *path, *query; /* encoded; the query is sorted */
    const char *payload_digest, *time, *region;
};
void s3_digest(struct slice bytes, char ret[S3_DIGEST_TEXT]);
void s3_put_encoded(struct buf *out, struct slice text, bool is_path);
/* Signs all `headers`, which are sorted and in lower case, and appends the authorization header. */
void s3_sign(const struct s3_canonical *request, const struct s3_credentials *credentials,
             struct buf *headers);

#endif

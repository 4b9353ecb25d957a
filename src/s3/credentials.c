/* Finds the credentials for a request. Instance metadata is never queried: it is not a configured endpoint. */
#include <ctype.h>
#include <jansson.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/user_text.h"
#include "s3/private.h"

enum { FILE_MAX = 1 << 20, RENEWAL_RETRY_S = 60, DEFAULT_LIFETIME_S = 900 };

static struct slice trimmed(struct slice s)
{
    while (s.len != 0 && isspace(s.data[0]))
        s = slice_of(s.data + 1, s.len - 1);
    while (s.len != 0 && isspace(s.data[s.len - 1]))
        s.len--;
    return s;
}

static bool has_control_character(struct slice s)
{
    for (size_t i = 0; i < s.len; i++)
        if (iscntrl(s.data[i]))
            return true;
    return false;
}

/* False: it does not fit, or cannot be in a header. */
static bool copy_field(char *to, size_t size, struct slice value)
{
    value = trimmed(value);
    if (value.len >= size || has_control_character(value))
        return false;
    if (value.len != 0)
        memcpy(to, value.data, value.len);
    to[value.len] = '\0';
    return true;
}

static bool set_fields(struct s3_credentials *c, struct slice id, struct slice secret, struct slice token)
{
    return copy_field(c->id, sizeof(c->id), id) && copy_field(c->secret, sizeof(c->secret), secret) &&
           copy_field(c->token, sizeof(c->token), token) && c->id[0] != '\0' && c->secret[0] != '\0';
}

/* As in the AWS CLI, the first = or : ends the name. The value is SLICE_NONE if the line has neither. */
static struct slice cut_name(struct slice line, struct slice *ret_value)
{
    size_t len = 0;

    while (len < line.len && line.data[len] != '=' && line.data[len] != ':')
        len++;
    *ret_value = len == line.len ? SLICE_NONE : trimmed(slice_of(line.data + len + 1, line.len - len - 1));
    return trimmed(slice_of(line.data, len));
}

struct profile {
    const char *name;
    bool is_current;
    struct slice id, secret, token; /* borrowed */
};

/* Returns the rest of a sentence that begins with "the line", or NULL. */
static const char *read_line(struct profile *p, struct slice line)
{
    const char *mistake = user_text_find_mistake(line);
    struct slice value, name = cut_name(line, &value);

    if (line.len == 0 || line.data[0] == '#' || line.data[0] == ';')
        return NULL;
    if (mistake != NULL)
        return mistake;
    if (line.data[0] == '[') {
        (void)slice_cut(&line, '[');
        p->is_current = slice_eq(trimmed(slice_cut(&line, ']')), slice_str(p->name));
    } else if (p->is_current && value.data == NULL) {
        return "is neither [PROFILE] nor NAME = VALUE";
    } else if (p->is_current && slice_ieq(name, "aws_access_key_id")) {
        p->id = value;
        for (size_t i = 0; i < value.len; i++)
            if (!isgraph(value.data[i]) || value.data[i] == '"' || value.data[i] == '\'')
                return "must have only the key as its value, without quotes or a comment";
    } else if (p->is_current && slice_ieq(name, "aws_secret_access_key")) {
        p->secret = value;
    } else if (p->is_current && slice_ieq(name, "aws_session_token")) {
        p->token = value;
    }
    return NULL;
}

bool s3_parse_credentials(const char *path, struct slice text, const char *profile,
                          struct s3_credentials *ret, struct buf *why)
{
    struct profile p = {.name = profile, .is_current = true}; /* a file without sections has one profile */

    for (unsigned number = 1; text.len != 0; number++) {
        const char *mistake = read_line(&p, trimmed(slice_cut(&text, '\n')));

        if (mistake != NULL) {
            buf_printf(why, "%s:%u: the line %s", path, number, mistake);
            return false;
        }
    }
    if (set_fields(ret, p.id, p.secret, p.token))
        return true;
    if (p.id.len != 0 && p.secret.len != 0)
        buf_printf(why, "%s: a value of the profile %s is too long or has a control character", path,
                   profile);
    else
        buf_printf(why, "%s has no aws_access_key_id and aws_secret_access_key for the profile %s", path,
                   profile);
    return false;
}

static int read_file(const char *path, char **ret, struct buf *why)
{
    struct buf reason = {0};
    int err = user_text_read(path, FILE_MAX, TEXT_ANY_BYTES, ret, &reason);

    if (err != 0)
        buf_printf(why, "cannot read %s", s3_text(&reason));
    buf_fini(&reason);
    return err != 0 ? ERR_ACCESS : 0;
}

static int from_file(const char *path, struct s3_credentials *ret, struct buf *why)
{
    char *text = NULL;
    int err = read_file(path, &text, why);

    if (err == 0 && !s3_parse_credentials(path, slice_str(text), s3_env("AWS_PROFILE", "default"), ret, why))
        err = ERR_ACCESS;
    mem_free(text);
    return err;
}

/* ---- temporary credentials ---- */

struct role {
    struct s3_credentials credentials;
    int64_t expiry_s;
};

typedef int fetch_role_fn(struct s3 *s, uint64_t deadline_us, struct role *ret, struct buf *why);

static int exchange(struct s3 *s, struct s3_exchange *x, struct buf *why)
{
    int err;

    x->response_max = S3_DOCUMENT_MAX;
    err = s3_http(s, x, why);
    if (err == 0)
        err = s3_status_error(x->status, buf_slice(x->response), why);
    return err == ERR_NOT_FOUND ? ERR_ACCESS : err;
}

static int lacks_credentials(struct buf *why)
{
    buf_put_str(why, "the response has no credentials");
    return ERR_MALFORMED;
}

/* Credentials are renewed after half of their lifetime, and used until they expire if that fails. */
static int from_role(struct s3 *s, fetch_role_fn *fetch, const char *source, uint64_t deadline_us,
                     struct s3_credentials *ret, struct buf *why)
{
    int64_t now_s = clock_wall_ms() / 1000;
    struct buf failure = {0};
    bool expired, renews;
    struct role role;
    int err;

    mutex_lock(&s->lock);
    expired = now_s >= s->role_expiry_s;
    renews = expired || now_s >= s->role_renewal_s;
    if (renews)
        s->role_renewal_s = now_s + MIN_OF((s->role_expiry_s - now_s) / 2, (int64_t)RENEWAL_RETRY_S);
    mutex_unlock(&s->lock);
    /* An early renewal leaves half of the time for the request. */
    err = renews ? fetch(s, expired ? deadline_us : (clock_mono_us() + deadline_us) / 2, &role, &failure) : 0;
    if (err != 0 && expired)
        buf_printf(why, "cannot use %s: %s", source, s3_text(&failure));
    buf_fini(&failure);
    mutex_lock(&s->lock);
    if (renews && err == 0) {
        s->role = role.credentials;
        s->role_expiry_s = role.expiry_s;
        s->role_renewal_s = (now_s + role.expiry_s) / 2;
    }
    *ret = s->role;
    mutex_unlock(&s->lock);
    return expired ? err : 0;
}

/* ---- web identity ---- */

static int put_role_request(struct buf *form, struct buf *why)
{
    char *token = NULL;
    int err = read_file(s3_env("AWS_WEB_IDENTITY_TOKEN_FILE", ""), &token, why);

    if (err != 0)
        return err;
    buf_put_str(form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
    s3_put_encoded(form, slice_str(s3_env("AWS_ROLE_ARN", "")), false);
    buf_put_str(form, "&RoleSessionName=");
    s3_put_encoded(form, slice_str(s3_env("AWS_ROLE_SESSION_NAME", "gomsg")), false);
    buf_put_str(form, "&WebIdentityToken=");
    s3_put_encoded(form, trimmed(slice_str(token)), false);
    mem_free(token);
    return 0;
}

static bool read_assumed_role(struct slice document, struct role *ret)
{
    struct s3_credentials *c = &ret->credentials;
    char expiry[64];

    if (!s3_xml_value(document, "AccessKeyId", c->id, sizeof(c->id)) ||
        !s3_xml_value(document, "SecretAccessKey", c->secret, sizeof(c->secret)) ||
        !s3_xml_value(document, "SessionToken", c->token, sizeof(c->token)) ||
        !s3_xml_value(document, "Expiration", expiry, sizeof(expiry)))
        return false;
    ret->expiry_s = s3_parse_time(expiry);
    return true;
}

static int assume_role(struct s3 *s, uint64_t deadline_us, struct role *ret, struct buf *why)
{
    struct buf form = {0}, response = {0};
    int err = put_role_request(&form, why);
    struct s3_exchange x = {"POST", s->sts_endpoint, .body = buf_slice(&form), .deadline_us = deadline_us,
                            .response = &response};

    if (err == 0)
        err = exchange(s, &x, why);
    if (err == 0 && !read_assumed_role(buf_slice(&response), ret))
        err = lacks_credentials(why);
    buf_fini(&form);
    buf_fini(&response);
    return err;
}

/* ---- ECS and EKS Pod Identity ---- */

/* The file is reread because its token rotates. */
static int put_authorization(struct buf *headers, struct buf *why)
{
    const char *path = s3_env("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", NULL);
    char *text = NULL;
    int err = path != NULL ? read_file(path, &text, why) : 0;
    struct slice token =
        trimmed(slice_str(text != NULL ? text : s3_env("AWS_CONTAINER_AUTHORIZATION_TOKEN", "")));

    if (err == 0 && has_control_character(token)) {
        buf_put_str(why, "the authorization token has a line break or another control character");
        err = ERR_ACCESS;
    }
    if (err == 0 && token.len != 0)
        buf_printf(headers, "authorization: %.*s\n", (int)token.len, (const char *)token.data);
    mem_free(text);
    return err;
}

static struct slice string_in(const json_t *object, const char *name)
{
    const char *value = json_string_value(json_object_get(object, name));

    return slice_str(value != NULL ? value : "");
}

static bool read_container_role(struct slice document, struct role *ret)
{
    json_t *o = json_loadb((const char *)document.data, document.len, 0, NULL);
    const char *expiry = json_string_value(json_object_get(o, "Expiration"));
    bool valid = set_fields(&ret->credentials, string_in(o, "AccessKeyId"), string_in(o, "SecretAccessKey"),
                            string_in(o, "Token"));

    ret->expiry_s = expiry != NULL ? s3_parse_time(expiry) : clock_wall_ms() / 1000 + DEFAULT_LIFETIME_S;
    json_decref(o);
    return valid;
}

static int ask_container_agent(struct s3 *s, uint64_t deadline_us, struct role *ret, struct buf *why)
{
    char *url = s3_container_url(s3_env(S3_RELATIVE_URI, NULL), s3_env(S3_FULL_URI, NULL), why);
    struct buf headers = {0}, response = {0};
    int err = url == NULL ? ERR_ACCESS : put_authorization(&headers, why);
    struct s3_exchange x = {"GET",
                            url,
                            buf_slice(&headers),
                            .deadline_us = deadline_us,
                            .bypasses_proxy = true,
                            .response = &response};

    if (err == 0)
        err = exchange(s, &x, why);
    if (err == 0 && !read_container_role(buf_slice(&response), ret))
        err = lacks_credentials(why);
    buf_fini(&headers);
    buf_fini(&response);
    mem_free(url);
    return err;
}

int s3_credentials(struct s3 *s, uint64_t deadline_us, struct s3_credentials *ret, struct buf *why)
{
    const char *shared_file = s3_env("AWS_SHARED_CREDENTIALS_FILE", NULL);
    char home_file[PATH_MAX];

    if (s->credentials_file[0] != '\0')
        return from_file(s->credentials_file, ret, why);
    if (set_fields(ret, slice_str(s3_env("AWS_ACCESS_KEY_ID", "")),
                   slice_str(s3_env("AWS_SECRET_ACCESS_KEY", "")),
                   slice_str(s3_env("AWS_SESSION_TOKEN", ""))))
        return 0;
    if (s3_env("AWS_WEB_IDENTITY_TOKEN_FILE", NULL) != NULL)
        return from_role(s, assume_role, "the web identity token", deadline_us, ret, why);
    snprintf(home_file, sizeof(home_file), "%s/.aws/credentials", s3_env("HOME", ""));
    if (shared_file != NULL || access(home_file, F_OK) == 0)
        return from_file(shared_file != NULL ? shared_file : home_file, ret, why);
    if (s3_env(S3_RELATIVE_URI, s3_env(S3_FULL_URI, NULL)) != NULL)
        return from_role(s, ask_container_agent, "the container's credentials", deadline_us, ret, why);
    buf_put_str(
        why, "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, AWS_SHARED_CREDENTIALS_FILE, "
             "AWS_WEB_IDENTITY_TOKEN_FILE or " S3_FULL_URI);
    return ERR_ACCESS;
}

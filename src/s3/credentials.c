/* Finds the credentials for a request. Instance metadata is never queried: it is not a configured endpoint. */
#include <ctype.h>
#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/user_text.h"
#include "s3/private.h"

enum { FILE_MAX = 1 << 20, RENEWAL_RETRY_S = 60 };

static struct slice trimmed(struct slice s)
{
    while (s.len != 0 && isspace(s.data[0]))
        s = slice_of(s.data + 1, s.len - 1);
    while (s.len != 0 && isspace(s.data[s.len - 1]))
        s.len--;
    return s;
}

/* False: it does not fit, or cannot be in a header. */
static bool copy_field(char *to, size_t size, struct slice value)
{
    value = trimmed(value);
    if (value.len >= size)
        return false;
    for (size_t i = 0; i < value.len; i++) {
        if (iscntrl(value.data[i]))
            return false;
        to[i] = (char)value.data[i];
    }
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

static int store_role(struct s3 *s, struct slice document, struct buf *why)
{
    struct s3_credentials c;
    char expiry[64];

    if (!s3_xml_value(document, "AccessKeyId", c.id, sizeof(c.id)) ||
        !s3_xml_value(document, "SecretAccessKey", c.secret, sizeof(c.secret)) ||
        !s3_xml_value(document, "SessionToken", c.token, sizeof(c.token)) ||
        !s3_xml_value(document, "Expiration", expiry, sizeof(expiry))) {
        buf_put_str(why, "the response has no credentials");
        return ERR_MALFORMED;
    }
    mutex_lock(&s->lock);
    s->role = c;
    s->role_expiry_s = s3_parse_time(expiry);
    s->role_renewal_s = (clock_wall_ms() / 1000 + s->role_expiry_s) / 2;
    mutex_unlock(&s->lock);
    return 0;
}

static int assume_role(struct s3 *s, uint64_t deadline_us, struct buf *why)
{
    struct buf form = {0}, response = {0};
    int err = put_role_request(&form, why);
    struct s3_exchange x = {.method = "POST",
                            .url = s->sts_endpoint,
                            .body = buf_slice(&form),
                            .deadline_us = deadline_us,
                            .response_max = S3_DOCUMENT_MAX,
                            .response = &response};

    if (err == 0)
        err = s3_http(s, &x, why);
    if (err == 0)
        err = s3_status_error(x.status, buf_slice(&response), why);
    if (err == 0)
        err = store_role(s, buf_slice(&response), why);
    buf_fini(&form);
    buf_fini(&response);
    return err == ERR_NOT_FOUND ? ERR_ACCESS : err;
}

/* Credentials are renewed after half of their lifetime, and used until they expire if that fails. */
static int from_web_identity(struct s3 *s, uint64_t deadline_us, struct s3_credentials *ret, struct buf *why)
{
    int64_t now_s = clock_wall_ms() / 1000;
    struct buf failure = {0};
    bool expired, renews;
    int err;

    mutex_lock(&s->lock);
    expired = now_s >= s->role_expiry_s;
    renews = expired || now_s >= s->role_renewal_s;
    if (renews)
        s->role_renewal_s = now_s + RENEWAL_RETRY_S;
    mutex_unlock(&s->lock);
    err = renews ? assume_role(s, deadline_us, &failure) : 0;
    if (err != 0 && expired)
        buf_printf(why, "cannot use the web identity token: %s", s3_text(&failure));
    buf_fini(&failure);
    mutex_lock(&s->lock);
    *ret = s->role;
    mutex_unlock(&s->lock);
    return expired ? err : 0;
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
        return from_web_identity(s, deadline_us, ret, why);
    snprintf(home_file, sizeof(home_file), "%s/.aws/credentials", s3_env("HOME", ""));
    if (shared_file != NULL || access(home_file, F_OK) == 0)
        return from_file(shared_file != NULL ? shared_file : home_file, ret, why);
    buf_put_str(why, "no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, "
                     "AWS_SHARED_CREDENTIALS_FILE "
                     "or AWS_WEB_IDENTITY_TOKEN_FILE");
    return ERR_ACCESS;
}

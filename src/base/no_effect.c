#include "base/no_effect.h"

#include "base/buf.h"
#include "base/check.h"
#include "base/diag.h"
#include "base/hash.h"
#include "base/vec.h"

enum { NAME_SHOWN_MAX = 255 };

static uint64_t hash_of(const struct no_effect *s)
{
    const uint64_t parts[] = {hash_bytes(s->name.data, s->name.len), hash_bytes(s->kind, strlen(s->kind)),
                              hash_bytes(s->reason, strlen(s->reason))};

    return hash_bytes(parts, sizeof(parts));
}

static struct no_effect_finding *find(const struct no_effect_report *r, uint64_t hash)
{
    for (size_t i = 0; i < r->count; i++)
        if (r->findings[i].hash == hash)
            return &r->findings[i];
    return NULL;
}

static struct slice shorten(struct slice name)
{
    return slice_of(name.data, MIN_OF(name.len, (size_t)NAME_SHOWN_MAX));
}

static char *describe_object(const struct no_effect *s)
{
    struct buf b = {0};
    char *text;

    buf_put_str(&b, s->kind);
    if (s->object.len != 0) {
        buf_put_u8(&b, ' ');
        buf_put_slice(&b, shorten(s->object));
    }
    if (s->vhost.len != 0) {
        buf_put_str(&b, " in vhost ");
        buf_put_slice(&b, shorten(s->vhost));
    }
    text = mem_strdup_slice(buf_slice(&b));
    buf_fini(&b);
    return text;
}

void no_effect_add(struct no_effect_report *r, const struct no_effect *setting)
{
    uint64_t hash = hash_of(setting);
    struct no_effect_finding *known = find(r, hash);

    if (known != NULL) {
        known->objects++;
    } else if (r->count == NO_EFFECT_FINDINGS_MAX) {
        r->omitted++;
    } else {
        VEC_RESERVE(r->findings, r->count, r->cap, 8);
        r->findings[r->count++] = (struct no_effect_finding){.hash = hash,
                                                             .name = mem_strdup_slice(shorten(setting->name)),
                                                             .object = describe_object(setting),
                                                             .reason = mem_strdup(setting->reason),
                                                             .objects = 1,
                                                             .tuning = setting->tuning};
    }
}

void no_effect_report_fini(struct no_effect_report *r)
{
    for (size_t i = 0; i < r->count; i++) {
        mem_free(r->findings[i].name);
        mem_free(r->findings[i].object);
        mem_free(r->findings[i].reason);
    }
    mem_free(r->findings);
    *r = (struct no_effect_report){0};
}

static void log_finding(const struct no_effect_finding *f)
{
    diag(f->tuning ? DIAG_INFO : DIAG_WARN, "a setting has no effect",
         "setting=\"%s\" object=\"%s\" objects=%llu reason=\"%s\"", f->name, f->object,
         (unsigned long long)f->objects, f->reason);
}

void no_effect_log_new(const struct no_effect_report *r, const struct no_effect_report *previous)
{
    for (size_t i = 0; i < r->count; i++)
        if (find(previous, r->findings[i].hash) == NULL)
            log_finding(&r->findings[i]);
}

void no_effect_log(const struct no_effect *setting)
{
    static struct diag_limit limit = {.burst = 20};
    struct no_effect_report r = {0};
    uint64_t left_out;

    if (!diag_limit_pass(&limit, &left_out))
        return;
    no_effect_add(&r, setting);
    log_finding(&r.findings[0]);
    no_effect_report_fini(&r);
}

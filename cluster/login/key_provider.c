#include "cluster/login/key_provider.h"

#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/diag.h"
#include "base/hash.h"
#include "base/libcurl.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "base/thread.h"
#include "metrics/metrics.h"

enum {
    REQUEST_GAP_US = 2000000, /* unauthenticated clients can request downloads */
    RETRY_US = 10000000,
};

struct key_provider {
    struct key_provider_options options;
    pthread_t thread;
    bool started;
    atomic_bool stopping;
    uint64_t document_hash; /* the thread's; identifies the last logged key set */
    struct mutex mutex;
    pthread_cond_t wake;
    bool requested GUARDED_BY(mutex);
    uint64_t tried_us GUARDED_BY(mutex);       /* start of the last completed attempt */
    struct token_keys *keys GUARDED_BY(mutex); /* counted */
    struct key_provider_status status GUARDED_BY(mutex);
};

/* Sets s->url. Returns NULL with s->error on failure. */
static struct token_keys *download_keys(struct key_provider *p, struct key_provider_status *s,
                                        struct buf *body)
{
    const struct key_provider_options *o = &p->options;
    struct token_keys *keys = NULL;
    const char *error = NULL;

    s->error[0] = '\0';
    snprintf(s->url, sizeof(s->url), "%s", o->keys_url);
    if (o->keys_url[0] == '\0') {
        oidc_discovery_url(o->issuer, s->url);
        if (!http_download(s->url, o->ca, &p->stopping, body, s->error))
            return NULL;
        error = oidc_read_discovery(buf_slice(body), o->issuer, s->url);
    }
    if (error == NULL && http_download(s->url, o->ca, &p->stopping, body, s->error))
        error = token_keys_read_published(buf_slice(body), &keys);
    if (error != NULL)
        snprintf(s->error, sizeof(s->error), "%s", error);
    return keys;
}

/* Logs only changes: a new error, a recovery or a new key set. */
static void log_result(struct key_provider *p, const struct key_provider_status *s, const char *former_error,
                       struct slice document)
{
    uint64_t hash = s->error[0] != '\0' ? 0 : hash_bytes(document.data, document.len);

    if (s->error[0] == '\0' && hash != p->document_hash)
        diag_info("token verification keys downloaded", "url=\"%s\" keys=%u", s->url, s->keys);
    else if (strcmp(s->error, former_error) != 0 && !p->stopping)
        diag_warn("cannot download the token verification keys", "url=\"%s\" why=\"%s\" keys_kept=%u", s->url,
                  s->error, s->keys);
    p->document_hash = hash;
}

static void refresh(struct key_provider *p)
{
    uint64_t began_us = clock_mono_us();
    struct key_provider_status former, s;
    struct token_keys *keys;
    struct buf body = {0};

    key_provider_get_status(p, &former);
    s = former;
    keys = download_keys(p, &s, &body);
    if (keys != NULL) {
        s.downloads++;
        s.downloaded_ms = clock_wall_ms();
        s.keys = token_keys_count(keys);
    } else {
        s.failures++;
    }
    log_result(p, &s, former.error, buf_slice(&body));
    buf_fini(&body);
    mutex_lock(&p->mutex);
    if (keys != NULL) {
        token_keys_unref(p->keys);
        p->keys = keys;
    }
    p->status = s;
    p->tried_us = began_us;
    mutex_unlock(&p->mutex);
}

/* Returns false when the thread must stop. */
static bool wait_until_due(struct key_provider *p)
{
    mutex_lock(&p->mutex);
    while (!p->stopping) {
        uint64_t gap_us = p->options.refresh_ms * 1000;

        if (p->requested || p->status.error[0] != '\0')
            gap_us = MIN_OF(gap_us, (uint64_t)(p->requested ? REQUEST_GAP_US : RETRY_US));
        if (clock_mono_us() >= p->tried_us + gap_us)
            break;
        (void)cond_wait_until(&p->wake, &p->mutex, p->tried_us + gap_us);
    }
    p->requested = false;
    mutex_unlock(&p->mutex);
    return !p->stopping;
}

static void *run(void *p)
{
    do
        refresh(p);
    while (wait_until_due(p));
    return NULL;
}

const char *key_provider_new(const struct key_provider_options *options, struct key_provider **ret)
{
    const char *error = oidc_url_check(options->keys_url[0] != '\0' ? options->keys_url : options->issuer);
    struct key_provider *p;

    if (error != NULL)
        return error;
    libcurl_init();
    p = mem_zalloc(sizeof(*p));
    p->options = *options;
    mutex_init(&p->mutex);
    cond_init_monotonic(&p->wake);
    p->started = thread_start(&p->thread, "token-keys", run, p) == 0;
    if (!p->started) {
        key_provider_free(p);
        return "a thread cannot be started";
    }
    *ret = p;
    return NULL;
}

void key_provider_free(struct key_provider *p)
{
    if (p == NULL)
        return;
    p->stopping = true;
    (void)key_provider_request(p); /* wakes the thread */
    if (p->started)
        pthread_join(p->thread, NULL);
    mutex_lock(&p->mutex);
    token_keys_unref(p->keys);
    mutex_unlock(&p->mutex);
    pthread_cond_destroy(&p->wake);
    mutex_fini(&p->mutex);
    mem_free(p);
}

struct token_keys *key_provider_keys(struct key_provider *p)
{
    struct token_keys *keys;

    mutex_lock(&p->mutex);
    keys = token_keys_ref(p->keys);
    mutex_unlock(&p->mutex);
    return keys;
}

uint64_t key_provider_request(struct key_provider *p)
{
    uint64_t now_us = clock_mono_us();

    mutex_lock(&p->mutex);
    p->requested = true;
    pthread_cond_signal(&p->wake);
    mutex_unlock(&p->mutex);
    return now_us;
}

bool key_provider_has_tried(struct key_provider *p, uint64_t requested_us)
{
    bool tried;

    mutex_lock(&p->mutex);
    tried = p->tried_us >= requested_us;
    mutex_unlock(&p->mutex);
    return tried;
}

void key_provider_get_status(struct key_provider *p, struct key_provider_status *ret)
{
    mutex_lock(&p->mutex);
    *ret = p->status;
    mutex_unlock(&p->mutex);
}

/* ---- metrics ---- */

static double key_count(void *p)
{
    struct key_provider_status s;

    key_provider_get_status(p, &s);
    return s.keys;
}

static double download_time(void *p)
{
    struct key_provider_status s;

    key_provider_get_status(p, &s);
    return (double)s.downloaded_ms / 1000;
}

static void write_downloads(struct buf *out, const char *name, void *p)
{
    struct key_provider_status s;

    key_provider_get_status(p, &s);
    buf_printf(out, "%s{result=\"ok\"} %llu\n", name, (unsigned long long)s.downloads);
    buf_printf(out, "%s{result=\"failed\"} %llu\n", name, (unsigned long long)s.failures);
}

void key_provider_register_metrics(struct key_provider *p)
{
    metrics_gauge_register("gomsg_token_keys", "Token verification keys from the identity provider", NULL, 0,
                           key_count, p);
    metrics_gauge_register("gomsg_token_keys_download_timestamp_seconds",
                           "Time of the last successful key download", NULL, 0, download_time, p);
    metrics_collector_register("gomsg_token_keys_downloads_total", "Key downloads from the identity provider",
                               1, write_downloads, p);
}

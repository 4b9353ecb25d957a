/* Enforces client quotas; see quotas.h. An account is a leaky bucket, stored as the time at which its
 * clients' usage has drained at their rate. It exists only while that time is in the future. */
#include "protocols/kafka/quotas.h"

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

enum { BUCKETS = 1024, SEPARATOR = 1, BURST_US = 1000000, RECHECK_MS = 200, FETCH_SECONDS = 10 };

struct account {
    struct account *next;
    double rate;
    uint64_t paid_us;
    char name[]; /* like the setting name, but with actual names in place of defaults */
};

struct kafka_accounts {
    struct mutex mu;
    unsigned count GUARDED_BY(mu);
    struct account *buckets[BUCKETS] GUARDED_BY(mu);
};

struct kafka_quota { /* of a session */
    struct buf client_id, name;
    bool admitted; /* the current request, which may run several times */
    int32_t throttle_ms;
    uint64_t muted_us;        /* end of the mute */
    enum quota_kind muted_by; /* the quota that caused it */
    double muted_rate;        /* a change of this rate lifts it */
};

/* ---- settings ---- */

const char *quota_setting(struct buf *out, const struct quota_entity *e, enum quota_kind kind)
{
    buf_clear(out);
    buf_put_str(out, QUOTA_SETTING);
    buf_put_u8(out, (uint8_t)('0' + e->match[QUOTA_USER]));
    buf_put_u8(out, (uint8_t)('0' + e->match[QUOTA_CLIENT]));
    buf_put_slice(out, e->name[QUOTA_USER]);
    buf_put_u8(out, SEPARATOR);
    /* The name is a C string, and a client id may have any bytes. */
    for (size_t i = 0; i < e->name[QUOTA_CLIENT].len; i++)
        buf_put_u8(out, e->name[QUOTA_CLIENT].data[i] == 0 ? SEPARATOR : e->name[QUOTA_CLIENT].data[i]);
    buf_put_u8(out, SEPARATOR);
    buf_put_u8(out, (uint8_t)('0' + kind));
    buf_put_u8(out, 0);
    return (const char *)out->data;
}

bool quota_setting_parse(struct slice name, struct quota_entity *ret, enum quota_kind *ret_kind)
{
    const uint8_t *user, *separator, *last;

    if (name.len < 5)
        return false;
    user = name.data + QUOTA_PARTS;
    last = name.data + name.len - 1;
    separator = memchr(user, SEPARATOR, (size_t)(last - 1 - user));
    if (separator == NULL || *last < '0' || *last >= '0' + QUOTA_KINDS)
        return false;
    for (unsigned i = 0; i < QUOTA_PARTS; i++)
        ret->match[i] = (enum quota_match)(name.data[i] - '0');
    ret->name[QUOTA_USER] = slice_of(user, (size_t)(separator - user));
    ret->name[QUOTA_CLIENT] = slice_of(separator + 1, (size_t)(last - separator - 2));
    *ret_kind = (enum quota_kind)(*last - '0');
    return true;
}

double quota_value(struct slice value)
{
    uint64_t bits = value.len == sizeof(bits) ? be64_get(value.data) : 0;
    double d;

    memcpy(&d, &bits, sizeof(d));
    return d;
}

/* The most specific quota of the session, 0: none. Leaves the name of its account in q->name. */
static double find_rate(struct kafka_session *s, enum quota_kind kind)
{
    struct kafka_quota *q = s->quota;
    struct slice names[QUOTA_PARTS] = {kafka_user(s).len != 0 ? kafka_user(s) : ACCESS_KAFKA_ANONYMOUS,
                                       buf_slice(&q->client_id)};

    for (unsigned level = 0; level < 8; level++) {
        struct quota_entity e = {.match = {level / 3, level % 3}};
        double rate;

        for (unsigned i = 0; i < QUOTA_PARTS; i++)
            e.name[i] = e.match[i] == QUOTA_NAMED ? names[i] : SLICE_NONE;
        rate = quota_value(topo_config(kafka_view(s), quota_setting(&q->name, &e, kind)));
        if (rate == 0)
            continue;
        for (unsigned i = 0; i < QUOTA_PARTS; i++)
            e.name[i] = e.match[i] == QUOTA_ABSENT ? SLICE_NONE : names[i];
        (void)quota_setting(&q->name, &e, kind);
        return rate;
    }
    return 0;
}

/* ---- accounts ---- */

/* Charges the account and returns its new drain time. A rate change resets the account. */
static uint64_t pay(struct kafka_accounts *all, const struct buf *name, double rate, double amount,
                    uint64_t now_us)
{
    size_t bucket = hash_bytes(name->data, name->len) % BUCKETS;
    double us = amount * 1e6 / rate;
    struct account *a;
    uint64_t paid_us;

    mutex_lock(&all->mu);
    for (a = all->buckets[bucket]; a != NULL && strcmp(a->name, (const char *)name->data) != 0;)
        a = a->next;
    if (a == NULL) {
        a = mem_zalloc(sizeof(*a) + name->len);
        memcpy(a->name, name->data, name->len);
        a->next = all->buckets[bucket];
        all->buckets[bucket] = a;
        all->count++;
    }
    if (a->rate != rate || a->paid_us < now_us)
        a->paid_us = now_us;
    a->rate = rate;
    paid_us = a->paid_us += (uint64_t)MIN_OF(us + 0.5, 1e3 * INT32_MAX);
    mutex_unlock(&all->mu);
    return paid_us;
}

static void close_accounts(struct kafka_accounts *all, uint64_t now_us)
{
    mutex_lock(&all->mu);
    for (size_t i = 0; i < BUCKETS && all->count != 0; i++)
        for (struct account **at = &all->buckets[i], *a; (a = *at) != NULL;) {
            if (a->paid_us > now_us) {
                at = &a->next;
                continue;
            }
            *at = a->next;
            all->count--;
            mem_free(a);
        }
    mutex_unlock(&all->mu);
}

void kafka_quotas_init(struct kafka_front *f)
{
    f->accounts = mem_zalloc(sizeof(*f->accounts));
    mutex_init(&f->accounts->mu);
}

void kafka_quotas_fini(struct kafka_front *f)
{
    close_accounts(f->accounts, UINT64_MAX);
    mutex_fini(&f->accounts->mu);
    mem_free(f->accounts);
}

static bool note_one(struct slice name, struct slice value, void *any)
{
    (void)name;
    (void)value;
    *(bool *)any = true;
    return false;
}

void kafka_quotas_tick(struct kafka_front *f, struct worker *w)
{
    bool any = false;

    topo_each_config(topology_view(f->options.topology), SLICE_LIT(QUOTA_SETTING), note_one, &any);
    if (any != atomic_load(&f->quotas_on))
        atomic_store(&f->quotas_on, any);
    close_accounts(f->accounts, any ? worker_now_us(w) : UINT64_MAX);
}

/* ---- sessions ---- */

/* `amount` in bytes, or in hundredths of a second: the request quota is a percentage. */
static int32_t charge(struct kafka_session *s, enum quota_kind kind, double amount)
{
    struct kafka_quota *q = s->quota;
    uint64_t now_us = worker_now_us(s->conn->worker), paid_us;
    double rate = find_rate(s, kind);

    if (rate == 0)
        return 0;
    paid_us = pay(s->front->accounts, &q->name, rate, amount, now_us);
    if (paid_us <= now_us + BURST_US)
        return 0;
    if (paid_us - BURST_US > q->muted_us) {
        q->muted_us = paid_us - BURST_US;
        q->muted_by = kind;
        q->muted_rate = rate;
    }
    return (int32_t)MIN_OF((paid_us - BURST_US - now_us + 999) / 1000, (uint64_t)INT32_MAX);
}

struct mute {
    struct kafka_async async;
    struct io_timer timer;
};

static void recheck(struct worker *w, struct io_timer *t)
{
    struct mute *m = CONTAINER_OF(t, struct mute, timer);

    io_timer_stop(w, t);
    kafka_async_end(&m->async);
    mem_free(m);
}

static void on_closed(struct kafka_async *a)
{
    recheck(a->worker, &CONTAINER_OF(a, struct mute, async)->timer);
}

static bool is_muted(struct kafka_session *s)
{
    struct kafka_quota *q = s->quota;
    uint64_t now_us = worker_now_us(s->conn->worker);
    struct mute *m;

    if (q->muted_us <= now_us || find_rate(s, q->muted_by) != q->muted_rate) {
        q->muted_us = 0;
        return false;
    }
    m = mem_zalloc(sizeof(*m));
    s->behind = true; /* it has not run */
    kafka_retry_later(s, &m->async);
    m->async.gone = on_closed;
    io_timer_init(&m->timer, recheck);
    io_timer_start(s->conn->worker, &m->timer,
                   MIN_OF((q->muted_us - now_us + 999) / 1000, (uint64_t)RECHECK_MS), 0);
    return true;
}

bool kafka_quota_is_muted(const struct kafka_session *s)
{
    return s->quota->muted_us > worker_now_us(s->conn->worker);
}

void kafka_quota_free(struct kafka_quota *q)
{
    if (q == NULL)
        return;
    buf_fini(&q->client_id);
    buf_fini(&q->name);
    mem_free(q);
}

int kafka_quota_admit(struct kafka_session *s, struct kafka_request *rq)
{
    int key = rq->api->key;
    struct kafka_quota *q;

    if (key == KAFKA_API_API_VERSIONS || key == KAFKA_API_SASL_HANDSHAKE ||
        key == KAFKA_API_SASL_AUTHENTICATE || key == KAFKA_API_ALTER_CLIENT_QUOTAS)
        return 0; /* logging in, and raising a quota that is too low, are exempt */
    if (!atomic_load_explicit(&s->front->quotas_on, memory_order_relaxed)) {
        kafka_quota_free(s->quota);
        s->quota = NULL;
        return 0;
    }
    if (s->quota == NULL)
        s->quota = mem_zalloc(sizeof(*s->quota));
    q = s->quota;
    if (!q->admitted) {
        int32_t produce_ms;

        if (is_muted(s))
            return KAFKA_RETRY;
        buf_clear(&q->client_id);
        buf_put(&q->client_id, rq->client_id.data, MIN_OF(rq->client_id.len, (size_t)QUOTA_NAME_MAX + 1));
        produce_ms = key == KAFKA_API_PRODUCE ? charge(s, QUOTA_PRODUCE, (double)rq->body.len) : 0;
        q->throttle_ms = charge(s, QUOTA_REQUEST, 0);
        q->throttle_ms = MAX_OF(q->throttle_ms, produce_ms);
        q->admitted = true;
    }
    rq->throttle_ms = q->throttle_ms;
    return 0;
}

void kafka_quota_done(struct kafka_session *s, uint64_t ns)
{
    double rate = find_rate(s, QUOTA_REQUEST);

    s->quota->admitted = false;
    if (rate != 0) /* the next response reports it, and the mute follows */
        (void)pay(s->front->accounts, &s->quota->name, rate, (double)ns / 1e7,
                  worker_now_us(s->conn->worker));
}

int32_t kafka_quota_fetched(struct kafka_session *s, size_t bytes)
{
    int32_t ms = charge(s, QUOTA_FETCH, (double)bytes);

    return MAX_OF(ms, s->quota->throttle_ms);
}

int32_t kafka_quota_fetch_max(struct kafka_session *s, int32_t asked)
{
    double bytes = find_rate(s, QUOTA_FETCH) * FETCH_SECONDS;

    return bytes == 0 || bytes >= asked ? asked : (int32_t)bytes;
}

/* A cache of names; see resolver.h. getaddrinfo blocks, so each refresh has a short-lived thread, and a slow
 * name delays no other. */
#include "io/resolver.h"

#include <netdb.h>
#include <stdio.h>
#include <string.h>

#include "base/address.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/mem.h"
#include "base/mutex.h"
#include "base/thread.h"

enum { REFRESH_US = 1000000, UNUSED_US = 600000000 };

struct name {
    struct name *next;
    char host[ADDRESS_HOST_MAX + 1]; /* constant; the other members are under `lock` */
    struct resolved answer;
    uint64_t refreshed_us;
    bool is_answered, is_refreshing;
};

static pthread_once_t once = PTHREAD_ONCE_INIT;
static struct mutex lock;
static struct name *names GUARDED_BY(lock);

static void init(void)
{
    mutex_init(&lock);
}

bool resolved_contains(const struct resolved *r, const char *ip)
{
    for (unsigned i = 0; i < r->count; i++)
        if (strcmp(r->ips[i], ip) == 0)
            return true;
    return false;
}

static void add_address(struct resolved *r, const struct sockaddr *address, socklen_t len)
{
    char ip[RESOLVED_IP_SIZE] = "";

    if (r->count < RESOLVED_MAX && getnameinfo(address, len, ip, sizeof(ip), NULL, 0, NI_NUMERICHOST) == 0 &&
        !resolved_contains(r, ip))
        memcpy(r->ips[r->count++], ip, sizeof(ip));
}

/* Returns 0 or an EAI_* code. */
static int query(const char *host, int flags, struct resolved *ret)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_flags = flags}, *list;
    int err = getaddrinfo(host, NULL, &hints, &list);

    ret->count = 0;
    if (err != 0)
        return err;
    for (const struct addrinfo *a = list; a != NULL; a = a->ai_next)
        add_address(ret, a->ai_addr, a->ai_addrlen);
    freeaddrinfo(list);
    return 0;
}

static void *refresh(void *arg)
{
    struct name *n = arg;
    struct resolved answer = {0};
    int err = query(n->host, 0, &answer);

    mutex_lock(&lock);
    if (err == 0 || err == EAI_NONAME || err == EAI_NODATA)
        n->answer = answer;
    n->is_answered = true;
    n->is_refreshing = false;
    mutex_unlock(&lock);
    return NULL;
}

static void drop_unused(uint64_t now_us) REQUIRES(lock)
{
    for (struct name **at = &names, *n; (n = *at) != NULL;) {
        if (n->is_refreshing || now_us < n->refreshed_us + UNUSED_US) {
            at = &n->next;
        } else {
            *at = n->next;
            mem_free(n);
        }
    }
}

static struct name *find_or_add(const char *host, uint64_t now_us) REQUIRES(lock)
{
    struct name *n;

    for (n = names; n != NULL; n = n->next)
        if (strcmp(n->host, host) == 0)
            return n;
    drop_unused(now_us);
    n = mem_zalloc(sizeof(*n));
    snprintf(n->host, sizeof(n->host), "%s", host);
    n->next = names;
    names = n;
    return n;
}

int resolver_lookup(const char *host, struct resolved *ret)
{
    uint64_t now_us;
    pthread_t thread;
    struct name *n;
    bool pending;

    if (query(host, AI_NUMERICHOST, ret) == 0)
        return 0;
    CHECK(pthread_once(&once, init) == 0);
    now_us = clock_mono_us();
    mutex_lock(&lock);
    n = find_or_add(host, now_us);
    if (!n->is_refreshing && now_us >= n->refreshed_us + REFRESH_US) {
        n->refreshed_us = now_us;
        n->is_refreshing = thread_start(&thread, "resolver", refresh, n) == 0;
        if (n->is_refreshing)
            CHECK(pthread_detach(thread) == 0);
    }
    *ret = n->answer;
    pending = !n->is_answered;
    mutex_unlock(&lock);
    if (pending)
        return ERR_AGAIN;
    return ret->count != 0 ? 0 : ERR_NOT_FOUND;
}

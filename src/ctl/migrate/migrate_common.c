#include "ctl/migrate/migrate_common.h"

#include <poll.h>
#include <signal.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "ctl/client/admin_client.h"

enum { SHARED_FLAGS = 10, OWN_FLAGS_MAX = 8, BURST_US = 100000, DELAY_MS_MAX = 60000 };

bool transfer_parse(struct transfer *t, const struct ctl_line *l, const struct verb *v,
                    const struct flag *own)
{
    struct ctl_options *p = &t->peer;
    struct flag flags[SHARED_FLAGS + OWN_FLAGS_MAX + 1] = {
        {"--once", FLAG_SWITCH, 0, 0, &t->once},
        {"--rate", FLAG_BYTE_RATE, 0, 0, &t->rate},
        {"--peer-user", FLAG_TEXT, 0, 0, &p->user},
        {"--peer-tls", FLAG_SWITCH, 0, 0, &p->tls},
        {"--peer-cacert", FLAG_TEXT, 0, 0, &p->cacert},
        {"--peer-cert", FLAG_TEXT, 0, 0, &p->cert},
        {"--peer-key", FLAG_TEXT, 0, 0, &p->key},
        {"--skip-access", FLAG_SWITCH, 0, 0, &t->access.skip},
        {"--replace-users", FLAG_SWITCH, 0, 0, &t->access.replace_users},
        {"--dry-run", FLAG_SWITCH, 0, 0, &t->access.dry_run}};

    for (size_t i = 0; own != NULL && own[i].name != NULL; i++) {
        CHECK(i < OWN_FLAGS_MAX);
        flags[SHARED_FLAGS + i] = own[i];
    }
    if (!flags_read(l, v, 2, flags, &p->server))
        return false;
    if (p->server == NULL) {
        (void)help_usage(v);
        return false;
    }
    p->is_peer = true;
    p->tls |= p->cacert != NULL || p->cert != NULL || p->key != NULL;
    p->timeout_ms = l->options.timeout_ms;
    t->password = getenv(TRANSFER_PASSWORD);
    if (p->user == NULL || t->password != NULL)
        return true;
    fprintf(stderr, "gomsgctl: --peer-user requires a password in $" TRANSFER_PASSWORD "\n");
    return false;
}

char *transfer_own_address(const struct ctl_options *o, const char *protocol, int *ret_code)
{
    char *listener = mem_printf("%s%s", protocol, o->tls ? "_tls" : "");
    json_t *status = client_status(o, ret_code);
    char *address = client_listener(status, listener, o);

    if (status != NULL && address == NULL) {
        fprintf(stderr, "gomsgctl: the node has no listener for %s; specify one with --address\n", listener);
        *ret_code = EXIT_REFUSED;
    }
    json_decref(status);
    mem_free(listener);
    return address;
}

/* ---- the throttle ---- */

void transfer_count(struct transfer *t, uint64_t bytes)
{
    uint64_t now_us;

    if (t->rate == 0)
        return;
    /* Idle time earns at most BURST_US of credit. */
    now_us = clock_mono_us();
    t->due_us = MAX_OF(t->due_us + BURST_US, now_us) - BURST_US;
    t->due_us += (uint64_t)((double)bytes * 1e6 / (double)t->rate);
}

/* Returns the time until the rate limit allows more. */
static int transfer_delay_ms(const struct transfer *t)
{
    uint64_t now_us = t->rate == 0 ? 0 : clock_mono_us();

    return t->due_us <= now_us ? 0 : (int)MIN_OF((t->due_us - now_us) / 1000, (uint64_t)DELAY_MS_MAX);
}

void transfer_throttle(struct transfer *t, uint64_t bytes)
{
    transfer_count(t, bytes);
    for (int ms; (ms = transfer_delay_ms(t)) != 0;)
        (void)poll(NULL, 0, ms);
}

/* ---- the cut-over ---- */

static volatile sig_atomic_t stopping;

static void stop(int number)
{
    (void)number;
    stopping = 1;
}

void transfer_catch_stop(void)
{
    const struct sigaction act = {.sa_handler = stop, .sa_flags = SA_RESTART | SA_RESETHAND};

    sigaction(SIGINT, &act, NULL);
    sigaction(SIGTERM, &act, NULL);
}

bool transfer_is_stopping(void)
{
    return stopping != 0;
}

void transfer_release_stop(void)
{
    signal(SIGINT, SIG_DFL);
    signal(SIGTERM, SIG_DFL);
}

/* Renders metrics pages on a dedicated thread; see metrics_thread.h. */
#include "protocols/http/metrics_thread.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/service_thread.h"

enum { WAITING_MAX = 24 }; /* with the limit in api_thread_pool.c, leaves connections for probes */

struct scrape {
    struct MHD_Connection *connection;
    struct buf request;
};

struct http_scrapes {
    http_render_fn *render;
    struct slice request; /* of the page being rendered; borrowed from waiting[0] */
    const struct http_options *options;
    struct service_thread thread;
    bool requested;   /* atomic */
    struct buf *page; /* atomic; owned */
    int written_fd;
    /* HTTP thread only. The first `due` arrived before the current render started. */
    struct scrape waiting[WAITING_MAX];
    unsigned count, due;
};

static uint64_t write_page(void *arg)
{
    struct http_scrapes *all = arg;

    if (__atomic_exchange_n(&all->requested, false, __ATOMIC_ACQUIRE)) {
        struct buf *page = mem_zalloc(sizeof(*page));

        all->render(all->options, all->request, page);
        __atomic_store_n(&all->page, page, __ATOMIC_RELEASE);
        CHECK(eventfd_write(all->written_fd, 1) == 0);
    }
    return SERVICE_IDLE;
}

struct http_scrapes *http_scrapes_start(const struct http_options *options, const char *thread_name,
                                        http_render_fn *render)
{
    struct http_scrapes *all = mem_zalloc(sizeof(*all));

    all->options = options;
    all->render = render;
    service_thread_init(&all->thread, thread_name, write_page, all);
    all->written_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (all->written_fd < 0 || !service_thread_wake(&all->thread)) {
        http_scrapes_stop(all);
        return NULL;
    }
    return all;
}

void http_scrapes_stop(struct http_scrapes *all)
{
    if (all == NULL)
        return;
    service_thread_fini(&all->thread);
    for (unsigned i = 0; i < all->count; i++) {
        MHD_resume_connection(all->waiting[i].connection);
        buf_fini(&all->waiting[i].request);
    }
    if (all->written_fd >= 0)
        close(all->written_fd);
    if (all->page != NULL)
        buf_fini(all->page);
    mem_free(all->page);
    mem_free(all);
}

static void begin_page(struct http_scrapes *all)
{
    all->due = all->count;
    if (all->due == 0)
        return;
    all->request = buf_slice(&all->waiting[0].request);
    __atomic_store_n(&all->requested, true, __ATOMIC_RELEASE);
    (void)service_thread_wake(&all->thread);
}

bool http_scrapes_add(struct http_scrapes *all, struct MHD_Connection *c, struct slice request)
{
    if (all->count == WAITING_MAX)
        return false;
    MHD_suspend_connection(c);
    all->waiting[all->count] = (struct scrape){.connection = c};
    buf_put_slice(&all->waiting[all->count++].request, request);
    if (all->due == 0)
        begin_page(all);
    return true;
}

int http_scrapes_fd(const struct http_scrapes *all)
{
    return all->written_fd;
}

struct buf http_scrapes_take(struct http_scrapes *all)
{
    struct buf *written = __atomic_exchange_n(&all->page, NULL, __ATOMIC_ACQUIRE), page = *written;
    eventfd_t unused;

    (void)eventfd_read(all->written_fd, &unused);
    mem_free(written);
    return page;
}

/* A connection that is resumed without a response is handled again. */
void http_scrapes_answer(struct http_scrapes *all, unsigned status, struct MHD_Response *page)
{
    struct buf rendered = all->waiting[0].request;
    unsigned left = 0;

    for (unsigned i = 0; i < all->count; i++) {
        struct scrape s = all->waiting[i];

        if (i >= all->due || !slice_eq(buf_slice(&s.request), buf_slice(&rendered))) {
            all->waiting[left++] = s;
            continue;
        }
        if (page != NULL)
            (void)MHD_queue_response(s.connection, status, page);
        MHD_resume_connection(s.connection);
        if (i != 0)
            buf_fini(&s.request);
    }
    buf_fini(&rendered);
    if (page != NULL)
        MHD_destroy_response(page);
    all->count = left;
    begin_page(all);
}

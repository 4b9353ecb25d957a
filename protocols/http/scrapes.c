/* See scrapes.h. */
#include "protocols/http/scrapes.h"

#include <pthread.h>
#include <semaphore.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/thread.h"

enum { WAITING_MAX = 24 }; /* with those of calls.c, they leave connections for probes */

struct http_scrapes {
    const struct http_options *options;
    pthread_t thread;
    sem_t asked;
    bool stopping;    /* atomic */
    struct buf *page; /* atomic; owned */
    int written_fd;
    /* the HTTP thread's: the first `due` get the page that is being written */
    struct MHD_Connection *waiting[WAITING_MAX];
    unsigned count, due;
};

static void *write_pages(void *arg)
{
    struct http_scrapes *all = arg;

    for (;;) {
        struct buf *page;

        while (sem_wait(&all->asked) < 0)
            continue;
        if (__atomic_load_n(&all->stopping, __ATOMIC_ACQUIRE))
            return NULL;
        page = mem_zalloc(sizeof(*page));
        all->options->metrics(all->options->arg, page);
        __atomic_store_n(&all->page, page, __ATOMIC_RELEASE);
        CHECK(eventfd_write(all->written_fd, 1) == 0);
    }
}

static void scrapes_free(struct http_scrapes *all)
{
    if (all->written_fd >= 0)
        close(all->written_fd);
    if (all->page != NULL)
        buf_fini(all->page);
    mem_free(all->page);
    sem_destroy(&all->asked);
    mem_free(all);
}

struct http_scrapes *http_scrapes_start(const struct http_options *options)
{
    struct http_scrapes *all = mem_zalloc(sizeof(*all));

    all->options = options;
    CHECK(sem_init(&all->asked, 0, 0) == 0);
    all->written_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (all->written_fd < 0 || thread_start(&all->thread, "metrics", write_pages, all) != 0) {
        scrapes_free(all);
        return NULL;
    }
    return all;
}

void http_scrapes_stop(struct http_scrapes *all)
{
    if (all == NULL)
        return;
    __atomic_store_n(&all->stopping, true, __ATOMIC_RELEASE);
    sem_post(&all->asked);
    CHECK(pthread_join(all->thread, NULL) == 0);
    for (unsigned i = 0; i < all->count; i++)
        MHD_resume_connection(all->waiting[i]);
    scrapes_free(all);
}

static void begin_page(struct http_scrapes *all)
{
    all->due = all->count;
    if (all->due != 0)
        sem_post(&all->asked);
}

bool http_scrapes_add(struct http_scrapes *all, struct MHD_Connection *c)
{
    if (all->count == WAITING_MAX)
        return false;
    MHD_suspend_connection(c);
    all->waiting[all->count++] = c;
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

/* A connection that is resumed without a response asks again. */
void http_scrapes_answer(struct http_scrapes *all, struct MHD_Response *page)
{
    for (unsigned i = 0; i < all->due; i++) {
        if (page != NULL)
            (void)MHD_queue_response(all->waiting[i], MHD_HTTP_OK, page);
        MHD_resume_connection(all->waiting[i]);
    }
    if (page != NULL)
        MHD_destroy_response(page);
    all->count -= all->due;
    memmove(all->waiting, all->waiting + all->due, all->count * sizeof(struct MHD_Connection *));
    begin_page(all);
}

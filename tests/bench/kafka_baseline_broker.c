/*
 * The least that a broker does for a batch: it receives it, checks its sum, appends it to a file, answers,
 * and sends it from the file to a consumer. No protocol, no poll, no sync.
 *
 *   kafka_floor FILE [name=number]...
 *
 * Producer and consumer are children on another core. Prints one line of JSON: the processor time of the
 * server's part, a MiB.
 */
#include <fcntl.h>
#include <sched.h>
#include <sys/sendfile.h>
#include <sys/wait.h>
#include <time.h>

#include "base/crc32c.h"
#include "tests/bench/load.h"

static double mb_o = 400, load_cpu_o = 1;
static const struct option_row rows[] = {{"mb", &mb_o}, {"load_cpu", &load_cpu_o}};

enum { BATCH = 65140, DEPTH = 5, MIB = 1 << 20 }; /* as in kafka_load.c */

static uint8_t batch[BATCH];

static void produce(int fd, uint64_t batches)
{
    uint32_t answer;

    memset(batch, 'x', BATCH);
    for (uint64_t i = 0; i < batches + DEPTH; i++) {
        if (i >= DEPTH)
            recv_all(fd, &answer, sizeof(answer));
        if (i < batches)
            send_all(fd, batch, BATCH);
    }
}

static void consume(int fd, uint64_t batches)
{
    for (uint64_t i = 0; i < batches; i++)
        recv_all(fd, batch, BATCH);
}

/* Returns the server's end of its connection. */
static int start_client(void (*run)(int fd, uint64_t batches), uint64_t batches)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    int listener = socket(AF_INET, SOCK_STREAM, 0), fd;
    cpu_set_t cores;
    pid_t child;

    if (bind(listener, (struct sockaddr *)&a, sizeof(a)) < 0 || listen(listener, 1) < 0 ||
        getsockname(listener, (struct sockaddr *)&a, &(socklen_t){sizeof(a)}) < 0)
        die("listen: %s", strerror(errno));
    child = fork();
    if (child < 0)
        die("fork: %s", strerror(errno));
    if (child == 0) {
        CPU_ZERO(&cores);
        CPU_SET((size_t)load_cpu_o, &cores);
        (void)sched_setaffinity(0, sizeof(cores), &cores);
        run(tcp_connect("127.0.0.1", ntohs(a.sin_port)), batches);
        _exit(0);
    }
    fd = accept(listener, NULL, NULL);
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    close(listener);
    return fd;
}

/* The consumer gets DEPTH batches at once, as a fetch takes what has gathered. */
static void serve(int producer, int consumer, int file, uint64_t batches)
{
    off_t sent = 0;

    for (uint64_t i = 1; i <= batches; i++) {
        uint32_t sum;

        recv_all(producer, batch, BATCH);
        sum = crc32c(0, batch, BATCH);
        if (write(file, batch, BATCH) != BATCH)
            die("write: %s", strerror(errno));
        send_all(producer, &sum, sizeof(sum));
        while ((i % DEPTH == 0 || i == batches) && (uint64_t)sent < i * BATCH)
            if (sendfile(consumer, file, &sent, i * BATCH - (uint64_t)sent) <= 0)
                die("sendfile: %s", strerror(errno));
    }
}

int main(int argc, char **argv)
{
    int file, producer, consumer;
    uint64_t batches;
    clock_t began;

    if (argc < 2)
        die("usage: kafka_floor FILE [name=number]...");
    parse_options(argc, argv, 2, rows, sizeof(rows) / sizeof(rows[0]));
    batches = (uint64_t)(mb_o * MIB / BATCH);
    if (batches < DEPTH)
        die("mb is too small");
    file = open(argv[1], O_RDWR | O_CREAT | O_EXCL, 0600);
    if (file < 0 || unlink(argv[1]) < 0)
        die("%s: %s", argv[1], strerror(errno));
    producer = start_client(produce, batches);
    consumer = start_client(consume, batches);
    began = clock();
    serve(producer, consumer, file, batches);
    printf("{\"cpu us/op\": %.0f}\n", (double)(clock() - began) * 1e6 / CLOCKS_PER_SEC / mb_o);
    while (wait(NULL) > 0)
        ;
    return 0;
}

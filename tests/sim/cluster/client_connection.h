/* A client's connection over the made-up network: calls that wait, with a time at which they give up. */
#ifndef GM_TESTS_SIM_CLIENT_CONNECTION_H
#define GM_TESTS_SIM_CLIENT_CONNECTION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct link {
    int fd;   /* -1: none */
    size_t n; /* bytes read and not taken yet */
    uint8_t in[1 << 20];
};

/* host 0: `path` is a socket in the file system. */
bool link_open(struct link *l, unsigned host, uint16_t port, const char *path, uint64_t until_ns);
void link_close(struct link *l);
bool link_send(struct link *l, const void *data, size_t n, uint64_t until_ns);
/* Waits for more bytes behind those that are there. False: the end, an error or the time. */
bool link_fill(struct link *l, uint64_t until_ns);
void link_take(struct link *l, size_t n);

#endif

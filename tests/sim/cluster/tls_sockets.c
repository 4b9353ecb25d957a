/* The linker cannot wrap the system calls of the shared OpenSSL library, so its sessions use this BIO. */
#include <errno.h>
#include <openssl/ssl.h>
#include <stdint.h>
#include <sys/socket.h>

int __wrap_SSL_set_fd(SSL *ssl, int fd);

static int finish(BIO *bio, ssize_t result, int direction)
{
    BIO_clear_retry_flags(bio);
    if (result < 0 && errno == EAGAIN)
        BIO_set_flags(bio, direction | BIO_FLAGS_SHOULD_RETRY);
    return (int)result;
}

static int bio_read(BIO *bio, char *to, int size)
{
    return finish(bio, recv((int)(intptr_t)BIO_get_data(bio), to, (size_t)size, 0), BIO_FLAGS_READ);
}

static int bio_write(BIO *bio, const char *from, int len)
{
    return finish(bio, send((int)(intptr_t)BIO_get_data(bio), from, (size_t)len, MSG_NOSIGNAL),
                  BIO_FLAGS_WRITE);
}

static long bio_control(BIO *bio, int command, long number, void *pointer)
{
    (void)bio, (void)number, (void)pointer;
    return command == BIO_CTRL_FLUSH;
}

int __wrap_SSL_set_fd(SSL *ssl, int fd)
{
    static BIO_METHOD *method; /* one simulated thread runs at a time */
    BIO *bio;

    if (method == NULL) {
        method = BIO_meth_new(BIO_TYPE_SOURCE_SINK, "simulated socket");
        BIO_meth_set_read(method, bio_read);
        BIO_meth_set_write(method, bio_write);
        BIO_meth_set_ctrl(method, bio_control);
    }
    bio = BIO_new(method);
    BIO_set_data(bio, (void *)(intptr_t)fd);
    BIO_set_init(bio, 1);
    SSL_set_bio(ssl, bio, bio);
    return 1;
}

/* The header of a tunnel. An accepted header must describe the same client after it is encoded again. */
#include <string.h>

#include "base/check.h"
#include "cluster/bus/tunnel_header.h"
#include "cluster/bus/wire.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct conn_origin a, b;
    struct buf encoded = {0};

    if (tunnel_header_get(slice_of(data, size), &a) < 0)
        return 0;
    tunnel_header_put(&encoded, &a);
    CHECK(FRAME_HEADER + PROOF_SIZE + encoded.len <= HELLO_FRAME_MAX);
    CHECK(tunnel_header_get(buf_slice(&encoded), &b) == 0);
    CHECK(a.is_local == b.is_local && a.is_tls == b.is_tls && memcmp(a.ip, b.ip, sizeof(a.ip)) == 0);
    CHECK(strcmp(a.peer, b.peer) == 0 && strcmp(a.local, b.local) == 0);
    CHECK(strcmp(a.certificate, b.certificate) == 0);
    buf_fini(&encoded);
    return 0;
}

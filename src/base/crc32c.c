/* ISA-L computes the checksum, except of short inputs on x86-64, where a plain loop is faster than the call. */
#include "base/crc32c.h"

#include <isa-l/crc.h>
#include <pthread.h>
#include <string.h>
#if defined(__x86_64__)
#include <immintrin.h>
#endif

#include "base/avx.h"

#define POLY 0x82f63b78u
#define SHORT_MAX 256              /* bytes */
#define CALL_MAX ((size_t)1 << 30) /* ISA-L takes the length as an int */

static uint32_t zeros_factor[64]; /* x^(8 * 2^i): what advances a CRC over 2^i zero bytes */
static pthread_once_t once = PTHREAD_ONCE_INIT;

/* Of two polynomials, modulo POLY; the highest bit is x^0. */
static uint32_t product(uint32_t a, uint32_t b)
{
    uint32_t sum = 0;

    for (; a != 0; a <<= 1) {
        sum ^= b & -(a >> 31);
        b = (b >> 1) ^ (POLY & -(b & 1));
    }
    return sum;
}

static void build_factors(void)
{
    zeros_factor[0] = 1u << (31 - 8);
    for (int i = 1; i < 64; i++)
        zeros_factor[i] = product(zeros_factor[i - 1], zeros_factor[i - 1]);
}

#if defined(__x86_64__)
/* The same; the crc32 instruction reduces the half that is above x^31. */
__attribute__((target("sse4.2,pclmul"))) static uint32_t product_pclmul(uint32_t a, uint32_t b)
{
    __m128i wide = _mm_clmulepi64_si128(_mm_cvtsi64_si128(a), _mm_cvtsi64_si128(b), 0);
    uint64_t bits = (uint64_t)_mm_cvtsi128_si64(wide) << 1;

    return _mm_crc32_u32(0, (uint32_t)bits) ^ (uint32_t)(bits >> 32);
}
#endif

uint32_t crc32c_join(uint32_t first, uint32_t second, size_t second_len)
{
    uint32_t (*times)(uint32_t, uint32_t) = product;

#if defined(__x86_64__)
    if (__builtin_cpu_supports("sse4.2") && __builtin_cpu_supports("pclmul"))
        times = product_pclmul;
#endif
    pthread_once(&once, build_factors);
    for (uint64_t n = second_len; n != 0; n &= n - 1)
        first = times(first, zeros_factor[__builtin_ctzll(n)]);
    return first ^ second;
}

static uint32_t crc32c_library(uint32_t crc, const void *data, size_t len)
{
    const uint8_t *p = data;

    crc = ~crc;
    while (len > 0) {
        size_t part = len < CALL_MAX ? len : CALL_MAX;

        crc = crc32_iscsi((unsigned char *)(uintptr_t)p, (int)part, crc);
        p += part;
        len -= part;
    }
    avx_clear_upper();
    return ~crc;
}

#if defined(__x86_64__)
__attribute__((target("sse4.2"))) static uint32_t crc32c_sse42(uint32_t crc, const uint8_t *p, size_t len)
{
    uint64_t c0 = (uint32_t)~crc;

    for (; len >= 8; p += 8, len -= 8) {
        uint64_t w;

        memcpy(&w, p, 8);
        c0 = __builtin_ia32_crc32di(c0, w);
    }
    for (; len > 0; p++, len--)
        c0 = __builtin_ia32_crc32qi((uint32_t)c0, *p);
    return ~(uint32_t)c0;
}
#endif

uint32_t crc32c(uint32_t crc, const void *data, size_t len)
{
#if defined(__x86_64__)
    if (len <= SHORT_MAX && __builtin_cpu_supports("sse4.2"))
        return crc32c_sse42(crc, data, len);
#endif
    return crc32c_library(crc, data, len);
}

#include "base/rand.h"

#include <sys/random.h>

#include "base/check.h"

static uint64_t xorshift(uint64_t word, unsigned bits)
{
    return word ^ word >> bits;
}

static uint64_t rotate(uint64_t word, unsigned bits)
{
    return word << bits | word >> (64 - bits);
}

/* SplitMix64 (Steele, Lea, Flood 2014): word i is a mix of the seed plus i + 1 times the golden ratio. */
void rand_seed(struct rand *r, uint64_t seed)
{
    for (uint64_t i = 0; i < 4; i++) {
        uint64_t term = seed + (i + 1) * 0x9e3779b97f4a7c15u;

        r->s[i] = xorshift(xorshift(xorshift(term, 30) * 0xbf58476d1ce4e5b9u, 27) * 0x94d049bb133111ebu, 31);
    }
}

/* The state times the matrix of xoshiro256 (Blackman and Vigna, "Scrambled Linear Pseudorandom Number Generators"). */
uint64_t rand_u64(struct rand *r)
{
    const uint64_t a = r->s[0], b = r->s[1], c = r->s[2], d = r->s[3];

    *r = (struct rand){{a ^ b ^ d, a ^ b ^ c, a ^ b << 17 ^ c, rotate(b ^ d, 45)}};
    return 9 * rotate(5 * b, 7);
}

uint64_t rand_below(struct rand *r, uint64_t bound)
{
    CHECK(bound > 0);
    for (;;) {
        uint64_t x = rand_u64(r);

        /* The first test implies the second, and almost always saves its division. */
        if (x <= UINT64_MAX - bound || x < UINT64_MAX - UINT64_MAX % bound)
            return x % bound;
    }
}

void rand_secure(void *data, size_t len)
{
    uint8_t *p = data;

    while (len > 0) {
        ssize_t n = getrandom(p, len, 0);

        if (n > 0) {
            p += n;
            len -= (size_t)n;
        }
    }
}

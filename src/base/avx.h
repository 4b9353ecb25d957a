/* ISA-L 2.30 returns from its AVX-512 routines without vzeroupper, which slows the SSE code that follows on
 * Intel processors. Call avx_clear_upper after it. Any thread. */
#ifndef GM_BASE_AVX_H
#define GM_BASE_AVX_H

#if defined(__x86_64__)
__attribute__((target("avx"))) static inline void avx_vzeroupper(void)
{
    __builtin_ia32_vzeroupper();
}
#endif

static inline void avx_clear_upper(void)
{
#if defined(__x86_64__)
    if (__builtin_cpu_supports("avx"))
        avx_vzeroupper();
#endif
}

#endif

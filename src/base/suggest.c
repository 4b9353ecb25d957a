#include "base/suggest.h"

#include "base/check.h"

/* Levenshtein's distance, a row at a time. */
unsigned edit_distance(const char *a, const char *b)
{
    unsigned char row[64];
    unsigned n = 0;

    while (n < 63 && b[n] != '\0')
        n++;
    for (unsigned k = 0; k <= n; k++)
        row[k] = (unsigned char)k;
    for (unsigned i = 0; i < 63 && a[i] != '\0'; i++) {
        unsigned char diagonal = row[0];

        row[0] = (unsigned char)(i + 1);
        for (unsigned k = 0; k < n; k++) {
            unsigned char up = row[k + 1], cost = a[i] == b[k] ? 0 : 1;
            unsigned best = (unsigned)diagonal + cost;

            best = MIN_OF(best, up + 1u);
            best = MIN_OF(best, row[k] + 1u);
            row[k + 1] = (unsigned char)best;
            diagonal = up;
        }
    }
    return row[n];
}

const char *suggest_closer(const char *word, const char *candidate, const char *best, unsigned *distance)
{
    unsigned d = edit_distance(word, candidate);

    if (d >= *distance)
        return best;
    *distance = d;
    return candidate;
}

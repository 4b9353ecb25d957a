/* Places have Redis' scores, and a search misses none. */
#include <criterion/criterion.h>
#include <math.h>

#include "base/rand.h"
#include "base/slice.h"
#include "kv/geo.h"
#include "kv/number.h"

static const struct geo_point palermo = {13.361389, 38.115556}, catania = {15.087269, 37.502669};

Test(geo, scores_and_hashes_are_those_of_redis)
{
    static const struct {
        struct geo_point place;
        double score;
        const char *hash;
    } known[] = {{{13.361389, 38.115556}, 3479099956230698, "sqc8b49rny0"},
                 {{15.087269, 37.502669}, 3479447370796909, "sqdtr74hyu0"},
                 {{-180, 85.05112878}, 4503599627370496, "bp05b5048p0"}};
    char hash[GEO_HASH_LEN];

    for (size_t i = 0; i < sizeof(known) / sizeof(known[0]); i++) {
        double score = geo_score(known[i].place);

        cr_assert_eq(score, known[i].score);
        geo_hash(geo_point_of(score), hash);
        cr_assert(slice_eq(slice_of(hash, sizeof(hash)), slice_str(known[i].hash)));
    }
    cr_assert_float_eq(geo_distance(geo_point_of(known[0].score), geo_point_of(known[1].score)), 166274.1516,
                       0.0001);
}

/* A sorted set may hold any score. */
Test(geo, any_score_is_some_place)
{
    static const double scores[] = {0, -1, 1.5, 0x1p52, 0x1p63, 0x1p64, 1e300, -1e300, INFINITY, -INFINITY};

    for (size_t i = 0; i < sizeof(scores) / sizeof(scores[0]); i++)
        cr_assert(geo_point_ok(geo_point_of(scores[i])));
    cr_assert_eq(number_to_u64(-1), UINT64_MAX);
    cr_assert_eq(number_to_u64(0x1p63), UINT64_C(1) << 63);
    cr_assert_eq(number_to_u64(0x1p64), 0);
    cr_assert_eq(number_to_u64(NAN), UINT64_C(1) << 63);
}

static double between(struct rand *r, double low, double high)
{
    return low + (high - low) * (double)(rand_u64(r) >> 11) / 0x1p53;
}

/* Not nearer to the poles, where meridians are so close that Redis misses some, too. */
Test(geo, what_is_within_an_area_is_in_exactly_one_range)
{
    struct rand r;
    unsigned hits = 0;

    rand_seed(&r, 3);
    for (int round = 0; round < 20000; round++) {
        double size = between(&r, 0, round % 10 == 0 ? 5000 : 200), distance;
        struct geo_area a = {.center = {between(&r, -180, 180), between(&r, -70, 70)},
                             .is_box = round % 2 == 0,
                             .radius = size,
                             .width = size * between(&r, 0, 2),
                             .height = size,
                             .unit = 1000};
        struct geo_range ranges[9];
        unsigned n = geo_ranges(&a, ranges);

        for (int i = 0; i < 10; i++) {
            double reach = size / 100, in = 0; /* degrees: a little further than the area goes */
            struct geo_point p = {a.center.longitude +
                                      between(&r, -reach, reach) / cos(a.center.latitude / 57.3),
                                  a.center.latitude + between(&r, -reach, reach)};
            double score;

            p.longitude -= p.longitude > 180 ? 360 : p.longitude < -180 ? -360 : 0;
            if (!geo_point_ok(p) || fabs(p.latitude) > 70)
                continue;
            score = geo_score(p);
            if (!geo_is_within(&a, geo_point_of(score), &distance))
                continue;
            hits++;
            for (unsigned k = 0; k < n; k++)
                in += score >= ranges[k].from && score < ranges[k].to;
            cr_assert_eq(in, 1, "%f,%f in %f km around %f,%f", p.longitude, p.latitude, size,
                         a.center.longitude, a.center.latitude);
        }
    }
    cr_assert_gt(hits, 50000);
    cr_assert_lt(geo_distance(palermo, catania), 167000);
}

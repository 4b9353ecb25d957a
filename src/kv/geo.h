/* Geohash encoding, distances and search ranges. A point's sorted set score interleaves 26 bits each of
 * longitude and latitude, so nearby points mostly have nearby scores. At most nine score ranges cover the
 * area around a point.
 *
 * Scores, distances and range order match Redis to the last digit, because scores are stored and clients
 * compare results. The formulas therefore keep the order of operations of Redis' geohash_helper.c.
 *
 * Pure functions; any thread. */
#ifndef GM_KV_GEO_H
#define GM_KV_GEO_H

#include <stdbool.h>
#include <stdint.h>

/* Degrees. */
struct geo_point {
    double longitude, latitude;
};

#define GEO_LONGITUDE_MAX 180.0
#define GEO_LATITUDE_MAX 85.05112878 /* limit of the Web Mercator projection */

bool geo_point_ok(struct geo_point p);
double geo_score(struct geo_point p);        /* p must be valid */
struct geo_point geo_point_of(double score); /* the center of the score's cell; accepts any score */

enum { GEO_HASH_LEN = 11 };
void geo_hash(struct geo_point p, char ret[GEO_HASH_LEN]); /* https://en.wikipedia.org/wiki/Geohash */

double geo_distance(struct geo_point a, struct geo_point b); /* meters */

/* A search area: a circle or a box. `unit` is the number of meters per unit. */
struct geo_area {
    struct geo_point center;
    bool is_box;
    double radius, width, height, unit;
};
bool geo_is_within(const struct geo_area *a, struct geo_point p, double *ret_distance);

/* Scores of at least `from`, less than `to`. */
struct geo_range {
    double from, to;
};
/* Computes the score ranges that cover the area, in search order, and returns their number. */
unsigned geo_ranges(const struct geo_area *a, struct geo_range ret[9]);

#endif

/* Places on earth as scores of sorted sets: the bits of longitude and latitude, 26 each, interleaved, so that
 * places near each other are mostly near in score. What lies around a place is in at most nine ranges of
 * scores.
 *
 * Scores, distances and the order of ranges are Redis', to the last digit: scores are stored, and clients
 * compare what they are told. So formulas here keep the order of operations of its geohash_helper.c.
 *
 * Pure, any thread. */
#ifndef GM_KV_GEO_H
#define GM_KV_GEO_H

#include <stdbool.h>
#include <stdint.h>

/* Degrees. */
struct geo_place {
    double longitude, latitude;
};

#define GEO_LONGITUDE_MAX 180.0
#define GEO_LATITUDE_MAX 85.05112878 /* of the Mercator projection that maps on the web have */

bool geo_place_ok(struct geo_place p);
double geo_score(struct geo_place p); /* one that is ok */
struct geo_place
geo_place_of(double score); /* the middle of what has this score; also of one that is no place */

enum { GEO_HASH_LEN = 11 };
void geo_hash(struct geo_place p,
              char ret[GEO_HASH_LEN]); /* as https://en.wikipedia.org/wiki/Geohash has it */

double geo_distance(struct geo_place a, struct geo_place b); /* meters */

/* What is searched: a circle, or a box of width and height, in units of so many meters. */
struct geo_area {
    struct geo_place center;
    bool is_box;
    double radius, width, height, unit;
};
bool geo_is_within(const struct geo_area *a, struct geo_place p, double *ret_distance);

/* Scores of at least `from`, less than `to`. */
struct geo_range {
    double from, to;
};
/* All that is within an area is in these, in the order in which they are searched; returns how many there
 * are. */
unsigned geo_ranges(const struct geo_area *a, struct geo_range ret[9]);

#endif

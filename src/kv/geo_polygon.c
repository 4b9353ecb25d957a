#include "kv/geo_polygon.h"

#include <math.h>

enum { BITS_PER_AXIS = 26 };
#define RADIANS_PER_DEGREE (M_PI / 180)

/* A ray from an inner point crosses an odd number of edges. */
bool geo_polygon_contains(const struct geo_polygon *polygon, struct geo_point p)
{
    bool inside = false;

    for (uint32_t i = 0, previous = polygon->count - 1; i < polygon->count; previous = i++) {
        struct geo_point a = polygon->vertices[i], b = polygon->vertices[previous];

        if ((a.latitude > p.latitude) != (b.latitude > p.latitude))
            inside ^= p.longitude < a.longitude + (b.longitude - a.longitude) * (p.latitude - a.latitude) /
                                                      (b.latitude - a.latitude);
    }
    return inside;
}

struct geo_point geo_polygon_center(const struct geo_polygon *polygon)
{
    double x = 0, y = 0, z = 0;

    for (uint32_t i = 0; i < polygon->count; i++) {
        double longitude = polygon->vertices[i].longitude * RADIANS_PER_DEGREE;
        double latitude = polygon->vertices[i].latitude * RADIANS_PER_DEGREE;

        x += cos(latitude) * cos(longitude);
        y += cos(latitude) * sin(longitude);
        z += sin(latitude);
    }
    return (struct geo_point){atan2(y, x) / RADIANS_PER_DEGREE, atan2(z, hypot(x, y)) / RADIANS_PER_DEGREE};
}

/* In a grid whose cells are larger than the bounding box, the cells of its corners cover it. */
unsigned geo_polygon_ranges(const struct geo_polygon *polygon, struct geo_range ret[4])
{
    struct geo_point min = polygon->vertices[0], max = min;
    unsigned count = 0;
    int bits = BITS_PER_AXIS;
    double share, cell_scores;

    for (uint32_t i = 1; i < polygon->count; i++) {
        struct geo_point p = polygon->vertices[i];

        min = (struct geo_point){fmin(min.longitude, p.longitude), fmin(min.latitude, p.latitude)};
        max = (struct geo_point){fmax(max.longitude, p.longitude), fmax(max.latitude, p.latitude)};
    }
    share = fmax((max.longitude - min.longitude) / (2 * GEO_LONGITUDE_MAX),
                 (max.latitude - min.latitude) / (2 * GEO_LATITUDE_MAX));
    while (bits > 0 && ldexp(share, bits) > 0.99)
        bits--;
    cell_scores = ldexp(1, 2 * (BITS_PER_AXIS - bits));
    for (unsigned corner = 0; corner < 4; corner++) {
        struct geo_point p = {corner & 1 ? max.longitude : min.longitude,
                              corner & 2 ? max.latitude : min.latitude};
        double from = floor(geo_score(p) / cell_scores) * cell_scores;
        bool known = false;

        for (unsigned i = 0; i < count; i++)
            known |= ret[i].from == from;
        if (!known)
            ret[count++] = (struct geo_range){from, from + cell_scores};
    }
    return count;
}

/* Polygons for Valkey's GEOSEARCH BYPOLYGON. Edges are straight lines in longitude and latitude, and do not
 * cross the antimeridian. Pure functions; any thread. */
#ifndef GM_KV_GEO_POLYGON_H
#define GM_KV_GEO_POLYGON_H

#include "kv/geo.h"

enum { GEO_VERTICES_MAX = 10000 };

struct geo_polygon {
    struct geo_point *vertices; /* the caller owns them; all are valid */
    uint32_t count;             /* at least 3 */
};

bool geo_polygon_contains(const struct geo_polygon *polygon, struct geo_point p);
struct geo_point geo_polygon_center(const struct geo_polygon *polygon); /* the mean vertex on the sphere */
/* Computes the score ranges that cover the polygon, and returns their number. */
unsigned geo_polygon_ranges(const struct geo_polygon *polygon, struct geo_range ret[4]);

#endif

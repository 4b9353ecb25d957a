#include "kv/geo.h"

#include <math.h>

#include "base/check.h"
#include "kv/number.h"

#define EARTH_RADIUS 6372797.560856 /* meters */
#define MERCATOR_MAX 20037726.37    /* meters: half of the projection's width */
#define STEPS_MAX 26

static double radians(double angle)
{
    return angle * (M_PI / 180.0);
}

static double degrees(double angle)
{
    return angle / (M_PI / 180.0);
}

/* ---- cells: the earth in 2^steps columns and rows ---- */

struct cell {
    uint32_t column, row; /* 2^steps for a point exactly on the edge */
    unsigned steps;
};

/* Each bit of v is followed by a zero. */
static uint64_t widen(uint32_t v)
{
    uint64_t x = v;

    x = (x | x << 16) & 0x0000ffff0000ffff;
    x = (x | x << 8) & 0x00ff00ff00ff00ff;
    x = (x | x << 4) & 0x0f0f0f0f0f0f0f0f;
    x = (x | x << 2) & 0x3333333333333333;
    return (x | x << 1) & 0x5555555555555555;
}

static uint32_t narrow(uint64_t x)
{
    x &= 0x5555555555555555;
    x = (x | x >> 1) & 0x3333333333333333;
    x = (x | x >> 2) & 0x0f0f0f0f0f0f0f0f;
    x = (x | x >> 4) & 0x00ff00ff00ff00ff;
    x = (x | x >> 8) & 0x0000ffff0000ffff;
    return (uint32_t)(x | x >> 16);
}

static uint64_t bits_of(struct cell c)
{
    return widen(c.row) | widen(c.column) << 1;
}

/* Where v lies between -max and max. */
static uint32_t index_of(double v, double max, unsigned steps)
{
    return (uint32_t)((v + max) / (max + max) * (double)(UINT64_C(1) << steps));
}

static struct cell cell_of(struct geo_point p, double latitude_max, unsigned steps)
{
    return (struct cell){index_of(p.longitude, GEO_LONGITUDE_MAX, steps),
                         index_of(p.latitude, latitude_max, steps), steps};
}

/* The lower edge of a column or row. */
static double edge(uint32_t index, double max, unsigned steps)
{
    return -max + index * 1.0 / (double)(UINT64_C(1) << steps) * (max + max);
}

struct box {
    struct geo_point min, max;
};

static struct box box_of(struct cell c)
{
    return (struct box){
        {edge(c.column, GEO_LONGITUDE_MAX, c.steps), edge(c.row, GEO_LATITUDE_MAX, c.steps)},
        {edge(c.column + 1, GEO_LONGITUDE_MAX, c.steps), edge(c.row + 1, GEO_LATITUDE_MAX, c.steps)}};
}

/* The adjacent cell. Both columns and rows wrap around. */
static struct cell neighbour(struct cell c, int east, int north)
{
    uint32_t mask = (UINT32_C(1) << c.steps) - 1;

    if (east != 0)
        c.column = (c.column + (uint32_t)east) & mask;
    if (north != 0)
        c.row = (c.row + (uint32_t)north) & mask;
    return c;
}

/* ---- scores ---- */

bool geo_point_ok(struct geo_point p)
{
    return fabs(p.longitude) <= GEO_LONGITUDE_MAX && fabs(p.latitude) <= GEO_LATITUDE_MAX;
}

double geo_score(struct geo_point p)
{
    return (double)bits_of(cell_of(p, GEO_LATITUDE_MAX, STEPS_MAX));
}

static double within(double v, double max)
{
    return v > max ? max : v < -max ? -max : v;
}

struct geo_point geo_point_of(double score)
{
    uint64_t bits = number_to_u64(score);
    struct box b = box_of((struct cell){narrow(bits >> 1), narrow(bits), STEPS_MAX});

    return (struct geo_point){within((b.min.longitude + b.max.longitude) / 2, GEO_LONGITUDE_MAX),
                              within((b.min.latitude + b.max.latitude) / 2, GEO_LATITUDE_MAX)};
}

void geo_hash(struct geo_point p, char ret[GEO_HASH_LEN])
{
    static const char letters[] = "0123456789bcdefghjkmnpqrstuvwxyz";
    uint64_t bits = bits_of(cell_of(p, 90, STEPS_MAX));

    for (int i = 0; i < GEO_HASH_LEN - 1; i++)
        ret[i] = letters[bits >> (2 * STEPS_MAX - 5 * (i + 1)) & 31];
    ret[GEO_HASH_LEN - 1] = '0'; /* there are no bits for it */
}

/* ---- distances ---- */

static double distance_north(double a, double b)
{
    return EARTH_RADIUS * fabs(radians(b) - radians(a));
}

/* The haversine formula, https://en.wikipedia.org/wiki/Haversine_formula. */
double geo_distance(struct geo_point a, struct geo_point b)
{
    double u, v = sin((radians(b.longitude) - radians(a.longitude)) / 2), from, to;

    if (v == 0)
        return distance_north(a.latitude, b.latitude);
    from = radians(a.latitude);
    to = radians(b.latitude);
    u = sin((to - from) / 2);
    return 2.0 * EARTH_RADIUS * asin(sqrt(u * u + cos(from) * cos(to) * v * v));
}

bool geo_is_within(const struct geo_area *a, struct geo_point p, double *ret_distance)
{
    struct geo_point beside = {a->center.longitude, p.latitude};
    double north = distance_north(p.latitude, a->center.latitude);

    if (a->is_box) {
        if (north > a->height * a->unit / 2 || geo_distance(p, beside) > a->width * a->unit / 2)
            return false;
        *ret_distance = geo_distance(a->center, p);
        return true;
    }
    /* The north-south distance is a lower bound. One meter covers any rounding error. */
    if (north > a->radius * a->unit + 1)
        return false;
    *ret_distance = geo_distance(a->center, p);
    return !(*ret_distance > a->radius * a->unit); /* rounding may give NaN for antipodal points */
}

/* ---- search ranges ---- */

/* The finest grid whose cells are wider than twice the distance, and a coarser one near the poles, where cells
 * are narrow. The grid decides the order of unsorted results, so the thresholds are those of Redis. */
static unsigned steps_for(double meters, double latitude)
{
    int polar = (fabs(latitude) > 66) + (fabs(latitude) > 80), steps = STEPS_MAX;

    while (steps > 1 && !(meters < MERCATOR_MAX / (1 << (steps + polar))))
        steps--;
    return (unsigned)steps;
}

/* The area's bounding box. The edge nearer to the pole spans the most degrees. */
static struct box bounds_of(const struct geo_area *a)
{
    double height = a->unit * (a->is_box ? a->height / 2 : a->radius),
           width = a->unit * (a->is_box ? a->width / 2 : a->radius), north = degrees(height / EARTH_RADIUS),
           widest = a->center.latitude < 0 ? a->center.latitude - north : a->center.latitude + north,
           east = degrees(width / EARTH_RADIUS / cos(radians(widest)));

    return (struct box){{a->center.longitude - east, a->center.latitude - north},
                        {a->center.longitude + east, a->center.latitude + north}};
}

/* Whether the cell's four neighbours extend to the area's bounds. */
static bool is_covered(struct cell c, const struct box *bounds)
{
    return !(box_of(neighbour(c, 0, 1)).max.latitude < bounds->max.latitude ||
             box_of(neighbour(c, 0, -1)).min.latitude > bounds->min.latitude ||
             box_of(neighbour(c, 1, 0)).max.longitude < bounds->max.longitude ||
             box_of(neighbour(c, -1, 0)).min.longitude > bounds->min.longitude);
}

unsigned geo_ranges(const struct geo_area *a, struct geo_range ret[9])
{
    static const int8_t sides[9][2] = {{0, 0}, {0, 1},  {0, -1}, {1, 0},  {-1, 0},
                                       {1, 1}, {-1, 1}, {1, -1}, {-1, -1}}; /* east, north */
    double meters = a->is_box
                        ? sqrt(a->width / 2 * (a->width / 2) + a->height / 2 * (a->height / 2)) * a->unit
                        : a->radius * a->unit;
    struct cell middle = cell_of(a->center, GEO_LATITUDE_MAX, steps_for(meters, a->center.latitude));
    struct box bounds = bounds_of(a), own;
    unsigned n = 0;

    if (middle.steps > 1 && !is_covered(middle, &bounds))
        middle = cell_of(a->center, GEO_LATITUDE_MAX, middle.steps - 1);
    own = box_of(middle);
    for (int i = 0; i < 9; i++) {
        int east = sides[i][0], north = sides[i][1];
        struct cell c = neighbour(middle, east, north);
        unsigned shift = 2 * (STEPS_MAX - middle.steps);
        struct geo_range r = {(double)(bits_of(c) << shift), (double)((bits_of(c) + 1) << shift)};

        /* Skip the neighbours on any side where the middle cell already covers the area. */
        if (middle.steps >= 2 && ((north < 0 && own.min.latitude < bounds.min.latitude) ||
                                  (north > 0 && own.max.latitude > bounds.max.latitude) ||
                                  (east < 0 && own.min.longitude < bounds.min.longitude) ||
                                  (east > 0 && own.max.longitude > bounds.max.longitude)))
            continue;
        /* With two columns, the west and east neighbours are the same cell. */
        if (n > 1 && ret[n - 1].from == r.from)
            continue;
        ret[n++] = r;
    }
    return n;
}

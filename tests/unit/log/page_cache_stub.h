/* The kernel may drop any page at any time, and a read that must not wait then says "again". A test program
 * that is linked with -Wl,--wrap=preadv2 does not get to see that, unless a test asks for it. */
#ifndef GOMSG_TESTS_WARM_FILES_H
#define GOMSG_TESTS_WARM_FILES_H

#include <stdbool.h>

extern bool files_get_cold;

#endif

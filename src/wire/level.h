/* SPDX-License-Identifier: Apache-2.0 */
/* The feature level of this build (src/node/README.md, "Upgrades"). Thread: any. */
#ifndef WIRE_LEVEL_H
#define WIRE_LEVEL_H

#include <stdint.h>

/* Raise it once in a release that has a new command, call or format that an older build cannot read. Use such a feature
 * only when the cluster has reached its level (node_level_is_reached). */
enum { WIRE_FEATURE_LEVEL = 3 };

enum {
    WIRE_LEVEL_1 = 1, /* 0.1.0 */
    WIRE_LEVEL_2 = 2, /* 0.2.0 */
    WIRE_LEVEL_3 = 3
};

/* Returns WIRE_FEATURE_LEVEL, unless this is a build for the tests of upgrades. */
uint32_t wire_feature_level(void);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* The feature level of this build (src/node/README.md, "Upgrades"). Thread: any. */
#ifndef WIRE_LEVEL_H
#define WIRE_LEVEL_H

#include <stdint.h>

/* Raise it with every new command, call or format that an older build cannot read. Use such a feature only when the
 * cluster has reached this level (feature_level of struct node_cluster). */
enum { WIRE_FEATURE_LEVEL = 1 };

/* Returns WIRE_FEATURE_LEVEL, unless this is a build for the tests of upgrades. */
uint32_t wire_feature_level(void);

#endif

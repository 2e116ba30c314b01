/* SPDX-License-Identifier: Apache-2.0 */
/* The feature level of this build. */
#include "wire/level.h"

#ifndef LETHE_FEATURE_LEVEL /* tests of upgrades build with another level */
#define LETHE_FEATURE_LEVEL WIRE_FEATURE_LEVEL
#endif

uint32_t wire_feature_level(void)
{
    return LETHE_FEATURE_LEVEL;
}

/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

UNIT_MAIN(suite_key, suite_verify, suite_canonical, suite_proof)

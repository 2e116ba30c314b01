/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

UNIT_MAIN(suite_base64, suite_flags, suite_jtree, suite_jvalue, suite_times, suite_words)

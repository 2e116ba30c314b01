/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_TEXT_SUITES_H
#define TESTS_TEXT_SUITES_H

#include "unit.h"

unit_suite suite_base64, suite_flags, suite_jtree, suite_jvalue, suite_times, suite_words;

#endif

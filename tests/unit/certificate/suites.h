/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_CERTIFICATE_SUITES_H
#define TESTS_CERTIFICATE_SUITES_H

#include "unit.h"

unit_suite suite_key, suite_verify, suite_canonical, suite_proof;

#endif

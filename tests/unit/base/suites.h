/* SPDX-License-Identifier: Apache-2.0 */
/* The test suites, one per file of src/base, and a helper. */
#ifndef TESTS_UNIT_BASE_SUITES_H
#define TESTS_UNIT_BASE_SUITES_H

#include "unit.h"

unit_suite suite_address, suite_alloc, suite_arena, suite_blob, suite_buf, suite_bytes, suite_channel, suite_codec,
    suite_crc, suite_err, suite_fields, suite_hash, suite_heap, suite_job_names, suite_json_text, suite_list, suite_map,
    suite_origin, suite_ranges, suite_rng, suite_utf8, suite_why;

/* Runs act in a child process. Returns 1 if it ended with a signal or failed. */
int dies(void (*act)(void));

#endif

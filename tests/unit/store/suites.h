/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_UNIT_STORE_SUITES_H
#define TESTS_UNIT_STORE_SUITES_H

#include "unit.h"

Suite *suite_damage(void);
Suite *suite_iter(void);
Suite *suite_manifest(void);
Suite *suite_memdisk(void);
Suite *suite_open(void);
Suite *suite_promise(void);
Suite *suite_purge(void);
Suite *suite_purge_random(void);
Suite *suite_selftest(void);
Suite *suite_raftlog(void);
Suite *suite_random(void);
Suite *suite_raw(void);
Suite *suite_record(void);
Suite *suite_rocks(void);
Suite *suite_rows(void);
Suite *suite_spots(void);
Suite *suite_tables(void);
Suite *suite_full(void);
Suite *suite_each_write(void);
Suite *suite_threads(void);
Suite *suite_wal(void);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

UNIT_MAIN(suite_record, suite_raw, suite_rows, suite_iter, suite_raftlog, suite_open, suite_promise, suite_memdisk,
          suite_rocks, suite_wal, suite_manifest, suite_damage, suite_random, suite_threads, suite_purge,
          suite_purge_random, suite_spots, suite_selftest, suite_tables, suite_full, suite_each_write)

/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

Suite *suite_aged(void);
Suite *suite_append(void);
Suite *suite_cache(void);
Suite *suite_delete(void);
Suite *suite_dedup(void);
Suite *suite_edit(void);
Suite *suite_expiry(void);
Suite *suite_feed(void);
Suite *suite_forget(void);
Suite *suite_jobs(void);
Suite *suite_original(void);
Suite *suite_page(void);
Suite *suite_history(void);
Suite *suite_delta(void);
Suite *suite_install(void);
Suite *suite_threads(void);
Suite *suite_remote(void);
Suite *suite_marks(void);
Suite *suite_search(void);
Suite *suite_senders(void);
Suite *suite_work(void);

UNIT_MAIN(suite_aged, suite_append, suite_cache, suite_delete, suite_dedup, suite_edit, suite_expiry, suite_feed,
          suite_forget, suite_jobs, suite_page, suite_history, suite_delta, suite_install, suite_threads, suite_remote,
          suite_original, suite_marks, suite_search, suite_senders, suite_work)

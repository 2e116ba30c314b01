/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

Suite *suite_tail(void);
Suite *suite_single(void);
Suite *suite_limits(void);
Suite *suite_three(void);
Suite *suite_catchup(void);
Suite *suite_check(void);
Suite *suite_handover(void);
Suite *suite_retention(void);
Suite *suite_place(void);
Suite *suite_member(void);
Suite *suite_member_requests(void);
Suite *suite_time(void);
Suite *suite_last_backup(void);
Suite *suite_space(void);
Suite *suite_verdict(void);
Suite *suite_query(void);
Suite *suite_tune(void);
Suite *suite_attest(void);
Suite *suite_real(void);
Suite *suite_delete_job(void);
Suite *suite_erasure(void);
Suite *suite_lost_row(void);
Suite *suite_late(void);

UNIT_MAIN(suite_tail, suite_single, suite_limits, suite_three, suite_catchup, suite_check, suite_handover,
          suite_retention, suite_place, suite_member, suite_member_requests, suite_time, suite_last_backup, suite_space,
          suite_verdict, suite_query, suite_tune, suite_attest, suite_real, suite_delete_job, suite_erasure,
          suite_lost_row, suite_late)

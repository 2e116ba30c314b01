/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

UNIT_MAIN(suite_parse, suite_commands, suite_operate, suite_watching, suite_admin, suite_tables, suite_certificate,
          suite_search, suite_user)

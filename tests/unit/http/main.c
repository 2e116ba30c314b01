/* SPDX-License-Identifier: Apache-2.0 */
#include "suites.h"

UNIT_MAIN(suite_path, suite_query, suite_cursor, suite_media_type, suite_reply, suite_routes, suite_mailbox,
          suite_worker, suite_server, suite_slow, suite_tokens, suite_access, suite_server_tls, suite_tls,
          suite_acceptor, suite_forwarded, suite_consumers, suite_users, suite_budget, suite_summary, suite_outside)

/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_HTTP_SUITES_H
#define TESTS_HTTP_SUITES_H

#include "unit.h"

unit_suite suite_path, suite_query, suite_cursor;
unit_suite suite_media_type, suite_reply, suite_routes, suite_mailbox, suite_worker, suite_server;
unit_suite suite_slow, suite_tokens, suite_access, suite_server_tls, suite_tls, suite_acceptor;
unit_suite suite_forwarded, suite_consumers, suite_users, suite_budget, suite_summary, suite_outside;

#endif

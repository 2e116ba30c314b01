/* SPDX-License-Identifier: Apache-2.0 */
/* Declares the handlers of the routes about messages and channels, for the route table (routes.c). */
#ifndef HTTP_MESSAGES_HANDLERS_H
#define HTTP_MESSAGES_HANDLERS_H

#include "http/request/request.h"

/* send.c, batch.c */
request_handler send_run, batch_channel_run, batch_run;
/* answer.c */
request_handler answer_find_run, answer_begin_run;
/* message_page.c */
request_handler messages_run, message_run, message_find_run;
/* sync.c, tail.c, feed.c, export.c */
request_handler sync_run, tail_run, feed_run, export_run;
/* retention.c */
request_handler retention_get_run, retention_put_run, retention_delete_run;
/* rules.c */
request_handler rules_run, rule_put_run, rule_delete_run;
/* holds.c */
request_handler holds_run, hold_put_run, hold_delete_run;
/* deletes.c */
request_handler delete_range_run, delete_one_run, delete_run;
/* edit.c */
request_handler edit_run, edit_by_id_run;
/* delete_log.c */
request_handler delete_status_run, delete_certificate_run, channel_deletes_run, deletes_run;
/* channels.c */
request_handler channel_run, channels_run;
/* selected_count.c, selected.c, selected_export.c */
request_handler selector_count_run, selector_delete_run, selector_export_run;
/* search.c */
request_handler search_run;
/* erase.c */
request_handler erase_run;
/* blocks.c */
request_handler blocks_run, user_unblock_run;
/* marks.c */
request_handler marks_run, marks_add_run;
/* consumers.c */
request_handler consumers_run, consumer_get_run, consumer_put_run, consumer_delete_run;
request_handler append_run, close_run; /* grow.c */

#endif

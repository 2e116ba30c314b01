/* SPDX-License-Identifier: Apache-2.0 */
/* Writes replies: the HTTP status of every error, problems (the error bodies of RFC 9457), and common headers. Bodies
 * are written into req->out. Thread: the request's. */
#ifndef HTTP_REPLY_H
#define HTTP_REPLY_H

#include "http/request/request.h"

struct json_t;

/* Returns the HTTP status of an error. */
int reply_status_of(enum err err);
/* Returns the error that clients see: err itself, or ERR_INTERNAL if err is a fault of the server's hardware or
 * software. */
enum err reply_public_error(enum err err);
/* Returns the value of the header Content-Type for a reply in this format, or NULL for MEDIA_NONE. */
const char *reply_media_type(enum media media);
/* Returns the `detail` of an error. Internal errors get a general text; their cause is only logged. */
const char *reply_detail(enum err err, const struct why *why);

/* Finishes a handler with the body in req->out. */
void reply_send(struct request *req, int status, enum media media);
/* Finishes a handler with 200 and a body that is part of the program. It is not copied, so it uses no memory. */
void reply_static(struct request *req, enum media media, struct bytes body);
/* Finishes a handler with a JSON tree (text/jtree.h) as the body. Takes ownership of body. */
void reply_json_take(struct request *req, int status, struct json_t *body);
/* Finishes a handler with a problem. Discards the contents of req->out. */
void reply_problem(struct request *req, enum err err, const struct why *why);
/* Replaces a finished reply, with its headers, by a problem. */
void reply_instead(struct request *req, enum err err, const struct why *why);
/* Makes an error the reply, but leaves its JSON object in req->out open. The caller can append members with details,
 * and must then call reply_problem_end, which closes the object. */
void reply_problem_begin(struct request *req, enum err err, const struct why *why);
void reply_problem_end(struct request *req);
/* Call this for each item, such as a message of a batch, whose error is a part of a successful reply. The request is
 * logged as failed if the status of one is 500 or above. */
void reply_note_item_error(struct request *req, enum err err);
/* Writes all members of a problem except request_id into the object that is open in buf. */
void reply_problem_members(struct buf *buf, enum err err, const struct why *why);
/* Adds the description of an error to a JSON object: "type", "title", "status", "detail" and "code". Returns
 * `object`. */
struct json_t *reply_add_problem(struct json_t *object, enum err err, const struct why *why);
/* Replies with the error of a failed call. The problem also names the call's slot, and its leader if that is known. */
void reply_call_error(struct request *req, const struct node_call *call);
/* Finishes the handler with the first error among its calls. Returns false if all succeeded. */
bool reply_calls_error(struct request *req);
/* If the request's If-None-Match names req->etag, finishes the handler with 304 and returns true. */
bool reply_if_unchanged(struct request *req);
/* Adds a header to the reply. name and value are not copied: they must be static or in the request's arena. */
void reply_header(struct request *req, const char *name, const char *value);
/* Sets the header Lethe-Applied-Index. */
void reply_set_applied_header(struct request *req, uint64_t applied_index);
/* Returns whether an If-None-Match header names this tag. */
bool reply_etag_matches(const char *header, const char *tag);
/* Returns the text of an error for the log, or "-" if the request is at fault: such a text can quote its names. */
const char *reply_loggable_why(enum err err, const char *text);

#endif

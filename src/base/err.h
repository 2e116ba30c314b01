/* SPDX-License-Identifier: Apache-2.0 */
/* All error codes. Each has a symbol, a stable slug, a kind and a sentence. HTTP clients get the slug as
 * `code`; nodes send it to each other. The kind tells a caller what the error means for its request:
 *   INPUT    invalid, whatever the state of the server
 *   STATE    does not fit the current state
 *   REFUSED  not applied; a later retry may succeed
 *   UNKNOWN  the write may or may not have happened
 *   BROKEN   the machine or the software failed
 * OK (0) is success. Thread: any. */
#ifndef BASE_ERR_H
#define BASE_ERR_H

#define ERR_TABLE(X) /* symbol, slug, kind, sentence */                                                                \
    /* INPUT */                                                                                                        \
    X(BAD_REQUEST, "bad_request", INPUT, "the request is malformed")                                                   \
    X(BAD_JSON, "bad_json", INPUT, "the request body is not valid JSON for this route")                                \
    X(BAD_PARAMETER, "bad_parameter", INPUT, "a parameter is missing, unknown or out of range")                        \
    X(BAD_CHANNEL, "bad_channel", INPUT, "the channel name is not valid")                                              \
    X(BAD_POSITION, "bad_position", INPUT, "the position is not valid for this channel")                               \
    X(UNAUTHORIZED, "unauthorized", INPUT, "a valid token is required")                                                \
    X(FORBIDDEN, "forbidden", INPUT, "this request is not allowed")                                                    \
    X(NO_ROUTE, "no_route", INPUT, "no such route")                                                                    \
    X(METHOD_NOT_ALLOWED, "method_not_allowed", INPUT, "this route does not support this method")                      \
    X(NOT_ACCEPTABLE, "not_acceptable", INPUT, "this route has no media type that 'Accept' allows")                    \
    X(TOO_LARGE, "too_large", INPUT, "a value exceeds its size limit")                                                 \
    X(UNSUPPORTED_MEDIA, "unsupported_media_type", INPUT, "this route does not support this content type")             \
    X(HEADERS_TOO_LARGE, "headers_too_large", INPUT, "the request headers are too large")                              \
    X(BAD_RANGE, "bad_range", INPUT, "invalid range")                                                                  \
    X(NOT_SUPPORTED, "not_supported", INPUT, "not supported by this version")                                          \
    X(BAD_CONFIG, "bad_config", INPUT, "the configuration is not valid")                                               \
    X(BAD_FORMAT, "bad_format", INPUT, "the data does not have the expected format")                                   \
    /* STATE */                                                                                                        \
    X(NOT_FOUND, "not_found", STATE, "not found")                                                                      \
    X(SEQ_NOT_FOUND, "seq_not_found", STATE, "no message has this seq yet")                                            \
    X(SEQ_DELETED, "seq_deleted", STATE, "this message was deleted")                                                   \
    X(COLLECTED, "collected", STATE, "the record of this delete has expired")                                          \
    X(UNKNOWN_HISTORY, "unknown_history", STATE, "the position is from before a restore, or of another cluster")       \
    X(CONFLICT, "conflict", STATE, "the request conflicts with the current state")                                     \
    X(SEQ_MISMATCH, "seq_mismatch", STATE, "expected_last_seq is not the last seq")                                    \
    X(CHANNEL_EMPTY, "channel_empty", STATE, "the channel has no message")                                             \
    X(VERSION_MISMATCH, "version_mismatch", STATE, "expected_version is not the version of the message")               \
    X(MESSAGE_OPEN, "message_open", STATE, "the message is still open: close it first")                                \
    X(MESSAGE_CLOSED, "message_closed", STATE, "the message is not open")                                              \
    X(OFFSET_MISMATCH, "offset_mismatch", STATE, "the text does not continue that of the message")                     \
    X(END_BEYOND_LAST, "end_beyond_last", STATE, "the range ends after the last message")                              \
    X(CLIENT_MSG_NO_REUSED, "client_msg_no_reused", STATE, "this client_msg_no was used with another payload")         \
    X(TIMESTAMP_TOO_EARLY, "timestamp_too_early", STATE, "the timestamp is before that of the last message")           \
    X(TIMESTAMP_IN_FUTURE, "timestamp_in_future", STATE, "the timestamp is in the future")                             \
    X(SEQ_TAKEN, "seq_taken", STATE, "another message has this seq")                                                   \
    X(SEQ_SKIPPED, "seq_skipped", STATE, "this seq may have been used before")                                         \
    X(BATCH_FAILED, "batch_failed", STATE, "another message of the batch failed")                                      \
    X(ERASED, "erased", STATE, "an erasure covers messages of this sender, channel and time")                          \
    X(USER_BLOCKED, "user_blocked", STATE, "messages of this user are refused")                                        \
    X(HELD, "held", STATE, "a legal hold covers this channel")                                                         \
    X(NEEDS_MAINTENANCE, "needs_quorum", STATE, "a slot would lose its majority without this node")                    \
    /* REFUSED: certainly not applied */                                                                               \
    X(NO_LEADER, "no_leader", REFUSED, "the slot has no leader at the moment")                                         \
    X(NOT_LEADER, "not_leader", REFUSED, "this node does not lead the slot")                                           \
    X(BUSY, "busy", REFUSED, "the server is busy: too many requests in progress")                                      \
    X(QUEUE_FULL, "queue_full", REFUSED, "a queue is full")                                                            \
    X(TRANSFERRING, "transferring", REFUSED, "leadership of the slot is being transferred")                            \
    X(CONFIG_PENDING, "config_pending", REFUSED, "a membership change is in progress")                                 \
    X(IGNORED, "ignored", REFUSED, "the operation does not apply in this state")                                       \
    X(STARTING, "starting", REFUSED, "this node is starting")                                                          \
    X(STOPPING, "stopping", REFUSED, "this node is stopping")                                                          \
    X(REMOVED, "node_removed", REFUSED, "this node was removed from the cluster")                                      \
    X(NEW_DIRECTORY, "new_data_directory", REFUSED, "the cluster knows this node with a different data directory")     \
    X(OLD_DIRECTORY, "old_data_directory", REFUSED, "this node's data directory is an outdated copy")                  \
    X(REPLACED, "cluster_replaced", REFUSED,                                                                           \
      "a restore has made two clusters, and this node has stopped: see 'lethectl alarm list'")                         \
    X(TOO_STALE, "too_stale", REFUSED, "this node's replica is behind, or may have missed deletes")                    \
    X(PROVEN_LOST, "proven_lost", REFUSED, "another leader replaced the command before it was committed")              \
    X(UNREADY, "unready", REFUSED, "this replica is not ready to serve requests")                                      \
    X(DISK_FULL, "disk_full", REFUSED, "the disk is nearly full")                                                      \
    /* UNKNOWN */                                                                                                      \
    X(OUTCOME_UNKNOWN, "outcome_unknown", UNKNOWN, "the write may or may not have happened")                           \
    /* BROKEN */                                                                                                       \
    X(INTERNAL, "internal", BROKEN, "an internal error of the server")                                                 \
    X(CORRUPT, "corrupt", BROKEN, "stored data fails its checksum")                                                    \
    X(DISK_FAILED, "disk_failed", BROKEN, "the disk failed: the outcome is unknown")                                   \
    X(REOPEN, "reopen", BROKEN, "the database accepts no writes until it is opened again")                             \
    X(WRONG_IDENTITY, "wrong_identity", BROKEN, "the data belongs to another node or cluster")                         \
    X(WRONG_FORMAT, "wrong_format", BROKEN, "the data has a format this version does not know")                        \
    X(LOG_TOO_SHORT, "log_too_short", BROKEN, "the log ends before the last entry that this node acknowledged")        \
    X(LOCKED, "locked", BROKEN, "in use by another process")                                                           \
    X(IO, "io", BROKEN, "a system call failed")                                                                        \
    X(CLOSED, "closed", BROKEN, "the peer closed the connection")                                                      \
    X(INTERRUPTED, "interrupted", BROKEN, "the caller stopped the operation before its end")                           \
    X(TIMEOUT, "timeout", BROKEN, "timed out")                                                                         \
    X(WOULD_WAIT, "would_wait", BROKEN, "the data is not in memory, and this thread must not wait for the disk")

enum err {
    OK = 0,
#define X(symbol, slug, kind, sentence) ERR_##symbol,
    ERR_TABLE(X)
#undef X
        ERR_COUNT
};

enum err_kind { ERR_KIND_NONE, ERR_KIND_INPUT, ERR_KIND_STATE, ERR_KIND_REFUSED, ERR_KIND_UNKNOWN, ERR_KIND_BROKEN };

/* Slug of err, "ok" for OK. Static string. */
const char *err_slug(enum err err);
/* Sentence for people, without a full stop. Static string. */
const char *err_sentence(enum err err);
enum err_kind err_kind(enum err err);
/* Returns the error with this slug, or ERR_INTERNAL if no error has it. */
enum err err_from_slug(const char *slug);

#endif

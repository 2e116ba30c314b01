/* SPDX-License-Identifier: Apache-2.0 */
/* Generates the messages of the workload `chat`. Each message is a function of the seed and its number, so that a
 * run can be repeated or continued, and another system can get the same messages. Thread: any, after
 * chat_load_sentences. */
#ifndef LOAD_CHAT_H
#define LOAD_CHAT_H

#include "base/buf.h"
#include "base/why.h"

enum { CHAT_ROOMS = 200000, CHAT_WRITERS = 5, CHAT_NUMBER_DIGITS = 32, CHAT_PAGE = 50 };

struct chat {
    uint64_t seed;
    uint32_t rooms; /* 1 to 10,000,000; also the number of users */
    /* true: the messages go to all rooms in turn. false: a few rooms get most of them; the room is chosen as
     * floor(rooms * r^3), with r random in [0, 1) */
    bool is_uniform;
    struct buf payloads; /* owned; all payloads, concatenated */
    struct buf ends;     /* owned; the end offset of each payload, as uint32_t */
    struct buf ranges;   /* owned; struct chat_range */
};

struct chat_range {
    uint32_t room, start_seq, end_seq;
};

struct chat_message {
    uint32_t room, user;                    /* a room has CHAT_WRITERS users */
    char client_msg_no[CHAT_NUMBER_DIGITS]; /* hex digits, without NUL */
    struct bytes payload;                   /* borrowed from the chat: {"type":1,"content":SENTENCE} */
};

/* Loads the texts of the messages: each line of the file, except empty ones and those that are not UTF-8. If path is
 * NULL, takes the first line of each item in the changelogs of the installed Debian packages.
 * Errors: those of file_read (at most 256 MiB); ERR_NOT_FOUND if there is no text. */
MUST_USE enum err chat_load_sentences(struct chat *chat, const char *path, struct why *why);
/* Replaces the ranges by those of a file, in which each line is "ROOM START_SEQ END_SEQ".
 * Errors: those of file_read (at most 256 MiB); ERR_BAD_FORMAT, also if there is no range. */
MUST_USE enum err chat_load_ranges(struct chat *chat, const char *path, struct why *why);
/* Returns the range for the request with this number. After the last range, the first one follows again. */
struct chat_range chat_range(const struct chat *chat, uint64_t number);
void chat_done(struct chat *chat);

/* Returns the chat room of the message with this number. It works without chat_load_sentences. */
uint32_t chat_room(const struct chat *chat, uint64_t number);
struct chat_message chat_message(const struct chat *chat, uint64_t number);

#endif

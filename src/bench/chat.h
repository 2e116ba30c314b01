/* SPDX-License-Identifier: Apache-2.0 */
/* The messages of a chat. Each is a function of the seed and its number, so that a run can be repeated or continued,
 * and another system can get the same messages. Thread: any, after chat_load_sentences. */
#ifndef BENCH_CHAT_H
#define BENCH_CHAT_H

#include "base/buf.h"
#include "base/why.h"

enum { CHAT_ROOMS = 200000, CHAT_WRITERS = 5, CHAT_NUMBER_DIGITS = 32, CHAT_PAGE = 50 };

struct chat {
    uint64_t seed;
    uint32_t rooms;      /* 1 to 10,000,000; also the number of users */
    bool is_uniform;     /* the rooms take turns. Otherwise room floor(rooms * r^3) for a uniform r */
    struct buf payloads; /* owned; one after the other */
    struct buf ends;     /* owned; a uint32_t for each payload */
};

struct chat_message {
    uint32_t room, user;                    /* a room has CHAT_WRITERS users */
    char client_msg_no[CHAT_NUMBER_DIGITS]; /* hex digits, without NUL */
    struct bytes payload;                   /* borrowed from the chat: {"type":1,"content":SENTENCE} */
};

/* Takes each line of the file as a sentence, except empty ones and those that are not UTF-8. path NULL: takes the
 * first line of each item in the changelogs of the installed Debian packages.
 * Errors: those of file_read (at most 256 MiB); ERR_NOT_FOUND  no sentence */
MUST_USE enum err chat_load_sentences(struct chat *chat, const char *path, struct why *why);
void chat_done(struct chat *chat);

/* The room of a message. Needs no sentences. */
uint32_t chat_room(const struct chat *chat, uint64_t number);
struct chat_message chat_message(const struct chat *chat, uint64_t number);

#endif

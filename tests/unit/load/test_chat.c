/* SPDX-License-Identifier: Apache-2.0 */
/* The messages of a chat have the promised distribution, and depend only on the seed and their number. */
#include "load/chat.h"
#include "suites.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static enum err load_text(struct chat *chat, const char *text)
{
    char path[] = "/tmp/lethe-chat-XXXXXX";
    int fd = mkstemp(path);
    ck_assert_int_ge(fd, 0);
    ck_assert_int_eq(write(fd, text, strlen(text)), (ssize_t)strlen(text));
    close(fd);
    enum err err = chat_load_sentences(chat, path, NULL);
    unlink(path);
    return err;
}

START_TEST(test_few_rooms_are_busy)
{
    const struct chat chat = {.seed = 1, .rooms = CHAT_ROOMS};
    unsigned in_thousandth = 0, in_eighth = 0;
    for (uint64_t i = 0; i < 100000; i++) {
        uint32_t room = chat_room(&chat, i);
        ck_assert(room < CHAT_ROOMS);
        in_thousandth += room < CHAT_ROOMS / 1000;
        in_eighth += room < CHAT_ROOMS / 8;
    }
    ck_assert_int_lt(abs((int)in_thousandth - 10000), 500);
    ck_assert_int_lt(abs((int)in_eighth - 50000), 800);
}
END_TEST

START_TEST(test_uniform_rooms_take_turns)
{
    const struct chat chat = {.seed = 1, .rooms = 100, .is_uniform = true};
    unsigned counts[100] = {0};
    for (uint64_t i = 0; i < 300; i++)
        counts[chat_room(&chat, i)]++;
    for (size_t i = 0; i < ARRAY_LEN(counts); i++)
        ck_assert_uint_eq(counts[i], 3);
}
END_TEST

START_TEST(test_messages)
{
    struct chat chat = {.seed = 1, .rooms = 1000};
    bool writes[1000] = {false};
    unsigned first = 0, writers = 0;
    ck_assert_int_eq(load_text(&chat, "say \"hi\"\n\n\xff\nbye"), OK);
    for (uint64_t i = 0; i < 2000; i++) {
        struct chat_message message = chat_message(&chat, i);
        ck_assert_uint_eq(message.room, chat_room(&chat, i));
        if (bytes_is_equal(message.payload, bytes_of_string("{\"type\":1,\"content\":\"say \\\"hi\\\"\"}")))
            first++;
        else
            ck_assert(bytes_is_equal(message.payload, bytes_of_string("{\"type\":1,\"content\":\"bye\"}")));
        writers += message.room == 0 && !writes[message.user];
        writes[message.user] |= message.room == 0;
    }
    ck_assert_int_lt(abs((int)first - 1000), 150);
    ck_assert_uint_eq(writers, CHAT_WRITERS);
    chat_done(&chat);
}
END_TEST

START_TEST(test_no_sentences)
{
    struct chat chat = {.rooms = 1};
    ck_assert_int_eq(load_text(&chat, "\n\xff\n"), ERR_NOT_FOUND);
    ck_assert_int_ne(chat_load_sentences(&chat, "/nonexistent/sentences", NULL), OK);
    chat_done(&chat);
}
END_TEST

Suite *suite_chat(void)
{
    return UNIT_SUITE("chat", 30, test_few_rooms_are_busy, test_uniform_rooms_take_turns, test_messages,
                      test_no_sentences);
}

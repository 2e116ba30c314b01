/* SPDX-License-Identifier: Apache-2.0 */
/* Implements chat.h: generates the messages of the workload `chat` from a seed. */
#include "load/chat.h"

#include "base/rng.h"
#include "base/utf8.h"
#include "sys/file.h"
#include "text/jwrite.h"

#include <stdio.h>
#include <string.h>

enum { TEXT_MAX_BYTES = 256 * 1024 * 1024 };

#define CHANGELOGS "/usr/share/doc/*/changelog.Debian.gz"

/* A prime larger than any number of rooms. Stepping by it modulo `rooms` visits each room once, in scattered order. */
static const uint64_t room_stride = 2654435761;

/* Appends the items of the installed Debian changelogs. Errors are ignored: they only result in fewer sentences. */
static void read_changelogs(struct buf *text)
{
    char piece[16384];
    size_t len;
    FILE *pipe = popen("LC_ALL=C; gzip -cd " CHANGELOGS " 2>/dev/null | sed -n 's/^  [*] //p'", "r");
    if (pipe == NULL)
        return;
    while (text->len < TEXT_MAX_BYTES && (len = fread(piece, 1, sizeof(piece), pipe)) > 0)
        buf_append(text, piece, len);
    pclose(pipe);
}

static void add_sentence(struct chat *chat, struct bytes line)
{
    if (line.len == 0 || !utf8_is_valid(line) || chat->payloads.len > TEXT_MAX_BYTES)
        return;
    buf_append_string(&chat->payloads, "{\"type\":1,\"content\":");
    jwrite_string(&chat->payloads, line);
    buf_append_string(&chat->payloads, "}");
    uint32_t end = (uint32_t)chat->payloads.len;
    buf_append(&chat->ends, &end, sizeof(end));
}

enum err chat_load_sentences(struct chat *chat, const char *path, struct why *why)
{
    struct buf text = BUF_INIT;
    enum err err = OK;
    if (path != NULL)
        err = file_read(path, TEXT_MAX_BYTES, &text, why);
    else
        read_changelogs(&text);
    for (size_t at = 0; at < text.len;) {
        const uint8_t *end = memchr(text.data + at, '\n', text.len - at);
        size_t len = end != NULL ? (size_t)(end - text.data) - at : text.len - at;
        add_sentence(chat, bytes_of(text.data + at, len));
        at += len + 1;
    }
    buf_done(&text);
    if (err == OK && chat->ends.len == 0)
        return why_set(why, ERR_NOT_FOUND, "no sentence in %.200s; name a file with one on each line: --sentences FILE",
                       path != NULL ? path : CHANGELOGS);
    return err;
}

static bool parse_range(const char *line, uint32_t rooms, struct chat_range *ret)
{
    char more;
    return sscanf(line, "%9u %9u %9u %c", &ret->room, &ret->start_seq, &ret->end_seq, &more) == 3 &&
           ret->room < rooms && ret->start_seq >= 1 && ret->start_seq <= ret->end_seq;
}

enum err chat_load_ranges(struct chat *chat, const char *path, struct why *why)
{
    struct buf text = BUF_INIT;
    enum err err = file_read(path, TEXT_MAX_BYTES, &text, why);
    buf_put_u8(&text, 0);
    buf_clear(&chat->ranges);

    char *rest = (char *)text.data;
    for (char *line; err == OK && (line = strtok_r(rest, "\n", &rest)) != NULL;) {
        struct chat_range range;
        if (parse_range(line, chat->rooms, &range))
            buf_append(&chat->ranges, &range, sizeof(range));
        else
            err = why_set(why, ERR_BAD_FORMAT, "%.200s: '%.40s' is not ROOM START_SEQ END_SEQ", path, line);
    }
    buf_done(&text);
    return err == OK && chat->ranges.len == 0 ? why_set(why, ERR_BAD_FORMAT, "no range in %.200s", path) : err;
}

struct chat_range chat_range(const struct chat *chat, uint64_t number)
{
    struct chat_range ret;
    assert(chat->ranges.len > 0);
    memcpy(&ret, chat->ranges.data + number * sizeof(ret) % chat->ranges.len, sizeof(ret));
    return ret;
}

void chat_done(struct chat *chat)
{
    buf_done(&chat->ranges);
    buf_done(&chat->payloads);
    buf_done(&chat->ends);
}

static uint64_t scramble(uint64_t value)
{
    struct rng rng = rng_of(value);
    return rng_next(&rng);
}

static struct rng rng_of_message(const struct chat *chat, uint64_t number)
{
    return rng_of(scramble(scramble(chat->seed) + number));
}

static uint32_t draw_room(const struct chat *chat, uint64_t number, struct rng *rng)
{
    uint64_t r = rng_next(rng) >> 32; /* r / 2^32 is uniform in [0, 1) */
    if (chat->is_uniform)
        return (uint32_t)(number % chat->rooms * room_stride % chat->rooms);
    return (uint32_t)((((r * r >> 32) * r >> 32) * chat->rooms) >> 32);
}

uint32_t chat_room(const struct chat *chat, uint64_t number)
{
    struct rng rng = rng_of_message(chat, number);
    return draw_room(chat, number, &rng);
}

static struct bytes draw_payload(const struct chat *chat, struct rng *rng)
{
    uint32_t start = 0, end;
    size_t index = rng_below(rng, chat->ends.len / sizeof(end));
    if (index > 0)
        memcpy(&start, chat->ends.data + (index - 1) * sizeof(end), sizeof(end));
    memcpy(&end, chat->ends.data + index * sizeof(end), sizeof(end));
    return bytes_of(chat->payloads.data + start, end - start);
}

struct chat_message chat_message(const struct chat *chat, uint64_t number)
{
    assert(chat->ends.len > 0);
    struct rng rng = rng_of_message(chat, number);
    struct chat_message ret = {.room = draw_room(chat, number, &rng)};
    uint64_t writer = (uint64_t)ret.room * CHAT_WRITERS + rng_below(&rng, CHAT_WRITERS);
    ret.user = (uint32_t)(scramble(writer) % MAX(chat->rooms, CHAT_WRITERS));
    uint64_t bits = 0;
    for (size_t i = 0; i < CHAT_NUMBER_DIGITS; i++, bits >>= 4) {
        if (i % 16 == 0)
            bits = rng_next(&rng);
        ret.client_msg_no[i] = "0123456789abcdef"[bits & 15];
    }
    ret.payload = draw_payload(chat, &rng);
    return ret;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Positions of readers. The first byte chooses a string as sent by a client, or the numbers of a position after a
 * correct head and with a correct checksum. */
#include "tests/fuzz/fuzz.h"

#include <stdlib.h>
#include <string.h>

#include "base/crc.h"
#include "http/request/position.h"
#include "text/base64.h"

enum { HEAD_BYTES = 13 }; /* version, history and hash of the channel */

static void demand(bool holds)
{
    if (!holds)
        abort();
}

/* A position is accepted only for its own channel, and has the same meaning after encoding it again. */
static void probe(struct bytes text, struct channel channel)
{
    struct msg_position position = {0}, again;
    struct why why = {.err = OK};
    enum err err = position_parse(text, channel, &position, &why);
    demand(err == OK || (err == ERR_BAD_POSITION && why.err == err && position.history == 0));
    if (err != OK)
        return;
    struct buf buf = BUF_INIT;
    demand(position.history != 0 && msg_position_is_valid(&position));
    position_append(&buf, channel, &position);
    demand(buf.len <= POSITION_MAX_BYTES && position_parse(buf_bytes(&buf), channel, &again, NULL) == OK);
    demand(memcmp(&position, &again, sizeof(again)) == 0);
    buf.data[buf.len / 2] ^= 1;
    demand(position_parse(buf_bytes(&buf), channel, &again, NULL) == ERR_BAD_POSITION);
    buf_done(&buf);
}

static void probe_sealed(struct bytes numbers, struct channel channel, uint64_t history)
{
    struct buf text = BUF_INIT, sealed = BUF_INIT;
    struct msg_position other;
    struct arena arena;
    struct bytes raw;
    arena_init(&arena);
    position_append(&text, channel, &(struct msg_position){.history = history});
    demand(base64url_decode(buf_bytes(&text), &arena, &raw));
    buf_append(&sealed, raw.data, HEAD_BYTES);
    buf_append_bytes(&sealed, numbers);
    buf_put_le32(&sealed, crc32c(buf_bytes(&sealed)));
    buf_clear(&text);
    base64url_append(&text, buf_bytes(&sealed));
    probe(buf_bytes(&text), channel);
    channel.type++;
    demand(position_parse(buf_bytes(&text), channel, &other, NULL) == ERR_BAD_POSITION);
    arena_done(&arena);
    buf_done(&sealed);
    buf_done(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct channel channel = {2, bytes_of_string("room")};
    if (size > 0 && data[0] % 2 == 0)
        probe(bytes_of(data + 1, size - 1), channel);
    else if (size > 0)
        probe_sealed(bytes_of(data + 1, size - 1), channel, data[0]);
    return 0;
}

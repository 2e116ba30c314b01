/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes DIGESTS frames (digest.h). */
#include "wire/digest.h"

#include "base/channel.h"
#include "base/codec.h"
#include "wire/frame.h"
#include "wire/limits.h"

/* The most bytes of an encoded digest: slot, verdict, index and hash. */
enum { DIGEST_BYTES_MAX = 2 + 1 + 10 + 16 };
static_assert(2 + DIGESTS_MAX * DIGEST_BYTES_MAX <= WIRE_DIGESTS_MAX_BYTES,
              "DIGESTS_MAX digests must fit into a frame");

static void digest_fields(struct codec *codec, struct wire_digest *digest)
{
    codec_u32(codec, &digest->slot, SLOTS_MAX - 1);
    codec_u8(codec, &digest->verdict, DIGEST_VERDICTS - 1);
    CODEC_NUMBERS(codec, &digest->index);
    codec_hash(codec, &digest->digest);
}

void digest_encode(struct buf *buf, const struct wire_digest *digests, uint32_t count)
{
    assert(count <= DIGESTS_MAX);
    size_t begin = frame_begin(buf, FRAME_DIGESTS);
    struct codec codec = codec_writer(buf);
    CODEC_ARRAY(&codec, digests, count, DIGESTS_MAX, digest_fields);
    frame_end(buf, begin);
}

enum err digest_decode(struct bytes body, struct arena *arena, const struct wire_digest **ret_digests,
                       uint32_t *ret_count, struct why *why)
{
    struct codec codec = codec_reader(body, arena);
    const struct wire_digest *digests = NULL;
    uint32_t count = 0;
    CODEC_ARRAY(&codec, digests, count, DIGESTS_MAX, digest_fields); /* sets digests and count */

    if (!codec_is_done(&codec))
        return why_set(why, ERR_BAD_FORMAT, "invalid digests of %zu bytes", body.len);
    *ret_digests = digests;
    *ret_count = count;
    return OK;
}

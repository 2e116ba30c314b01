/* SPDX-License-Identifier: Apache-2.0 */
/* Digests of slots, to compare replicas at the same log index. The leader sends its digest, and the others reply with
 * a verdict. Thread: any. */
#ifndef WIRE_DIGEST_H
#define WIRE_DIGEST_H

#include "base/arena.h"
#include "base/buf.h"
#include "base/hash.h"
#include "base/why.h"
#include "raft/types.h"

enum digest_verdict {
    DIGEST_FROM_LEADER = 0, /* no verdict: this is the leader's digest, to be compared */
    DIGEST_EQUAL = 1,
    DIGEST_DIFFERENT = 2,
    DIGEST_UNKNOWN = 3, /* the replica has no digest of this index */
    DIGEST_VERDICTS     /* one more than the last */
};

struct wire_digest {
    slot_id slot;
    uint8_t verdict; /* enum digest_verdict */
    raft_index index;
    struct hash128 digest; /* of the sender, at index */
};

/* Digests per frame: enough for one digest and one reply for each slot. */
enum { DIGESTS_MAX = 8192 };

/* Appends a frame. count: at most DIGESTS_MAX (asserts) */
void digest_encode(struct buf *buf, const struct wire_digest *digests, uint32_t count);
/* Decodes the body of a DIGESTS frame. The array is allocated in arena.
 * Errors: ERR_BAD_FORMAT  invalid data: close the connection */
MUST_USE enum err digest_decode(struct bytes body, struct arena *arena, const struct wire_digest **ret_digests,
                                uint32_t *ret_count, struct why *why);

#endif

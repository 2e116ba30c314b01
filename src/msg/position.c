/* SPDX-License-Identifier: Apache-2.0 */
/* Fits msg_position.hidden into the fields that all builds know.
 *
 * The packed position has the seq before the first hidden one, so an older build passes no hidden message either. The
 * rest is in a scan_seq without a scan_index, which that build drops. If they fit, scan_seq has HAS_DISTANCES and two
 * distances: from that seq to the last hidden one, and from there to the true seq. Otherwise it is the true seq. */
#include "msg/changes.h"

enum { DISTANCE_BITS = 31 };
#define DISTANCE_MAX ((UINT64_C(1) << DISTANCE_BITS) - 1)
#define HAS_DISTANCES (UINT64_C(1) << 2 * DISTANCE_BITS)

struct msg_position msg_position_pack(struct msg_position position)
{
    struct range hidden = {position.hidden.start, MIN(position.hidden.end, position.seq)};
    position.hidden = (struct range){0};
    if (hidden.start == 0 || hidden.start > hidden.end)
        return position;

    uint64_t seq = position.seq;
    position.seq = hidden.start - 1;
    if (position.scan_seq != 0 || seq >= HAS_DISTANCES) /* the reader just goes back */
        return position;

    bool fits = seq - position.seq <= DISTANCE_MAX;
    position.scan_seq = fits ? HAS_DISTANCES | (hidden.end - position.seq) << DISTANCE_BITS | (seq - hidden.end) : seq;
    position.scan_index = 0;
    return position;
}

struct msg_position msg_position_unpack(struct msg_position position)
{
    const struct msg_position given = position;
    uint64_t packed = position.scan_seq, before_seq = position.seq;
    if (position.scan_index != 0 || packed <= before_seq || before_seq >= HAS_DISTANCES)
        return position;

    bool has_distances = packed >= HAS_DISTANCES;
    uint64_t last_seq = has_distances ? before_seq + (packed >> DISTANCE_BITS & DISTANCE_MAX) : packed;
    position.hidden = (struct range){before_seq + 1, last_seq};
    position.seq = last_seq + (has_distances ? packed & DISTANCE_MAX : 0);
    position.scan_seq = 0;

    /* Any other value is taken for a scan, which begins again. */
    return msg_position_pack(position).scan_seq == packed ? position : given;
}

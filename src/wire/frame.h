/* SPDX-License-Identifier: Apache-2.0 */
/* Builds frames, and splits received bytes into frames. README.md describes the format. Not thread-safe. */
#ifndef WIRE_FRAME_H
#define WIRE_FRAME_H

#include "base/buf.h"
#include "base/why.h"

enum { FRAME_HEADER_BYTES = 16 };

enum frame_kind {
    FRAME_HELLO = 1,         /* hello.h: the first frame, from the connecting side */
    FRAME_HELLO_REPLY = 2,   /* hello.h: the reply; the last frame if it refuses */
    FRAME_PACKETS = 3,       /* packet.h */
    FRAME_HEARTBEATS = 4,    /* packet.h: heartbeats and votes, which are sent first */
    FRAME_REQUEST = 5,       /* call.h */
    FRAME_RESPONSE = 6,      /* call.h */
    FRAME_INSTALL = 7,       /* chunk.h */
    FRAME_DIGESTS = 8,       /* digest.h */
    FRAME_PING = 9,          /* le64, chosen by the sender */
    FRAME_PONG = 10,         /* the same le64 */
    FRAME_CLOCK = 11,        /* struct frame_clock */
    FRAME_NOTIFICATION = 12, /* notification.h */
    FRAME_KINDS              /* one more than the last */
};

struct frame {
    uint8_t version, kind; /* enum frame_kind */
    uint16_t flags;        /* always 0 */
    struct bytes body;     /* borrowed */
};

/* Maximum size of the body; 0 for unknown kinds. */
uint32_t frame_max_bytes(uint8_t kind);

/* Appends a frame to buf. Asserts frame_max_bytes. */
void frame_encode(struct buf *buf, enum frame_kind kind, struct bytes body);
/* Appends the header of a frame to buf, and returns its offset. The caller then appends the body directly to buf, and
 * passes the offset to frame_end, which completes the header. */
size_t frame_begin(struct buf *buf, enum frame_kind kind);
void frame_end(struct buf *buf, size_t begin);

void frame_encode_ping(struct buf *buf, bool is_pong, uint64_t number);
/* Decodes the body of a PING or PONG frame. Errors: ERR_BAD_FORMAT */
MUST_USE enum err frame_decode_ping(struct bytes body, uint64_t *ret_number, struct why *why);

enum { FRAME_DELAY_MAX_MS = UINT16_MAX, FRAME_LINKS_MAX = 64 };

/* The bounds of a delay that was measured repeatedly: it has often reached at_least_ms, and hardly ever exceeded
 * at_most_ms. Without measurements they are 0 and FRAME_DELAY_MAX_MS. */
struct frame_delay {
    uint16_t at_least_ms, at_most_ms;
};

/* What a node does in a second. The CPU time is in milliseconds, and the traffic in KiB. */
enum frame_work_kind { FRAME_WORK_CPU, FRAME_WORK_SENT, FRAME_WORK_RECEIVED, FRAME_WORK_SYNCS, FRAME_WORK_KINDS };

/* The bounds of one kind of work, like those of a delay. UINT16_MAX stands for all higher values too. */
struct frame_work {
    uint16_t at_least, at_most;
};

/* What a node has measured lately, so that its peers can compare themselves with it. See node/health/health.c. */
struct frame_health {
    uint64_t process;            /* changes when earlier pings to the sender no longer count, as at its start */
    uint8_t fitness;             /* how good a leader the sender would be; 0 is best */
    bool is_serving;             /* it is ready, and not slow */
    uint16_t syncs_ms, reads_ms; /* upper bounds for its disk */
    uint16_t waited_ms;          /* for its disk, by work that has not ended yet */
    uint16_t pauses_ms;          /* upper bound of the pauses of its loop */
    struct frame_work work[FRAME_WORK_KINDS];
    uint8_t links_count;
    struct frame_link {
        uint16_t to; /* a node id */
        struct frame_delay pings;
        uint16_t distance_ms; /* the shortest ping since the sender started; FRAME_DELAY_MAX_MS: there was none */
    } links[FRAME_LINKS_MAX];
};

/* The body of a CLOCK frame. Two nodes learn each other's clock with three frames: a request, a reply that is also a
 * request, and a reply. The round-trip time bounds the error. */
struct frame_clock {
    uint64_t asked_ms;    /* if not 0, the sender wants a reply that echoes this value */
    uint64_t answered_ms; /* asked_ms of the request that this frame answers; 0: not a reply */
    uint64_t wall_ms;     /* the sender's wall clock */
    /* The sender's expiry time and, from level 3 on, its floor; 0: none. See node/time/expiry_time.c. */
    uint64_t expiry_ms, floor_ms;
    /* When the last backup of any kind ended, and the last full one; 0: the sender knows of none. See
     * node/time/last_backup.c. */
    uint64_t last_backup_ms, last_full_backup_ms;
    struct frame_health health;
};
/* Appends the body of a CLOCK frame. */
void frame_put_clock(struct buf *body, const struct frame_clock *clock);
/* Decodes the body of a CLOCK frame.
 * Errors: ERR_BAD_FORMAT  the body has the wrong length, or too many links; *ret is overwritten even then */
MUST_USE enum err frame_decode_clock(struct bytes body, struct frame_clock *ret, struct why *why);

/* Splits received data into frames. Until frame_reader_trust is called, it accepts only HELLO frames, which limits
 * the memory that an unknown peer can occupy. Zeroing the struct is equivalent to frame_reader_init. */
struct frame_reader {
    struct buf buf; /* owned; the bytes from `at` on are not parsed yet */
    size_t at;
    uint32_t skip_above_bytes; /* a frame with a larger body is discarded as it arrives; 0: no limit */
    size_t bytes_to_skip;      /* bytes of such a frame that have not been discarded yet */
    bool is_handshake_done, failed;
};

void frame_reader_init(struct frame_reader *reader);
void frame_reader_done(struct frame_reader *reader);
/* Call it after the handshake: allows frames of all kinds. */
void frame_reader_trust(struct frame_reader *reader);
/* Adds received data, which is copied. Invalidates the body of the last frame. Read all frames after each call, to
 * limit the memory used. */
void frame_reader_feed(struct frame_reader *reader, struct bytes bytes);
/* Takes the next frame from the data that frame_reader_feed has added. Sets *ret_has to false if no complete frame has
 * arrived yet. ret->body is valid until the next frame_reader_feed, frame_reader_trust or frame_reader_done. After an
 * error, close the connection; all later calls fail too.
 * Errors: ERR_BAD_FORMAT    damaged, too large or not a frame
 *         ERR_WRONG_FORMAT  unknown version or kind */
MUST_USE enum err frame_reader_next(struct frame_reader *reader, struct frame *ret, bool *ret_has, struct why *why);

#endif

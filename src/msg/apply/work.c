/* SPDX-License-Identifier: Apache-2.0 */
/* The bound of each kind of log entry (msg/work.h). The node does not stop at a bound: the tests check them. */
#include "msg/apply/senders.h"

enum { KIB = 1 << 10, MIB = 1 << 20 };
enum { SLOT_ROWS = 16 }; /* an allowance for purge markers and other slot values */

struct msg_work msg_work_bound(uint8_t kind)
{
    /* rows read, rows written, bytes written */
    switch ((enum command_kind)kind) {
    case COMMAND_APPEND: /* a message is looked up twice in each dedup generation */
        return (struct msg_work){ENTRY_MESSAGES_MAX * (2 * MSG_GENERATIONS_MAX + 16), ENTRY_MESSAGES_MAX * 10,
                                 24 * MIB};
    case COMMAND_DELETE: /* it can take 12 moves to reach a deleted range, and the last range can double the rows */
        return (struct msg_work){13 * WORK_DELETE_STEPS,
                                 WORK_DELETE_STEPS + 2 * WORK_DELETE_ROWS + WORK_DELETE_EDITS + 256, 11 * MIB};
    case COMMAND_EDIT:
        return (struct msg_work){16, SLOT_ROWS, MESSAGE_PAYLOAD_MAX_BYTES + 16 * KIB};
    case COMMAND_GROW: /* these also write the list of open messages */
    case COMMAND_CLOSE:
    case COMMAND_LAPSE:
        return (struct msg_work){16, SLOT_ROWS, MESSAGE_PAYLOAD_MAX_BYTES + 32 * KIB};
    case COMMAND_RAISE_FLOOR: /* it may also write the rows of all running jobs again */
        return (struct msg_work){65000, 80000, 20 * MIB};
    case COMMAND_DELETE_JOB: /* a user has up to three rows of marks */
        return (struct msg_work){2 * WORK_JOB_USER_ROWS + 6 * SELECTION_USERS_MAX + MARK_KEYS_MAX + 1,
                                 WORK_JOB_USER_ROWS + 3 * SELECTION_USERS_MAX + 2 * SLOT_ROWS, 6 * MIB};
    case COMMAND_MARKS:
        return (struct msg_work){MARKS_PAGE_MAX + MARK_KEYS_MAX + 2, MARKS_PAGE_MAX + SLOT_ROWS, 512 * KIB};
    case COMMAND_FORGET:
        return (struct msg_work){2 * WORK_FORGET_STEPS + WORK_FORGET_TTLS + FORGET_USERS_MAX + 128, 46000, 8 * MIB};
    case COMMAND_DROP_TTLS:
        return (struct msg_work){5 * DROP_TTLS_MAX, DROP_TTLS_MAX + SLOT_ROWS, 2 * MIB};
    case COMMAND_DROP_SENDERS:
        return (struct msg_work){DROP_SENDERS_MAX + SENDERS_TAIL_MAX + 16, DROP_SENDERS_MAX + SLOT_ROWS, 512 * KIB};
    case COMMAND_DEDUP_GENERATION:
        return (struct msg_work){0, MSG_GENERATIONS_MAX + SLOT_ROWS, 8 * KIB};
    case COMMAND_SET_RETENTION:
        return (struct msg_work){8, SLOT_ROWS, 4 * KIB};
    case COMMAND_CONSUMER:
    case COMMAND_OUTSIDE:
        return (struct msg_work){2, SLOT_ROWS, 4 * MIB};
    case COMMAND_MEMBERS:
    case COMMAND_RULES:
        return (struct msg_work){0, SLOT_ROWS, 2 * MIB};
    case COMMAND_PROOF:
        return (struct msg_work){0, 5, KIB};
    case COMMAND_CHECK:
        break;
    }
    return (struct msg_work){0};
}

void work_count_entry(struct msg *msg, uint8_t kind, uint64_t rows_read)
{
    struct msg_work *peak = &msg->work_peaks[kind];
    uint64_t rows = store_batch_count(msg->batch) - msg->batch_count_after_last_entry;
    uint64_t bytes = store_batch_bytes(msg->batch) - msg->batch_bytes_after_last_entry;
    *peak = (struct msg_work){MAX(peak->rows_read, rows_read), MAX(peak->rows_written, rows),
                              MAX(peak->bytes_written, bytes)};
}

struct msg_work msg_work_peak(const struct msg *msg, uint8_t kind)
{
    assert(kind <= COMMAND_KIND_LAST);
    return msg->work_peaks[kind];
}

enum err msg_check_work(const struct msg *msg, struct why *why)
{
    for (uint8_t kind = COMMAND_APPEND; kind <= COMMAND_KIND_LAST; kind++) {
        const struct msg_work peak = msg_work_peak(msg, kind), bound = msg_work_bound(kind);
        if (peak.rows_read > bound.rows_read || peak.rows_written > bound.rows_written ||
            peak.bytes_written > bound.bytes_written)
            return why_set(why, ERR_TOO_LARGE,
                           "an entry of kind %u exceeds its bound: it has read %" PRIu64 " rows, and written %" PRIu64
                           " rows with %" PRIu64 " bytes",
                           kind, peak.rows_read, peak.rows_written, peak.bytes_written);
    }
    return OK;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Stored state of an unfinished full copy. The first byte chooses the marker (with a correct
 * checksum) or a cursor, which comes from a peer and from the disk. Accepted input encodes to
 * the same bytes. */
#include "tests/fuzz/fuzz.h"

#include <stdlib.h>

#include "base/alloc.h"
#include "msg/install/installing.h"
#include "wire/marker.h"
#include "tests/unit/wire/probe.h"
#include "wire/config.h"

enum { MARKER_HEAD_BYTES = 2 + 8 * 8 };

static void demand(bool holds)
{
    if (!holds)
        abort();
}

static void probe_marker(struct bytes bytes)
{
    struct marker marker = {.term = 42};
    struct why why = {.err = OK};
    struct buf again = BUF_INIT;
    enum err err = marker_decode(bytes, &marker, &why);
    if (err != OK) {
        demand(err == ERR_CORRUPT && why.err == err && marker.term == 42);
        return;
    }
    demand(marker.install.kind == RAFT_DELTA || marker.install.kind == RAFT_FULL);
    demand(marker.install.session != 0 && wire_config_is_valid(&marker.install.config));
    marker_encode(&again, &marker);
    demand(bytes_is_equal(buf_bytes(&again), bytes));
    buf_done(&again);
}

static void probe_cursor(struct bytes bytes)
{
    static struct install_cursor cursor;
    struct why why = {.err = OK};
    struct buf again = BUF_INIT;
    enum err err = cursor_decode(bytes, &cursor, &why);
    if (err != OK) {
        demand(err == ERR_BAD_FORMAT && why.err == err);
        return;
    }
    demand(cursor.id_len <= CHANNEL_ID_MAX_BYTES && cursor.key_len <= INSTALL_KEY_MAX_BYTES);
    demand(cursor.kind == MSG_INSTALL_DELTA || cursor.kind == MSG_INSTALL_FULL);
    demand(cursor.step >= STEP_VALUES && cursor.step <= STEP_DONE);
    cursor_encode(&cursor, &again);
    demand(bytes_is_equal(buf_bytes(&again), bytes));
    buf_done(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    if (data[0] % 2 == 1) {
        probe_cursor(bytes_of(data + 1, size - 1));
        return 0;
    }
    uint8_t *copy = alloc_copy(data + 1, size - 1);
    probe_marker(bytes_of(copy, size - 1));
    if (size - 1 > MARKER_HEAD_BYTES)
        probe_seal_config(copy + MARKER_HEAD_BYTES, size - 1 - MARKER_HEAD_BYTES);
    probe_marker(bytes_of(copy, size - 1));
    free(copy);
    return 0;
}

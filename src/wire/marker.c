/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes the marker of an unfinished install (marker.h). Format: u8 version, u8 kind; le64 session, term,
 * from, base; le64 term and index of the target, then of the configuration; the configuration as wire/config.h encodes
 * it, with its checksum.
 *
 * An install brings a replica of a slot (a shard of the data) up to date with database rows instead of log entries.
 * The replica stores a marker while the install runs, so that it knows after a restart that its rows are incomplete.
 *
 * Terms:
 * - The *session* is the id of the install. It is never 0.
 * - The *kind* is full (all rows are sent) or delta (only the rows that have changed).
 * - *from* is the id of the leader that sends the rows, and *term* is the Raft term (the number of the election) in
 *   which the replica accepted the install.
 * - The *base* of a delta is the index of the last log entry that the replica had applied before the install.
 * - The *target* is the last log entry that the rows reflect.
 * - The *configuration* lists the slot's replicas, and config_pos is its position in the log. */
#include "wire/marker.h"

#include "wire/config.h"

enum { VERSION = 1 };

void marker_encode(struct buf *buf, const struct marker *marker)
{
    const struct raft_install *install = &marker->install;
    buf_put_u8(buf, VERSION);
    buf_put_u8(buf, install->kind);
    buf_put_le64(buf, install->session);
    buf_put_le64(buf, marker->term);
    buf_put_le64(buf, marker->from);
    buf_put_le64(buf, install->base);
    buf_put_le64(buf, install->target.term);
    buf_put_le64(buf, install->target.index);
    buf_put_le64(buf, install->config_pos.term);
    buf_put_le64(buf, install->config_pos.index);
    wire_config_encode(buf, &install->config);
}

enum err marker_decode(struct bytes bytes, struct marker *ret, struct why *why)
{
    struct reader reader = reader_of(bytes);
    struct marker marker = {0};
    struct raft_install *install = &marker.install;

    uint8_t version = reader_u8(&reader);
    install->kind = reader_u8(&reader);
    install->session = reader_le64(&reader);
    marker.term = reader_le64(&reader);
    marker.from = reader_le64(&reader);
    install->base = reader_le64(&reader);
    install->target.term = reader_le64(&reader);
    install->target.index = reader_le64(&reader);
    install->config_pos.term = reader_le64(&reader);
    install->config_pos.index = reader_le64(&reader);

    bool is_known_kind = install->kind == RAFT_DELTA || install->kind == RAFT_FULL;
    bool is_valid = !reader.failed && version == VERSION && is_known_kind && install->session != 0;

    /* The rest of the bytes is the configuration. */
    if (!is_valid ||
        wire_config_decode(bytes_of(reader.at, reader_left(&reader)), &install->config, /* why */ NULL) != OK)
        return why_set(why, ERR_CORRUPT, "the marker of an unfinished install is damaged");
    *ret = marker;
    return OK;
}

/* The session id in the marker of a removed replica. That marker also has `from` 0, which no real install has. */
#define SESSION_REMOVED UINT64_MAX

struct marker marker_of_removed(const struct raft_config *config)
{
    return (struct marker){.install = {.session = SESSION_REMOVED, .kind = RAFT_FULL, .config = *config}};
}

/* Whether the marker is from marker_of_removed: it stands for a replica that was removed from this node, and not for
 * a real install. */
bool marker_is_removed(const struct marker *marker)
{
    return marker->from == 0 && marker->install.session == SESSION_REMOVED;
}

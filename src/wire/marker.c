/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes the install marker. Format: u8 version, u8 kind; le64 session, term, from, base; le64 term and
 * index of the target, then of the configuration; the configuration as wire/config.h encodes it, with its checksum. */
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

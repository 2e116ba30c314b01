/* SPDX-License-Identifier: Apache-2.0 */
/* Pass any input to a decoder, and return whether it was accepted. An accepted value must be the same after encoding and
 * decoding it again, otherwise the process aborts. Unit tests use damaged input, fuzzers random input. */
#ifndef TESTS_UNIT_WIRE_PROBE_H
#define TESTS_UNIT_WIRE_PROBE_H

#include "base/bytes.h"

bool probe_command(struct bytes bytes);
bool probe_config(struct bytes bytes);
bool probe_members(struct bytes bytes);
bool probe_packets(struct bytes body);
bool probe_request(struct bytes body);
bool probe_response(struct bytes body);
bool probe_hello(struct bytes body);
bool probe_hello_reply(struct bytes body);
bool probe_chunk(struct bytes body);
bool probe_digests(struct bytes body);
bool probe_notification(struct bytes body);
/* Reads a stream of frames at once and in random pieces, which must give the same frames and the same error. Decodes each
 * body. Returns whether the whole stream consists of valid frames. */
bool probe_stream(struct bytes stream, uint64_t seed);
/* Whether the stream only has valid frames with valid bodies. */
bool probe_known_frames(struct bytes stream);

/* Replaces the checksum with the right one, so that decoders check the rest. Does nothing if the input is too short. */
void probe_seal_command(uint8_t *bytes, size_t len);
void probe_seal_config(uint8_t *bytes, size_t len);
void probe_seal_stream(uint8_t *bytes, size_t len);

#endif

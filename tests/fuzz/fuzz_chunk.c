/* SPDX-License-Identifier: Apache-2.0 */
/* The first byte chooses: a catch-up frame's body, or a frame of digests or notifications. */
#include "tests/fuzz/fuzz.h"
#include "tests/unit/wire/probe.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    if (data[0] % 2 == 0)
        probe_chunk(bytes_of(data + 1, size - 1));
    else if (data[0] % 4 == 3)
        probe_notification(bytes_of(data + 1, size - 1));
    else
        probe_digests(bytes_of(data + 1, size - 1));
    return 0;
}

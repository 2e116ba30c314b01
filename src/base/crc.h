/* SPDX-License-Identifier: Apache-2.0 */
/* Checksums: CRC32C (RFC 3720, appendix B.4) for frames, rows and files, and IEEE CRC-32 (as zlib) for the
 * slot of a channel. Thread: any. */
#ifndef BASE_CRC_H
#define BASE_CRC_H

#include "base/bytes.h"

uint32_t crc32c(struct bytes bytes);
/* Continues a checksum: crc is the result for the bytes before these, or 0. */
uint32_t crc32c_more(uint32_t crc, struct bytes bytes);
/* Same as crc32c_more, without special processor instructions. */
uint32_t crc32c_portable(uint32_t crc, struct bytes bytes);
/* Same as crc32c_more. The RocksDB of scripts/release-rocksdb declares it too, and calls it in place of its own. */
uint32_t crc32c_extend(uint32_t crc, const void *data, size_t len);
uint32_t crc32_ieee(struct bytes bytes);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* The question about backups: a block with the signatures of all parts, then three varints for each slot:
 * slot, first index and end index. No one knows the signatures before the members have purged their files, so a list with
 * the hash of the question was made after that. */
#include <string.h>

#include "certificate/certificate.h"

void certificate_append_question(const struct certificate *certificate, struct buf *out)
{
    buf_put_varint(out, (uint64_t)certificate->parts_count * CERTIFICATE_SIGNATURE_BYTES);
    for (uint32_t i = 0; i < certificate->parts_count; i++)
        buf_append(out, certificate->parts[i].signature, CERTIFICATE_SIGNATURE_BYTES);
    bool is_asked[SLOTS_MAX] = {false}; /* several members have each slot */
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_statement *statement = &certificate->parts[i].statement;
        for (uint32_t k = 0; k < statement->slots_count; k++) {
            const struct certificate_slot *slot = &statement->slots[k];
            if (slot->slot >= SLOTS_MAX || is_asked[slot->slot])
                continue;
            is_asked[slot->slot] = true;
            buf_put_varint(out, slot->slot);
            buf_put_varint(out, slot->first_index);
            buf_put_varint(out, slot->end_index);
        }
    }
}

bool certificate_read_question(struct bytes question, uint32_t slots_count, struct certificate_span *ret_spans)
{
    struct reader reader = reader_of(question);
    memset(ret_spans, 0, slots_count * sizeof(*ret_spans));
    (void)reader_block(&reader);
    while (!reader.failed && reader_left(&reader) > 0) {
        uint64_t slot = reader_varint(&reader);
        if (slot >= slots_count)
            return false;
        ret_spans[slot].first_index = reader_varint(&reader);
        ret_spans[slot].end_index = reader_varint(&reader);
    }
    return !reader.failed;
}

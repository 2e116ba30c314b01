/* SPDX-License-Identifier: Apache-2.0 */
/* Certificates of erasure. What is accepted has members, and a record that the delete log could have, or a job. */
#include "certificate/certificate.h"
#include "tests/fuzz/fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct arena arena;
    struct certificate found = {.parts_count = 0};
    struct why why = {.err = OK};
    arena_init(&arena);
    enum err err = certificate_verify(bytes_of(data, size), &arena, &found, &why);
    if (err == OK) {
        assert(found.parts_count > 0 && found.parts_count <= CERTIFICATE_MEMBERS_MAX);
        for (uint32_t i = 0; i < found.parts_count; i++) {
            const struct certificate_statement *statement = &found.parts[i].statement;
            assert((statement->record == NULL) == (statement->job != NULL));
        }
    } else {
        assert((err == ERR_BAD_FORMAT || err == ERR_NOT_SUPPORTED || err == ERR_TOO_LARGE) && why.err == err);
        assert(found.parts_count == 0);
    }
    arena_done(&arena);
    return 0;
}

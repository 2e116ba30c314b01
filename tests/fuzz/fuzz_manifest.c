/* SPDX-License-Identifier: Apache-2.0 */
/* The manifest of a backup: the input unchanged, and again with a correct header and checksum,
 * so that every field is reached. Accepted manifests are within their bounds and encode to bytes
 * that are accepted again. Refused input leaves the caller's manifest unchanged. The input is also read as a catalog. */
#include "tests/fuzz/fuzz.h"

#include <stdlib.h>

#include "base/crc.h"
#include "store/backup.h"
#include "store/catalog_record.h"
#include "store/internal.h"

static void demand(bool holds)
{
    if (!holds)
        abort();
}

static void demand_bounds(const struct backup_manifest *manifest)
{
    const struct store_identity *identity = &manifest->identity;
    demand(identity->slot_count > 0 && identity->slot_count <= SLOTS_MAX);
    demand(identity->node_id > 0 && identity->node_id <= UINT16_MAX);
    demand(memchr(manifest->id, 0, sizeof(manifest->id)) != NULL);
    demand(backup_check_id(bytes_of_string(manifest->id), NULL) == OK);
    demand(memchr(manifest->damage, 0, sizeof(manifest->damage)) != NULL);
    for (uint32_t i = 0; i < identity->slot_count; i++) {
        const struct backup_slot *slot = &manifest->slots[i];
        demand(slot->last_delete <= slot->applied.index && slot->applied.index <= slot->log_index);
    }
}

static void probe_again(struct backup_manifest *first)
{
    struct buf bytes = BUF_INIT, again = BUF_INIT;
    struct backup_manifest second;
    backup_manifest_encode(first, &bytes);
    demand(backup_manifest_decode(buf_bytes(&bytes), &second, NULL) == OK);
    backup_manifest_encode(&second, &again);
    demand(bytes_is_equal(buf_bytes(&bytes), buf_bytes(&again)));
    backup_manifest_done(&second);
    buf_done(&bytes);
    buf_done(&again);
}

static void probe(struct bytes bytes)
{
    struct backup_manifest manifest = {.bytes = 42};
    struct why why = {.err = OK};
    enum err err = backup_manifest_decode(bytes, &manifest, &why);
    if (err != OK) {
        demand((err == ERR_CORRUPT || err == ERR_WRONG_FORMAT) && why.err == err);
        demand(manifest.bytes == 42 && manifest.slots == NULL);
        return;
    }
    demand_bounds(&manifest);
    probe_again(&manifest);
    backup_manifest_done(&manifest);
}

static void probe_catalog(struct bytes bytes, uint32_t slot_count)
{
    struct catalog_record *first, *second;
    uint32_t count, count_again;
    struct buf encoded = BUF_INIT, again = BUF_INIT;
    if (!catalog_records_decode(bytes, slot_count, &first, &count)) {
        demand(first == NULL && count == 0);
        return;
    }
    for (uint32_t i = 0; i < count; i++) { /* a node uses the files of the earlier states */
        demand(backup_check_id(bytes_of_string(first[i].id), NULL) == OK);
        demand(first[i].old_node == 0 || first[i].state >= CATALOG_GONE);
    }
    catalog_records_encode(first, count, slot_count, &encoded);
    demand(catalog_records_decode(buf_bytes(&encoded), slot_count, &second, &count_again));
    catalog_records_encode(second, count_again, slot_count, &again);
    demand(bytes_is_equal(buf_bytes(&encoded), buf_bytes(&again)));
    catalog_records_free(first, count);
    catalog_records_free(second, count_again);
    buf_done(&encoded);
    buf_done(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buf sealed = BUF_INIT;
    probe(bytes_of(data, size));
    probe_catalog(bytes_of(data, size), 2);
    buf_append_string(&sealed, "LETHEBAK");
    buf_put_le32(&sealed, 1);
    buf_put_le32(&sealed, STORE_FORMAT);
    buf_append(&sealed, data, size);
    buf_put_le32(&sealed, crc32c(buf_bytes(&sealed)));
    probe(buf_bytes(&sealed));
    buf_done(&sealed);
    return 0;
}

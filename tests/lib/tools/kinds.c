/* SPDX-License-Identifier: Apache-2.0 */
/* Lists what the data directory of a stopped node contains, for tests/formats. Changes nothing.
 *
 *     kinds DATA_DIR
 *
 * Prints "row FAMILY KEY" for each row, with the key in hex, and "command KIND" for each command that the node would
 * apply from its Raft log after a start. Exit codes: 0, 1 something failed, 2 usage. */
#include <stdio.h>

#include "raft/types.h"
#include "store/internal.h"
#include "wire/command.h"

static enum err print_rows(struct store *store, enum store_family family)
{
    static const uint8_t last[] = {0xff, 0xff, 0xff};
    const struct engine_ops *ops = store->engine->ops;
    struct engine_iter *iter =
        ops->iter_new(store->engine, NULL, family, bytes_of_string(""), bytes_of(last, sizeof(last)), true);
    for (ops->iter_first(iter); iter->valid; ops->iter_next(iter)) {
        printf("row %d ", (int)family);
        for (size_t i = 0; i < iter->key.len; i++)
            printf("%02x", iter->key.data[i]);
        printf("\n");
    }
    return ops->iter_close(iter);
}

static enum err print_commands(struct store *store, uint32_t slot)
{
    struct store_value value;
    struct raftlog_entry entry;
    enum err err = OK;
    store_value_init(&value);
    for (uint64_t index = store->applied[slot].index + 1; err == OK && index <= store_log_end(store, slot); index++) {
        err = store_get_entry(store, slot, index, &value, &entry);
        if (err == OK && entry.kind == RAFT_ENTRY_DATA)
            printf("command %u\n", command_kind_of(entry.payload));
    }
    store_value_done(&value);
    return err;
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        (void)fprintf(stderr, "usage: kinds DATA_DIR\n");
        return 2;
    }
    struct store_options options;
    struct store *store = NULL;
    struct why why = {.text = "a row or an entry cannot be read"};
    store_options_init(&options);
    options.dir = argv[1];
    options.read_only = true;
    enum err err = store_open(&options, &store, &why);
    if (err == OK) {
        for (int family = 0; err == OK && family < STORE_FAMILIES; family++)
            err = print_rows(store, (enum store_family)family);
        for (uint32_t slot = 0; err == OK && slot < store->identity.slot_count; slot++)
            err = print_commands(store, slot);
        store_close(store);
    }
    if (err != OK)
        (void)fprintf(stderr, "kinds: %s\n", why.text);
    return err != OK;
}

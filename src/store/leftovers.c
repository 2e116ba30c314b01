/* SPDX-License-Identifier: Apache-2.0 */
/* Frees disk space before a start, by deleting the unfinished tables of interrupted flushes and compactions. It
 * writes nothing, so it works on a full disk. RocksDB would delete these tables too, but only after opening the
 * database for writing, which needs free space. */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "store/internal.h"
#include "store/rocks.h"
#include "sys/file.h"

static bool is_unused_table(const rocksdb_livefiles_t *tables, const char *name)
{
    const char *dot = strrchr(name, '.');
    if (dot == NULL || strcmp(dot, ".sst") != 0)
        return false;

    /* RocksDB's names begin with a slash. */
    for (int i = 0; i < rocksdb_livefiles_count(tables); i++)
        if (strcmp(rocksdb_livefiles_name(tables, i) + 1, name) == 0)
            return false;
    return true;
}

static enum err remove_unused_tables(struct rocks *rocks, struct why *why)
{
    struct file_names names = {0};
    const rocksdb_livefiles_t *tables = rocksdb_livefiles(rocks->db);

    enum err err = file_list(rocks->db_dir, &names, why);
    for (size_t i = 0; err == OK && i < names.count; i++) {
        char *path = store_path_in(rocks->db_dir, names.items[i]);
        if (is_unused_table(tables, names.items[i]))
            err = file_remove_tree(path, why);
        free(path);
    }

    file_names_done(&names);
    rocksdb_livefiles_destroy(tables);
    return err;
}

/* Opens the store read-only to learn which tables are live, and removes the others. */
static enum err open_and_remove_unused_tables(const char *dir, struct why *why)
{
    struct store_options options;
    struct store *store = NULL;
    store_options_init(&options);
    options.dir = dir;
    options.read_only = options.accept_short_log = true; /* damage in the Raft log does not matter here */

    enum err err = store_open(&options, &store, why);
    if (err != OK)
        return err;

    err = remove_unused_tables(rocks_of(store->engine), why);
    store_close(store);
    return err;
}

enum err store_remove_leftovers(const char *dir, struct why *why)
{
    /* A read-only open takes no lock. Without one, this could remove a table that a running node is writing. */
    int fd;
    enum err err = store_lock(dir, &fd, why);
    if (err != OK)
        return err == ERR_NOT_FOUND ? OK : err; /* without a store, there is nothing to remove */

    err = open_and_remove_unused_tables(dir, why);
    (void)close(fd);
    return err;
}

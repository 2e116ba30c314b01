/* SPDX-License-Identifier: Apache-2.0 */
/* Opens the sources of a restore, and creates its data directory.
 *
 * The result is built in the subdirectory STORE_UNFINISHED of the data directory, and then moved up. The data
 * directory itself is never renamed, so it can be the root of a volume. A node refuses to start while that
 * subdirectory exists. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/alloc.h"
#include "restore/restoring.h"
#include "sys/file.h"
#include "sys/process.h"

enum { FREE_MIN_BYTES = 16 << 20 };

/* Returns "dir/name". The caller frees the result. */
static char *path_in(const char *dir, const char *name)
{
    struct buf buf = BUF_INIT;
    buf_printf(&buf, "%s/%s", dir, name);
    char *path = alloc_string(buf_string(&buf));
    buf_done(&buf);
    return path;
}

/* Returns a path without its last part: "." for "name", and "/" for "/name". The caller frees the result. */
static char *parent_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    if (slash == NULL)
        return alloc_string(".");
    if (slash == path)
        return alloc_string("/");
    return alloc_string_len(path, (size_t)(slash - path));
}

/* Returns the error for errno, with the text "cannot ACTION 'PATH'". */
static enum err system_error(const char *action, const char *path, struct why *why)
{
    return why_set(why, errno == ENOENT ? ERR_NOT_FOUND : ERR_IO, "cannot %s '%s': %s", action, path, strerror(errno));
}

/* ---- sources --------------------------------------------------------------------------------------- */

/* Checks that this process may read a file, or a directory and the files directly in it. A path that does not exist
 * passes, because this checks only permissions. */
static enum err check_readable(const char *path, struct why *why)
{
    struct stat status;
    if (stat(path, &status) != 0)
        return errno == ENOENT ? OK : system_error("read", path, why);
    bool is_dir = S_ISDIR(status.st_mode);
    int access_mode = is_dir ? R_OK | X_OK : R_OK;
    if (faccessat(AT_FDCWD, path, access_mode, AT_EACCESS) != 0)
        return system_error("read", path, why);

    struct file_names names = {0};
    enum err err = is_dir ? file_list(path, &names, why) : OK;
    for (size_t i = 0; err == OK && i < names.count; i++) {
        char *inner = path_in(path, names.items[i]);
        if (faccessat(AT_FDCWD, inner, R_OK, AT_EACCESS) != 0)
            err = system_error("read", inner, why);
        free(inner);
    }

    file_names_done(&names);
    return err;
}

/* Fails if a node is using the data directory. RocksDB locks db/LOCK while the database is open for writing. */
static enum err check_unused(const char *dir, struct why *why)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    char *path = path_in(dir, "db/LOCK");
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    bool is_used = false;
    if (fd >= 0) {
        is_used = fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
        (void)close(fd);
    }
    free(path);
    return is_used ? why_set(why, ERR_LOCKED, "a node is using '%s': stop it first", dir) : OK;
}

/* Opens a data directory read-only. Fails if a node is using it. Permissions are checked first, because the store would
 * treat an unreadable file as missing or damaged. */
static enum err open_data_dir(const char *dir, struct store **ret, struct why *why)
{
    static const char *const parts[] = {"db", "log", "promise"}; /* the files and folders of a store */
    enum err err = OK;
    for (size_t i = 0; err == OK && i < ARRAY_LEN(parts); i++) {
        char *path = path_in(dir, parts[i]);
        err = check_readable(path, why);
        free(path);
    }
    if (err == OK)
        err = check_unused(dir, why);
    if (err != OK)
        return err;

    struct store_options options;
    store_options_init(&options);
    options.dir = dir;
    options.read_only = true;
    options.accept_short_log = true; /* a Raft log that has lost entries is still of use */

    err = store_open(&options, ret, why);
    if (err != OK)
        why_wrap(why, "'%s'", dir);
    return err;
}

void restore_close_source(struct restore_source *source)
{
    store_close(source->store);
    if (source->fd >= 0)
        (void)close(source->fd);
    free(source->found_path);
}

void restore_sources_done(struct restore_sources *sources)
{
    for (uint32_t i = 0; i < sources->count; i++)
        restore_close_source(&sources->items[i]);
    sources->count = 0;
}

/* Adds an opened source, and takes ownership of it. Closes it if the list is full. */
static enum err add_source(struct restore_sources *sources, struct restore_source source, struct why *why)
{
    if (sources->count < RESTORE_SOURCES_MAX) {
        sources->items[sources->count++] = source;
        return OK;
    }

    restore_close_source(&source);
    return why_set(why, ERR_BAD_PARAMETER, "a restore takes at most %d sources: name only the newest backups",
                   RESTORE_SOURCES_MAX);
}

/* ---- a folder of backups --------------------------------------------------------------------------- */

static bool has_suffix(const char *name, const char *suffix)
{
    size_t len = strlen(name), suffix_len = strlen(suffix);
    return len >= suffix_len && strcmp(name + len - suffix_len, suffix) == 0;
}

static bool is_backup_name(const char *name)
{
    return name[0] != '.' && (has_suffix(name, ".full") || has_suffix(name, ".diff"));
}

static bool is_later_name(const char *name)
{
    return has_suffix(name, ".full.later") || has_suffix(name, ".diff.later");
}

/* Whether this file is among the later backups already, perhaps under another path. */
static bool has_later_backup(const struct restore_sources *sources, const char *path)
{
    struct stat wanted, added;
    if (stat(path, &wanted) != 0)
        return false;
    for (const struct restore_source *one = sources->items; one < sources->items + sources->count; one++)
        if (one->is_later && fstat(one->fd, &added) == 0 && added.st_dev == wanted.st_dev &&
            added.st_ino == wanted.st_ino)
            return true;
    return false;
}

static void warn_left_out(const struct restore_sources *sources, const char *path, const char *cause)
{
    struct buf text = BUF_INIT;
    buf_printf(&text, "'%s' is left out: %s", path, cause);
    if (sources->on_warning != NULL)
        sources->on_warning(buf_string(&text), sources->arg);
    buf_done(&text);
}

/* Checks that a backup file is worth reading, and rewinds it. The file must be a regular one, with at least one intact
 * BEGIN frame. */
static enum err check_usable(int fd, struct why *why)
{
    struct stat status;
    if (fstat(fd, &status) != 0 || !S_ISREG(status.st_mode))
        return why_set(why, ERR_IO, "it is not a regular file");

    struct backup_reader *reader = backup_reader_new();
    struct backup_frame frame;
    enum err err = backup_read(reader, fd, &frame, why);
    if (is_damage(err)) {
        /* The first BEGIN frame is damaged, so skip ahead to the next intact one. Each has the cluster's number of
         * slots. So if the reader knows that number afterwards, it has found one. */
        enum err skip_err = backup_skip_damage(reader, fd, /* why */ NULL);
        bool has_found_header = backup_reader_state(reader)->head.slot_count > 0;
        if (skip_err == OK && has_found_header)
            err = OK;
    }
    backup_reader_free(reader);

    if (err == OK && lseek(fd, 0, SEEK_SET) != 0)
        return why_set(why, ERR_IO, "cannot rewind it: %s", strerror(errno));
    return err;
}

/* Adds a backup file that was found in a folder to the sources. An unusable file is skipped with a warning if a newer
 * backup of the same kind (full, differential or later) was usable. Otherwise it is an error.
 *
 * The caller passes the files newest first, with one flag *has_found_usable for each kind. This function sets the flag
 * if this file is usable. */
static enum err add_backup(struct restore_sources *sources, const char *path, bool *has_found_usable, struct why *why)
{
    struct why fault = {0};
    int fd = open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC); /* does not wait for the writer of a FIFO */
    if (fd < 0 && (errno == EMFILE || errno == ENFILE))     /* no fault of the file, so it must not be left out */
        return system_error("read", path, why);

    enum err err = fd >= 0 ? check_usable(fd, &fault) : why_set(&fault, ERR_IO, "cannot read: %s", strerror(errno));
    *has_found_usable |= err == OK;

    if (err == OK) {
        char *name = alloc_string(path); /* found_path owns it, and marks the file as found in a folder */
        const struct restore_source source = {
            .name = name, .fd = fd, .found_path = name, .is_later = is_later_name(name)};
        return add_source(sources, source, why);
    }

    if (fd >= 0)
        (void)close(fd);

    /* Without the newest backup, the restore would bring back outdated data, so the user must decide. An older unusable
     * backup needs only a warning. */
    if (!*has_found_usable && is_later_name(path))
        return why_set(why, err,
                       "'%s': %s. Only this backup may know the latest erasures: make a new one, and fetch again", path,
                       fault.text);
    if (!*has_found_usable)
        return why_set(
            why, err,
            "'%s': %s. It may be the newest backup. To restore without it and its erasures, move it elsewhere", path,
            fault.text);
    warn_left_out(sources, path, fault.text);
    return OK;
}

/* Adds the later backups among the sorted `names` of the folder `dir`. Fails if some may not have arrived. */
static enum err add_later_backups(struct restore_sources *sources, const char *dir, const struct file_names *names,
                                  struct why *why)
{
    for (size_t i = 0; i < names->count; i++)
        if (strcmp(names->items[i], "fetch-unfinished") == 0)
            return why_set(why, ERR_UNREADY,
                           "'backup fetch' has not finished '%s', which may lack later erasures: fetch again", dir);

    bool has_usable = false;
    enum err err = OK;
    for (size_t i = names->count; err == OK && !sources->with_erased && i-- > 0;) {
        if (!is_later_name(names->items[i]))
            continue;
        char *path = path_in(dir, names->items[i]);
        if (has_later_backup(sources, path))
            has_usable = true;
        else
            err = add_backup(sources, path, &has_usable, why);
        free(path);
    }
    return err;
}

/* Adds the later backups in the folder of a file, so that naming the files one by one does not lose their erasures. */
static enum err add_later_backups_beside(struct restore_sources *sources, const char *path, struct why *why)
{
    struct file_names names = {0};
    struct why fault = {0};
    char *dir = parent_of(path);
    enum err err = file_list(dir, &names, &fault);
    if (err == OK) {
        err = add_later_backups(sources, dir, &names, why);
    } else if (is_later_name(path)) {
        why_set(why, err, "%s", fault.text);
    } else {
        warn_left_out(sources, dir, "it cannot be listed, to look for files named *.later");
        err = OK;
    }
    file_names_done(&names);
    free(dir);
    return err;
}

/* Adds the backups in the folder `dir` to the sources. `names` are the folder's files, sorted. Warns about each file
 * that is not named like a backup, unless the file is hidden or a manifest, or `dir` is a node's data directory
 * (is_data_dir). */
static enum err add_backups(struct restore_sources *sources, const char *dir, const struct file_names *names,
                            bool is_data_dir, struct why *why)
{
    /* A later name counts as newer, so go through the names backwards. */
    bool has_usable_full = false, has_usable_differential = false;
    enum err err = OK;
    for (size_t i = names->count; err == OK && i-- > 0;) {
        const char *name = names->items[i];
        char *path = path_in(dir, name);
        bool skips_silently = is_data_dir || name[0] == '.' || has_suffix(name, ".manifest") || is_later_name(name);
        if (is_backup_name(name)) {
            bool *has_found_usable = has_suffix(name, ".full") ? &has_usable_full : &has_usable_differential;
            err = add_backup(sources, path, has_found_usable, why);
        } else if (!skips_silently) {
            warn_left_out(sources, path, "its name does not end in .full or .diff");
        }
        free(path);
    }
    return err;
}

/* ---- any source ------------------------------------------------------------------------------------ */

/* Adds the content of a directory to the sources. It can be a node's data directory (it then contains "db"), a folder
 * of backups, or both. */
static enum err add_directory(struct restore_sources *sources, const char *dir, struct why *why)
{
    struct file_names names = {0};
    bool is_data_dir = false, has_backups = false;
    enum err err = file_list(dir, &names, why);
    for (size_t i = 0; err == OK && i < names.count; i++) {
        is_data_dir |= strcmp(names.items[i], "db") == 0;
        has_backups |= is_backup_name(names.items[i]);
    }

    if (err == OK)
        err = add_later_backups(sources, dir, &names, why);
    if (err == OK && !is_data_dir && !has_backups)
        err = why_set(why, ERR_NOT_FOUND, "'%s' has neither the data of a node nor files named *.full or *.diff", dir);
    if (err == OK && is_data_dir) {
        struct restore_source source = {.name = dir, .fd = -1};
        err = open_data_dir(dir, &source.store, why);
        if (err == OK)
            err = add_source(sources, source, why);
    }
    if (err == OK)
        err = add_backups(sources, dir, &names, is_data_dir, why);
    file_names_done(&names);
    return err;
}

enum err restore_add_sources(struct restore_sources *sources, const char *path, struct why *why)
{
    struct stat status;
    bool is_stdin = strcmp(path, "-") == 0;
    (void)process_raise_file_limit(); /* all sources stay open */
    if (!is_stdin && stat(path, &status) == 0 && S_ISDIR(status.st_mode))
        return add_directory(sources, path, why);

    if (is_later_name(path))
        return access(path, F_OK) == 0 ? add_later_backups_beside(sources, path, why) : system_error("read", path, why);

    struct restore_source source = {.name = is_stdin ? "standard input" : path};
    source.fd = is_stdin ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC);
    enum err err = source.fd >= 0 ? add_source(sources, source, why) : system_error("read", source.name, why);
    bool is_fetched = has_suffix(path, ".full") || has_suffix(path, ".diff");
    return err == OK && is_fetched ? add_later_backups_beside(sources, path, why) : err;
}

/* ---- the new data directory ------------------------------------------------------------------------ */

/* The data directory that a restore is creating. */
struct site {
    const struct restore_plan *plan;
    const struct restore_target *target;
    const char *dir;
    /* Owned paths: the subdirectory in which the result is built, and the scratch stores inside it. */
    char *unfinished, *scratch[RESTORE_SCRATCH_MAX];
    uint32_t scratch_count; /* the scratch stores that are open */
    char *top_new_dir;      /* owned; the topmost directory of the path `dir` that was missing; NULL: none */
    struct stat owner;      /* of `dir`, or of the parent of `top_new_dir` */
};

enum err restore_check_dir(const char *dir, struct why *why)
{
    struct file_names names = {0};
    enum err err = file_list(dir, &names, why);

    for (size_t i = 0; err == OK && i < names.count; i++)
        if (strcmp(names.items[i], "lost+found") != 0 && strcmp(names.items[i], STORE_UNFINISHED) != 0)
            err = why_set(why, ERR_BAD_PARAMETER,
                          "'%s' is not empty, it contains '%s': move its contents aside, or name a new directory", dir,
                          names.items[i]);

    file_names_done(&names);
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Walks up the path site->dir to the first directory that exists, and sets two fields:
 * - site->owner is the stat of that directory. A restore that runs as root gives the new files the same owner.
 * - site->top_new_dir is the topmost directory that the restore must create. It stays NULL if site->dir exists. */
static enum err find_existing_parent(struct site *site, struct why *why)
{
    char *path = alloc_string(site->dir);
    for (;;) {
        bool is_missing = stat(path, &site->owner) != 0 && errno == ENOENT;
        if (!is_missing || strcmp(path, ".") == 0)
            break;
        free(site->top_new_dir);
        site->top_new_dir = path;
        path = parent_of(path);
    }

    /* The loop also ends if stat fails for another reason, such as a missing permission. Report that. */
    enum err err = stat(path, &site->owner) == 0 ? OK : system_error("use", path, why);
    free(path);
    return err;
}

/* Creates an empty store for the new node in `dir`, which lies inside the data directory site->dir. */
static enum err create_store(const struct site *site, const char *dir, struct store **ret, struct why *why)
{
    struct store_options options;
    struct file_disk disk;
    store_options_init(&options);
    options.dir = dir;
    options.create = true;
    options.cluster_id = site->plan->cluster_id;
    options.slot_count = site->plan->slot_count;
    options.node_id = 1; /* provisional, until the cluster begins */
    options.new_incarnation = site->target->incarnation;

    enum err err = file_disk_of(site->dir, &disk, why);
    if (err == OK && disk.free_bytes < FREE_MIN_BYTES) /* RocksDB can abort if it cannot create its first files */
        return why_set(why, ERR_DISK_FULL, "the disk of '%s' is full", site->dir);

    if (err == OK)
        err = file_make_dirs(dir, 0700, why);
    return err == OK ? store_open(&options, ret, why) : err;
}

/* The callback restore_stores.open: creates a scratch store. arg is the site. */
static enum err open_scratch(void *arg, struct store **ret, struct why *why)
{
    struct site *site = arg;
    assert(site->scratch_count < RESTORE_SCRATCH_MAX);
    enum err err = create_store(site, site->scratch[site->scratch_count], ret, why);
    site->scratch_count += err == OK;
    return err;
}

/* The callback restore_stores.close: closes a scratch store, and removes its files. */
static enum err close_scratch(void *arg, struct store *store, struct why *why)
{
    struct site *site = arg;
    store_close(store);
    return file_remove_tree(site->scratch[--site->scratch_count], why);
}

/* Changes the owner of a file, or of a directory and all its content, to site->owner. Does not follow symbolic
 * links. */
static enum err change_owner(const struct site *site, const char *path, struct why *why)
{
    struct stat status;
    struct file_names names = {0};
    if (lstat(path, &status) != 0)
        return system_error("read", path, why);

    enum err err = S_ISDIR(status.st_mode) ? file_list(path, &names, why) : OK;
    for (size_t i = 0; err == OK && i < names.count; i++) {
        char *inner = path_in(path, names.items[i]);
        err = change_owner(site, inner, why);
        free(inner);
    }
    file_names_done(&names);

    if (err == OK && lchown(path, site->owner.st_uid, site->owner.st_gid) != 0)
        return system_error("change the owner of", path, why);
    return err;
}

/* Moves everything from the subdirectory site->unfinished to the data directory. After a failure it removes what it
 * has moved. */
static enum err move_up(const struct site *site, struct why *why)
{
    struct file_names names = {0};
    enum err err = file_list(site->unfinished, &names, why);

    for (size_t i = 0; err == OK && i < names.count; i++) {
        char *from = path_in(site->unfinished, names.items[i]), *to = path_in(site->dir, names.items[i]);
        err = file_rename(from, to, why);
        free(from);
        free(to);
    }

    /* The moves must be durable before the subdirectory goes: only its presence keeps a node from starting on half
     * of them. */
    if (err == OK)
        err = file_sync_dir(site->dir, why);
    if (err == OK)
        err = file_remove_tree(site->unfinished, why);
    if (err == OK)
        err = file_sync_dir(site->dir, why);

    for (size_t i = 0; err != OK && i < names.count; i++) {
        char *moved = path_in(site->dir, names.items[i]);
        if (file_remove_tree(moved, /* why */ NULL) != OK)
            why_wrap(why, "'%s' must be removed", moved);
        free(moved);
    }

    file_names_done(&names);
    return err;
}

/* Builds the new store in site->unfinished, and moves it into the data directory. Removes it after an error. */
static enum err build_data_dir(struct restore *restore, struct site *site, struct restore_report *ret, struct why *why)
{
    struct restore_stores stores = {.open = open_scratch, .close = close_scratch, .arg = site};

    enum err err = file_remove_tree(site->unfinished, why); /* left by a killed restore */
    if (err == OK)
        err = create_store(site, site->unfinished, &stores.result, why);
    if (err == OK)
        err = restore_fill(restore, &stores, site->target, ret, why);
    store_close(stores.result);

    /* If the restore runs as root, the new files belong to root, and the node's user could not open them. So give them
     * to site->owner, the owner of the data directory. */
    if (err == OK && geteuid() == 0 && site->owner.st_uid != 0)
        err = change_owner(site, site->top_new_dir != NULL ? site->top_new_dir : site->unfinished, why);
    if (err == OK)
        err = move_up(site, why);

    if (err != OK && file_remove_tree(site->unfinished, /* why */ NULL) != OK)
        why_wrap(why, "'%s' must be removed", site->unfinished);
    return err;
}

/* After a failed restore: removes the directories that it has created, from site->dir up to site->top_new_dir. */
static void remove_created(const struct site *site)
{
    char *path = alloc_string(site->dir);

    /* Cut the last part off the path in each round, for as long as the path still includes site->top_new_dir. For
     * example, if dir is "a/b/c" and top_new_dir is "a/b", this removes "a/b/c" and "a/b". */
    for (char *end = path + strlen(path); end != NULL && (size_t)(end - path) >= strlen(site->top_new_dir);
         end = strrchr(path, '/')) {
        *end = '\0';
        (void)rmdir(path); /* fails if something else has put files there, which must stay */
    }
    free(path);
}

/* Opens and locks a directory, so that only one restore writes to it. Close *ret_fd unless it is -1, also after an
 * error. If the file system has no locks, the directory is used without one. */
static enum err lock_dir(const char *dir, int *ret_fd, struct why *why)
{
    *ret_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (*ret_fd < 0)
        return system_error("open", dir, why);
    if (flock(*ret_fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK)
        return why_set(why, ERR_LOCKED, "another restore is writing to '%s'", dir);
    return OK;
}

enum err restore_into(struct restore *restore, const char *dir, const struct restore_target *target,
                      struct restore_report *ret, struct why *why)
{
    struct site site = {
        .plan = restore_plan(restore), .target = target, .dir = dir, .unfinished = path_in(dir, STORE_UNFINISHED)};
    int lock_fd = -1;
    site.scratch[0] = path_in(site.unfinished, "scratch");
    site.scratch[1] = path_in(site.unfinished, "inner-scratch");
    site.scratch[2] = path_in(site.unfinished, "innermost-scratch");

    enum err err = find_existing_parent(&site, why);
    if (err == OK)
        err = file_make_dirs(dir, 0700, why);

    /* Lock the directory before checking that it is empty. The check allows a subdirectory STORE_UNFINISHED, which a
     * killed restore may have left. Only the lock proves that no running restore is using it. */
    if (err == OK)
        err = lock_dir(dir, &lock_fd, why);
    if (err == OK)
        err = restore_check_dir(dir, why);
    if (err == OK)
        err = build_data_dir(restore, &site, ret, why);

    /* After an error, remove the directories that this call has created, unless another restore has locked them. */
    if (err != OK && err != ERR_LOCKED && site.top_new_dir != NULL)
        remove_created(&site);

    if (lock_fd >= 0)
        (void)close(lock_fd);
    free(site.unfinished);
    for (size_t i = 0; i < ARRAY_LEN(site.scratch); i++)
        free(site.scratch[i]);
    free(site.top_new_dir);
    return err;
}

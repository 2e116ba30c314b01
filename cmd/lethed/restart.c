/* SPDX-License-Identifier: Apache-2.0 */
/* Checks whether this running node would come up again if it were restarted now, for example after its configuration
 * file was edited. Nothing is changed. The checks follow the steps of a start: the configuration, the files that it
 * names, the data directory, and the addresses.
 *
 * `now` is the configuration in use, and `next` the one that a start would read. */
#include "restart.h"

#include "base/address.h"
#include "http/server/listen.h"
#include "setup.h"
#include "sys/log.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { LISTEN_OPTIONS_COUNT = 3, LOG_EVERY_MS = 10000 };

/* ---- the data directory -------------------------------------------------------------------------- */

static bool is_same_directory(const char *a, const char *b)
{
    struct stat of_a, of_b;
    return stat(a, &of_a) == 0 && stat(b, &of_b) == 0 && of_a.st_dev == of_b.st_dev && of_a.st_ino == of_b.st_ino;
}

/* Checks that a start with the configuration `next` would accept the data directory in use. The directory records
 * the cluster and the node that it belongs to, and a start refuses any other. */
static enum err check_data_dir(const struct config *now, const struct config *next, struct why *why)
{
    static const enum config_option recorded_options[] = {CONFIG_OPTION_cluster_id, CONFIG_OPTION_slot_count,
                                                          CONFIG_OPTION_name};
    if (!is_same_directory(now->data_dir, next->data_dir))
        return why_set(why, ERR_BAD_CONFIG, "'node.data_dir' is %s, which is not the directory in use", next->data_dir);
    if (access(next->data_dir, R_OK | W_OK | X_OK) != 0)
        return why_set(why, ERR_BAD_CONFIG, "'node.data_dir' is %s, which this user may not change", next->data_dir);

    /* Skip the comparison for a node without 'cluster.members', because a difference need not be an error there. It may
     * change its name. And if cluster_id and slot_count are not configured, a start takes them from the data
     * directory. */
    if (now->members_count == 0)
        return OK;
    if (next->members_count == 0)
        return why_set(why, ERR_BAD_CONFIG, "'cluster.members' has become empty");

    for (size_t i = 0; i < ARRAY_LEN(recorded_options); i++)
        if (!config_is_equal(now, next, recorded_options[i]))
            return why_set(why, ERR_BAD_CONFIG, "'%s' has changed, and no longer fits the data directory",
                           config_key(recorded_options[i]));
    return OK;
}

/* ---- the addresses ------------------------------------------------------------------------------- */

struct listen_option {
    const char *key;
    const char *address; /* host:port, as config_load has checked; "": the node does not listen */
};

static void get_listen_options(const struct config *config, struct listen_option ret[LISTEN_OPTIONS_COUNT])
{
    ret[0] = (struct listen_option){"http.listen", config->listen};
    ret[1] = (struct listen_option){"http.admin_listen", config->admin_listen};
    ret[2] = (struct listen_option){"cluster.listen", config->members_count > 0 ? config->cluster_listen : ""};
}

/* Checks that the node could listen on the address `wanted` after a restart, by listening on it for a moment. in_use
 * is the array of the addresses on which this process listens now. */
static enum err try_listen(struct listen_option wanted, const struct listen_option *in_use, struct why *why)
{
    char address[LISTEN_ADDRESS_SIZE], unused_bound[LISTEN_ADDRESS_SIZE];

    /* If this process itself occupies the wanted port, the test would fail, although a restart frees the port. In that
     * case test only the host: port 0 lets the kernel choose a free port. */
    struct host_port parts = address_of(wanted.address);
    unsigned port = parts.port;
    for (size_t i = 0; i < LISTEN_OPTIONS_COUNT; i++)
        if (address_of(in_use[i].address).port == port)
            port = 0;
    snprintf(address, sizeof(address), "%.*s:%u", (int)parts.written_host.len, wanted.address, port);

    int fd = -1;
    enum err err = listen_open(wanted.key, address, &fd, unused_bound, why);
    if (err == OK)
        close(fd);
    else if (err == ERR_IO) /* listen_open names the option in all its error texts except this one */
        why_wrap(why, "'%s'", wanted.key);
    return err;
}

/* Checks that no other address in the array `wanted` has the port of wanted[at]. The hosts are not compared, because
 * two can be the same without looking so: 0.0.0.0, localhost and 127.0.0.1. */
static enum err check_port_is_unique(const struct listen_option *wanted, size_t at, struct why *why)
{
    unsigned port = address_of(wanted[at].address).port; /* 0 asks for any free port, so it cannot collide */
    for (size_t i = 0; i < LISTEN_OPTIONS_COUNT; i++)
        if (i != at && port != 0 && address_of(wanted[i].address).port == port)
            return why_set(why, ERR_BAD_CONFIG, "'%s' has the same port as '%s'", wanted[at].key, wanted[i].key);
    return OK;
}

/* Checks that the node could listen on each address that differs between `now` and `next`. */
static enum err check_addresses(const struct config *now, const struct config *next, struct why *why)
{
    struct listen_option in_use[LISTEN_OPTIONS_COUNT], wanted[LISTEN_OPTIONS_COUNT];
    get_listen_options(now, in_use);
    get_listen_options(next, wanted);

    enum err err = OK;
    for (size_t i = 0; i < LISTEN_OPTIONS_COUNT && err == OK; i++) {
        /* An empty address turns its listener off, and an unchanged one is known to work. */
        if (wanted[i].address[0] == '\0' || strcmp(wanted[i].address, in_use[i].address) == 0)
            continue;
        err = check_port_is_unique(wanted, i, why);
        if (err == OK)
            err = try_listen(wanted[i], in_use, why);
    }
    return err;
}

/* ---- the check ----------------------------------------------------------------------------------- */

/* Reads the configuration again, and returns the first error that it would cause at a start. An expired TLS
 * certificate counts too: the node would start with it, but its peers or clients would refuse it. */
static enum err check_restart(const struct running *running, struct why *why)
{
    struct config next;
    enum config_action unused_action = CONFIG_RUN;
    enum err err = config_load(running->argc, running->argv, environ, &next, &unused_action, why);
    if (err == OK)
        err = setup_check_files(&next, SETUP_REFUSE_EXPIRED, why);
    if (err == OK)
        err = check_data_dir(running->config, &next, why);
    if (err == OK)
        err = check_addresses(running->config, &next, why);
    config_done(&next);
    return err;
}

void restart_check_if_asked(const struct running *running)
{
    if (!http_begin_restart_check(running->http))
        return;

    struct why why = {0};
    why.err = check_restart(running, &why);
    if (why.err != OK)
        log_every(LOG_EVERY_MS, LOG_LEVEL_WARN, "lethed", "this node could not start again", "detail=%s",
                  LOG_QUOTED(why.text));
    http_end_restart_check(running->http, &why);
}

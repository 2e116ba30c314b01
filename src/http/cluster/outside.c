/* SPDX-License-Identifier: Apache-2.0 */
/* The routes with which an operator starts and ends the schedule of backups, and says that the old data of a restore is
 * erased. last_backup.c records the backups themselves. */
#include "http/cluster/outside.h"

#include "base/hash.h"
#include "http/cluster/handlers.h"
#include "http/request/confirmations.h"
#include "http/request/reply.h"
#include "text/jtree.h"
#include "wire/command.h"
#include "wire/level.h"

enum err outside_check_cluster_id(struct request *req, const struct jvalue *body, struct why *why)
{
    struct bytes identity = BYTES_NONE;
    struct node_cluster *cluster = arena_alloc(&req->arena, sizeof(*cluster));
    enum err err = json_fields_name(body, "cluster_id", &identity, why);
    if (err != OK)
        return err;
    if (identity.len == 0)
        return why_set(why, ERR_BAD_PARAMETER, "'cluster_id' is needed: the id of the cluster that is meant");

    /* Only an accepted member can speak for the cluster. `rejection` says why this node is not accepted, for example
     * because it was removed. */
    node_get_cluster(http_node(req->http), cluster);
    if (cluster->rejection != OK)
        return why_set(why, cluster->rejection, "%s", err_sentence(cluster->rejection));
    if (cluster->identity[0] == '\0')
        return why_set(why, ERR_UNREADY, "this node belongs to no cluster yet");
    if (!bytes_is_equal(identity, bytes_of_string(cluster->identity)))
        return why_set(why, ERR_CONFLICT, "'cluster_id' must be the id of this cluster, %s", cluster->identity);
    return OK;
}

enum err outside_parse_place(const struct jvalue *body, uint64_t *ret, struct why *why)
{
    struct bytes name = BYTES_NONE;
    enum err err = json_fields_name(body, "place", &name, why);
    if (err == OK && name.len > OUTSIDE_PLACE_MAX_BYTES)
        return why_set(why, ERR_BAD_PARAMETER, "'place' must have at most %d bytes", OUTSIDE_PLACE_MAX_BYTES);
    *ret = name.len > 0 ? hash64_of(name, /* key */ 0) : 0;
    return err;
}

void outside_send(struct request *req, const struct outside_change *change, request_handler *next)
{
    bool has_stamp = change->step == OUTSIDE_ISSUE_STAMP || change->step == OUTSIDE_SAVED_STAMPED;
    if (!node_level_is_reached(http_node(req->http), has_stamp ? WIRE_LEVEL_3 : WIRE_LEVEL_2)) {
        struct why why;
        why_set(&why, ERR_CONFLICT, "%s before 'lethectl upgrade finalize'",
                has_stamp ? "backups have no stamps" : "certificates cannot wait for backups");
        reply_problem(req, why.err, &why);
        return;
    }

    const struct command command = {.kind = COMMAND_OUTSIDE, .outside = *change};
    request_prepare_command(req, &req->call, /* slot */ 0, command_encode(&command));
    request_wait_calls(req, &req->call, 1, next);
}

static void on_changed(struct request *req)
{
    if (reply_calls_error(req))
        return;
    node_call_free_result(&req->call);
    reply_send(req, 204, MEDIA_NONE);
}

/* What a request has asked for, in req->state. */
struct wanted_change {
    struct outside_change change;
    uint64_t place_stamp; /* the highest stamp of a backup in the place; 0: none */
};

static bool starts_schedule(enum outside_step step)
{
    return step == OUTSIDE_START_SCHEDULE || step == OUTSIDE_ISSUE_STAMP;
}

/* Decides whether a run may continue a place of backups (struct stamps). A cluster that was set back is named
 * first, because it may also have forgotten that the schedule has moved. Errors: ERR_CONFLICT */
static enum err check_place_fits(const struct wanted_change *wanted, const struct outside *outside, struct why *why)
{
    const struct stamps stamps = outside_stamps(outside, wanted->change.saved.cluster);
    if (wanted->place_stamp > stamps.issued)
        return why_set(why, ERR_CONFLICT,
                       "the cluster does not know the newest backup of this place: %sit was restored or set back to an "
                       "older state",
                       outside->has_schedule ? "" : "its schedule was ended, or ");
    if (outside->has_schedule && outside->place != wanted->change.place)
        return why_set(why, ERR_CONFLICT, "certificates wait for the backups in another place");
    if (wanted->place_stamp < stamps.saved)
        return why_set(why, ERR_CONFLICT,
                       "this place lacks the last backup of the schedule: it is an older copy, or has lost files");
    return OK;
}

static bool changes_something(const struct outside_change *change, const struct outside *outside)
{
    if (change->step == OUTSIDE_START_SCHEDULE)
        return !outside->has_schedule || outside->kept_days != change->kept_days;
    if (change->step == OUTSIDE_END_SCHEDULE)
        return outside->has_schedule;
    return change->step == OUTSIDE_ISSUE_STAMP || outside->has_old_data;
}

/* Takes the record from the read that has ended, and checks the place against it. Returns false after it has replied
 * with an error. */
static bool take_record(struct request *req, struct outside *ret)
{
    const struct wanted_change *wanted = req->state;
    struct why why = {.err = OK};
    struct msg_answer answer;
    if (reply_calls_error(req))
        return false;

    enum err err = request_answer(req, &req->call, /* query */ 0, &answer, &why);
    if (err == OK && starts_schedule(wanted->change.step))
        err = check_place_fits(wanted, &answer.consumers.outside, &why);
    if (err != OK)
        reply_problem(req, err, &why);
    else
        *ret = answer.consumers.outside;
    return err == OK;
}

static void reply_with_stamp(struct request *req)
{
    struct outside outside;
    if (take_record(req, &outside))
        reply_json_take(req, 200, JTREE_OBJECT({"stamp", jtree_u64(outside.stamps.issued)}));
}

/* Backups must go on while the disks are full. They then get no stamp, and so release nothing. */
static void on_stamp_issued(struct request *req)
{
    if (req->call.err == ERR_DISK_FULL) {
        reply_json_take(req, 200, JTREE_OBJECT({"stamp", json_null()}));
    } else if (!reply_calls_error(req)) {
        node_call_free_result(&req->call);
        confirmations_read_consumers(req, reply_with_stamp);
    }
}

/* Each run of the schedule asks whether its place fits. That needs no write. */
static void send_if_needed(struct request *req)
{
    const struct outside_change *change = &((const struct wanted_change *)req->state)->change;
    struct outside outside;
    if (!take_record(req, &outside))
        return;

    if (changes_something(change, &outside))
        outside_send(req, change, change->step == OUTSIDE_ISSUE_STAMP ? on_stamp_issued : on_changed);
    else
        reply_send(req, 204, MEDIA_NONE);
}

static void run_step(struct request *req, enum outside_step step)
{
    struct why why = {.err = OK};
    const struct jvalue *body = NULL;
    uint64_t kept_days = 0, place = 0, place_stamp = 0;
    bool wants_stamp = false;

    enum err err = json_fields_parse(req, &body, &why);
    if (err == OK)
        err = json_fields_number(body, "kept_days", 1, OUTSIDE_KEPT_DAYS_MAX, &kept_days, /* ret_has */ NULL, &why);
    if (err == OK && step == OUTSIDE_START_SCHEDULE && kept_days == 0)
        err = why_set(&why, ERR_BAD_PARAMETER, "'kept_days' is needed: for how long the schedule keeps its backups");
    if (err == OK)
        err = outside_parse_place(body, &place, &why);
    if (err == OK)
        err = json_fields_number(body, "stamp", 0, INT64_MAX, &place_stamp, /* ret_has */ NULL, &why);
    if (err == OK)
        err = json_fields_bool(body, "new_stamp", &wants_stamp, &why);
    if (err == OK)
        err = outside_check_cluster_id(req, body, &why);
    if (err != OK) {
        reply_problem(req, err, &why);
        return;
    }

    struct wanted_change *wanted = req->state = arena_alloc(&req->arena, sizeof(*wanted));
    *wanted = (struct wanted_change){{.step = wants_stamp ? OUTSIDE_ISSUE_STAMP : step,
                                      .kept_days = (uint32_t)kept_days,
                                      .saved.cluster = node_history(http_node(req->http)),
                                      .place = place},
                                     place_stamp};
    confirmations_read_consumers(req, send_if_needed);
}

/* POST /v1/admin/backup:start-schedule */
void schedule_start_run(struct request *req)
{
    run_step(req, OUTSIDE_START_SCHEDULE);
}

/* POST /v1/admin/backup:end-schedule */
void schedule_end_run(struct request *req)
{
    run_step(req, OUTSIDE_END_SCHEDULE);
}

/* POST /v1/admin/old-data:confirm-erased */
void old_data_erased_run(struct request *req)
{
    run_step(req, OUTSIDE_OLD_DATA_ERASED);
}

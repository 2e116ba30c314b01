/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the empty channels that a delete job should remove, and builds a FORGET command for each. The result of one
 * query is a *plan*.
 *
 * A FORGET command must remove the channel's user rows too, so it lists their users. The index of users is sorted by
 * user, so finding the users of a channel means reading the whole index. One query therefore handles many channels at
 * once. */
#include "msg/apply/expiry.h"
#include "msg/query/view.h"

/* A plan examines a quarter of the slot's channels, within these limits. */
enum { PLAN_CHANNELS_MIN = 20000, PLAN_CHANNELS_MAX = 40000, PLANS_PER_SLOT = 4 };
/* The memory for the users of a plan, each of whom takes USER_BYTES besides the name. The others are left to the job's
 * next scan. */
enum { PLAN_USERS_MAX_BYTES = 6 << 20, USER_BYTES = 32 };

/* A selected channel without messages: a candidate for a FORGET command. */
struct channel_to_forget {
    struct channel_to_forget *next;
    struct channel channel;
    struct bytes selected_user; /* one of the selector's users who has written in the channel; empty: none */
    struct bytes *users;        /* the channel's other users */
    uint32_t users_count, users_capacity;
    bool has_more_users; /* the channel has more users than its command names */
    bool is_held;
    bool is_shared; /* a user who is not selected has written there */
};

struct forget_planner {
    const struct msg_forgets_query *query;
    struct view view;
    struct arena *arena;
    uint32_t channels_max;                                  /* limit of the channels that one plan examines */
    struct channel_to_forget *candidates, **candidates_end; /* in arena */
    struct holds holds;                                     /* in arena */
    struct map *candidates_by_name;                         /* owned; channel_key -> struct channel_to_forget */
};

/* Returns the key of a channel in candidates_by_name. It is valid until `space` changes. */
static struct bytes channel_key(struct channel channel, struct buf *space)
{
    buf_clear(space);
    buf_put_u8(space, channel.type);
    buf_append_bytes(space, channel.id);
    return buf_bytes(space);
}

/* Adds a channel to the candidates if it is selected, has no messages, and was created before the job began. */
static enum err add_if_candidate(struct forget_planner *planner, struct channel channel, const struct row_channel *row,
                                 struct why *why)
{
    const struct msg_forgets_query *query = planner->query;

    /* row->number contains the log index at which the channel was created, in the same bits as in a message id. */
    uint64_t created_index = message_id_log_index(row->number);
    bool has_messages = row->deleted_count != row->last_seq;
    if (has_messages || created_index >= query->below_index)
        return OK;
    bool is_held = holds_covering(&planner->holds, channel) != NULL;
    if (!selection_has_channel(&query->selection, channel) ||
        !selection_forgets(&query->selection, channel, is_held || has_own_limits(row)))
        return OK;

    /* row->last_seq may be out of date, because storing a message does not update the channel row. So load the real
     * last seq into the view. If the two differ, the channel has new messages and is no candidate. */
    enum err err = view_move_with_row(&planner->view, channel, row, why);
    if (err != OK || planner->view.last_seq != row->last_seq)
        return err;

    struct buf key = BUF_INIT;
    struct channel_to_forget *candidate = arena_alloc(planner->arena, sizeof(*candidate));
    *candidate = (struct channel_to_forget){.channel = {channel.type, arena_copy(planner->arena, channel.id)}};
    candidate->is_held = is_held;
    *planner->candidates_end = candidate;
    planner->candidates_end = &candidate->next;
    map_put(planner->candidates_by_name, channel_key(channel, &key), candidate);
    buf_done(&key);
    return OK;
}

/* Finds the candidates among the channels after query->after. If it stops at channels_max, it sets ret->more, and
 * ret->last to the channel after which the next plan continues. */
static enum err find_candidates(struct forget_planner *planner, struct msg_forgets *ret, struct why *why)
{
    const struct view *view = &planner->view;
    const struct selection *selection = &planner->query->selection;

    /* An exact channel id serves as a prefix too. add_if_candidate rejects the longer ids. */
    struct bytes prefix = selection->channel_id.len > 0 ? selection->channel_id : selection->channel_prefix;
    struct store_iter *iter =
        store_iter_channels(view->store, view->snapshot, view->slot, type_filter_get(selection->channel_type), prefix,
                            planner->query->after);

    enum err err = OK;
    for (uint32_t channels_read = 1; err == OK && !ret->more && store_iter_next(iter); channels_read++) {
        struct channel channel = store_iter_channel(iter);
        err = add_if_candidate(planner, channel, store_iter_channel_row(iter), why);
        ret->more = channels_read == planner->channels_max;
        if (ret->more)
            ret->last = (struct channel){channel.type, arena_copy(planner->arena, channel.id)};
    }

    enum err iter_err = store_iter_done(iter);
    if (err == OK && iter_err != OK)
        return why_set(why, iter_err, "cannot list the channels of slot %u", view->slot);
    return err;
}

/* Finds the candidates for a job that deletes the messages of certain users. Examines only the channels in which these
 * users have written. If there are too many for one plan, ret->more is true, and the next plan continues from
 * ret->last. */
static enum err find_candidates_by_user(struct forget_planner *planner, struct msg_forgets *ret, struct why *why)
{
    struct view *view = &planner->view;
    const struct msg_selection_query query = {.slot = view->slot,
                                              .selection = planner->query->selection,
                                              .rows_max = planner->channels_max,
                                              .next = planner->query->after};
    struct msg_selected listed;
    enum err err = view_list_selected(view, &query, planner->arena, &listed);
    if (err != OK)
        return why_set(why, err, "cannot read the users of slot %u", view->slot);
    ret->more = listed.more;
    ret->last = listed.next;

    for (uint32_t i = 0; err == OK && i < listed.channels_count; i++) {
        struct channel channel = listed.channels[i].channel;
        struct row_channel row;
        err = store_get_channel(view->store, view->snapshot, view->slot, channel, &view->value, &row);
        if (err == OK)
            err = add_if_candidate(planner, channel, &row, why);
        else if (err == ERR_NOT_FOUND)
            err = OK; /* there is no channel row to remove */
        else
            why_set(why, err, "cannot read a channel of slot %u", view->slot);
    }
    return err;
}

/* Appends a user to those that the candidate's command will name. from_uid must outlive the plan. */
static void add_user(struct arena *arena, struct channel_to_forget *candidate, struct bytes from_uid)
{
    if (candidate->users_count == candidate->users_capacity) {
        /* arena_grow turns a capacity of 0 into 64, and doubles any other. Most channels have only two users, so start
         * from 1. */
        candidate->users_capacity = MAX(candidate->users_capacity, 1);
        candidate->users = arena_grow(arena, candidate->users, candidate->users_count, &candidate->users_capacity,
                                      sizeof(*candidate->users));
    }
    candidate->users[candidate->users_count++] = from_uid;
}

/* Collects the users who have written in each candidate, so that its FORGET command can remove their user rows. Reads
 * the whole index of users once. */
static enum err collect_users_of_candidates(struct forget_planner *planner, struct why *why)
{
    const struct view *view = &planner->view;
    struct buf key = BUF_INIT;
    uint64_t bytes = 0;
    struct store_iter *iter = store_iter_user_channels(view->store, view->snapshot, view->slot,
                                                       /* from_uid */ BYTES_NONE, /* after */ (struct channel){0});
    while (store_iter_next(iter)) {
        struct bytes from_uid;
        (void)store_iter_user_channel_row(iter, &from_uid);
        struct channel_to_forget *candidate =
            map_find(planner->candidates_by_name, channel_key(store_iter_channel(iter), &key));
        if (candidate == NULL)
            continue;

        bool is_selected = selection_has_user(planner->query->selection.from_uid, from_uid);
        candidate->is_shared |= !is_selected;

        /* A command can list at most FORGET_USERS_MAX users. A channel with more users needs further commands, so the
         * job must find the channel again later.
         *
         * A job that selects a user, say Alice, finds the channel through Alice's user row. Her row must therefore be
         * removed last. So keep her apart in selected_user, and leave room for one more user in the list. make_commands
         * adds her once all remaining users fit into one command. */
        if (candidate->selected_user.len == 0 && is_selected) {
            candidate->selected_user = arena_copy(planner->arena, from_uid);
        } else if (!candidate->is_held && candidate->users_count < FORGET_USERS_MAX - 1 &&
                   bytes < PLAN_USERS_MAX_BYTES) {
            add_user(planner->arena, candidate, arena_copy(planner->arena, from_uid));
            bytes += from_uid.len + USER_BYTES;
        } else {
            candidate->has_more_users = true;
        }
    }

    buf_done(&key);
    enum err err = store_iter_done(iter);
    return err == OK ? OK : why_set(why, err, "cannot read the users of slot %u", view->slot);
}

/* Makes a FORGET command for each candidate that the job may forget. A candidate under a legal hold gets none, and
 * ret->has_held tells the caller that such a channel remains. */
static void make_commands(const struct forget_planner *planner, struct msg_forgets *ret)
{
    struct command_forget *commands =
        arena_zero(planner->arena, map_count(planner->candidates_by_name) * sizeof(*commands));
    ret->commands = commands;
    for (struct channel_to_forget *candidate = planner->candidates; candidate != NULL; candidate = candidate->next) {
        /* If the job selects by user, skip a channel in which none of its users has written. */
        if (planner->query->selection.from_uid.len > 0 && candidate->selected_user.len == 0)
            continue;
        if (candidate->is_shared && selection_spares_shared(&planner->query->selection))
            continue;
        if (candidate->is_held) {
            ret->has_held = true;
            continue;
        }

        /* Only the channel's final command may remove the row of selected_user. */
        if (candidate->selected_user.len > 0 && !candidate->has_more_users)
            add_user(planner->arena, candidate, candidate->selected_user);
        commands[ret->count++] = (struct command_forget){.channel = candidate->channel,
                                                         .planned_at = planner->view.applied.index,
                                                         .users = candidate->users,
                                                         .users_count = candidate->users_count,
                                                         .has_more_users = candidate->has_more_users};
    }
}

/* Begins a plan: chooses how many channels it examines, and reads the slot's legal holds and applied index. Each FORGET
 * command will carry that index, so that it can detect later changes of its channel. */
static enum err prepare_planner(struct forget_planner *planner, struct why *why)
{
    struct view *view = &planner->view;
    struct slot_state state;
    enum err err = store_get_applied(view->store, view->snapshot, view->slot, &view->applied);
    if (err != OK)
        return why_set(why, err, "cannot read the applied index of slot %u", view->slot);

    err = slot_read_state(view->store, view->snapshot, view->slot, &state, why);
    if (err != OK)
        return err;

    planner->channels_max = (uint32_t)MIN(MAX(state.channels / PLANS_PER_SLOT, PLAN_CHANNELS_MIN), PLAN_CHANNELS_MAX);
    return view_read_holds(view, planner->arena, &planner->holds, why);
}

enum err msg_plan_forgets(struct msg *msg, const struct msg_forgets_query *query, struct arena *arena,
                          struct msg_forgets *ret, struct why *why)
{
    struct forget_planner planner = {
        .query = query,
        .view = {.store = msg->store, .snapshot = store_snapshot_new(msg->store), .slot = query->slot},
        .arena = arena,
        .candidates_end = &planner.candidates,
        .candidates_by_name = map_new()};
    struct view *view = &planner.view;
    store_value_init(&view->value);
    store_value_init(&view->scratch);
    *ret = (struct msg_forgets){0};

    enum err err = prepare_planner(&planner, why);
    if (err == OK && query->selection.from_uid.len > 0)
        err = find_candidates_by_user(&planner, ret, why);
    else if (err == OK)
        err = find_candidates(&planner, ret, why);
    if (err == OK && planner.candidates != NULL)
        err = collect_users_of_candidates(&planner, why);
    if (err == OK)
        make_commands(&planner, ret);

    ret->applied_index = view->applied.index;
    map_free(planner.candidates_by_name, NULL);
    view_close(view);
    return err;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The sweep (msg/sweep.h): builds the DROP_SENDERS commands for the users who have no message left in a channel.
 * It first finds in the delete log which channels have lost a message since the last sweep. sweep_window.c loads their
 * user rows, and each of them passes three stages:
 *
 * 1. Choose the candidates: the rows that a command could mark or remove. Most rows are decided without reading any
 *    other message than the user's first one.
 * 2. Read the channel's messages, and rule out each candidate who has sent one. Stop early if no candidate is left.
 * 3. Put the remaining candidates into commands. Before each command, read any messages that have arrived meanwhile.
 *
 * Every step has its own snapshot. That is enough, because a deleted message never returns, and a new one gets a higher
 * seq than all earlier ones, even if the channel was forgotten in between. */
#include "msg/sweep.h"

#include <stdlib.h>

#include "msg/apply/senders.h"
#include "msg/query/sweep_window.h"
#include "msg/query/view.h"

/* A step may do STEP_WORK units of work. A row of an iterator is one unit, a lookup or a new iterator is LOOKUP_WORK
 * units, and PAYLOAD_BYTES_PER_WORK bytes of a payload are one more. */
enum { STEP_WORK = 4000, LOOKUP_WORK = 8, PAYLOAD_BYTES_PER_WORK = 1024 };

/* The channel that the sweep is examining. */
struct swept_channel {
    struct buf id; /* owned; empty: there is none */
    uint8_t type;
    struct window_row **candidates; /* owned, with the rows */
    uint32_t candidates_count, capacity;
    struct map *unseen_candidates; /* owned; from_uid -> candidate, for those of whom no message was found */
    uint64_t next_seq;             /* none of unseen_candidates has a message below this seq */
    uint32_t unconfirmed_count;    /* the last command has covered this many candidates, from the end of the array */
    bool is_left_out;              /* nothing can be done in this channel, or a row of it is damaged */
};

struct msg_sweep {
    struct msg *msg; /* borrowed */
    uint32_t slot;
    bool has_read_deletes;
    struct msg_sweep_rest rest; /* until has_read_deletes, `index` is how far the delete log has been read */
    struct sweep_window window;
    struct swept_channel current;
    struct bytes users[DROP_SENDERS_MAX]; /* of the last command; they point into the candidates */
};

/* The state of one step, which has its own snapshot. `work` counts towards STEP_WORK. */
struct step {
    struct msg_sweep *sweep;
    struct view view;
    struct slot_state state;
    struct holds holds;
    uint64_t work;
    struct msg_swept *ret;
};

static struct channel channel_name(const struct swept_channel *channel)
{
    return (struct channel){channel->type, buf_bytes(&channel->id)};
}

/* Whether the next row of the window belongs to the current channel. */
static bool window_has_row_of_channel(const struct msg_sweep *sweep)
{
    const struct window_row *next = window_peek(&sweep->window);
    return next != NULL && channel_is_equal(next->channel, channel_name(&sweep->current));
}

/* Starts on the channel `name`, with no candidates yet. next_seq begins at the maximum, because it becomes the lowest
 * first seq of the candidates. */
static void begin_channel(struct swept_channel *channel, struct channel name)
{
    *channel = (struct swept_channel){.type = name.type, .unseen_candidates = map_new(), .next_seq = MSG_SEQ_MAX};
    buf_append_bytes(&channel->id, name.id);
}

/* Frees the state of the current channel, if there is one. The sweep then has no current channel. */
static void end_channel(struct swept_channel *channel)
{
    for (uint32_t i = 0; i < channel->candidates_count; i++)
        free(channel->candidates[i]);
    free(channel->candidates);
    map_free(channel->unseen_candidates, NULL);
    buf_done(&channel->id);
    *channel = (struct swept_channel){0};
}

/* ---- the channels ----------------------------------------------------------------------------- */

/* Reads the next records of the delete log, and lets the window take the rows of their channels. If the log cannot say
 * which channels have lost a message, it takes those of all. */
static enum err read_deletes(struct step *step)
{
    struct msg_sweep *sweep = step->sweep;
    struct sweep_channels *channels = &sweep->window.channels;
    const struct view *view = &step->view;
    if (step->state.floor.index > sweep->rest.index)
        channels->has_all = true;

    struct store_iter *iter = store_iter_delete_log(view->store, view->snapshot, view->slot, /* channel */ NULL,
                                                    sweep->rest.index + 1, UINT64_MAX);
    for (; !channels->has_all && step->work < STEP_WORK && store_iter_next(iter); step->work++) {
        const struct row_delete_record *record = store_iter_delete_record(iter);
        sweep->rest.index = record->log_index;
        if (record->channel.id.len == 0) /* a FORGET may have ended between the records and the user rows */
            channels->has_all = true;
        else if (!delete_is_edit(&record->origin))
            sweep_channels_add(channels, record->channel);
    }
    enum err err = store_iter_done(iter);
    if (err == ERR_CORRUPT)
        channels->has_all = step->ret->has_damage = true;

    sweep->has_read_deletes = channels->has_all || step->work < STEP_WORK;
    if (sweep->has_read_deletes) {
        sweep->rest.index = view->applied.index;
        step->ret->is_done = !channels->has_all && !channels->has_any;
    }
    return err == ERR_CORRUPT ? OK : err;
}

/* ---- stage 1: the candidates ------------------------------------------------------------------ */

/* Finds out whether the user row of `sender` is a candidate. There are two kinds:
 * - A row that is not idle, if the user's first message is deleted. The user may have no message left.
 * - An idle row that has waited long enough to be removed: it was marked at or before the log index removable_index. */
static enum err check_candidate(struct step *step, const struct window_row *sender, uint64_t removable_index,
                                bool *ret_is_candidate)
{
    struct view *view = &step->view;
    const struct row_user_channel *user_row = &sender->row;
    *ret_is_candidate = false;

    if (sender_is_in_id(sender->channel, sender->from_uid))
        return OK;

    if (user_row->is_idle) {
        *ret_is_candidate = user_row->idle_index <= removable_index;
        return OK;
    }

    /* What remains is to find out whether the user's first message is deleted. The channel row often tells that without
     * a read. All messages from seq 1 to first_deleted_end are deleted. */
    if (user_row->first_seq <= view->row.first_deleted_end) {
        *ret_is_candidate = true;
        return OK;
    }
    /* view->row.last_seq was the channel's last seq when the row was written, and every delete writes it. So a message
     * with a higher seq has arrived after the last delete, and still exists. */
    if (user_row->first_seq > view->row.last_seq)
        return OK;

    /* Otherwise look the message up. If it is not found, it was deleted, which is no error. */
    step->work += LOOKUP_WORK;
    enum err err = store_get_message(view->store, view->snapshot, view->slot, view->channel, user_row->first_seq,
                                     &view->scratch, /* ret, unused */ &(struct row_message){0});
    *ret_is_candidate = err == ERR_NOT_FOUND;
    return *ret_is_candidate ? OK : err;
}

/* Adds `sender` to the unseen candidates, and takes ownership of it. Lowers next_seq, so that stage 2 reads all seqs at
 * which that user can have a message. */
static void add_candidate(struct swept_channel *channel, struct window_row *sender)
{
    channel->candidates =
        alloc_grow(channel->candidates, channel->candidates_count, &channel->capacity, sizeof(struct window_row *));
    channel->candidates[channel->candidates_count++] = sender;
    map_put(channel->unseen_candidates, sender->from_uid, sender);
    channel->next_seq = MIN(channel->next_seq, sender->row.first_seq);
}

/* Stage 1: takes the rows of the current channel from the window, and keeps those that are candidates. */
static enum err choose_candidates(struct step *step)
{
    struct msg_sweep *sweep = step->sweep;
    uint64_t removable_index = 0;
    bool has_removable_index = false;
    enum err err = OK;

    for (; err == OK && step->work < STEP_WORK && window_has_row_of_channel(sweep); step->work++) {
        struct window_row *sender = window_pop(&sweep->window);

        /* Finding removable_index costs a read, so do it only once, at the first idle row. */
        if (sender->row.is_idle && !has_removable_index) {
            err = senders_find_removable(view_rows(&step->view), &step->state, &removable_index);
            has_removable_index = true;
            sweep_channels_add(&sweep->rest.again, sender->channel);
            step->work += LOOKUP_WORK;
        }

        bool is_chosen = false;
        if (err == OK)
            err = check_candidate(step, sender, removable_index, &is_chosen);
        if (is_chosen)
            add_candidate(&sweep->current, sender);
        else
            free(sender);
    }
    return err;
}

/* ---- stage 2: the messages -------------------------------------------------------------------- */

/* Stage 2: reads the channel's messages from next_seq on. A candidate who has sent one of them must keep the user row,
 * and is removed from unseen_candidates. Stops when none is left, at the step's work limit, or after the channel's last
 * message. Only in the last case is *ret_is_at_end true. */
static enum err strike_out_seen_senders(struct step *step, bool *ret_is_at_end)
{
    struct swept_channel *channel = &step->sweep->current;
    const struct view *view = &step->view;
    struct deleted_ranges deleted;
    deleted_ranges_open(&deleted, view_rows(view), (struct range){channel->next_seq, MSG_SEQ_MAX});
    struct store_iter *iter = store_iter_messages(view->store, view->snapshot, view->slot, view->channel,
                                                  channel->next_seq, MSG_SEQ_MAX, /* descending */ false);

    *ret_is_at_end = false;
    while (step->work < STEP_WORK && map_count(channel->unseen_candidates) > 0) {
        *ret_is_at_end = !deleted_ranges_next_message(&deleted, iter, &channel->next_seq);
        if (*ret_is_at_end)
            break;

        const struct message_body *message = &store_iter_message(iter)->body;
        (void)map_remove(channel->unseen_candidates, message->from_uid);
        step->work += 1 + message->payload.len / PAYLOAD_BYTES_PER_WORK;
    }
    step->work += 2 * LOOKUP_WORK; /* for the two iterators */

    enum err err = store_iter_done(iter), ranges_err = deleted_ranges_close(&deleted);
    if (err == OK)
        err = ranges_err == ERR_NOT_FOUND ? ERR_CORRUPT : ranges_err; /* a lost message is damage too */
    return err;
}

/* ---- stage 3: the commands -------------------------------------------------------------------- */

/* Stage 3: builds one DROP_SENDERS command in step->ret. Stage 2 has read the channel to its end, so the candidates
 * that are still unseen have no message. The owner of the sweep submits the command, and calls msg_sweep_confirm if it
 * succeeds. Only that call removes the candidates from their array, so a failed command can be built again. */
static enum err build_drop_command(struct step *step)
{
    struct msg_sweep *sweep = step->sweep;
    struct swept_channel *channel = &sweep->current;
    struct view *view = &step->view;
    enum err err = view_load_bounds(view, /* why */ NULL); /* sets view->last_seq, for the command */
    if (err != OK)
        return err;

    uint32_t users_count = 0;   /* the users that the command names */
    uint32_t visited_count = 0; /* those, and the candidates that the loop skips */

    /* Go backwards, because msg_sweep_confirm removes the visited candidates from the end of the array. */
    while (visited_count < MIN(channel->candidates_count, (uint32_t)DROP_SENDERS_MAX)) {
        visited_count++;
        struct bytes name = channel->candidates[channel->candidates_count - visited_count]->from_uid;
        if (map_find(channel->unseen_candidates, name) == NULL)
            continue; /* stage 2 has found a message of this user */

        /* Skip a user whose row no longer exists. After the sweep loaded the row, a request may have erased all traces
         * of the user. Commands are stored in the Raft log, so naming the user in a command would write the erased name
         * to disk again. */
        err = store_get_user_channel(view->store, view->snapshot, view->slot, name, view->channel,
                                     /* ret, unused */ &(struct row_user_channel){0});
        if (err == OK)
            sweep->users[users_count++] = name;
        else if (err != ERR_NOT_FOUND)
            return err;
    }

    step->ret->command = (struct command_drop_senders){view->channel, view->last_seq, sweep->users, users_count};
    sweep_channels_add(&sweep->rest.again, view->channel); /* to remove the marked rows, or to repeat the command */
    step->work = STEP_WORK;                                /* ends the step, which can return only one command */
    channel->unconfirmed_count = visited_count;

    /* If all were skipped, the owner has nothing to submit or to confirm. Remove the visited candidates now. */
    if (users_count == 0)
        msg_sweep_confirm(sweep);
    return OK;
}

void msg_sweep_confirm(struct msg_sweep *sweep)
{
    struct swept_channel *channel = &sweep->current;

    /* The last command was built from the last unconfirmed_count candidates of the array. They are done with. */
    for (; channel->unconfirmed_count > 0; channel->unconfirmed_count--) {
        struct window_row *sender = channel->candidates[--channel->candidates_count];
        (void)map_remove(channel->unseen_candidates, sender->from_uid);
        free(sender);
    }
}

/* ---- steps ------------------------------------------------------------------------------------ */

/* Continues with the three stages for the current channel, as far as the work of this step allows. */
static enum err examine_channel(struct step *step)
{
    struct swept_channel *channel = &step->sweep->current;
    struct view *view = &step->view;
    enum err err = view_move_to_channel(view, channel_name(channel), /* why */ NULL);
    if (err != OK)
        return err;

    /* Leave the channel out if it is gone, if it has no deleted message (every sender then still has one), or if a
     * legal hold covers it. */
    channel->is_left_out =
        !view->exists || view->row.deleted_count == 0 || holds_covering(&step->holds, view->channel) != NULL;
    if (channel->is_left_out && view->exists && view->row.deleted_count > 0)
        sweep_channels_add(&step->sweep->rest.again, view->channel);
    if (channel->is_left_out)
        return OK;

    err = choose_candidates(step); /* stage 1 */
    if (err != OK)
        return err;

    /* Stage 2 needs all candidates. If the step has reached its limit in stage 1, the next one continues there. */
    bool has_unexamined_rows = window_has_row_of_channel(step->sweep);
    if (has_unexamined_rows)
        return OK;
    if (map_count(channel->unseen_candidates) == 0)
        return OK;

    /* Stage 2. Only after the channel's last message is it certain that the remaining candidates have none, so stage 3
     * waits for that. */
    bool is_at_end;
    err = strike_out_seen_senders(step, &is_at_end);
    return err == OK && is_at_end ? build_drop_command(step) : err;
}

/* The main loop of a step. Takes the channels of the window through the three stages, one channel after the other,
 * until the window is empty or the step reaches its work limit. An unfinished channel stays in sweep->current for the
 * next step. */
static enum err examine_window(struct step *step)
{
    struct msg_sweep *sweep = step->sweep;
    struct swept_channel *channel = &sweep->current;

    while (step->work < STEP_WORK) {
        /* The user rows of a channel that is left out stay unchanged, so just drop them from the window. */
        for (; channel->is_left_out && step->work < STEP_WORK && window_has_row_of_channel(sweep); step->work++)
            free(window_pop(&sweep->window));

        /* The current channel is finished when it has neither candidates nor rows in the window. Go on to the next. */
        bool has_current_channel = channel->id.len > 0;
        bool has_candidates = has_current_channel && !channel->is_left_out && map_count(channel->unseen_candidates) > 0;
        if (!has_candidates && !window_has_row_of_channel(sweep)) {
            end_channel(channel);
            if (window_peek(&sweep->window) == NULL) {
                /* The next step begins to fill a new window. If this was the last window, the sweep is done. */
                step->ret->is_done = !window_advance(&sweep->window);
                return OK;
            }
            begin_channel(channel, window_peek(&sweep->window)->channel);
        }

        enum err err = channel->is_left_out ? OK : examine_channel(step);

        /* Unreadable data could be a message of any candidate. So leave the channel out, report the damage, and
         * continue with the other channels. */
        if (err == ERR_CORRUPT)
            channel->is_left_out = step->ret->has_damage = true;
        else if (err != OK)
            return err;
        step->work += LOOKUP_WORK; /* for reading the channel's row */
    }
    return OK;
}

/* Does one step of the sweep: reads the delete log, or examines channels whose user rows are already in memory. */
static enum err examine_in_snapshot(struct msg_sweep *sweep, struct msg_swept *ret)
{
    struct step step = {.sweep = sweep, .ret = ret};
    enum err err = view_open_slot(sweep->msg, sweep->slot, &step.view, /* why */ NULL);
    if (err != OK)
        return err;
    ret->applied_index = step.view.applied.index;

    struct arena arena;
    arena_init(&arena);
    err = slot_read_state(step.view.store, step.view.snapshot, sweep->slot, &step.state, /* why */ NULL);
    if (err == OK)
        err = view_read_holds(&step.view, &arena, &step.holds, /* why */ NULL);
    if (err == OK)
        err = sweep->has_read_deletes ? examine_window(&step) : read_deletes(&step);

    arena_done(&arena);
    view_close(&step.view);
    return err;
}

enum err msg_sweep_step(struct msg_sweep *sweep, struct msg_swept *ret, struct why *why)
{
    *ret = (struct msg_swept){0};

    /* Forget the last command. If the caller has not confirmed it, its users are still candidates, and get into a new
     * command. */
    sweep->current.unconfirmed_count = 0;

    bool must_fill = sweep->has_read_deletes && !sweep->window.is_filled;
    enum err err = must_fill ? window_fill(&sweep->window, sweep->msg->store, sweep->slot, STEP_WORK)
                             : examine_in_snapshot(sweep, ret);
    return err == OK ? OK : why_set(why, err, "cannot read the senders of slot %u", sweep->slot);
}

struct msg_sweep *msg_sweep_new(struct msg *msg, uint32_t slot, uint32_t window, const struct msg_sweep_rest *rest)
{
    assert(window >= 1);
    struct msg_sweep *sweep = alloc_zero(sizeof(*sweep));
    sweep->msg = msg;
    sweep->slot = slot;
    sweep->window.rows_max = window;
    sweep->window.channels = rest != NULL ? rest->again : (struct sweep_channels){.has_all = true};
    sweep->rest.index = rest != NULL ? rest->index : 0;
    return sweep;
}

struct msg_sweep_rest *msg_sweep_copy_rest(const struct msg_sweep *sweep)
{
    return alloc_copy(&sweep->rest, sizeof(sweep->rest));
}

void msg_sweep_free(struct msg_sweep *sweep)
{
    if (sweep == NULL)
        return;
    end_channel(&sweep->current);
    window_done(&sweep->window);
    free(sweep);
}

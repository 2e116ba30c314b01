/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes what one node asks another about its jobs (job_requests.c), and the responses. Also encodes and
 * decodes a node's report. */
#include <string.h>

#include "base/codec.h"
#include "node/jobs/jobs.h"
#include "node/report.h"
#include "wire/limits.h"

struct blob *node_question_encode(enum node_question what, struct bytes text)
{
    struct buf buf = BUF_INIT;
    buf_put_u8(&buf, (uint8_t)what);
    buf_put_block(&buf, text);
    struct blob *ret = blob_copy(buf_bytes(&buf));
    buf_done(&buf);
    return ret;
}

node_id node_job_owner(struct bytes id)
{
    /* An id begins with the id of its node and a hyphen (jobs.h). */
    enum { DIGITS_MAX = 6 }; /* enough for any node id, and too few to overflow */
    uint64_t owner = 0;
    size_t at = 0;
    for (; at < MIN(id.len, (size_t)DIGITS_MAX) && id.data[at] >= '0' && id.data[at] <= '9'; at++)
        owner = owner * 10 + (uint64_t)(id.data[at] - '0');

    if (at == 0 || at == id.len || id.data[at] != '-')
        return 0;
    return owner <= WIRE_NODE_ID_MAX ? (node_id)owner : 0;
}

/* ---- responses ------------------------------------------------------------------------------- */

/* All items of a job fit into one response: an item takes at most 32 bytes besides its reason. */
static_assert(NODE_JOB_ITEMS_MAX * (sizeof(((struct node_job_item *)0)->reason) + 32) < COMMAND_MAX_BYTES + 512 * 1024,
              "a job is sent as one response");

/* Writes or reads a string. An empty string is read as NULL, and one that contains a NUL is invalid. */
static void text_field(struct codec *codec, const char **text)
{
    struct bytes block = *text == NULL ? BYTES_NONE : bytes_of_string(*text);
    codec_block(codec, &block, UINT8_MAX);
    if (codec_is_reading(codec)) {
        *text = block.len == 0 ? NULL : arena_string(codec->arena, block);
        codec_check(codec, block.len == 0 || strlen(*text) == block.len);
    }
}

/* Every item has its outcome as a text, in `result`. A check also uses slot and node. A compaction uses family and the
 * two sizes. */
static void item_fields(struct codec *codec, struct node_job_item *item)
{
    codec_u32(codec, &item->slot, SLOTS_MAX - 1);
    codec_u64(codec, &item->node, WIRE_NODE_ID_MAX);
    text_field(codec, &item->result);
    codec_check(codec, item->result != NULL);
    codec_string(codec, item->reason, sizeof(item->reason));
    text_field(codec, &item->family);
    CODEC_NUMBERS(codec, &item->before_bytes, &item->after_bytes);
}

/* The slot can be -1 (all slots), and is sent as an unsigned number. */
static void summary_fields(struct codec *codec, struct node_job *job)
{
    codec_string(codec, job->id, sizeof(job->id));
    codec_u8(codec, &job->kind, NODE_JOB_KINDS - 1);
    codec_u8(codec, &job->state, NODE_JOB_STATES - 1);
    CODEC_NUMBERS(codec, (uint64_t *)&job->slot, &job->created_ms, &job->started_ms, &job->ended_ms, &job->eta_ms);
    codec_u32(codec, &job->progress, NODE_JOB_PROGRESS_MAX);
    codec_string(codec, job->text, sizeof(job->text));
    codec_u32(codec, &job->items_left_out, UINT32_MAX);
}

static void job_fields(struct codec *codec, struct node_job *job)
{
    summary_fields(codec, job);
    CODEC_ARRAY(codec, job->items, job->items_count, NODE_JOB_ITEMS_MAX, item_fields);

    /* Each item of a compaction must name its family. */
    for (uint32_t i = 0; i < job->items_count && job->kind == NODE_JOB_COMPACTION; i++)
        codec_check(codec, job->items[i].family != NULL);
}

void jobs_encode(struct buf *buf, const struct node_job *job)
{
    struct codec codec = codec_writer(buf);
    job_fields(&codec, (struct node_job *)job);
}

bool node_job_answer_decode(struct bytes answer, struct arena *arena, struct node_job *ret)
{
    struct codec codec = codec_reader(answer, arena);
    struct node_job job = {.kind = 0};
    job_fields(&codec, &job);
    if (codec_is_done(&codec)) {
        *ret = job;
        return true;
    }
    return false;
}

/* ---- reports --------------------------------------------------------------------------------- */

/* Writes or reads a job as a report lists it: with the number of its items, but without the items. */
static void listed_job_fields(struct codec *codec, struct node_job *job)
{
    summary_fields(codec, job);
    codec_u32(codec, &job->items_count, NODE_JOB_ITEMS_MAX);
}

static void alarm_fields(struct codec *codec, struct node_alarm *alarm)
{
    codec_u8(codec, &alarm->kind, NODE_ALARM_KINDS - 1);
    codec_bool(codec, &alarm->active);
    CODEC_NUMBERS(codec, &alarm->since_ms, &alarm->last_ms, &alarm->count);
    codec_u32(codec, &alarm->slots_count, NODE_ALARM_SLOTS_MAX);
    for (uint32_t i = 0; i < alarm->slots_count; i++)
        codec_u32(codec, &alarm->slots[i], SLOTS_MAX - 1);
    codec_string(codec, alarm->detail, sizeof(alarm->detail));
}

static void overdue_fields(struct codec *codec, struct node_overdue *overdue)
{
    codec_u64(codec, &overdue->ms, UINT64_MAX);

    if (overdue->ms == 0)
        return;

    /* The slot can be -1 (none), so it is sent increased by one. */
    uint32_t slot_plus_one = (uint32_t)(overdue->slot + 1);
    codec_u32(codec, &slot_plus_one, SLOTS_MAX);
    if (codec_is_reading(codec))
        overdue->slot = (int32_t)slot_plus_one - 1;

    text_field(codec, &overdue->blocked_by);
    codec_check(codec, overdue->blocked_by != NULL);
}

static void report_fields(struct codec *codec, struct node_report *report)
{
    codec_fixed(codec, report->public_key, sizeof(report->public_key));
    codec_err(codec, &report->readiness.err);
    codec_string(codec, report->readiness.text, sizeof(report->readiness.text));
    CODEC_ARRAY(codec, report->alarms, report->alarms_count, NODE_ALARM_KINDS, alarm_fields);
    CODEC_ARRAY(codec, report->jobs, report->jobs_count, NODE_JOBS_MAX, listed_job_fields);
    for (size_t work = 0; work < NODE_WORKS; work++)
        overdue_fields(codec, &report->overdue[work]);
}

void node_report_encode(struct buf *out, const struct node_report *report)
{
    struct codec codec = codec_writer(out);
    report_fields(&codec, (struct node_report *)report);
}

bool node_report_decode(struct bytes answer, struct arena *arena, struct node_report *ret)
{
    struct codec codec = codec_reader(answer, arena);
    *ret = (struct node_report){.alarms = NULL};
    report_fields(&codec, ret);
    return codec_is_done(&codec);
}

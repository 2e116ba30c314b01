/* SPDX-License-Identifier: Apache-2.0 */
/* Encodes and decodes REQUEST and RESPONSE frames. request_fields and response_fields define the formats. */
#include "wire/call.h"

#include "base/codec.h"
#include "base/origin.h"
#include "wire/frame.h"
#include "wire/limits.h"

/* The most bytes that the other fields add to the body of a request or the result of a response. */
enum { HEAD_MAX_BYTES = 1024 };

size_t call_max_body_bytes(void)
{
    return WIRE_BODY_MAX_BYTES - HEAD_MAX_BYTES;
}

/* Whether the request id and the trace id are valid or empty. */
static bool has_valid_origin(const struct call_request *request)
{
    if (request->request_id.len > 0 && !origin_is_request_id(request->request_id))
        return false;
    return request->trace_id.len == 0 || origin_is_trace(request->trace_id);
}

static void request_fields(struct codec *codec, struct call_request *request)
{
    CODEC_NUMBERS(codec, &request->id);

    /* Kinds begin at 1. An unknown kind is accepted here, so that the receiver can answer ERR_NOT_SUPPORTED. */
    codec_u8(codec, &request->kind, UINT8_MAX);
    codec_check(codec, request->kind != 0);
    codec_u8(codec, &request->hops, WIRE_HOPS_MAX);
    codec_u32(codec, &request->slot, SLOTS_MAX - 1);
    codec_u32(codec, &request->deadline_ms, UINT32_MAX);
    codec_block(codec, &request->body, call_max_body_bytes());
    codec_block(codec, &request->request_id, ORIGIN_ID_MAX_BYTES);
    codec_block(codec, &request->trace_id, ORIGIN_TRACE_BYTES);
    codec_check(codec, has_valid_origin(request));

    /* A request without a send time ends here, as all do at feature level 1. */
    bool has_send_time = codec_is_reading(codec) ? !codec_is_done(codec) : request->sent_ms != 0;
    if (has_send_time) {
        CODEC_NUMBERS(codec, &request->sent_ms);
        codec_check(codec, request->sent_ms != 0);
    }
}

void call_encode_request(struct buf *buf, const struct call_request *request)
{
    /* The receiver would refuse a request outside these limits, and close the connection. */
    assert(request->kind != 0);
    assert(request->slot < SLOTS_MAX && request->hops <= WIRE_HOPS_MAX);
    assert(request->body.len <= call_max_body_bytes());
    assert(has_valid_origin(request));

    struct codec codec = codec_writer(buf);
    request_fields(&codec, (struct call_request *)request);
}

enum err call_decode_request(struct bytes body, struct call_request *ret, struct why *why)
{
    struct codec codec = codec_reader(body, NULL);
    struct call_request request = {0};
    request_fields(&codec, &request);
    if (!codec_is_done(&codec))
        return why_set(why, ERR_BAD_FORMAT, "malformed request (%zu bytes)", body.len);
    *ret = request;
    return OK;
}

/* Writes or reads a response. A successful one must name the node that has executed the call (served_by). */
static void response_fields(struct codec *codec, struct call_response *response)
{
    CODEC_NUMBERS(codec, &response->id);
    codec_err(codec, &response->err);
    codec_u64(codec, &response->leader, WIRE_NODE_ID_MAX);
    codec_u64(codec, &response->served_by, WIRE_NODE_ID_MAX);
    codec_check(codec, response->err != OK || response->served_by != 0);
    CODEC_NUMBERS(codec, &response->applied_index);
    for (size_t i = 0; i < ARRAY_LEN(response->spent_us); i++)
        codec_u64(codec, &response->spent_us[i], UINT64_MAX);
    codec_block(codec, &response->text, WIRE_WHY_MAX_BYTES);
    codec_block(codec, &response->result, call_max_body_bytes());
}

void call_encode_response(struct buf *buf, const struct call_response *response)
{
    assert(response->leader <= WIRE_NODE_ID_MAX && response->served_by <= WIRE_NODE_ID_MAX);
    assert(response->err != OK || response->served_by != 0);
    assert(response->result.len <= call_max_body_bytes());

    struct call_response truncated = *response;
    if (truncated.text.len > WIRE_WHY_MAX_BYTES)
        truncated.text.len = WIRE_WHY_MAX_BYTES;

    struct codec codec = codec_writer(buf);
    response_fields(&codec, &truncated);
}

enum err call_decode_response(struct bytes body, struct call_response *ret, struct why *why)
{
    struct codec codec = codec_reader(body, NULL);
    struct call_response response = {0};
    response_fields(&codec, &response);
    if (!codec_is_done(&codec))
        return why_set(why, ERR_BAD_FORMAT, "malformed response (%zu bytes)", body.len);
    *ret = response;
    return OK;
}

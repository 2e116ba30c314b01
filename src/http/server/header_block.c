/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and checks a request's header block (header_block.h).
 *
 * libmicrohttpd 1.0 refuses folded lines, NULs and line ends other than CR LF. An older version (an "old library")
 * accepts these faults, and hides them by stripping them from the names and values. Two checks reveal them:
 *
 * 1. The header block must have the size that its names and values would have in the usual form, "Name: value" CR LF.
 * 2. Two faults can cancel out in that sum. But the strings point into the received header block, so their addresses
 *    must also be spaced as in the usual form. The addresses are only compared, never used to read memory. */
#include "http/server/header_block.h"

#include <microhttpd.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "http/request/limits.h"
#include "http/server/server.h"
#include "text/number.h"

/* The separators in a header block. */
enum { BLANK_LEN = 1, COLON_LEN = 1, LINE_END_LEN = 2 };

/* What on_header has found in the header lines so far. */
struct header_block_scan {
    struct exchange *ex;
    size_t usual_size;           /* size of the lines so far in the usual form */
    uintptr_t next_line_address; /* expected address of the next line: right after the CR LF of the previous one */
    bool is_malformed, has_gap;
};

bool header_block_library_is_strict(void)
{
    return strtoul(MHD_get_version(), NULL, 10) >= 1;
}

static void read_content_length(struct request_headers *headers, const char *value)
{
    struct bytes text = bytes_of_string(value);
    if (headers->has_content_length || !number_parse(text, HTTP_MAX_INTEGER, &headers->content_length))
        headers->has_bad_length = true;
    headers->has_content_length = true;
}

static void read_content_type(struct request_headers *headers, const char *value)
{
    headers->has_two_types = headers->content_type != NULL;
    headers->content_type = value;
}

static void read_authorization(struct request_headers *headers, const char *value)
{
    headers->has_two_authorizations = headers->authorization != NULL;
    headers->authorization = value;
}

/* Does the work of store_header for the names that begin with a 'c'. */
static void store_content_header(struct request_headers *headers, const char *name, const char *value)
{
    if (strcasecmp(name, "Content-Type") == 0)
        read_content_type(headers, value);
    else if (strcasecmp(name, "Content-Length") == 0)
        read_content_length(headers, value);
    else if (strcasecmp(name, "Content-Encoding") == 0 && strcasecmp(value, "identity") != 0)
        headers->content_encoding = value;
}

/* Stores a header in `headers`, if the server uses it. */
static void store_header(struct request_headers *headers, const char *name, const char *value)
{
    /* Switch on the first letter, which 0x20 turns into lower case, so that each name is compared with only a few
     * others. */
    switch (name[0] | 0x20) {
    case 'a':
        if (strcasecmp(name, "Accept") == 0)
            headers->accept = value;
        else if (strcasecmp(name, "Authorization") == 0)
            read_authorization(headers, value);
        else if (strcasecmp(name, "Access-Control-Request-Method") == 0)
            headers->has_preflight_method = true;
        break;
    case 'c':
        store_content_header(headers, name, value);
        break;
    case 'e':
        if (strcasecmp(name, "Expect") == 0)
            headers->expects_continue = true; /* HTTP defines no value but "100-continue" */
        break;
    case 'h':
        if (strcasecmp(name, "Host") == 0) {
            headers->host = value;
            headers->hosts_count++;
        }
        break;
    case 'i':
        if (strcasecmp(name, "If-Match") == 0)
            headers->if_match = value;
        else if (strcasecmp(name, "If-None-Match") == 0)
            headers->if_none_match = value;
        else if (strcasecmp(name, "If-Unmodified-Since") == 0)
            headers->has_if_unmodified_since = true;
        else if (strcasecmp(name, "Idempotency-Key") == 0)
            headers->idempotency_key = value;
        break;
    case 'l':
        if (strcasecmp(name, "Last-Event-ID") == 0)
            headers->last_event_id = value;
        else if (strcasecmp(name, "Lethe-Cluster") == 0)
            headers->cluster = value;
        else if (strcasecmp(name, "Lethe-Export") == 0)
            headers->begins_export = true;
        break;
    case 'o':
        if (strcasecmp(name, "Origin") == 0) {
            headers->has_two_origins = headers->origin != NULL;
            headers->origin = value;
        }
        break;
    case 's':
        if (strcasecmp(name, "Sec-Fetch-Site") == 0)
            headers->fetch_site = value;
        break;
    case 't':
        if (strcasecmp(name, "Transfer-Encoding") == 0) {
            /* Only a single "chunked" is supported. A second header or another value sets has_other_coding, for which
             * the request is refused later. */
            headers->has_other_coding = headers->has_transfer_encoding || strcasecmp(value, "chunked") != 0;
            headers->has_transfer_encoding = true;
        } else if (strcasecmp(name, "traceparent") == 0) {
            headers->has_two_traceparents = headers->traceparent != NULL;
            headers->traceparent = value;
        }
        break;
    case 'x':
        if (strcasecmp(name, "X-Request-Id") == 0)
            headers->request_id = value;
        break;
    default:
        break;
    }
}

/* Returns whether text is a valid header name (RFC 9110, 5.6.2). This refuses a blank before the colon, a common way
 * to smuggle requests. */
static bool is_header_name(const char *text)
{
    static const char allowed[] = "!#$%&'*+-.^_`|~0123456789abcdefghijklmnopqrstuvwxyz"
                                  "ABCDEFGHIJKLMNOPQRSTUVWXYZ";
    return text[0] != '\0' && text[strspn(text, allowed)] == '\0';
}

static bool has_control(const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++)
        if (((unsigned char)text[i] < ' ' && text[i] != '\t') || text[i] == 0x7f)
            return true;
    return false;
}

/* Returns whether name begins with `start`, ignoring case, and is longer. */
static bool has_text_after(const char *name, const char *start)
{
    return strncasecmp(name, start, strlen(start)) == 0 && name[strlen(start)] != '\0';
}

/* Returns whether the name is Content-Length or Transfer-Encoding with more text after it. An old library appends a
 * folded line (one that continues the previous header) to the name, and then does not find the length of the body. */
static bool hides_framing(const char *name)
{
    return has_text_after(name, "Content-Length") || has_text_after(name, "Transfer-Encoding");
}

/* Returns value without trailing blanks (RFC 9110, 5.5), which an old library keeps. Transfer-Encoding is not
 * trimmed: that library does not decode "chunked ", so the value must be refused. */
static const char *trim_unless_transfer_encoding(struct exchange *ex, const char *name, const char *value, size_t len)
{
    size_t trimmed_len = len;
    while (trimmed_len > 0 && (value[trimmed_len - 1] == ' ' || value[trimmed_len - 1] == '\t'))
        trimmed_len--;
    if (trimmed_len == len || strcasecmp(name, "Transfer-Encoding") == 0)
        return value;
    return arena_string(&ex->req.arena, bytes_of(value, trimmed_len));
}

/* Returns whether a header line is well-formed. A name that is shorter than name_len has a NUL in it. */
static bool is_good_header(const char *name, size_t name_len, const char *value, size_t value_len)
{
    if (value == NULL || has_control(value, value_len))
        return false;
    return strlen(name) == name_len && is_header_name(name) && !hides_framing(name);
}

/* Callback of the library for each header line. Checks the line, and stores the header. */
static enum MHD_Result on_header(void *cls, enum MHD_ValueKind kind, const char *name, size_t name_len,
                                 const char *value, size_t value_len)
{
    struct header_block_scan *block = cls;
    (void)kind;
    if (!is_good_header(name, name_len, value, value_len)) {
        block->is_malformed = true;
        return MHD_NO; /* ends the iteration */
    }

    /* For the two checks at the top of this file: note whether this line begins where the previous one should end, and
     * add up the size that the lines have in the usual form. */
    block->has_gap |= (uintptr_t)name != block->next_line_address;
    block->next_line_address = (uintptr_t)value + value_len + LINE_END_LEN;
    block->usual_size += name_len + COLON_LEN + BLANK_LEN + value_len + LINE_END_LEN;

    store_header(&block->ex->req.headers, name, trim_unless_transfer_encoding(block->ex, name, value, value_len));
    return MHD_YES;
}

/* Returns whether the target is free of blanks and control characters. */
static bool is_good_target(struct bytes target)
{
    for (size_t i = 0; i < target.len; i++)
        if (target.data[i] <= ' ' || target.data[i] == 0x7f)
            return false;
    return true;
}

/* An old library accepts some malformed header blocks, and silently drops bytes from them. This function detects that
 * with the two checks at the top of this file. If either check fails, the connection is closed after the reply. If
 * bytes may be lost, a request other than GET or HEAD is also refused. */
static enum err check_layout(const struct header_block_scan *block, const char *method, struct why *why)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection_of(block->ex)->handle, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE);
    size_t size = info == NULL ? SIZE_MAX : info->header_size; /* an unknown size counts as too large */
    size_t usual_size = block->usual_size + LINE_END_LEN;

    /* A gap means that a line does not begin where the previous one should end. block->has_gap covers the header lines.
     * Check the end here: `method` points to the first byte of the header block, and the empty line after the last
     * header must end exactly `size` bytes later. */
    uintptr_t start_address = (uintptr_t)method;
    uintptr_t expected_end_address = block->next_line_address + LINE_END_LEN;
    bool has_gap_at_end = expected_end_address - start_address != size;
    bool has_gap = block->has_gap || has_gap_at_end;
    block->ex->must_close |= has_gap || size != usual_size;

    /* A gap, or a header block larger than its usual form, means that the library has dropped bytes. For example, a NUL
     * after the "a" would turn "DELETE /ab" into "DELETE /a", which deletes the wrong data. A smaller header block
     * without a gap is harmless: the client has sent "Name:value" without the blank. */
    bool may_be_cut = has_gap || size > usual_size;
    bool only_reads = strcmp(method, "GET") == 0 || strcmp(method, "HEAD") == 0;
    if (may_be_cut && !only_reads)
        return why_set(why, ERR_BAD_REQUEST,
                       "the headers must not have folded lines, NULs, or several blanks after a "
                       "colon or in the request line");
    return OK;
}

/* Checks the headers Host, Content-Length and Transfer-Encoding. */
static enum err check_framing(const struct request_headers *headers, bool is_http_1_0, struct why *why)
{
    if (headers->hosts_count > 1 || (headers->hosts_count == 0 && !is_http_1_0))
        return why_set(why, ERR_BAD_REQUEST, "a request must have exactly one 'Host'");
    /* The body must have one unambiguous length: never guess which of two is right. HTTP/1.0 has no chunks. */
    if (headers->has_bad_length || (headers->has_transfer_encoding && (headers->has_content_length || is_http_1_0)))
        return why_set(why, ERR_BAD_REQUEST, "Content-Length must be a single number, without Transfer-Encoding");
    if (headers->has_other_coding)
        return why_set(why, ERR_NOT_SUPPORTED, "'Transfer-Encoding' must be 'chunked'");
    return OK;
}

enum err header_block_read(struct exchange *ex, const char *method, const char *version, struct why *why)
{
    /* Prepare the two checks for an old library: compute the usual size of the request line, and the address at which
     * the first header should begin. `method` points to the first byte of the received header block. */
    size_t request_line_len = strlen(method) + BLANK_LEN + ex->req.target.len + BLANK_LEN + strlen(version);
    struct header_block_scan block = {.ex = ex,
                                      .usual_size = request_line_len + LINE_END_LEN,
                                      .next_line_address = (uintptr_t)method + request_line_len + LINE_END_LEN};
    if (!is_good_target(ex->req.target))
        return why_set(why, ERR_BAD_REQUEST, "the request target must not have blanks or control characters");

    MHD_get_connection_values_n(connection_of(ex)->handle, MHD_HEADER_KIND, on_header, &block);
    if (block.is_malformed)
        return why_set(why, ERR_BAD_REQUEST,
                       "the headers must be lines 'Name: value' that end with CR LF, without "
                       "folded lines, control characters, or a blank before the colon");

    bool is_http_1_0 = strcmp(version, "HTTP/1.0") == 0;
    /* In a chunked body, even a new library silently accepts malformed chunk sizes. A proxy in front of this server
     * could read them differently, and so disagree about where the next request begins. Therefore no request may follow
     * a chunked body on the same connection. */
    ex->must_close |= ex->req.headers.has_transfer_encoding;
    enum err err = check_framing(&ex->req.headers, is_http_1_0, why);
    if (err == OK && !header_block_library_is_strict()) /* an old library */
        err = check_layout(&block, method, why);
    return err;
}

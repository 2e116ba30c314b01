/* SPDX-License-Identifier: Apache-2.0 */
/* Cuts the input of `lethectl import` into lines, with bounded memory, and stops the import if the file has another
 * form than one JSON object on each line.
 * Thread: main. */
#include "ctl/messages/import.h"

#include "text/lines.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>

enum {
    KEPT_MAX_BYTES = LINE_MAX_BYTES + 16, /* with room for a byte order mark and the line end */
    /* A line that is too long fails alone. But one of this length may never end, so the import stops. */
    SKIPPED_MAX_BYTES = 8 * LINE_MAX_BYTES
};

/* Reads one line into import->raw, up to KEPT_MAX_BYTES of it. Returns its length, which is 0 at the end of the input.
 *
 * A CR alone is also white space within JSON. So it ends a line only between two objects, where JSON needs a comma. */
static size_t read_line(struct import *import)
{
    struct buf *raw = &import->raw;
    size_t len = 0, returns = 0; /* the CRs since `last`, the last byte that was no white space */
    int last = '}', c;
    buf_clear(raw);
    import->line += 1 + import->blank_lines_ahead;
    import->blank_lines_ahead = 0;

    while (len < SKIPPED_MAX_BYTES && (c = getc_unlocked(import->in)) != EOF) {
        if (c > ' ') {
            if (returns > 0 && c == '{' && last == '}') {
                (void)ungetc(c, import->in);
                import->blank_lines_ahead = returns - 1;
                break;
            }
            last = c;
            returns = 0;
        }
        returns += c == '\r';
        if (len++ < KEPT_MAX_BYTES)
            buf_put_u8(raw, (uint8_t)c);
        if (c == '\n')
            break;
    }
    import->bytes += len;
    return len;
}

/* Checks that the first line that is not blank does not show a file of another form. The lines of such a file would fail one
 * by one for a misleading reason, and an inner object could pass for a message. */
static enum err check_form(struct bytes text, struct why *why)
{
    uint8_t first = text.data[0], last = text.data[text.len - 1];
    if (bytes_has_prefix(text, bytes_of_string("PK\3\4")) || bytes_has_prefix(text, bytes_of_string("\x1f\x8b")))
        return why_set(why, ERR_BAD_FORMAT,
                       "the input is a zip or gzip file: unpack it, or give the export of a chat service to "
                       "convert-export");
    if (lines_check_encoding("the input", text, why) != OK)
        return ERR_BAD_FORMAT;
    if (first == '[')
        return why_set(why, ERR_BAD_FORMAT,
                       "the input is a JSON array, but must have one message on each line; jq -c '.[]' converts it");
    if (first == '{' && (last == '{' || last == '[' || last == ','))
        return why_set(why, ERR_BAD_FORMAT,
                       "the JSON goes on in the next line, but each message must be on one line; jq -c . converts "
                       "indented JSON");
    return OK;
}

bool import_next_line(struct import *import, struct bytes *ret_text, bool *ret_is_too_long)
{
    struct why why = {0};
    size_t len = read_line(import);
    if (ferror(import->in)) {
        import_stop(import, ctl_fail(CTL_LOCAL_ERROR, "cannot read: %s", strerror(errno)));
        return false;
    }
    if (len == 0) {
        import->line--;
        return false;
    }

    struct bytes text = lines_trim(buf_bytes(&import->raw));
    bool is_too_long = len > KEPT_MAX_BYTES || text.len > LINE_MAX_BYTES;
    enum err err = OK;
    if (!import->has_read_text && text.len > 0 &&
        !(is_too_long && text.data[0] == '{')) /* the end of a cut line means nothing */
        err = check_form(text, &why);
    if (err == OK && len >= SKIPPED_MAX_BYTES)
        err = why_set(&why, ERR_TOO_LARGE, "longer than 8 MiB, and its end is not in sight; each message needs a line");
    if (err != OK) {
        import_fail_lines(import, import->line, import->line, CTL_LOCAL_ERROR, why.text);
        import_stop(import, CTL_LOCAL_ERROR);
        return false;
    }

    import->has_read_text |= text.len > 0;
    *ret_text = text;
    *ret_is_too_long = is_too_long;
    return true;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Media types of replies and bodies. */
#include "http/request/media_type.h"
#include "suites.h"

START_TEST(chooses_by_accept)
{
    static const uint8_t offers[] = {MEDIA_JSON, MEDIA_NDJSON, MEDIA_CSV};
    static const struct {
        const char *accept;
        enum media media;
    } rows[] = {{NULL, MEDIA_JSON},
                {"", MEDIA_JSON},
                {"*/*", MEDIA_JSON},
                {"application/json", MEDIA_JSON},
                {"APPLICATION/JSON", MEDIA_JSON},
                {"application/x-ndjson", MEDIA_NDJSON},
                {"application/*", MEDIA_JSON},
                {"text/*", MEDIA_CSV},
                {"text/csv, */*;q=0.1", MEDIA_CSV},
                {"application/json;q=0.5, application/x-ndjson", MEDIA_NDJSON},
                {"application/json;q=0, */*;q=0.2", MEDIA_NDJSON},
                {"text/html,application/xhtml+xml,*/*;q=0.8", MEDIA_JSON},
                {"image/png", MEDIA_NONE},
                {"application/json;q=0", MEDIA_NONE},
                {"application/jsonx", MEDIA_NONE},
                {"nonsense", MEDIA_NONE},
                {",;,", MEDIA_NONE}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        ck_assert_msg(media_type_choose(rows[i].accept, offers, 3) == rows[i].media, "%s", rows[i].accept);
}
END_TEST

START_TEST(recognises_bodies)
{
    static const struct {
        const char *type;
        bool ok;
        enum body_form form;
    } rows[] = {{NULL, false, BODY_IS_JSON},
                {"application/json", true, BODY_IS_JSON},
                {"application/json; charset=UTF-8", true, BODY_IS_JSON},
                {"application/json;charset=\"utf-8\"", true, BODY_IS_JSON},
                {"application/json; charset=latin1", false, BODY_IS_JSON},
                {"application/x-ndjson", true, BODY_IS_NDJSON},
                {"application/octet-stream", true, BODY_IS_RAW},
                {"text/plain; charset=UTF-8", false, BODY_IS_RAW},
                {"image/png", false, BODY_IS_RAW},
                {"application/x-www-form-urlencoded", false, BODY_IS_JSON},
                {"multipart/form-data; boundary=x", false, BODY_IS_JSON},
                {"application/xml", false, BODY_IS_JSON},
                {"", false, BODY_IS_JSON}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        enum body_form form = BODY_IS_EMPTY;
        ck_assert_msg(media_type_of_body(rows[i].type, &form) == rows[i].ok, "%s", rows[i].type);
        if (rows[i].ok)
            ck_assert_int_eq(form, rows[i].form);
    }
}
END_TEST

Suite *suite_media_type(void)
{
    return UNIT_SUITE("media_type", 10, chooses_by_accept, recognises_bodies);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Certificates are accepted only with the values that were signed, in any layout. */
#include <jansson.h>
#include <stdlib.h>

#include "base/rng.h"
#include "certificate/document.h"
#include "certificate/key.h"
#include "samples.h"
#include "suites.h"
#include "text/base64.h"

static enum err verify(const struct buf *document, struct why *why)
{
    struct arena arena;
    struct certificate found;
    arena_init(&arena);
    enum err err = certificate_verify(buf_bytes(document), &arena, &found, why);
    arena_done(&arena);
    return err;
}

START_TEST(a_written_certificate_can_be_read)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    struct arena arena;
    struct certificate found;
    struct why why = {.text = ""};
    sample_init(&sample);
    sample_write(&sample, &document);
    arena_init(&arena);
    enum err err = certificate_verify(buf_bytes(&document), &arena, &found, &why);
    ck_assert_msg(err == OK, "%s", why.text);
    ck_assert_uint_eq(found.parts_count, SAMPLE_MEMBERS);
    ck_assert_mem_eq(found.issuer_key, sample.parts[0].public_key, CERTIFICATE_KEY_BYTES);
    const struct certificate_statement *statement = &found.parts[2].statement;
    ck_assert_uint_eq(statement->node, 3);
    ck_assert_uint_eq(statement->incarnation, 0xfedcba9876543212u);
    ck_assert_uint_eq(statement->slots[0].purged_ms, 1750000060000);
    ck_assert_uint_eq(statement->record->ranges_count, 2);
    ck_assert_uint_eq(statement->record->ranges[1].start, 205);
    ck_assert(bytes_is_equal(statement->record->origin.reason, sample.record.origin.reason));
    ck_assert_uint_eq(statement->removed[0], 9);
    ck_assert(bytes_has_prefix(found.remains[0], bytes_of_string("Backups that began before")));
    arena_done(&arena);
    buf_done(&document);
    sample_done(&sample);
}
END_TEST

/* Other jobs can forget the channel and block the user, before or after the purge. */
START_TEST(no_certificate_says_that_names_are_gone)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    sample_init(&sample);
    sample.record.channel.id = BYTES_NONE;
    sample_write(&sample, &document);
    ck_assert_ptr_nonnull(strstr(buf_string(&document), "\"channel_names\": \"all\""));
    ck_assert_ptr_nonnull(strstr(buf_string(&document), "The names of the channels can remain."));
    sample_be_job(&sample);
    ck_assert(!sample.job.has_blocked);
    sample_write(&sample, &document);
    ck_assert_ptr_nonnull(strstr(buf_string(&document), "remains while any block of that user exists."));
    buf_done(&document);
    sample_done(&sample);
}
END_TEST

START_TEST(a_written_certificate_of_a_job_can_be_read)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    struct arena arena;
    struct certificate found;
    struct why why = {.text = ""};
    sample_init(&sample);
    sample_be_job(&sample);
    sample_write(&sample, &document);
    arena_init(&arena);
    enum err err = certificate_verify(buf_bytes(&document), &arena, &found, &why);
    ck_assert_msg(err == OK, "%s", why.text);
    const struct certificate_statement *statement = &found.parts[1].statement;
    ck_assert_ptr_null(statement->record);
    ck_assert(bytes_is_equal(statement->job->id, sample.job.id));
    ck_assert_uint_eq(statement->job->selection.before_ms, 0);
    ck_assert_int_eq(type_filter_get(statement->job->selection.channel_type), 0);
    ck_assert(statement->job->selection.forget_channels);
    ck_assert_uint_eq(statement->slots_count, 2);
    ck_assert_uint_eq(statement->slots[1].last_index, 889);
    struct certificate_total total = certificate_sum(&found);
    ck_assert_uint_eq(total.messages, 2514);
    ck_assert_uint_eq(total.deletes, 4);
    ck_assert_uint_eq(total.began_ms, 1750000000098);
    ck_assert_uint_eq(total.ended_ms, 1750000003002);
    ck_assert_uint_eq(total.purged_ms, 1750000060002);
    ck_assert_uint_eq(total.purged_nodes_count, 3);
    arena_done(&arena);
    buf_done(&document);
    sample_done(&sample);
}
END_TEST

/* ---- changed documents -------------------------------------------------------------------------- */

static void replace(struct buf *document, size_t at, size_t len, struct bytes with)
{
    struct buf ret = BUF_INIT;
    buf_append(&ret, document->data, at);
    buf_append_bytes(&ret, with);
    buf_append(&ret, document->data + at + len, document->len - at - len);
    buf_done(document);
    *document = ret;
}

static void change_bytes(struct rng *rng, struct buf *document)
{
    size_t at = rng_below(rng, document->len), other = rng_below(rng, document->len);
    size_t len = 1 + rng_below(rng, document->len - at < 8 ? document->len - at : 8);
    uint8_t *data = document->data, byte = (uint8_t)rng_next(rng);
    switch (rng_below(rng, 6)) {
    case 0:
        data[at] ^= (uint8_t)(1 << rng_below(rng, 8));
        break;
    case 1:
        replace(document, at, len, BYTES_NONE);
        break;
    case 2:
        replace(document, at, 0, bytes_of(&byte, 1));
        break;
    case 3:
        replace(document, at, 0, bytes_of(data + at, len));
        break;
    case 4:
        document->len = at;
        break;
    default:
        byte = data[at];
        data[at] = data[other];
        data[other] = byte;
    }
}

static size_t line_start(const struct buf *document, size_t line)
{
    size_t at = 0;
    for (; line > 0; line--)
        at = (size_t)((const uint8_t *)memchr(document->data + at, '\n', document->len - at) - document->data) + 1;
    return at;
}

static size_t count_lines(const struct buf *document)
{
    size_t count = 0;
    for (size_t i = 0; i < document->len; i++)
        count += document->data[i] == '\n';
    return count;
}

/* Replaces lines by lines of other, or by none. */
static void change_lines(struct rng *rng, struct buf *document, const struct buf *other)
{
    size_t lines = count_lines(document), first = rng_below(rng, lines);
    size_t last = first + 1 + rng_below(rng, lines - first);
    size_t others = count_lines(other);
    size_t from = rng_below(rng, 2) == 0 && first < others ? first : rng_below(rng, others);
    size_t to = from + last - first > others ? others : from + last - first;
    size_t start = line_start(document, first), end = line_start(document, last);
    size_t other_start = line_start(other, from), other_end = line_start(other, to);
    if (rng_below(rng, 4) == 0)
        other_end = other_start;
    replace(document, start, end - start, bytes_of(other->data + other_start, other_end - other_start));
}

/* Whether `changed` is the JSON value of `original`, as another parser sees it. */
static bool is_same_value(const struct buf *changed, const struct buf *original)
{
    json_t *one = json_loadb((const char *)changed->data, changed->len, JSON_REJECT_DUPLICATES, NULL);
    json_t *two = json_loadb((const char *)original->data, original->len, JSON_REJECT_DUPLICATES, NULL);
    bool ret = json_equal(one, two);
    json_decref(one);
    json_decref(two);
    return ret;
}

/* Changes `first`, and mixes it with `second`. */
static void try_changes(const struct buf *first, const struct buf *second)
{
    struct buf changed = BUF_INIT;
    struct rng rng = rng_of(20);
    ck_assert_int_eq(verify(first, NULL), OK);
    ck_assert_int_eq(verify(second, NULL), OK);
    unsigned tried = 0;
    while (tried < unit_rounds(10000)) {
        buf_clear(&changed);
        buf_append_bytes(&changed, buf_bytes(first));
        if (tried % 2 == 0)
            change_bytes(&rng, &changed);
        else
            change_lines(&rng, &changed, rng_below(&rng, 4) == 0 ? first : second);
        if (is_same_value(&changed, first) || is_same_value(&changed, second)) {
            ck_assert_msg(verify(&changed, NULL) == OK, "refused:\n%s", buf_string(&changed));
            continue;
        }
        tried++;
        ck_assert_msg(verify(&changed, NULL) != OK, "accepted:\n%s", buf_string(&changed));
    }
    buf_done(&changed);
}

START_TEST(no_changed_certificate_is_accepted)
{
    struct sample sample;
    struct buf first = BUF_INIT, second = BUF_INIT;
    sample_init(&sample);
    sample_write(&sample, &first);
    sample.record.log_index++;
    sample.record.origin.reason = bytes_of_string("another reason");
    sample.slots[0][0].purged_ms++;
    sample_write(&sample, &second);
    ck_assert_uint_eq(count_lines(&first), count_lines(&second));
    try_changes(&first, &second);
    buf_done(&first);
    buf_done(&second);
    sample_done(&sample);
}
END_TEST

START_TEST(no_changed_certificate_of_a_job_is_accepted)
{
    struct sample sample;
    struct buf first = BUF_INIT, second = BUF_INIT, of_delete = BUF_INIT;
    sample_init(&sample);
    sample_write(&sample, &of_delete);
    sample_be_job(&sample);
    sample_write(&sample, &first);
    sample.job.id = bytes_of_string("delete-fedcba9876543210");
    sample.slots[1][1].messages++;
    sample.slots[2][1].messages++;
    sample_write(&sample, &second);
    ck_assert_uint_eq(count_lines(&first), count_lines(&second));
    try_changes(&first, &second);
    try_changes(&first, &of_delete);
    try_changes(&of_delete, &first);
    buf_done(&first);
    buf_done(&second);
    buf_done(&of_delete);
    sample_done(&sample);
}
END_TEST

START_TEST(the_layout_does_not_matter)
{
    static const size_t layouts[] = {JSON_COMPACT, JSON_SORT_KEYS | JSON_INDENT(8),
                                     JSON_ENSURE_ASCII | JSON_ESCAPE_SLASH};
    struct sample sample;
    struct buf document = BUF_INIT, copy = BUF_INIT;
    sample_init(&sample);
    sample.record.origin.reason = bytes_of_string("L\xc3\xb6schung 17/b");
    sample_write(&sample, &document);
    json_t *value = json_loads(buf_string(&document), 0, NULL);
    for (size_t i = 0; i < ARRAY_LEN(layouts); i++) {
        char *text = json_dumps(value, layouts[i]);
        buf_clear(&copy);
        buf_append_string(&copy, "\xef\xbb\xbf");
        for (const char *at = text; *at != '\0'; at++)
            buf_append(&copy, *at == '\n' ? "\r\n" : at, *at == '\n' ? 2 : 1);
        ck_assert_int_eq(verify(&copy, NULL), OK);
        free(text);
    }
    json_decref(value);
    buf_done(&document);
    buf_done(&copy);
    sample_done(&sample);
}
END_TEST

/* A node that signs what others did not say. */
START_TEST(an_issuer_cannot_change_what_members_signed)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    struct why why;
    sample_init(&sample);
    sample_sign(&sample);
    sample.parts[1].statement.incarnation++;
    sample_issue(&sample, 0, &document);
    ck_assert_int_eq(verify(&document, &why), ERR_BAD_FORMAT);
    ck_assert_str_eq(why.text, "the signature of node 2 is not valid");

    sample_sign(&sample);
    sample.record.ranges_count = 1;
    sample_issue(&sample, 0, &document);
    ck_assert_int_eq(verify(&document, &why), ERR_BAD_FORMAT);
    ck_assert_str_eq(why.text, "the signature of node 1 is not valid");

    sample.record.ranges_count = 2;
    sample.parts[1] = sample.parts[0];
    sample_issue(&sample, 0, &document);
    ck_assert_int_eq(verify(&document, &why), ERR_BAD_FORMAT);
    ck_assert_str_eq(why.text, "node 1 is listed twice");
    buf_done(&document);
    sample_done(&sample);
}
END_TEST

static void expect_refusal(struct sample *sample, const char *error)
{
    struct buf document = BUF_INIT;
    struct why why = {.text = ""};
    sample_issue(sample, 2, &document);
    ck_assert_int_eq(verify(&document, &why), ERR_BAD_FORMAT);
    ck_assert_str_eq(why.text, error);
    buf_done(&document);
}

START_TEST(a_majority_must_sign)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    sample_init(&sample);
    sample.certificate.parts_count = 2;
    sample_write(&sample, &document);
    ck_assert_int_eq(verify(&document, NULL), OK);
    buf_done(&document);
    sample.certificate.parts_count = 1;
    expect_refusal(&sample, "slot 12 needs the statements of 2 replicas, but has 1");

    sample.certificate.parts_count = 2;
    for (int i = 0; i < SAMPLE_MEMBERS; i++)
        sample.parts[i].statement.removed_count = 0;
    expect_refusal(&sample, "the signature of node 1 is not valid");
    sample_done(&sample);
}
END_TEST

/* They decide the times in `total`. */
START_TEST(an_insider_cannot_change_when_a_job_ran)
{
    struct sample sample;
    sample_init(&sample);
    struct certificate_slot *own = &sample.slots[2][1];
    uint64_t *numbers[] = {&own->end_index, &own->began_ms, &own->ended_ms, &own->purged_ms};
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++) {
        sample_be_job(&sample);
        ++*numbers[i];
        sample_sign(&sample);
        expect_refusal(&sample, "node 3 and another one state different things about slot 2");
    }
    sample_done(&sample);
}
END_TEST

/* Replaces a text in the certificate of a job, and signs the document again with the key of node 1. */
static void expect_forgery(const char *old, const char *new, const char *error)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    sample_init(&sample);
    sample_be_job(&sample);
    sample.certificate.consumers_pending = 1;
    sample_write(&sample, &document);
    const char *found = strstr(buf_string(&document), old);
    ck_assert_ptr_nonnull(found);
    replace(&document, (size_t)(found - buf_string(&document)), strlen(old), bytes_of_string(new));

    struct arena arena;
    const struct jvalue *parsed;
    struct buf text = BUF_INIT;
    uint8_t signature[CERTIFICATE_SIGNATURE_BYTES];
    arena_init(&arena);
    ck_assert_int_eq(canonical_parse(buf_bytes(&document), &arena, &parsed, NULL), OK);
    document_append_issuer_text(parsed, &text);
    key_sign(sample.keys[0], buf_bytes(&text), signature);
    size_t at = (size_t)(jvalue_find(parsed, "signature")->raw.data - document.data) + 1;
    base64_encode(bytes_of(signature, sizeof(signature)), document.data + at);

    struct why why = {.text = ""};
    ck_assert_int_eq(verify(&document, &why), ERR_BAD_FORMAT);
    ck_assert_str_eq(why.text, error);
    arena_done(&arena);
    buf_done(&text);
    buf_done(&document);
    sample_done(&sample);
}

START_TEST(an_issuer_cannot_change_the_total)
{
    const char *error = "'total' does not follow from what the members have signed";
    expect_forgery("\"message_count\": 2514", "\"message_count\": 5000", error);
    expect_forgery("\"purged_at\": \"2025", "\"purged_at\": \"2020", error);
    expect_forgery("\"total\": {", "\"total\": {\"note\": \"and backups\",", error);
}
END_TEST

START_TEST(an_issuer_cannot_add_a_text)
{
    expect_forgery("\"claim\"", "\"note\": \"and backups\", \"claim\"", "the signature of node 1 is not valid");
    expect_forgery("Backups that", "No backups that", "the signature of node 1 is not valid");
    expect_forgery("\"member\"", "\"note\": 1, \"member\"", "item 1 of 'members' has the wrong form");
    expect_forgery("\"pending_count\"", "\"note\": 1, \"pending_count\"", "'consumers' has the wrong form");
}
END_TEST

START_TEST(a_count_above_2_53_is_not_rounded)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    sample_init(&sample);
    sample.record.deleted_count = CANONICAL_NUMBER_MAX;
    sample.record.already_deleted = CANONICAL_NUMBER_MAX + 2;
    sample_write(&sample, &document);
    ck_assert_ptr_nonnull(strstr(buf_string(&document), "\"deleted_count\": 9007199254740991,"));
    ck_assert_ptr_nonnull(strstr(buf_string(&document), "\"already_deleted_count\": \"9007199254740993\","));

    struct arena arena;
    struct certificate found;
    arena_init(&arena);
    ck_assert_int_eq(certificate_verify(buf_bytes(&document), &arena, &found, NULL), OK);
    ck_assert_uint_eq(found.parts[0].statement.record->already_deleted, CANONICAL_NUMBER_MAX + 2);
    arena_done(&arena);
    buf_done(&document);
    sample_done(&sample);
}
END_TEST

/* The texts come from the disk. */
START_TEST(a_text_that_is_not_utf8_is_not_signed)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    sample_init(&sample);
    sample.record.origin.reason = bytes_of_string("\xff");
    sample_sign(&sample);
    ck_assert(!certificate_is_signed(&sample.parts[0]));
    ck_assert_int_eq(certificate_write(&sample.certificate, sample.keys[0], &document, NULL), ERR_BAD_FORMAT);
    ck_assert_uint_eq(document.len, 0);
    sample_done(&sample);
}
END_TEST

/* All signatures are valid, but a statement is missing or contradicts another one. */
START_TEST(the_certificate_of_a_job_covers_every_slot)
{
    struct sample sample;
    sample_init(&sample);
    sample_be_job(&sample);
    static const struct {
        const char *error;
        uint32_t parts, slots; /* that the certificate has; slots of node 3 */
        uint32_t slots_of_cluster;
        int64_t messages, slot, replicas; /* changes of the second slot of node 3 */
    } rows[] = {{"", 3, 2, 3, 0, 0, 0},
                {"slot 1 needs the statements of 2 replicas, but has 1", 2, 2, 3, 0, 0, 0},
                {"slot 2 needs the statements of 2 replicas, but has 1", 3, 1, 3, 0, 0, 0},
                {"slot 3 needs the statements of 1 replicas, but has 0", 3, 2, 4, 0, 0, 0},
                {"item 2 of 'members' has the wrong form", 3, 2, 2, 0, 0, 0},
                {"the number of slots is not between 1 and 4096", 3, 2, 0, 0, 0, 0},
                {"the number of slots is not between 1 and 4096", 3, 2, 4097, 0, 0, 0},
                {"node 3 and another one state different things about slot 2", 3, 2, 3, 1, 0, 0},
                {"node 3 and another one state different things about slot 2", 3, 2, 3, 0, 0, 1},
                {"item 3 of 'members' has the wrong form", 3, 2, 3, 0, -1, 0}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct buf document = BUF_INIT;
        struct why why = {.text = ""};
        sample_be_job(&sample);
        sample.certificate.parts_count = rows[i].parts;
        sample.parts[2].statement.slots_count = rows[i].slots;
        sample.job.slots_count = rows[i].slots_of_cluster;
        struct certificate_slot *slot = &sample.slots[2][1];
        slot->messages += (uint64_t)rows[i].messages;
        slot->slot += (uint32_t)rows[i].slot;
        slot->purged_from.ids[0] -= (uint32_t)rows[i].replicas;
        sample_write(&sample, &document);
        ck_assert_int_eq(verify(&document, &why), rows[i].error[0] == 0 ? OK : ERR_BAD_FORMAT);
        ck_assert_str_eq(why.text, rows[i].error);
        buf_done(&document);
    }
    sample_done(&sample);
}
END_TEST

START_TEST(errors_say_what_is_wrong)
{
    static const struct {
        const char *text;
        enum err err;
        const char *error;
    } rows[] = {{"", ERR_NOT_SUPPORTED, "the file is empty"},
                {"[]", ERR_NOT_SUPPORTED, "the file does not begin with"},
                {" {", ERR_BAD_FORMAT, "it is no certificate: "},
                {"{}", ERR_BAD_FORMAT, "it is no certificate: it has no 'format'"},
                {"{\"format\":\"lethe-certificate-2\"}", ERR_NOT_SUPPORTED, "this version does not know its 'format'"},
                {"{\"format\":\"lethe-certificate-1\"}", ERR_BAD_FORMAT, "it names no cluster"},
                {"{\"format\":\"lethe-certificate-1\",\"delete\":{\"cluster\":\"0123456789abcdef\"}}", ERR_BAD_FORMAT,
                 "'members' is not"},
                {"{\"members\":[{}],\"members\":[]}", ERR_BAD_FORMAT, "it is no certificate: "}};
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct why why;
        struct buf document = BUF_INIT;
        buf_append_string(&document, rows[i].text);
        ck_assert_int_eq(verify(&document, &why), rows[i].err);
        ck_assert_msg(strncmp(why.text, rows[i].error, strlen(rows[i].error)) == 0, "%s", why.text);
        buf_done(&document);
    }
    struct buf large = BUF_INIT;
    memset(buf_extend(&large, CERTIFICATE_MAX_BYTES + 1), ' ', CERTIFICATE_MAX_BYTES + 1);
    ck_assert_int_eq(verify(&large, NULL), ERR_TOO_LARGE);
    buf_done(&large);
}
END_TEST

START_TEST(the_largest_delete_fits)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    struct why why = {.text = ""};
    struct range *ranges = calloc(DELETE_RANGES_MAX, sizeof(*ranges));
    sample_init(&sample);
    for (uint64_t i = 0; i < DELETE_RANGES_MAX; i++)
        ranges[i] = (struct range){INT64_MAX / 2 + 3 * i, INT64_MAX / 2 + 3 * i + 1};
    sample.record.ranges = ranges;
    sample.record.ranges_count = DELETE_RANGES_MAX;
    sample_write(&sample, &document);
    ck_assert_msg(verify(&document, &why) == OK, "%s", why.text);
    free(ranges);
    buf_done(&document);
    sample_done(&sample);
}
END_TEST

/* Seven replicas of 4,096 slots, with the largest numbers that jq does not round. */
START_TEST(the_largest_job_fits)
{
    struct sample sample;
    struct buf document = BUF_INIT;
    struct why why = {.text = ""};
    struct certificate_slot *slots = calloc(SLOTS_MAX, sizeof(*slots));
    struct certificate_part parts[7];
    sample_init(&sample);
    sample_be_job(&sample);
    sample.job.slots_count = SLOTS_MAX;
    struct node_set replicas = {0};
    for (uint32_t i = 0; i < ARRAY_LEN(parts); i++)
        node_set_add(&replicas, 65000 + i);
    for (uint32_t i = 0; i < SLOTS_MAX; i++)
        slots[i] = (struct certificate_slot){i,
                                             7,
                                             1750000060000,
                                             replicas,
                                             1000000,
                                             9007199254740991 / SLOTS_MAX,
                                             9007199254740991,
                                             9007199254740991,
                                             1750000000100,
                                             1750000003000,
                                             {0}};
    for (uint32_t i = 0; i < ARRAY_LEN(parts); i++) {
        parts[i] = sample.parts[0];
        parts[i].statement.node = 65000 + i;
        parts[i].statement.slots = slots;
        parts[i].statement.slots_count = SLOTS_MAX;
        certificate_key_public(sample.keys[0], parts[i].public_key);
        certificate_sign(sample.keys[0], &parts[i].statement, parts[i].signature);
    }
    sample.certificate.parts = parts;
    sample.certificate.parts_count = ARRAY_LEN(parts);
    sample_issue(&sample, 0, &document);
    ck_assert_msg(verify(&document, &why) == OK, "%s", why.text);
    free(slots);
    buf_done(&document);
    sample_done(&sample);
}
END_TEST

START_TEST(the_issuer_signs_the_consumers)
{
    struct sample sample;
    struct arena arena;
    struct certificate read;
    struct buf document = BUF_INIT;
    arena_init(&arena);
    sample_init(&sample);
    sample_sign(&sample);
    sample.certificate.consumers_confirmed = 3;
    sample.certificate.consumers_pending = 1;
    sample_issue(&sample, 2, &document);
    ck_assert_int_eq(certificate_verify(buf_bytes(&document), &arena, &read, NULL), OK);
    ck_assert(read.consumers_confirmed == 3 && read.consumers_pending == 1);
    memcpy(strstr(buf_string(&document), "\"pending_count\": 1"), "\"pending_count\": 0", 18);
    ck_assert_int_eq(certificate_verify(buf_bytes(&document), &arena, &read, NULL), ERR_BAD_FORMAT);
    sample.certificate.are_consumers_unknown = true;
    sample_write(&sample, &document);
    ck_assert_int_eq(certificate_verify(buf_bytes(&document), &arena, &read, NULL), OK);
    ck_assert(read.are_consumers_unknown && read.consumers_pending == 0);
    buf_done(&document);
    sample_done(&sample);
    arena_done(&arena);
}
END_TEST

Suite *suite_verify(void)
{
    return UNIT_SUITE("verify", 60, a_written_certificate_can_be_read, a_written_certificate_of_a_job_can_be_read,
                      no_changed_certificate_is_accepted, no_changed_certificate_of_a_job_is_accepted,
                      an_issuer_cannot_change_what_members_signed, a_majority_must_sign, the_layout_does_not_matter,
                      the_issuer_signs_the_consumers, an_insider_cannot_change_when_a_job_ran,
                      an_issuer_cannot_change_the_total, the_certificate_of_a_job_covers_every_slot,
                      an_issuer_cannot_add_a_text, a_count_above_2_53_is_not_rounded,
                      a_text_that_is_not_utf8_is_not_signed, no_certificate_says_that_names_are_gone,
                      errors_say_what_is_wrong, the_largest_delete_fits, the_largest_job_fits);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Converts the parsed JSON of a certificate into a struct certificate.
 *
 * The description of the delete or job is signed by all members, so no single node can forge it. It is read leniently:
 * a missing field becomes 0. The other fields are written by one node alone. Their form is checked strictly, so that a
 * dishonest node cannot add fields with claims of its own.
 *
 * The get_ functions return a field of a JSON object, or zero or an empty text if the object or the field is missing,
 * or is of another kind. */
#include <string.h>

#include "certificate/document.h"
#include "certificate/words.h"
#include "text/base64.h"
#include "text/number.h"
#include "text/times.h"

/* The last millisecond of the year 9999, where RFC 3339 ends. */
#define TIME_MAX_MS 253402300799999ull

/* ---- values ------------------------------------------------------------------------------------- */

/* Like jvalue_find, but also returns NULL if `object` is NULL or is not an object. */
static const struct jvalue *find_field(const struct jvalue *object, const char *name)
{
    return object == NULL || object->kind != JVALUE_OBJECT ? NULL : jvalue_find(object, name);
}

static bool has_kind(const struct jvalue *value, enum jvalue_kind kind)
{
    return value != NULL && value->kind == kind;
}

/* Returns whether value is an object with exactly `count` fields. */
static bool is_object_of_size(const struct jvalue *value, uint32_t count)
{
    return has_kind(value, JVALUE_OBJECT) && value->count == count;
}

static struct bytes get_text(const struct jvalue *object, const char *name)
{
    const struct jvalue *value = find_field(object, name);
    return has_kind(value, JVALUE_STRING) ? value->string : BYTES_NONE;
}

/* Returns the integer in a field, or 0. The field is a JSON number, or a string of digits: values above 2^53 - 1 are
 * written as strings, because JSON parsers may round them. */
static uint64_t get_count(const struct jvalue *object, const char *name)
{
    uint64_t count = 0;
    if (!canonical_get_number(find_field(object, name), &count))
        (void)number_parse(get_text(object, name), UINT64_MAX, &count);
    return count;
}

static bool get_bool(const struct jvalue *object, const char *name)
{
    return has_kind(find_field(object, name), JVALUE_TRUE);
}

/* Reads several strings of a JSON object into a C struct. `fields` has the name of each string, and where in the struct
 * it belongs. */
static void read_texts_into(const struct jvalue *object, struct fields fields)
{
    for (uint32_t i = 0; i < fields.count; i++)
        *fields_bytes(fields, i) = get_text(object, fields.table[i].name);
}

/* Returns a time in ms since 1970. The document has it as text (RFC 3339). */
static uint64_t get_time(const struct jvalue *object, const char *name)
{
    uint64_t wall_ms = 0;
    return times_parse_date_time(get_text(object, name), &wall_ms) ? wall_ms : 0;
}

/* Returns the number in a field that is a string of lower-case hex digits. Any other character gives a meaningless
 * number. That is harmless: this reads only the id of a member's data directory, on which no check depends. */
static uint64_t get_hex(const struct jvalue *object, const char *name)
{
    struct bytes text = get_text(object, name);
    uint64_t value = 0;
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        value = value << 4 | (uint64_t)(c <= '9' ? c - '0' : c - 'a' + 10);
    }
    return value;
}

/* Parses the number before the next `separator`, and moves *text past both. Returns 0 if it is not a number. */
static uint64_t take_number(struct bytes *text, char separator)
{
    uint64_t value = 0;
    (void)number_parse(words_take(text, separator), UINT64_MAX, &value);
    return value;
}

/* ---- what every member signs -------------------------------------------------------------------- */

/* Parses a list of node ids such as "1,2,3". */
static struct node_set read_node_set(struct bytes text)
{
    struct node_set nodes = {0};
    while (text.len > 0)
        node_set_add(&nodes, (uint32_t)take_number(&text, ','));
    return nodes;
}

/* Parses deleted ranges such as "1-100 205-205" into the record. */
static void read_seqs(struct bytes text, struct arena *arena, struct msg_delete_record *record)
{
    uint32_t count = text.len == 0 ? 0 : (uint32_t)words_count(text, ' ');
    struct range *ranges = arena_alloc(arena, count * sizeof(*ranges));
    for (uint32_t i = 0; i < count; i++) {
        ranges[i].start = take_number(&text, '-');
        ranges[i].end = take_number(&text, ' ');
    }

    record->ranges = ranges;
    record->ranges_count = count;
}

/* Parses the field "delete" of a document. */
static const struct msg_delete_record *read_record(const struct jvalue *object, struct arena *arena)
{
    struct msg_delete_record *record = arena_zero(arena, sizeof(*record));

    /* The id has the form SLOT-LOG_INDEX. */
    struct bytes id = get_text(object, "delete_id");
    record->slot = (uint32_t)take_number(&id, '-');
    record->log_index = take_number(&id, '-');

    record->channel.type = (uint8_t)get_count(object, "channel_type");
    record->channel.id = get_text(object, "channel_id");
    read_seqs(get_text(object, "seqs"), arena, record);

    record->deleted_count = get_count(object, "deleted_count");
    record->already_deleted = get_count(object, "already_deleted_count");
    record->origin.replaced_version = get_count(object, "replaced_version"); /* 0 unless the record is an edit */
    record->deleted_at_ms = get_time(object, "deleted_at");
    read_texts_into(object, delete_origin_texts(&record->origin)); /* "request_id", "operator" and "reason" */
    return record;
}

/* Returns `bit` if job.withheld.<name> is true, and otherwise 0. For example, "withheld": {"from_uid": true} says that
 * the job has selected messages by user, but that the document leaves the name out. */
static uint8_t bit_if_withheld(const struct jvalue *job, const char *name, uint8_t bit)
{
    return get_bool(find_field(job, "withheld"), name) ? bit : 0;
}

/* Items that are not the place of a name are skipped. */
static struct bytes read_unmatched_users(const struct jvalue *list, struct arena *arena)
{
    if (!has_kind(list, JVALUE_ARRAY))
        return BYTES_NONE;

    uint8_t *bits = arena_zero(arena, SELECTION_UNMATCHED_MAX_BYTES);
    uint64_t number;
    for (const struct jvalue *item = list->first; item != NULL; item = item->next)
        if (canonical_get_number(item, &number) && number >= 1 && number <= SELECTION_USERS_MAX)
            bits[(number - 1) / 8] |= (uint8_t)(1U << (number - 1) % 8);
    return bytes_of(bits, SELECTION_UNMATCHED_MAX_BYTES);
}

/* Parses the field "job" of a document. */
static const struct certificate_job *read_job(const struct jvalue *object, struct arena *arena)
{
    struct certificate_job *job = arena_zero(arena, sizeof(*job));

    job->id = get_text(object, "job_id");
    read_texts_into(object, delete_origin_given(&job->origin)); /* "operator" and "reason" */

    job->selection.since_ms = get_time(object, "since");
    job->selection.before_ms = get_time(object, "before");
    uint64_t type;
    bool has_type = canonical_get_number(find_field(object, "channel_type"), &type);
    job->selection.channel_type = type_filter_of(has_type ? (uint8_t)type : CHANNEL_TYPE_ANY);
    job->selection.channel_prefix = get_text(object, "channel_prefix"); /* empty if it is withheld */
    job->selection.forget_channels = get_bool(object, "forget_channels");

    job->selection.withheld = bit_if_withheld(object, "from_uid", SELECTION_FROM_UID) |
                              bit_if_withheld(object, "channel_id", SELECTION_CHANNEL_ID) |
                              bit_if_withheld(object, "channel_prefix", SELECTION_CHANNEL_PREFIX);
    job->selection.names_hash = get_text(object, "names_hash");
    job->selection.case_id = get_text(object, "case_id");
    job->selection.unmatched_users = read_unmatched_users(find_field(object, "unmatched_users"), arena);

    job->has_blocked = get_bool(object, "block");
    uint64_t slots = 0;
    (void)canonical_get_number(find_field(object, "slot_count"), &slots);
    job->slots_count = (uint32_t)MIN(slots, UINT32_MAX); /* the caller refuses 0 and more than SLOTS_MAX */
    return job;
}

/* Reads the ids of the removed nodes into the statement. Items that are not numbers are skipped. */
static void read_removed_nodes(const struct jvalue *list, struct arena *arena, struct certificate_statement *statement)
{
    if (!has_kind(list, JVALUE_ARRAY))
        return;

    uint64_t *nodes = arena_zero(arena, list->count * sizeof(*nodes));
    for (const struct jvalue *item = list->first; item != NULL; item = item->next)
        if (canonical_get_number(item, &nodes[statement->removed_count]))
            statement->removed_count++;
    statement->removed = nodes;
}

/* Reads into certificate->remains the sentences that say which data may still exist after the erasure, such as backups.
 * Items of `list` that are not strings are skipped. */
static void read_sentences(const struct jvalue *list, struct arena *arena, struct certificate *certificate)
{
    if (!has_kind(list, JVALUE_ARRAY))
        return;

    struct bytes *sentences = arena_zero(arena, list->count * sizeof(*sentences));
    for (const struct jvalue *item = list->first; item != NULL; item = item->next)
        if (item->kind == JVALUE_STRING)
            sentences[certificate->remains_count++] = item->string;
    certificate->remains = sentences;
}

/* Returns whether text is the identity of a cluster: 16 hex digits. */
static bool is_cluster_identity(struct bytes text)
{
    enum { DIGITS = 16 };
    for (size_t i = 0; i < text.len; i++)
        if (number_hex_digit(text.data[i]) < 0)
            return false;
    return text.len == DIGITS;
}

/* Reads the fields that are the same in the statements of all members: the cluster, the delete or the job, and the
 * removed nodes. Also checks that the document has a known format. */
static enum err read_shared_fields(const struct jvalue *document, struct arena *arena,
                                   struct certificate_statement *ret, struct why *why)
{
    if (!has_kind(find_field(document, "format"), JVALUE_STRING))
        return why_set(why, ERR_BAD_FORMAT, "it is no certificate: it has no 'format'");
    struct bytes format = get_text(document, "format");
    bool is_job = bytes_is_equal(format, bytes_of_string(DOCUMENT_JOB_FORMAT));
    if (!is_job && !bytes_is_equal(format, bytes_of_string(DOCUMENT_DELETE_FORMAT)))
        return why_set(why, ERR_NOT_SUPPORTED, "this version does not know its 'format': try a newer one");

    const struct jvalue *subject = find_field(document, is_job ? "job" : "delete");
    if (!is_cluster_identity(get_text(subject, "cluster")))
        return why_set(why, ERR_BAD_FORMAT, "it names no cluster");
    *ret = (struct certificate_statement){.cluster = arena_string(arena, get_text(subject, "cluster")),
                                          .job = is_job ? read_job(subject, arena) : NULL,
                                          .record = is_job ? NULL : read_record(subject, arena)};
    read_removed_nodes(find_field(find_field(document, "remains"), "removed_nodes"), arena, ret);

    if (is_job && (ret->job->slots_count == 0 || ret->job->slots_count > SLOTS_MAX))
        return why_set(why, ERR_BAD_FORMAT, "the number of slots is not between 1 and %d", SLOTS_MAX);
    return OK;
}

/* ---- what one node signs ------------------------------------------------------------------------ */

/* Reads the fields "public_key" and "signature" of the document, or of an item of "members". Returns false if either
 * has the wrong form. The signature is not verified. */
static bool read_key_and_signature(const struct jvalue *object, struct arena *arena,
                                   uint8_t ret_key[CERTIFICATE_KEY_BYTES],
                                   uint8_t ret_signature[CERTIFICATE_SIGNATURE_BYTES])
{
    struct bytes signature;
    if (!base64_decode(get_text(object, "signature"), arena, &signature) ||
        signature.len != CERTIFICATE_SIGNATURE_BYTES)
        return false;

    memcpy(ret_signature, signature.data, signature.len);
    return certificate_key_parse(get_text(object, "public_key"), ret_key);
}

/* Parses what a member states about a job's work in one slot, and returns false if it has the wrong form. put_slots in
 * document.c describes the form. SLOT must be below slots_count. */
static bool read_slot(struct bytes text, uint32_t slots_count, struct certificate_slot *ret)
{
    enum { FIELDS = 10 };
    if (words_count(text, ':') != FIELDS)
        return false;

    uint64_t slot = 0, voters = 0;
    bool is_valid = number_parse(words_take(&text, ':'), slots_count - 1, &slot) &&
                    number_parse(words_take(&text, ':'), WORDS_NUMBER_MAX, &voters);

    /* words_take has removed the first two fields from `text`. Keep the rest as results_text: the verifier compares
     * that text between the members, which must all state the same about this slot. */
    *ret = (struct certificate_slot){
        .slot = (uint32_t)slot, .voters = (uint32_t)MIN(voters, UINT32_MAX), .results_text = text};
    ret->purged_from = read_node_set(words_take(&text, ':'));

    uint64_t *numbers[] = {&ret->deletes, &ret->messages, &ret->last_index, &ret->end_index};
    for (size_t i = 0; i < ARRAY_LEN(numbers); i++)
        is_valid &= number_parse(words_take(&text, ':'), WORDS_NUMBER_MAX, numbers[i]);
    uint64_t *times[] = {&ret->began_ms, &ret->ended_ms, &ret->purged_ms};
    for (size_t i = 0; i < ARRAY_LEN(times); i++)
        is_valid &= number_parse(words_take(&text, ':'), TIME_MAX_MS, times[i]);
    return is_valid;
}

/* Reads what a member states about the slots of a job: its field "slots", with one item for each slot, separated by
 * spaces. Returns false if it has the wrong form. The slots must ascend, so that none counts twice. */
static bool read_slots_of_job(const struct jvalue *member, struct arena *arena, struct certificate_statement *statement)
{
    struct bytes text = get_text(member, "slots");
    size_t count = words_count(text, ' ');
    if (count > statement->job->slots_count)
        return false;

    struct certificate_slot *slots = arena_alloc(arena, count * sizeof(*slots));
    for (size_t i = 0; i < count; i++) {
        if (!read_slot(words_take(&text, ' '), statement->job->slots_count, &slots[i]))
            return false;
        if (i > 0 && slots[i].slot <= slots[i - 1].slot)
            return false;
    }

    statement->slots = slots;
    statement->slots_count = (uint32_t)count;
    return true;
}

/* Fills statement->slots for a certificate of a single delete, which concerns only one slot. `member` is the JSON
 * object with one member's own fields, and delete_object is the document's field "delete". Returns false if `member`
 * lacks the number of voters. */
static bool read_slot_of_delete(const struct jvalue *member, const struct jvalue *delete_object, struct arena *arena,
                                struct certificate_statement *statement)
{
    uint64_t voters;
    if (!canonical_get_number(find_field(member, "voter_count"), &voters))
        return false;

    /* The verifier uses the slot number as an array index, and a forged document can have any number. The modulo keeps
     * the index in range. It does not change the number in a genuine document. */
    struct certificate_slot *slot = arena_alloc(arena, sizeof(*slot));
    *slot = (struct certificate_slot){.slot = statement->record->slot % SLOTS_MAX,
                                      .voters = (uint32_t)MIN(voters, UINT32_MAX),
                                      .purged_ms = get_time(delete_object, "purged_at"),
                                      .purged_from = read_node_set(get_text(delete_object, "purged_from"))};
    statement->slots = slot;
    statement->slots_count = 1;
    return true;
}

/* Reads one node's signed statement, an item of the array "members", into *part. The caller has already filled
 * part->statement with the fields that are the same for all nodes. Returns false if the item has the wrong form. */
static bool read_part(const struct jvalue *document, const struct jvalue *item, struct arena *arena,
                      struct certificate_part *part)
{
    /* An item has "member", "public_key" and "signature". "member" has "node", "incarnation", "build", and "slots" or
     * "voter_count". No other field is allowed, because it could carry a text that only one node has signed. */
    enum { ITEM_FIELDS = 3, MEMBER_FIELDS = 4 };
    const struct jvalue *member = find_field(item, "member");
    if (!is_object_of_size(item, ITEM_FIELDS) || !is_object_of_size(member, MEMBER_FIELDS))
        return false;
    if (!read_key_and_signature(item, arena, part->public_key, part->signature))
        return false;

    struct certificate_statement *statement = &part->statement;
    if (!canonical_get_number(find_field(member, "node"), &statement->node))
        return false;
    if (!has_kind(find_field(member, "incarnation"), JVALUE_STRING) ||
        !has_kind(find_field(member, "build"), JVALUE_STRING))
        return false;
    statement->incarnation = get_hex(member, "incarnation");
    statement->build = arena_string(arena, get_text(member, "build"));

    if (statement->job != NULL)
        return read_slots_of_job(member, arena, statement);
    return read_slot_of_delete(member, find_field(document, "delete"), arena, statement);
}

/* Reads the list "members" into certificate->parts. The document has the description of the delete or job only once,
 * and the caller has read it into `shared`. Each part gets a copy of that, and then its member's own fields. */
static enum err read_parts(const struct jvalue *document, const struct certificate_statement *shared,
                           struct arena *arena, struct certificate *certificate, struct why *why)
{
    const struct jvalue *list = find_field(document, "members");
    if (!has_kind(list, JVALUE_ARRAY) || list->count == 0 || list->count > CERTIFICATE_MEMBERS_MAX)
        return why_set(why, ERR_BAD_FORMAT, "'members' is not a list of 1 to %d items", CERTIFICATE_MEMBERS_MAX);

    struct certificate_part *parts = arena_zero(arena, list->count * sizeof(*parts));
    uint32_t count = 0;
    for (const struct jvalue *item = list->first; item != NULL; item = item->next) {
        struct certificate_part *part = &parts[count++];
        part->statement = *shared;
        if (!read_part(document, item, arena, part))
            return why_set(why, ERR_BAD_FORMAT, "item %u of 'members' has the wrong form", count);
    }

    certificate->parts = parts;
    certificate->parts_count = count;
    return OK;
}

/* Reads the field "consumers". It is missing if there are none, and null if they are unknown. Returns false if it has
 * the wrong form. */
static bool read_consumers(const struct jvalue *counts, struct certificate *certificate)
{
    enum { CONSUMERS_FIELDS = 2 }; /* "confirmed_count" and "pending_count" */
    certificate->are_consumers_unknown = has_kind(counts, JVALUE_NULL);
    if (counts == NULL || certificate->are_consumers_unknown)
        return true;
    return is_object_of_size(counts, CONSUMERS_FIELDS) &&
           canonical_get_number(find_field(counts, "confirmed_count"), &certificate->consumers_confirmed) &&
           canonical_get_number(find_field(counts, "pending_count"), &certificate->consumers_pending);
}

enum err document_read(const struct jvalue *document, struct arena *arena, struct certificate *ret, struct why *why)
{
    struct certificate_statement shared = {0};
    *ret = (struct certificate){0};
    enum err err = read_shared_fields(document, arena, &shared, why);
    if (err == OK)
        err = read_parts(document, &shared, arena, ret, why);
    if (err != OK)
        return err;

    read_sentences(find_field(find_field(document, "remains"), "in_words"), arena, ret);

    if (!read_consumers(find_field(document, "consumers"), ret))
        return why_set(why, ERR_BAD_FORMAT, "'consumers' has the wrong form");
    if (!canonical_get_number(find_field(document, "issued_by"), &ret->issuer) ||
        !read_key_and_signature(document, arena, ret->issuer_key, ret->issuer_signature))
        return why_set(why, ERR_BAD_FORMAT, "'issued_by', 'public_key' or 'signature' has the wrong form");
    return OK;
}

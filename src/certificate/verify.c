/* SPDX-License-Identifier: Apache-2.0 */
/* Verifies a certificate. The document is parsed into a struct certificate and written out again, and is accepted
 * only if the result is the same JSON value. So the parsing functions need no checks: a missing or invalid value
 * becomes 0, and then the comparison fails. */
#include <string.h>

#include "certificate/certificate.h"
#include "certificate/document.h"
#include "certificate/key.h"
#include "text/base64.h"
#include "text/jvalue.h"
#include "text/number.h"
#include "text/times.h"

enum { NODES_DEPTH = 6 }; /* deepest JSON nesting: an item of a member's "removed_nodes" */

static const struct jvalue *find(const struct jvalue *object, const char *name)
{
    return object == NULL ? NULL : jvalue_find(object, name);
}

static uint64_t number_of(const struct jvalue *value)
{
    return value != NULL && value->is_integer && value->integer > 0 ? (uint64_t)value->integer : 0;
}

static uint64_t get_number(const struct jvalue *object, const char *name)
{
    return number_of(find(object, name));
}

static struct bytes get_text(const struct jvalue *object, const char *name)
{
    const struct jvalue *value = find(object, name);
    return value != NULL && value->kind == JVALUE_STRING ? value->string : BYTES_NONE;
}

/* Sets each of the fields to the string of the same name in the JSON object. */
static void get_texts(const struct jvalue *object, struct fields fields)
{
    for (uint32_t i = 0; i < fields.count; i++)
        *fields_bytes(fields, i) = get_text(object, fields.table[i].name);
}

static uint64_t get_time(const struct jvalue *object, const char *name)
{
    uint64_t wall_ms = 0;
    return times_parse(get_text(object, name), 0, &wall_ms) ? wall_ms : 0;
}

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

/* Decodes the field "signature". Leaves ret_signature unchanged if the field is invalid. */
static void get_signature(const struct jvalue *object, struct arena *arena,
                          uint8_t ret_signature[CERTIFICATE_SIGNATURE_BYTES])
{
    struct bytes signature;
    if (base64_decode(get_text(object, "signature"), arena, &signature) && signature.len == CERTIFICATE_SIGNATURE_BYTES)
        memcpy(ret_signature, signature.data, signature.len);
}

/* Returns the part of *text before the first character `end`, or all of *text if there is none. Advances *text past
 * that character. */
static struct bytes take_text(struct bytes *text, char end)
{
    if (text->len == 0)
        return BYTES_NONE;
    const uint8_t *found = memchr(text->data, end, text->len);
    struct bytes taken = bytes_of(text->data, found == NULL ? text->len : (size_t)(found - text->data));
    size_t used = taken.len + (found != NULL);
    *text = bytes_of(text->data + used, text->len - used);
    return taken;
}

static uint64_t take_number(struct bytes *text, char end)
{
    uint64_t value = 0;
    (void)number_parse(take_text(text, end), UINT64_MAX, &value);
    return value;
}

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
    uint32_t count = text.len > 0;
    for (size_t i = 0; i < text.len; i++)
        count += text.data[i] == ' ';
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
    struct bytes id = get_text(object, "delete_id");
    record->slot = (uint32_t)take_number(&id, '-');
    record->log_index = take_number(&id, '-');
    record->channel.type = (uint8_t)get_number(object, "channel_type");
    record->channel.id = get_text(object, "channel_id");
    read_seqs(get_text(object, "seqs"), arena, record);
    record->deleted_count = get_number(object, "deleted_count");
    record->already_deleted = get_number(object, "already_deleted");
    record->origin.replaced_version = get_number(object, "replaced_version");
    record->deleted_at_ms = get_time(object, "deleted_at");
    get_texts(object, delete_origin_texts(&record->origin));
    return record;
}

static bool get_bool(const struct jvalue *object, const char *name)
{
    const struct jvalue *value = find(object, name);
    return value != NULL && value->kind == JVALUE_TRUE;
}

static uint8_t get_withheld(const struct jvalue *job, const char *name, uint8_t condition)
{
    return get_bool(find(job, "withheld"), name) ? condition : 0;
}

/* Parses the field "job" of a document. */
static const struct certificate_job *read_job(const struct jvalue *object, struct arena *arena)
{
    struct certificate_job *job = arena_zero(arena, sizeof(*job));
    const struct jvalue *type = find(object, "channel_type");
    job->id = get_text(object, "job_id");
    get_texts(object, delete_origin_given(&job->origin));
    job->selection.before_ms = get_time(object, "before");
    job->selection.channel_type =
        type_filter_of(type == NULL || type->kind == JVALUE_NULL ? CHANNEL_TYPE_ANY : (uint8_t)number_of(type));
    job->selection.channel_prefix = get_text(object, "channel_prefix");
    job->selection.forget_channels = get_bool(object, "forget_channels");
    job->selection.withheld = get_withheld(object, "from_uid", SELECTION_FROM_UID) |
                              get_withheld(object, "channel_id", SELECTION_CHANNEL_ID) |
                              get_withheld(object, "channel_prefix", SELECTION_CHANNEL_PREFIX);
    job->selection.names_hash = get_text(object, "names_hash");
    job->has_blocked = get_bool(object, "block");
    job->slots_count = (uint32_t)get_number(object, "slots");
    return job;
}

/* Parses the slots of a member's statement; put_slots in document.c has the format. */
static void read_slots(struct bytes text, struct arena *arena, struct certificate_statement *statement)
{
    uint32_t count = text.len > 0;
    for (size_t i = 0; i < text.len && count < SLOTS_MAX; i++)
        count += text.data[i] == ' ';
    struct certificate_slot *slots = arena_alloc(arena, count * sizeof(*slots));
    for (uint32_t i = 0; i < count; i++) {
        slots[i].slot = (uint32_t)take_number(&text, ':');
        slots[i].voters = (uint32_t)take_number(&text, ':');
        slots[i].purged_from = read_node_set(take_text(&text, ':'));
        slots[i].deletes = take_number(&text, ':');
        slots[i].messages = take_number(&text, ':');
        slots[i].last_index = take_number(&text, ':');
        slots[i].end_index = take_number(&text, ':');
        slots[i].began_ms = take_number(&text, ':');
        slots[i].ended_ms = take_number(&text, ':');
        slots[i].purged_ms = take_number(&text, ' ');
    }
    statement->slots = slots;
    statement->slots_count = count;
}

/* Parses the numbers of consumers. Cuts numbers that are too high, so that the later comparison fails. */
static void read_consumers(const struct jvalue *counts, struct certificate *ret)
{
    ret->are_consumers_unknown = counts != NULL && counts->kind == JVALUE_NULL;
    ret->consumers_confirmed = (uint32_t)MIN(get_number(counts, "confirmed"), (uint64_t)CONSUMERS_MAX);
    ret->consumers_pending = (uint32_t)MIN(get_number(counts, "pending"), (uint64_t)CONSUMERS_MAX);
}

static const uint64_t *read_nodes(const struct jvalue *list, struct arena *arena, uint32_t *ret_count)
{
    uint64_t *nodes = arena_alloc(arena, (list == NULL ? 0 : list->count) * sizeof(*nodes));
    *ret_count = 0;
    for (const struct jvalue *item = list == NULL ? NULL : list->first; item != NULL; item = item->next)
        nodes[(*ret_count)++] = number_of(item);
    return nodes;
}

/* Parses the members' statements with their keys and signatures, and the consumers. */
static void read_parts(const struct jvalue *root, struct arena *arena, struct certificate *ret)
{
    const struct jvalue *list = find(root, "members"), *subject = find(root, "job");
    const struct certificate_job *job = subject == NULL ? NULL : read_job(subject, arena);
    subject = job == NULL ? find(root, "delete") : subject;
    const struct msg_delete_record *record = job == NULL ? read_record(subject, arena) : NULL;
    const char *cluster = arena_string(arena, get_text(subject, "cluster"));
    uint32_t count = list == NULL ? 0 : list->count, i = 0, removed_count;
    const uint64_t *removed = read_nodes(find(find(root, "remains"), "removed_nodes"), arena, &removed_count);
    struct certificate_part *parts = arena_zero(arena, count * sizeof(*parts));
    for (const struct jvalue *item = list == NULL ? NULL : list->first; item != NULL; item = item->next) {
        const struct jvalue *member = find(item, "member");
        struct certificate_part *part = &parts[i++];
        part->statement = (struct certificate_statement){
            .cluster = cluster,
            .node = get_number(member, "node"),
            .incarnation = get_hex(member, "incarnation"),
            .build = arena_string(arena, get_text(member, "build")),
            .record = record,
            .job = job,
            .removed = removed,
            .removed_count = removed_count,
        };
        if (job != NULL) {
            read_slots(get_text(member, "slots"), arena, &part->statement);
        } else {
            struct certificate_slot *slot = arena_alloc(arena, sizeof(*slot));
            *slot = (struct certificate_slot){.slot = record->slot,
                                              .voters = (uint32_t)get_number(member, "voters"),
                                              .purged_ms = get_time(subject, "purged_at"),
                                              .purged_from = read_node_set(get_text(subject, "purged_from"))};
            part->statement.slots = slot;
            part->statement.slots_count = 1;
        }
        (void)certificate_key_parse(get_text(item, "public_key"), part->public_key);
        get_signature(item, arena, part->signature);
    }
    ret->parts = parts;
    ret->parts_count = i;
    read_consumers(find(root, "consumers"), ret);
}

/* Compares two JSON values. Returns true if they differ, and sets *ret_name to the name of the innermost member that
 * does, if there is one. The depth of `expected` bounds the recursion. */
static bool differs(const struct jvalue *found, const struct jvalue *expected, struct arena *arena,
                    struct bytes *ret_name)
{
    if (expected->key.len > 0)
        *ret_name = expected->key;
    if (found == NULL || found->kind != expected->kind)
        return true;
    if (expected->kind == JVALUE_NUMBER)
        return !bytes_is_equal(found->raw, expected->raw);
    if (expected->kind == JVALUE_STRING)
        return !bytes_is_equal(found->string, expected->string);
    if (expected->kind != JVALUE_ARRAY && expected->kind != JVALUE_OBJECT)
        return false;
    if (found->count != expected->count)
        return true;
    const struct jvalue *item = found->first;
    for (const struct jvalue *wanted = expected->first; wanted != NULL; wanted = wanted->next) {
        if (differs(expected->kind == JVALUE_ARRAY ? item : jvalue_find(found, arena_string(arena, wanted->key)),
                    wanted, arena, ret_name))
            return true;
        item = item == NULL ? NULL : item->next;
    }
    return false;
}

/* Checks that the document is the JSON value that `written` has. */
static enum err check_form(const struct jvalue *document, struct bytes written, struct arena *arena, struct why *why)
{
    const struct jvalue *expected;
    struct bytes name = BYTES_NONE;
    if (jvalue_parse(written, NODES_DEPTH, arena, &expected, NULL) == OK && !differs(document, expected, arena, &name))
        return OK;
    if (name.len == 0)
        return why_set(why, ERR_BAD_FORMAT, "it does not have the members of a certificate: it was changed");
    return why_set(why, ERR_BAD_FORMAT, "'%.*s' is not as in a certificate: it was changed", (int)name.len,
                   (const char *)name.data);
}

/* Checks that the members are in ascending order, and that each one's signature is valid. */
static enum err check_parts(const struct certificate *certificate, struct why *why)
{
    uint64_t last_node = 0;
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_part *part = &certificate->parts[i];
        unsigned long long node = part->statement.node;
        if (node <= last_node)
            return why_set(why, ERR_BAD_FORMAT, "the members are not in ascending order");
        if (!certificate_is_signed(part))
            return why_set(why, ERR_BAD_FORMAT, "the signature of node %llu is not valid", node);
        last_node = node;
    }
    return OK;
}

/* The statements about one slot that were read so far. */
struct cover {
    const struct certificate_slot *first;
    uint32_t statements;
    uint32_t voters; /* the highest number that they state */
};

static bool is_same(const struct certificate_slot *a, const struct certificate_slot *b)
{
    return a->purged_ms == b->purged_ms && node_set_is_equal(&a->purged_from, &b->purged_from) &&
           a->deletes == b->deletes && a->messages == b->messages && a->last_index == b->last_index &&
           a->end_index == b->end_index && a->began_ms == b->began_ms && a->ended_ms == b->ended_ms;
}

/* Counts a statement in `covers` for each of its slots, which must be below `end`. Fails if it contradicts an
 * earlier statement. */
static enum err add_slots(const struct certificate_statement *statement, uint32_t end, struct cover *covers,
                          struct why *why)
{
    unsigned long long node = statement->node;
    if (statement->slots_count == 0)
        return why_set(why, ERR_BAD_FORMAT, "node %llu states nothing about any slot", node);
    for (uint32_t i = 0; i < statement->slots_count; i++) {
        const struct certificate_slot *slot = &statement->slots[i];
        if (slot->slot >= end || (i > 0 && slot->slot <= statement->slots[i - 1].slot))
            return why_set(why, ERR_BAD_FORMAT, "the slots of node %llu are not in ascending order", node);
        struct cover *cover = &covers[slot->slot];
        cover->first = cover->first == NULL ? slot : cover->first;
        cover->statements++;
        cover->voters = MAX(cover->voters, slot->voters);
        if (!is_same(slot, cover->first))
            return why_set(why, ERR_BAD_FORMAT, "node %llu and another one state different things about slot %u", node,
                           slot->slot);
    }
    return OK;
}

/* Checks that every slot concerned has a statement from a majority of its voters. */
static enum err check_slots(const struct certificate *certificate, struct why *why)
{
    const struct certificate_statement *first = &certificate->parts[0].statement;
    uint32_t begin = first->job == NULL ? first->record->slot : 0;
    uint32_t end = first->job == NULL ? begin + 1 : first->job->slots_count;
    struct cover covers[SLOTS_MAX] = {{.first = NULL}};
    enum err err =
        end > 0 && end <= SLOTS_MAX ? OK : why_set(why, ERR_BAD_FORMAT, "a cluster cannot have %u slots", end);
    for (uint32_t i = 0; i < certificate->parts_count && err == OK; i++)
        err = add_slots(&certificate->parts[i].statement, end, covers, why);
    for (uint32_t i = begin; err == OK && i < end; i++) {
        uint32_t majority = covers[i].voters / 2 + 1;
        if (covers[i].statements < majority)
            err = why_set(why, ERR_BAD_FORMAT, "slot %u needs the statements of %u replicas, but has %u", i, majority,
                          covers[i].statements);
    }
    return err;
}

/* Checks that the parsed certificate gives the document again, that all signatures are valid, and that no
 * statement is missing. */
static enum err check(const struct jvalue *document, const struct certificate *certificate,
                      const uint8_t signature[CERTIFICATE_SIGNATURE_BYTES], struct arena *arena, struct why *why)
{
    struct buf body = BUF_INIT, expected = BUF_INIT;
    document_append_body(certificate, &body);
    document_append(buf_bytes(&body), signature, &expected);
    enum err err = check_form(document, buf_bytes(&expected), arena, why);
    if (err == OK && !key_verify(certificate->issuer_key, buf_bytes(&body), signature))
        err = why_set(why, ERR_BAD_FORMAT, "the signature of the whole document is not valid");
    if (err == OK)
        err = check_parts(certificate, why);
    if (err == OK)
        err = check_slots(certificate, why);
    buf_done(&body);
    buf_done(&expected);
    return err;
}

enum err certificate_verify(struct bytes document, struct arena *arena, struct certificate *ret, struct why *why)
{
    const struct jvalue *root;
    uint8_t signature[CERTIFICATE_SIGNATURE_BYTES] = {0};
    if (document.len > CERTIFICATE_MAX_BYTES)
        return why_set(why, ERR_TOO_LARGE, "a certificate has at most %d bytes", CERTIFICATE_MAX_BYTES);
    const struct bytes byte_order_mark = bytes_of_string("\xef\xbb\xbf"); /* editors on Windows add it */
    if (bytes_has_prefix(document, byte_order_mark))
        document = bytes_of(document.data + byte_order_mark.len, document.len - byte_order_mark.len);
    struct why fault = {.err = OK};
    if (jvalue_parse(document, NODES_DEPTH, arena, &root, &fault) != OK)
        return why_set(why, ERR_BAD_FORMAT, "not a certificate: %s", fault.text);
    struct bytes format = get_text(root, "format");
    if (format.len > 0 && !document_knows_format(format))
        return why_set(why, ERR_BAD_FORMAT,
                       "this version does not know its 'format': it was changed, or it needs a newer version");
    struct certificate found = {.issuer = get_number(root, "issued_by")};
    read_parts(root, arena, &found);
    (void)certificate_key_parse(get_text(root, "public_key"), found.issuer_key);
    get_signature(root, arena, signature);
    if (found.parts_count == 0 || found.parts_count > CERTIFICATE_MEMBERS_MAX)
        return why_set(why, ERR_BAD_FORMAT, "not a certificate: it has %u members", found.parts_count);
    enum err err = check(root, &found, signature, arena, why);
    if (err == OK)
        *ret = found;
    return err;
}

/* Returns whether an earlier part has the key of part `at`. Two nodes share a key if a data directory was copied. */
static bool repeats_key(const struct certificate *certificate, uint32_t at)
{
    for (uint32_t i = 0; i < at; i++)
        if (memcmp(certificate->parts[i].public_key, certificate->parts[at].public_key, CERTIFICATE_KEY_BYTES) == 0)
            return true;
    return false;
}

uint32_t certificate_count_signers(const struct certificate *certificate)
{
    uint8_t signers[SLOTS_MAX] = {0};
    uint32_t fewest = CERTIFICATE_MEMBERS_MAX;
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_statement *statement = &certificate->parts[i].statement;
        for (uint32_t k = 0; k < statement->slots_count && !repeats_key(certificate, i); k++)
            signers[statement->slots[k].slot]++;
    }
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_statement *statement = &certificate->parts[i].statement;
        for (uint32_t k = 0; k < statement->slots_count; k++)
            fewest = MIN(fewest, signers[statement->slots[k].slot]);
    }
    return fewest;
}

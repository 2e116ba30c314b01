/* SPDX-License-Identifier: Apache-2.0 */
/* certificate: gets certificates of erasure, and checks them without a server. */
#include "certificate/certificate.h"

#include <string.h>

#include "client/url.h"
#include "ctl/common/show.h"
#include "ctl/common/survey.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "text/jwrite.h"
#include "text/number.h"

enum { KEYS_MAX_BYTES = 1024 * 1024 };

int ctl_run_certificate_get(struct ctl *ctl)
{
    struct buf path = BUF_INIT;
    struct client_reply reply;
    client_reply_init(&reply);
    /* "3-7" is a delete, "user-0123456789abcdef" a job. */
    bool is_delete = ctl->words[0][0] >= '0' && ctl->words[0][0] <= '9';
    buf_append_string(&path, is_delete ? "/v1/deletes/" : "/v1/jobs/");
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    buf_append_string(&path, "/certificate");
    const struct client_request request = {.method = CLIENT_GET, .path = buf_string(&path), .may_repeat = true};
    int code = ctl_call(ctl, &request, &reply);
    if (code == CTL_OK)
        code = ctl_write(buf_bytes(&reply.body)); /* any other format would not be valid */
    client_reply_done(&reply);
    buf_done(&path);
    return code;
}

/* ---- keys --------------------------------------------------------------------------------------- */

/* The replicas that each slot has: fewer than configured while there are fewer nodes. */
static uint64_t count_replicas(const struct ctl_survey *survey)
{
    uint64_t holders = 0, wanted = jtree_get_u64(survey->cluster, "replica_count", 0);
    for (size_t i = 0; i < survey->nodes_count; i++)
        holders += !jtree_get_bool(survey->nodes[i].info, "learner", false);
    return MIN(holders, wanted);
}

/* Adds the key of a node as it reports it itself, also as an item of a JSON list. */
static int add_key(struct ctl_survey *survey, const struct ctl_node *node, struct client_table *table, json_t *keys)
{
    struct client_reply reply;
    json_t *version = NULL;
    struct why why = {.text = ""};
    int code = CTL_UNREACHABLE;
    client_reply_init(&reply);
    if (node->has_server && ctl_survey_get(survey, node, "/version", NULL, &reply, &why) == OK &&
        jtree_parse(buf_bytes(&reply.body), &version, &why) == OK &&
        json_object_get(version, "certificate_key") != NULL) {
        ctl_add_text(table, survey->cluster, "identity");
        ctl_add_number(table, count_replicas(survey));
        ctl_add_number(table, node->id);
        ctl_add_text(table, version, "certificate_key");
        const char *key = jtree_get_text(version, "certificate_key", "");
        json_array_append_new(keys, JTREE_OBJECT({"node", jtree_u64(node->id)}, {"key", jtree_text(key)}));
        code = CTL_OK;
    } else {
        ctl_fail(code, "the key of node %llu is missing: %s", (unsigned long long)node->id,
                 node->has_server ? why.text : buf_string((struct buf *)&node->problem));
    }
    json_decref(version);
    client_reply_done(&reply);
    return code;
}

int ctl_run_certificate_keys(struct ctl *ctl)
{
    static const char *const heads[] = {"CLUSTER", "REPLICAS", "NODE", "KEY"};
    struct ctl_survey *survey = NULL;
    int code = ctl_survey_take(ctl, &survey);
    if (code != CTL_OK)
        return code;
    const char *identity = jtree_get_text(survey->cluster, "identity", NULL);
    if (identity == NULL) {
        ctl_survey_free(survey);
        return ctl_fail(CTL_UNREACHABLE, "the node is not part of a cluster yet");
    }
    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    json_t *keys = json_array();
    json_t *root = JTREE_OBJECT({"cluster", jtree_text(identity)}, {"replicas", jtree_u64(count_replicas(survey))},
                                {"keys", keys});
    for (size_t i = 0; i < survey->nodes_count; i++) {
        int one = add_key(survey, &survey->nodes[i], table, keys);
        code = code == CTL_OK ? one : code;
    }
    int written = CTL_OK;
    if (ctl->is_json) {
        written = ctl_write_tree(ctl, root, "keys");
        client_table_free(table);
    } else {
        written = ctl_write_table_take(table);
    }
    json_decref(root);
    ctl_survey_free(survey);
    return code == CTL_OK ? written : code;
}

/* A line that `certificate keys` wrote. */
struct saved_key {
    uint64_t replicas, node;
    uint8_t key[CERTIFICATE_KEY_BYTES];
};

/* The lines of a file of keys that are about one cluster. */
struct saved_keys {
    struct saved_key *items; /* in an arena */
    uint32_t count;
    uint64_t replicas; /* the highest of all lines: a forger would claim the time when the cluster was smallest */
};

/* Returns the text before the next `end`, without spaces before it, and moves *text past that. */
static struct bytes take_until(struct bytes *text, char end)
{
    size_t from = 0;
    while (from < text->len && text->data[from] == ' ')
        from++;
    size_t to = from;
    while (to < text->len && text->data[to] != end)
        to++;
    if (text->len == 0)
        return BYTES_NONE;
    struct bytes taken = bytes_of(text->data + from, to - from);
    to += to < text->len;
    *text = bytes_of(text->data + to, text->len - to);
    return taken;
}

static struct saved_keys read_keys(struct bytes text, const char *cluster, struct arena *arena)
{
    struct saved_keys keys = {.count = 0};
    uint32_t capacity = 0;
    while (text.len > 0) {
        struct bytes line = take_until(&text, '\n');
        struct saved_key saved;
        if (!bytes_is_equal(take_until(&line, ' '), bytes_of_string(cluster)) ||
            !number_parse(take_until(&line, ' '), UINT64_MAX, &saved.replicas) ||
            !number_parse(take_until(&line, ' '), UINT64_MAX, &saved.node) ||
            !certificate_key_parse(take_until(&line, ' '), saved.key))
            continue;
        if (keys.count == capacity)
            keys.items = arena_grow(arena, keys.items, keys.count, &capacity, sizeof(saved));
        keys.items[keys.count++] = saved;
        keys.replicas = MAX(keys.replicas, saved.replicas);
    }
    return keys;
}

static bool has_key(const struct saved_keys *keys, uint64_t node, const uint8_t key[CERTIFICATE_KEY_BYTES])
{
    for (uint32_t i = 0; i < keys->count; i++)
        if (keys->items[i].node == node && memcmp(keys->items[i].key, key, CERTIFICATE_KEY_BYTES) == 0)
            return true;
    return false;
}

/* Errors: ERR_BAD_FORMAT  the saved keys do not prove that the cluster made the certificate */
static enum err check_keys(const struct certificate *certificate, const struct saved_keys *keys, struct why *why)
{
    if (keys->count == 0)
        return why_set(why, ERR_BAD_FORMAT, "it has no key of the certificate's cluster");
    bool are_saved = has_key(keys, certificate->issuer, certificate->issuer_key);
    for (uint32_t i = 0; i < certificate->parts_count; i++)
        are_saved &= has_key(keys, certificate->parts[i].statement.node, certificate->parts[i].public_key);
    if (!are_saved)
        return why_set(why, ERR_BAD_FORMAT, "it does not have all keys");
    uint32_t signers = certificate_count_signers(certificate);
    if (signers < keys->replicas && !MUTANT(few_signers))
        return why_set(why, ERR_BAD_FORMAT, "the cluster has %llu replicas, but only %u signed",
                       (unsigned long long)keys->replicas, signers);
    return OK;
}

/* ---- names -------------------------------------------------------------------------------------- */

/* users: a name, a list of names, or NULL */
static struct bytes join_users(const json_t *users, struct arena *arena)
{
    uint32_t count = json_is_string(users) ? 1 : (uint32_t)json_array_size(users);
    struct bytes *names = arena_alloc(arena, count * sizeof(*names));
    for (uint32_t i = 0; i < count; i++) {
        const json_t *name = json_is_string(users) ? users : json_array_get(users, i);
        names[i] = bytes_of(json_string_value(name), json_string_length(name));
    }
    return count == 0 ? BYTES_NONE : selection_join_users(names, count, arena);
}

/* Checks that the certificate is that of a job for the names on the command line. */
static int check_names(struct ctl *ctl, const struct certificate_job *job, struct arena *arena)
{
    const struct ctl_flags *flags = &ctl->flags;
    json_t *selector = NULL;
    if (flags->salt == NULL) {
        bool has_names = flags->from_uid != NULL || flags->users_file != NULL || flags->channel_id != NULL ||
                         flags->channel_prefix != NULL;
        return has_names ? ctl_fail(CTL_USAGE, "names can only be checked with --salt") : CTL_OK;
    }
    if (job == NULL)
        return ctl_fail(CTL_REFUSED, "this is the certificate of a delete: only that of a job is tied to names");
    int code = ctl_selector(ctl, &selector);
    if (code != CTL_OK)
        return code;
    const struct selection named = {.from_uid = join_users(json_object_get(selector, "from_uid"), arena),
                                    .channel_id = bytes_of_string(jtree_get_text(selector, "channel_id", "")),
                                    .channel_prefix = flags->channel_prefix == NULL
                                                          ? job->selection.channel_prefix
                                                          : bytes_of_string(flags->channel_prefix)};
    if (!bytes_is_equal(certificate_hash_names(flags->salt, &named, arena), job->selection.names_hash))
        code = ctl_fail(CTL_REFUSED, "the job was not for exactly these names, or the salt is that of another job");
    json_decref(selector);
    return code;
}

/* ---- verify ------------------------------------------------------------------------------------- */

static void print_text(const char *name, struct bytes text, struct buf *out)
{
    buf_printf(out, "%s:%*s", name, strlen(name) < 10 ? 10 - (int)strlen(name) : 1, "");
    client_append_plain(text, out);
    buf_append_string(out, "\n");
}

static void print_origin(const struct delete_origin *origin, struct buf *out)
{
    struct fields given = delete_origin_given(origin);
    for (uint32_t i = 0; i < given.count; i++)
        print_text(given.table[i].name, *fields_bytes(given, i), out);
    buf_append_string(out, "\n");
}

static void print_delete(const struct msg_delete_record *record, struct buf *out)
{
    buf_printf(out, "delete:    %u-%llu, ", record->slot, (unsigned long long)record->log_index);
    if (delete_is_edit(&record->origin))
        buf_printf(out, "the text up to version %llu of an edited message",
                   (unsigned long long)record->origin.replaced_version);
    else
        buf_printf(out, "%llu messages", (unsigned long long)record->deleted_count);
    buf_printf(out, " of channel %u/", record->channel.type);
    client_append_plain(record->channel.id, out);
    if (record->already_deleted > 0)
        buf_printf(out, ", and %llu that were deleted before", (unsigned long long)record->already_deleted);
    buf_append_string(out, "\nseqs:      ");
    for (uint32_t i = 0; i < record->ranges_count; i++) {
        buf_append_string(out, i == 0 ? "" : " ");
        ctl_print_range(record->ranges[i].start, record->ranges[i].end, out);
    }
    buf_append_string(out, "\ndeleted:   ");
    ctl_print_time(record->deleted_at_ms, out);
    buf_append_string(out, "\n");
    print_origin(&record->origin, out);
}

static void print_job(const struct certificate *certificate, struct buf *out)
{
    const struct certificate_job *job = certificate->parts[0].statement.job;
    struct certificate_total total = certificate_sum(certificate);
    print_text("job", job->id, out);
    buf_printf(out, "deleted:   %llu messages that %s had sent before ", (unsigned long long)total.messages,
               job->selection.withheld & SELECTION_FROM_UID ? "the selected users" : "anyone");
    ctl_print_time(job->selection.before_ms == 0 || job->selection.before_ms > total.began_ms
                       ? total.began_ms
                       : job->selection.before_ms,
                   out);
    buf_append_string(out, "\nchannels:  ");
    if (job->selection.channel_types == 0)
        buf_append_string(out, "all types");
    else
        buf_printf(out, "type %u", job->selection.channel_types - 1);
    if (job->selection.channel_prefix.len > 0) {
        buf_append_string(out, ", ids that begin with ");
        client_append_plain(job->selection.channel_prefix, out);
    }
    if (job->selection.withheld & SELECTION_CHANNEL_PREFIX)
        buf_append_string(out, ", ids with the selected prefix");
    if (job->selection.withheld & SELECTION_CHANNEL_ID)
        buf_append_string(out, ", only the selected id");
    if (job->selection.forget_channels)
        buf_append_string(out, "\nforgotten: those of these channels that had no messages left, with their names");
    buf_append_string(out, "\nended:     ");
    ctl_print_time(total.ended_ms, out);
    buf_append_string(out, "\n");
    print_origin(&job->origin, out);
}

static void print_consumers(const struct certificate *certificate, struct buf *out)
{
    for (uint32_t i = 0; i < certificate->consumers_count; i++) {
        const struct certificate_consumer *consumer = &certificate->consumers[i];
        buf_printf(out, "consumer %.*s: %s\n", (int)consumer->name.len, (const char *)consumer->name.data,
                   consumer->is_confirmed ? "confirmed; this is its own statement, which no node can check"
                                          : "pending; it may still have the messages");
    }
}

static void print_exceptions(const struct certificate *certificate, struct buf *out)
{
    const struct certificate_statement *first = &certificate->parts[0].statement;
    for (uint32_t i = 0; i < first->removed_count; i++)
        buf_printf(out, "node %llu was removed from the cluster and attests nothing\n",
                   (unsigned long long)first->removed[i]);
    buf_append_string(out, "backups that began before the delete can have the messages\n");
    print_consumers(certificate, out);
}

static void print_members(const struct certificate *certificate, const struct saved_keys *keys, struct buf *out)
{
    static const char *const heads[] = {">NODE", "PURGED", "BUILD", "KEY", "SAVED"};
    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_part *part = &certificate->parts[i];
        char key[CERTIFICATE_KEY_TEXT_SIZE], time[CLOCK_TEXT_SIZE];
        bool is_saved = has_key(keys, part->statement.node, part->public_key);
        certificate_key_format(part->public_key, key);
        clock_format(part->statement.purged_ms, time);
        ctl_add_number(table, part->statement.node);
        client_table_addf(table, "%s", time);
        client_table_addf(table, "%s", part->statement.build);
        client_table_addf(table, "%s", key);
        client_table_addf(table, "%s", is_saved ? "yes" : "no");
    }
    client_table_print(table, out);
    client_table_free(table);
}

static void print(const struct certificate *certificate, const struct saved_keys *keys, struct buf *out)
{
    print_text("cluster", bytes_of_string(certificate->parts[0].statement.cluster), out);
    if (certificate->parts[0].statement.job == NULL)
        print_delete(certificate->parts[0].statement.record, out);
    else
        print_job(certificate, out);
    print_members(certificate, keys, out);
    print_exceptions(certificate, out);
}

static void print_verdict(const struct ctl *ctl, const struct certificate *certificate, struct buf *out)
{
    buf_printf(out,
               "\nThe signatures are valid. At least %u of the nodes above state what was deleted in each slot, which\n"
               "nodes have the slot, and which were removed. Each node alone states when it had purged its files.\n",
               certificate_count_signers(certificate));
    if (ctl->flags.salt != NULL)
        buf_append_string(out, "The job was for the names that you gave.\n");
}

/* document: the certificate as it was read */
static int report(struct ctl *ctl, const struct certificate *certificate, struct bytes document, struct saved_keys keys)
{
    const char *keys_file = ctl->flags.keys;
    struct buf out = BUF_INIT, json = BUF_INIT;
    struct why why = {.text = ""};
    bool is_trusted = check_keys(certificate, &keys, &why) == OK;
    print(certificate, &keys, &out);
    if (is_trusted || keys_file == NULL)
        print_verdict(ctl, certificate, &out);
    if (ctl->is_json) {
        buf_append_string(&json, "{\"signatures_valid\":true");
        if (keys_file == NULL)
            jwrite_member_null(&json, "keys_saved");
        else
            jwrite_member_bool(&json, "keys_saved", is_trusted);
        jwrite_member_bool(&json, "names_checked", ctl->flags.salt != NULL);
        jwrite_member_u64(&json, "signers", certificate_count_signers(certificate));
        jwrite_key(&json, "certificate");
        for (size_t i = 0; i < document.len; i++) /* in one line; strings have no line ends */
            buf_put_u8(&json, document.data[i] == '\n' ? ' ' : document.data[i]);
        buf_append_string(&json, "}");
    }
    int code = ctl->is_json ? ctl_write_json(ctl, buf_bytes(&json), NULL) : ctl_write(buf_bytes(&out));
    buf_done(&out);
    buf_done(&json);
    if (code == CTL_OK && keys_file == NULL)
        code = ctl_fail(CTL_UNPROVEN, "anyone can make such signatures: compare the keys with those "
                                      "of your cluster (--keys)");
    else if (code == CTL_OK && !is_trusted)
        code = ctl_fail(CTL_REFUSED, "%s: %s: do not trust this certificate", keys_file, why.text);
    return code;
}

int ctl_run_certificate_verify(struct ctl *ctl)
{
    struct buf document = BUF_INIT, keys = BUF_INIT;
    struct arena arena;
    struct certificate certificate = {.parts_count = 0};
    struct why why = {.text = ""};
    const char *path = ctl->words[0], *keys_file = ctl->flags.keys;
    int code = CTL_OK;
    arena_init(&arena);
    if (file_read(path, CERTIFICATE_MAX_BYTES, &document, &why) != OK ||
        (keys_file != NULL && file_read(keys_file, KEYS_MAX_BYTES, &keys, &why) != OK))
        code = ctl_fail(CTL_LOCAL, "%s", why.text);
    else if (keys.len > 0 && keys.data[0] == '{')
        code = ctl_fail(CTL_USAGE, "%s is JSON: save the output of 'certificate keys' without -o", keys_file);
    else if (certificate_verify(buf_bytes(&document), &arena, &certificate, &why) != OK)
        code = ctl_fail(CTL_REFUSED, "%s: %s", path, why.text);
    else
        code = check_names(ctl, certificate.parts[0].statement.job, &arena);
    if (code == CTL_OK)
        code = report(ctl, &certificate, buf_bytes(&document),
                      read_keys(buf_bytes(&keys), certificate.parts[0].statement.cluster, &arena));
    arena_done(&arena);
    buf_done(&document);
    buf_done(&keys);
    return code;
}

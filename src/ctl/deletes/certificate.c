/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `certificate get`, `certificate keys` and `certificate verify`. The last one checks a certificate of
 * erasure without a server. */
#include "certificate/certificate.h"

#include <string.h>

#include "client/url.h"
#include "ctl/common/show.h"
#include "ctl/deletes/summary.h"
#include "sys/file.h"
#include "text/jvalue.h"
#include "text/jwrite.h"
#include "text/number.h"

enum { KEYS_MAX_BYTES = 1024 * 1024 };

int ctl_run_certificate_get(struct ctl *ctl)
{
    struct buf path = BUF_INIT;
    struct client_reply reply;
    client_reply_init(&reply);
    /* The id of a delete begins with a digit ("3-7"); that of a job does not ("delete-0123456789abcdef"). */
    bool is_delete = ctl->words[0][0] >= '0' && ctl->words[0][0] <= '9';
    buf_append_string(&path, is_delete ? "/v1/deletes/" : "/v1/jobs/");
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    buf_append_string(&path, "/certificate");
    const struct client_request request = {.method = CLIENT_GET, .path = buf_string(&path), .may_repeat = true};
    int code = ctl_call(ctl, &request, &reply);
    if (code == CTL_OK)
        code = ctl_write(buf_bytes(&reply.body));
    client_reply_done(&reply);
    buf_done(&path);
    return code;
}

/* ---- keys --------------------------------------------------------------------------------------- */

/* Returns the number of replicas per slot: the configured number, or the number of voting nodes if that is smaller. */
static uint64_t count_replicas(const json_t *cluster)
{
    uint64_t holders = 0, wanted = jtree_get_u64(cluster, "replica_count", 0);
    JTREE_EACH (node, json_object_get(cluster, "nodes"))
        holders += !jtree_get_bool(node, "learner", false);
    return MIN(holders, wanted);
}

/* Returns the output of `certificate keys -o json`, which the caller frees. */
static json_t *keys_json(const json_t *cluster)
{
    json_t *keys = json_array();
    JTREE_EACH (node, json_object_get(cluster, "nodes")) {
        const char *key = jtree_get_text(json_object_get(node, "report"), "certificate_key", NULL);
        if (key != NULL)
            json_array_append_new(keys, JTREE_OBJECT({"node", jtree_u64(jtree_get_u64(node, "id", 0))},
                                                     {"key", jtree_text(key)},
                                                     {"name", jtree_text(jtree_get_text(node, "name", ""))}));
    }
    return JTREE_OBJECT({"cluster", jtree_text(jtree_get_text(cluster, "identity", ""))},
                        {"replicas", jtree_u64(count_replicas(cluster))}, {"keys", keys});
}

static int show_keys(const json_t *root)
{
    static const char *const heads[] = {"CLUSTER", "REPLICAS", "NODE", "KEY", "NAME"};
    struct client_table *table = client_table_new(heads, ARRAY_LEN(heads));
    JTREE_EACH (key, json_object_get(root, "keys")) {
        ctl_add_text(table, root, "cluster");
        ctl_add_u64(table, root, "replicas");
        ctl_add_u64(table, key, "node");
        ctl_add_text(table, key, "key");
        ctl_add_text(table, key, "name");
    }
    return ctl_write_table_take(table);
}

int ctl_run_certificate_keys(struct ctl *ctl)
{
    json_t *cluster = NULL;
    int code = ctl_get(ctl, CTL_CLUSTER_REPORTS, &cluster);
    if (code == CTL_OK && jtree_get_text(cluster, "identity", NULL) == NULL)
        code = ctl_fail(CTL_UNREACHABLE, "the node is not part of a cluster yet");
    if (code == CTL_OK) {
        json_t *root = keys_json(cluster);
        code = ctl->is_json ? ctl_write_tree(ctl, root, "keys") : show_keys(root);
        json_decref(root);
    }
    if (code == CTL_OK)
        code = ctl_check_reached(cluster);
    json_decref(cluster);
    return code;
}

/* A node's public key, from one line of a file that `certificate keys` wrote. */
struct saved_key {
    uint64_t replicas, node;
    uint8_t key[CERTIFICATE_KEY_BYTES];
    struct bytes name; /* borrowed from the file's text; empty if the line has none */
};

/* The saved keys of one cluster. */
struct saved_keys {
    struct saved_key *items; /* in an arena */
    uint32_t count;
    /* The number of replicas per slot, which decides how many must sign. It is the highest number in any line of the
     * file, so that a forger cannot use the lower number from a time when the cluster was smaller. */
    uint64_t replicas;
};

/* Returns the text up to the next character `end`, without leading spaces, and moves *text past that character. */
static struct bytes take_until(struct bytes *text, uint8_t end)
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

/* Returns the next line without its line end, which may be CRLF, and moves *text past it. */
static struct bytes take_line(struct bytes *text)
{
    struct bytes line = take_until(text, '\n');
    if (line.len > 0 && line.data[line.len - 1] == '\r')
        line.len--;
    return line;
}

static struct saved_keys read_keys(struct bytes text, const char *cluster, struct arena *arena)
{
    struct saved_keys keys = {.count = 0};
    uint32_t capacity = 0;
    while (text.len > 0) {
        struct bytes line = take_line(&text);
        struct saved_key saved;
        if (!bytes_is_equal(take_until(&line, ' '), bytes_of_string(cluster)) ||
            !number_parse(take_until(&line, ' '), UINT64_MAX, &saved.replicas) ||
            !number_parse(take_until(&line, ' '), UINT64_MAX, &saved.node) ||
            !certificate_key_parse(take_until(&line, ' '), saved.key))
            continue;
        saved.name = take_until(&line, ' ');
        if (keys.count == capacity)
            keys.items = arena_grow(arena, keys.items, keys.count, &capacity, sizeof(saved));
        keys.items[keys.count++] = saved;
        keys.replicas = MAX(keys.replicas, saved.replicas);
    }
    return keys;
}

static const struct saved_key *find_key(const struct saved_keys *keys, uint64_t node,
                                        const uint8_t key[CERTIFICATE_KEY_BYTES])
{
    for (uint32_t i = 0; i < keys->count; i++)
        if (keys->items[i].node == node && memcmp(keys->items[i].key, key, CERTIFICATE_KEY_BYTES) == 0)
            return &keys->items[i];
    return NULL;
}

static const struct saved_key *first_with_same_name(const struct saved_keys *keys, const struct saved_key *saved)
{
    for (uint32_t i = 0; i < keys->count && saved->name.len > 0; i++)
        if (bytes_is_equal(keys->items[i].name, saved->name))
            return &keys->items[i];
    return saved;
}

/* Like certificate_count_signers, but all keys of one name count once. A node that replaces itself keeps its name and
 * gets a new id and key, so whoever runs it can collect keys. The keys of all members must be saved. */
static uint32_t count_named_signers(const struct certificate *certificate, const struct saved_keys *keys)
{
    struct certificate_part parts[CERTIFICATE_MEMBERS_MAX];
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        parts[i] = certificate->parts[i];
        const struct saved_key *saved = find_key(keys, parts[i].statement.node, parts[i].public_key);
        memcpy(parts[i].public_key, first_with_same_name(keys, saved)->key, CERTIFICATE_KEY_BYTES);
    }
    const struct certificate by_name = {.parts = parts, .parts_count = certificate->parts_count};
    return MIN(certificate_count_signers(certificate), certificate_count_signers(&by_name));
}

static enum err lacks_key(uint64_t node, struct why *why)
{
    return why_set(
        why, ERR_BAD_FORMAT,
        "it lacks the key that signed for node %llu (if that node is new, add its key with 'certificate keys')",
        (unsigned long long)node);
}

/* Checks that all keys in the certificate are among the saved keys, and that enough replicas have signed. Errors:
 * ERR_BAD_FORMAT. */
static enum err check_keys(const struct certificate *certificate, const struct saved_keys *keys, struct why *why)
{
    if (keys->count == 0)
        return why_set(why, ERR_BAD_FORMAT, "it has no key of the certificate's cluster");
    if (find_key(keys, certificate->issuer, certificate->issuer_key) == NULL)
        return lacks_key(certificate->issuer, why);
    for (uint32_t i = 0; i < certificate->parts_count; i++) {
        const struct certificate_part *part = &certificate->parts[i];
        if (find_key(keys, part->statement.node, part->public_key) == NULL)
            return lacks_key(part->statement.node, why);
    }
    uint32_t signers = count_named_signers(certificate, keys);
    if (signers <= keys->replicas / 2)
        return why_set(why, ERR_BAD_FORMAT, "the cluster has %s, and a majority must sign, but only %u did",
                       client_plural(keys->replicas, "replica").text, signers);
    return OK;
}

/* ---- names -------------------------------------------------------------------------------------- */

/* Converts `users`, which is a JSON string, an array of strings or NULL, to the form of selection.from_uid. */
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

int ctl_read_salt(const char *path, struct buf *salt)
{
    struct buf name = BUF_INIT;
    struct why why = {.text = ""};
    int code = CTL_OK;
    buf_printf(&name, "%s" CTL_SALT_SUFFIX, path);
    enum err err = file_read(buf_string(&name), CERTIFICATE_SALT_DIGITS + strlen("\r\n"), salt, &why);
    salt->len -= salt->len > 0 && salt->data[salt->len - 1] == '\n';
    salt->len -= salt->len > 0 && salt->data[salt->len - 1] == '\r';
    if (err != OK && err != ERR_NOT_FOUND)
        code = ctl_fail(CTL_LOCAL, "%s", why.text);
    else if (err == OK && !certificate_is_salt(buf_bytes(salt)))
        code = ctl_fail(CTL_LOCAL, "%s must have %d hex digits", buf_string(&name), CERTIFICATE_SALT_DIGITS);
    buf_done(&name);
    return code;
}

static int compare_names(struct ctl *ctl, const char *salt, const struct certificate_job *job, struct arena *arena,
                         const struct selection **ret_named)
{
    const struct ctl_flags *flags = &ctl->flags;
    json_t *selector = NULL;
    int code = ctl_selector(ctl, &selector);
    if (code != CTL_OK)
        return code;
    struct selection *named = arena_zero(arena, sizeof(*named));
    json_t *users = json_object_get(selector, "from_uids");
    named->from_uid =
        arena_copy(arena, join_users(users != NULL ? users : json_object_get(selector, "from_uid"), arena));
    named->channel_id = flags->channel_id == NULL ? BYTES_NONE : bytes_of_string(flags->channel_id);
    named->channel_prefix =
        flags->channel_prefix == NULL ? job->selection.channel_prefix : bytes_of_string(flags->channel_prefix);
    json_decref(selector);
    if (!bytes_is_equal(certificate_hash_names(salt, named, arena), job->selection.names_hash))
        return ctl_fail(CTL_REFUSED, "the job was not for exactly these names, or the salt is that of another job");
    *ret_named = named;
    return CTL_OK;
}

/* If the command line gives user or channel names, or a salt, checks that the job of the certificate at path
 * selected exactly those names. The certificate has only their salted hash. */
static int check_names(struct ctl *ctl, const char *path, const struct certificate_job *job, struct arena *arena,
                       const struct selection **ret_named)
{
    const struct ctl_flags *flags = &ctl->flags;
    if (flags->salt == NULL && flags->from_uid == NULL && flags->users_file == NULL && flags->channel_id == NULL &&
        flags->channel_prefix == NULL)
        return CTL_OK;
    if (job == NULL)
        return ctl_fail(CTL_REFUSED, "this is the certificate of a delete: only that of a job is tied to names");
    if (flags->salt != NULL)
        return compare_names(ctl, flags->salt, job, arena, ret_named);
    struct buf salt = BUF_INIT;
    int code = ctl_read_salt(path, &salt);
    if (code == CTL_OK && salt.len == 0)
        code = ctl_fail(CTL_USAGE, "to check names, give --salt, or put the salt into %s" CTL_SALT_SUFFIX, path);
    else if (code == CTL_OK)
        code = compare_names(ctl, buf_string(&salt), job, arena, ret_named);
    buf_done(&salt);
    return code;
}

/* ---- verify ------------------------------------------------------------------------------------- */

/* A certificate with valid signatures, and what else is known about it. */
struct verdict {
    struct certificate certificate;
    const struct selection *named; /* the names given by the user, which match the job; NULL: not checked */
    bool is_from_cluster;
    bool has_saved_keys;
    struct why distrust; /* if has_saved_keys is false: why the keys are not trusted */
};

static int print_verdict(const struct ctl *ctl, const struct verdict *verdict)
{
    struct buf out = BUF_INIT;
    if (ctl->flags.keys != NULL && !verdict->has_saved_keys) {
        buf_append_string(&out, "NOT VALID: the saved keys do not prove that the cluster made this certificate.\n");
    } else {
        bool is_unproven = !verdict->has_saved_keys && !verdict->is_from_cluster;
        buf_append_string(&out, is_unproven ? "UNPROVEN: the certificate says that " : "VALID: ");
        summary_append_claim(&verdict->certificate, &out);
        buf_append_string(&out, is_unproven ? ", but its keys were not checked.\n" : ".\n");
        summary_append(&verdict->certificate, verdict->named, &out);
        buf_append_string(
            &out, verdict->has_saved_keys
                      ? "\nA majority of the replicas has signed this, with keys that were saved before.\n"
                      : "\nA majority of the replicas has signed this. The keys were not compared with saved ones.\n");
        summary_append_consumers(&verdict->certificate, &out);
    }
    if (ctl->flags.is_verbose)
        summary_append_details(&verdict->certificate, &out);
    return ctl_write_take(&out);
}

/* Prints the verdict as JSON. It includes `document`, the text of the certificate. */
static int write_verdict(const struct ctl *ctl, const struct verdict *verdict, struct bytes document)
{
    struct buf json = BUF_INIT;
    buf_append_string(&json, "{\"signatures_valid\":true");
    if (ctl->flags.keys == NULL)
        jwrite_member_null(&json, "keys_saved");
    else
        jwrite_member_bool(&json, "keys_saved", verdict->has_saved_keys);
    jwrite_member_bool(&json, "names_checked", verdict->named != NULL);
    jwrite_member_u64(&json, "signers", certificate_count_signers(&verdict->certificate));
    jwrite_key(&json, "certificate");
    struct arena arena;
    arena_init(&arena);
    const uint8_t *start = memchr(document.data, '{', document.len); /* after any byte order mark */
    buf_append_bytes(&json, jvalue_compact(bytes_of(start, document.len - (size_t)(start - document.data)), &arena));
    arena_done(&arena);
    buf_append_string(&json, "}");
    int code = ctl_write_json(ctl, buf_bytes(&json), NULL);
    buf_done(&json);
    return code;
}

static int report(const struct ctl *ctl, const struct verdict *verdict, struct bytes document)
{
    const char *keys_file = ctl->flags.keys;
    int code = ctl->is_json ? write_verdict(ctl, verdict, document) : print_verdict(ctl, verdict);
    if (code != CTL_OK || verdict->has_saved_keys)
        return code;
    if (keys_file != NULL)
        return ctl_fail(CTL_REFUSED, "%s: %s: do not trust this certificate", keys_file, verdict->distrust.text);
    if (verdict->is_from_cluster)
        return CTL_OK;
    return ctl_fail(CTL_UNPROVEN,
                    "anyone can make such signatures: compare the keys with those of your cluster (--keys)");
}

int ctl_read_keys(const struct ctl *ctl, struct buf *keys)
{
    const char *file = ctl->flags.keys;
    struct why why = {.text = ""};
    if (file != NULL && file_read(file, KEYS_MAX_BYTES, keys, &why) != OK)
        return ctl_fail(CTL_LOCAL, "%s", why.text);
    if (keys->len > 0 && keys->data[0] == '{')
        return ctl_fail(CTL_USAGE, "%s is JSON: save the output of 'certificate keys' without -o", file);
    return CTL_OK;
}

int ctl_verify_certificate(struct ctl *ctl, const char *path, struct bytes keys, bool is_from_cluster)
{
    struct buf document = BUF_INIT;
    struct arena arena;
    struct verdict verdict = {.is_from_cluster = is_from_cluster};
    struct why why = {.text = ""};
    int code = CTL_OK;
    arena_init(&arena);
    if (file_read(path, CERTIFICATE_MAX_BYTES, &document, &why) != OK)
        code = ctl_fail(CTL_LOCAL, "%s", why.text);
    else if (certificate_verify(buf_bytes(&document), &arena, &verdict.certificate, &why) != OK)
        code = ctl_fail(CTL_REFUSED, "%s: %s", path, why.text);
    else
        code = check_names(ctl, path, verdict.certificate.parts[0].statement.job, &arena, &verdict.named);
    if (code == CTL_OK) {
        struct saved_keys saved = read_keys(keys, verdict.certificate.parts[0].statement.cluster, &arena);
        verdict.has_saved_keys = check_keys(&verdict.certificate, &saved, &verdict.distrust) == OK;
        code = report(ctl, &verdict, buf_bytes(&document));
    }
    arena_done(&arena);
    buf_done(&document);
    return code;
}

int ctl_run_certificate_verify(struct ctl *ctl)
{
    struct buf keys = BUF_INIT;
    int code = ctl_read_keys(ctl, &keys);
    if (code == CTL_OK)
        code = ctl_verify_certificate(ctl, ctl->words[0], buf_bytes(&keys), false);
    buf_done(&keys);
    return code;
}

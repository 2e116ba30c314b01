/* SPDX-License-Identifier: Apache-2.0 */
/* The commands `certificate get`, `key list` and `certificate verify`. The last one checks a certificate of
 * erasure without a server.
 *
 * All parts of a certificate describe the same delete or the same job, so parts[0] stands for all. The "names" of a job
 * are the user names and the channel id or prefix of its selection. The certificate has them only as a salted hash. The
 * proof of a case has two certificates, and the first is that of the user. */
#include "certificate/certificate.h"

#include <inttypes.h>
#include <string.h>

#include "base/user_list.h"
#include "base/utf8.h"
#include "client/url.h"
#include "ctl/common/show.h"
#include "ctl/common/users.h"
#include "ctl/deletes/summary.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "text/jvalue.h"
#include "text/jwrite.h"
#include "text/lines.h"
#include "text/times.h"

enum { KEYS_MAX_BYTES = 64 * 1024 * 1024, SALT_FILE_MAX_BYTES = 4096 };

/* `certificate get ID`: fetches the certificate of a delete or a job, and writes it to stdout unchanged. */
int ctl_run_certificate_get(struct ctl *ctl)
{
    struct buf path = BUF_INIT;
    struct client_reply reply;
    client_reply_init(&reply);

    /* words[0] is ID. The id of a delete begins with a digit ("3-7"); that of a job does not
     * ("delete-0123456789abcdef"). */
    bool is_delete = ctl->words[0][0] >= '0' && ctl->words[0][0] <= '9';
    buf_append_string(&path, is_delete ? "/v1/deletes/" : "/v1/erasures/");
    client_url_append_encoded(&path, bytes_of_string(ctl->words[0]));
    buf_append_string(&path, "/certificate");

    const struct client_request request = {.method = CLIENT_GET, .path = buf_string(&path), .may_repeat = true};
    int code = ctl_call_patiently(ctl, &request, &reply);
    if (code == CTL_OK)
        code = ctl_write(buf_bytes(&reply.body));

    client_reply_done(&reply);
    buf_done(&path);
    return code;
}

/* ---- keys --------------------------------------------------------------------------------------- */

/* Returns the number of replicas of each slot: the configured number, or the number of nodes that stay if that is
 * smaller. `cluster` is the reply to /v1/cluster. */
static uint64_t count_replicas(const json_t *cluster)
{
    uint64_t nodes = 0;
    JTREE_EACH (node, json_object_get(cluster, "nodes"))
        nodes += !jtree_get_bool(node, "leaving", false);
    uint64_t configured = jtree_get_u64(cluster, "replica_count", 0);
    return MIN(nodes, configured);
}

/* Returns the output of `key list -o json`, which the caller frees. `cluster` is the reply to CTL_CLUSTER_REPORTS_PATH.
 * A node that has not reported its key is left out. */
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
    return JTREE_OBJECT({"cluster", jtree_text(jtree_get_text(cluster, "cluster_id", ""))},
                        {"replicas", jtree_u64(count_replicas(cluster))}, {"keys", keys});
}

/* Writes `root`, the result of keys_json, as a table. Each row repeats the cluster and its number of replicas. */
static int show_keys(const json_t *root)
{
    static const char *const headings[] = {"CLUSTER", "REPLICAS", "NODE", "KEY", "NAME"};
    struct client_table *table = client_table_new(headings, ARRAY_LEN(headings));
    JTREE_EACH (key, json_object_get(root, "keys")) {
        ctl_add_text(table, root, "cluster");
        ctl_add_u64(table, root, "replicas");
        ctl_add_u64(table, key, "node");
        ctl_add_text(table, key, "key");
        ctl_add_text(table, key, "name");
    }
    return ctl_write_table_take(table);
}

/* `key list`: prints the public key of each node. The operator saves the output, to verify certificates later. */
int ctl_run_key_list(struct ctl *ctl)
{
    json_t *cluster = NULL;
    int code = ctl_get(ctl, CTL_CLUSTER_REPORTS_PATH, &cluster);
    if (code == CTL_OK && jtree_get_text(cluster, "cluster_id", NULL) == NULL)
        code = ctl_fail(CTL_UNREACHABLE, "the node is not part of a cluster yet");
    if (code == CTL_OK) {
        json_t *root = keys_json(cluster);
        code = ctl->is_json ? ctl_write_tree(ctl, root, /* list */ "keys") : show_keys(root);
        json_decref(root);
    }

    /* The list lacks the key of each node that has not answered. That matters unless the node is leaving anyway. */
    bool lacks_key = false;
    JTREE_EACH (node, json_object_get(cluster, "nodes"))
        lacks_key |= !jtree_get_bool(node, "leaving", false) && !json_is_object(json_object_get(node, "report"));
    if (code == CTL_OK && lacks_key)
        code = ctl_report_unreachable(cluster);
    json_decref(cluster);
    return code;
}

/* ---- names -------------------------------------------------------------------------------------- */

/* Converts `users`, which is a JSON string, an array of strings or NULL, to the form of selection.from_uid: the names
 * with a newline between them, sorted by selection_join_users. */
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
    struct buf salt_path = BUF_INIT, text = BUF_INIT;
    struct why why = {.text = ""};
    buf_printf(&salt_path, "%s" CTL_SALT_SUFFIX, path);
    enum err err = file_read(buf_string(&salt_path), SALT_FILE_MAX_BYTES, &text, &why);
    if (err == OK)
        err = lines_check_encoding(buf_string(&salt_path), buf_bytes(&text), &why);

    int code = CTL_OK;
    if (err == OK && certificate_is_salt(lines_trim(buf_bytes(&text))))
        buf_append_bytes(salt, lines_trim(buf_bytes(&text)));
    else if (err == OK)
        code = ctl_fail(CTL_LOCAL_ERROR, "%s must have only %d hex digits, in lower case", buf_string(&salt_path),
                        CERTIFICATE_SALT_DIGITS);
    else if (err != ERR_NOT_FOUND)
        code = ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);

    buf_done(&salt_path);
    buf_done(&text);
    return code;
}

/* Returns whether a name, which may be NULL, has a newline. The names are hashed as lines of one text, so such a
 * name could pass for several, and match the hash of another selection. */
static bool has_line_end(const char *name)
{
    return name != NULL && strchr(name, '\n') != NULL;
}

/* Puts the user and channel names of the command line into *ret. The caller hashes them, and compares the result with
 * the hash in the certificate. */
static int read_given_names(struct ctl *ctl, struct arena *arena, struct selection *ret)
{
    const struct ctl_flags *flags = &ctl->flags;
    if (has_line_end(flags->from_uid) || has_line_end(flags->channel_id) || has_line_end(flags->channel_prefix) ||
        has_line_end(flags->own_prefix))
        return ctl_fail(CTL_USAGE, "a name cannot have a line end");
    if (flags->own_prefix != NULL && flags->own_prefix[0] == '\0')
        return ctl_fail(CTL_USAGE, "--own-prefix cannot be empty");

    json_t *selector = NULL;
    int code = ctl_build_selector(ctl, &selector);
    if (code != CTL_OK)
        return code;

    json_t *users = json_object_get(selector, "from_uids");
    if (users == NULL)
        users = json_object_get(selector, "from_uid");
    ret->from_uid = arena_copy(arena, join_users(users, arena));
    ret->channel_id = flags->channel_id == NULL ? BYTES_NONE : bytes_of_string(flags->channel_id);
    ret->channel_prefix = flags->channel_prefix == NULL ? BYTES_NONE : bytes_of_string(flags->channel_prefix);
    json_decref(selector);
    return CTL_OK;
}

/* Reads the value of the flag `name`, if it was given. */
static int read_given_time(const char *text, const char *name, uint64_t *ret_ms)
{
    if (text == NULL)
        return CTL_OK;

    struct why why;
    if (text[0] == '-')
        return ctl_fail(CTL_USAGE, "%s must be a fixed time, like 2026-01-31 or 2026-01-31T09:30:00Z", name);
    if (times_read(name, bytes_of_string(text), /* now_ms */ 0, TIMES_DAY_START, ret_ms, &why) != OK)
        return ctl_fail(CTL_USAGE, "%s", why.text);
    *ret_ms = MAX(*ret_ms, 1); /* as a job records it, because 0 means no condition */
    return CTL_OK;
}

/* Sets the conditions of the command line that are not hashed. */
static int read_given_limits(const struct ctl_flags *flags, struct selection *ret)
{
    if (flags->has_channel_type)
        ret->channel_type = type_filter_of((int)flags->channel_type);
    int code = read_given_time(flags->since, "--since", &ret->since_ms);
    return code == CTL_OK ? read_given_time(flags->before, "--before", &ret->before_ms) : code;
}

/* Returns why a job was not for exactly the given conditions, or NULL if it was. */
static const char *find_difference(const struct selection *job, const struct selection *given, const char *salt,
                                   struct arena *arena)
{
    if (type_filter_get(job->channel_type) != type_filter_get(given->channel_type))
        return "--channel-type must be given as the certificate has it in job.channel_type";
    if (job->since_ms != given->since_ms)
        return "--since must be given as the certificate has it in job.since";
    if (job->before_ms != given->before_ms)
        return "--before must be given as the certificate has it in job.before";
    if (job->channel_prefix.len > 0 && !bytes_is_equal(job->channel_prefix, given->channel_prefix))
        return "--channel-prefix must be given as the certificate has it in job.channel_prefix";
    if (!bytes_is_equal(certificate_hash_names(salt, given, arena), job->names_hash))
        return "the job was for other names, or the salt is that of another job";
    return NULL;
}

/* Returns why the proof is not that of a case with this own prefix, or NULL if it is. */
static const char *find_other_own_prefix(const struct certificate_proof *proof, struct bytes own_prefix,
                                         const char *salt, struct arena *arena)
{
    if (proof->count <= PROOF_OWN_CHANNELS)
        return "the erasure did not include own channels";
    const struct certificate_job *job = proof->certificates[PROOF_OWN_CHANNELS].parts[0].statement.job;
    struct bytes hash = certificate_hash_names(salt, &(struct selection){.channel_prefix = own_prefix}, arena);
    return bytes_is_equal(hash, job->selection.names_hash) ? NULL : "the own channels had another prefix";
}

/* Gets the salt from --salt, or else from the file PATH.salt, where `path` names the certificate file. Fails if there
 * is neither. */
static int find_salt(const struct ctl *ctl, const char *path, struct buf *salt)
{
    if (ctl->flags.salt != NULL) {
        /* The hashed text is the salt followed by the names, so a salt of any length could hide a name. Suppose that a
         * job has erased only the messages of ann. Someone could append the text for ann to --salt, and give no
         * --from-uid. The hash would still match, although the given names are not those of the job. */
        if (!certificate_is_salt(bytes_of_string(ctl->flags.salt)))
            return ctl_fail(CTL_USAGE, "--salt must have %d hex digits", CERTIFICATE_SALT_DIGITS);
        buf_append_string(salt, ctl->flags.salt);
        return CTL_OK;
    }

    int code = ctl_read_salt(path, salt);
    if (code == CTL_OK && salt->len == 0)
        return ctl_fail(CTL_USAGE, "to check names, give --salt, or put the salt into %s" CTL_SALT_SUFFIX, path);
    return code;
}

/* ---- verify ------------------------------------------------------------------------------------- */

enum verdict { VERDICT_VALID, VERDICT_FORGED, VERDICT_UNCHECKED, VERDICT_OTHER_NAMES };

/* docs/examples/verify_certificate.py has the same headings and exit codes. */
static const struct {
    const char *name; /* in JSON */
    const char *heading;
    enum ctl_exit code;
} verdicts[] = {
    [VERDICT_VALID] = {"valid", "VALID", CTL_OK},
    [VERDICT_FORGED] = {"forged", "FORGED", CTL_REFUSED},
    [VERDICT_UNCHECKED] = {"cannot_be_checked", "CANNOT BE CHECKED", CTL_UNPROVEN},
    [VERDICT_OTHER_NAMES] = {"other_names", "NOT FOR THESE NAMES", CTL_REFUSED},
};

/* The result of the checks of a certificate. */
struct finding {
    enum verdict verdict;
    struct why why;            /* for each verdict but "valid" */
    bool has_valid_signatures; /* `proof` is set, and its signatures fit its keys */
    struct certificate_proof proof;
    const struct verified_names *matched_names; /* from the command line; NULL: not checked */
    uint64_t replicas;                          /* of the cluster, by the saved keys */
};

static void set_verdict(struct finding *finding, enum verdict verdict, const char *reason)
{
    finding->verdict = verdict;
    why_set(&finding->why, ERR_CONFLICT, "%s", reason);
}

/* Parses the document, and checks its signatures with the public keys that the document itself contains. On failure,
 * the verdict is "forged", or "cannot be checked" if the file does not look like JSON or has an unknown format. */
static void parse_and_check_signatures(struct bytes document, struct arena *arena, struct finding *finding)
{
    enum err err = certificate_verify_proof(document, arena, &finding->proof, &finding->why);
    finding->has_valid_signatures = err == OK;
    if (err != OK)
        finding->verdict = err == ERR_NOT_SUPPORTED ? VERDICT_UNCHECKED : VERDICT_FORGED;
}

/* Lets the user check whom a certificate is for, as in `certificate verify FILE --from-uid ann`. Hashes the names of
 * the command line with the salt, and compares the result with the hash in the certificate, whose file is `path`.
 *
 * A match sets finding->matched_names, and a mismatch sets the verdict. Both return CTL_OK. An error is returned only
 * if the salt or the names are invalid or cannot be read. */
static int check_names(struct ctl *ctl, const char *path, struct arena *arena, struct finding *finding)
{
    const struct ctl_flags *flags = &ctl->flags;
    bool has_users = flags->from_uid != NULL || flags->users_file != NULL;
    bool has_channels = flags->channel_id != NULL || flags->channel_prefix != NULL || flags->has_channel_type ||
                        flags->own_prefix != NULL;
    /* The check is optional. The user asks for it by giving a salt or a condition. */
    if (flags->salt == NULL && !has_users && !has_channels && flags->since == NULL && flags->before == NULL)
        return CTL_OK;

    const struct certificate_job *job = finding->proof.certificates[0].parts[0].statement.job;
    if (job == NULL) {
        set_verdict(finding, VERDICT_OTHER_NAMES,
                    "this is the certificate of a delete; only that of a job is tied to names");
        return CTL_OK;
    }

    struct verified_names *given_names = arena_zero(arena, sizeof(*given_names));
    struct buf salt = BUF_INIT;
    int code = find_salt(ctl, path, &salt);
    if (code == CTL_OK)
        code = read_given_names(ctl, arena, &given_names->selection);
    if (code == CTL_OK)
        code = read_given_limits(flags, &given_names->selection);

    if (code == CTL_OK) {
        const char *difference = find_difference(&job->selection, &given_names->selection, buf_string(&salt), arena);
        if (difference == NULL && flags->own_prefix != NULL) {
            given_names->own_prefix = bytes_of_string(flags->own_prefix);
            difference = find_other_own_prefix(&finding->proof, given_names->own_prefix, buf_string(&salt), arena);
        }
        if (difference == NULL)
            finding->matched_names = given_names;
        else
            set_verdict(finding, VERDICT_OTHER_NAMES, difference);
    }

    buf_done(&salt);
    return code;
}

/* Checks that the signers' keys are among the saved `keys`, and otherwise sets the verdict "cannot be checked".
 * Without --keys, a certificate is trusted only if it was just received from the cluster. */
static void check_keys(const struct ctl *ctl, struct bytes keys, bool is_from_cluster, struct finding *finding)
{
    if (ctl->flags.keys != NULL) {
        for (uint32_t i = 0; i < finding->proof.count && finding->verdict == VERDICT_VALID; i++)
            if (certificate_check_keys(&finding->proof.certificates[i], keys, &finding->replicas, &finding->why) != OK)
                finding->verdict = VERDICT_UNCHECKED;
    } else if (!is_from_cluster) {
        set_verdict(finding, VERDICT_UNCHECKED,
                    "anyone can make such signatures; give the keys of the cluster with --keys");
    }
}

/* Returns whether the claims of the certificate are printed. They are if it is valid. They also are if no keys were
 * given, because that user only wants to read the certificate. */
static bool should_show_claims(const struct ctl *ctl, const struct finding *finding)
{
    bool is_unchecked_without_keys =
        finding->has_valid_signatures && finding->verdict == VERDICT_UNCHECKED && ctl->flags.keys == NULL;
    return finding->verdict == VERDICT_VALID || is_unchecked_without_keys;
}

/* Returns whether this is the certificate of a job that has deleted no message. */
static bool has_matched_nothing(const struct certificate_proof *proof)
{
    return proof->certificates[0].parts[0].statement.job != NULL && summary_sum(proof).messages == 0;
}

/* Returns the given names that have matched no message, as a JSON array. It is null if that is not known. */
static json_t *unmatched_names(const struct finding *finding)
{
    if (finding->matched_names == NULL || summary_unmatched_users(&finding->proof).len == 0)
        return json_null();

    json_t *ret = json_array();
    struct bytes users = finding->matched_names->selection.from_uid, name;
    for (uint32_t place = 0; selection_next_user(&users, &name); place++)
        if (user_list_is_unmatched(summary_unmatched_users(&finding->proof), place))
            json_array_append_new(ret, jtree_bytes(name));
    return ret;
}

static void append_unmatched(const struct ctl *ctl, const struct finding *finding, struct buf *out)
{
    json_t *names = unmatched_names(finding);
    uint32_t count = user_list_count_unmatched(summary_unmatched_users(&finding->proof));
    if (has_matched_nothing(&finding->proof))
        buf_append_string(out,
                          "NOTHING MATCHED: the erasure found no message. Names must match exactly, also in case.\n");
    else if (count > 0 && json_is_null(names))
        buf_printf(out, "NOTHING MATCHED: the erasure found no message for %s. Give the names to see which.\n",
                   client_plural(count, "name").text);
    JTREE_EACH (name, names)
        ctl_append_unmatched(ctl, bytes_of(json_string_value(name), json_string_length(name)), out);
    json_decref(names);
}

/* Appends the verdict. A valid certificate of a job that has deleted nothing gets a warning first, so that a reader
 * in a hurry does not take it for a success. */
static void append_heading(const struct ctl *ctl, const struct finding *finding, struct buf *out)
{
    if (should_show_claims(ctl, finding))
        append_unmatched(ctl, finding, out);

    buf_printf(out, "%s: ", verdicts[finding->verdict].heading);
    if (finding->verdict == VERDICT_VALID)
        summary_append_claim(&finding->proof, out);
    else
        client_append_printable(bytes_of_string(finding->why.text), out);
    buf_append_string(out, ".\n");
}

/* Appends which cluster has signed, and that a majority of its replicas did, as check_keys has verified. Without
 * --keys, only says that the keys were not checked.
 *
 * The cluster is named because the file of saved keys can cover several clusters, such as a test cluster of one node.
 * Whoever has the private key of that node can make a valid certificate, but only in the name of the test cluster. */
static void append_signers(const struct ctl *ctl, const struct finding *finding, struct buf *out)
{
    if (ctl->flags.keys == NULL) {
        buf_append_string(out, "\nThe keys were not compared with saved ones.\n");
        return;
    }
    buf_printf(out, "\nCluster %s has signed this with saved keys: at least %" PRIu64 " of its %s.\n",
               finding->proof.certificates[0].parts[0].statement.cluster, finding->replicas / 2 + 1,
               client_plural(finding->replicas, "replica").text);
}

/* Appends all that the proof says. */
static void append_claims(const struct ctl *ctl, const struct finding *finding, struct buf *out)
{
    const struct certificate_proof *proof = &finding->proof;
    if (should_show_claims(ctl, finding)) {
        summary_append_subject(proof, finding->matched_names, out);
        summary_append_record(proof, out);
        append_signers(ctl, finding, out);
        summary_append_consumers(proof, out);
    }
    for (uint32_t i = 0; finding->has_valid_signatures && ctl->flags.is_verbose && i < proof->count; i++)
        summary_append_details(&proof->certificates[i], out);
}

/* Prints the result of `certificate verify` in plain words: first the verdict, and then what the certificate claims was
 * erased. */
static int write_finding_text(const struct ctl *ctl, const struct finding *finding)
{
    struct buf out = BUF_INIT;
    append_heading(ctl, finding, &out);

    /* For a valid certificate, the heading has stated the main claim as a fact ("3 messages were erased ..."). Without
     * --keys the claim is not proven, so it gets more cautious words. */
    if (should_show_claims(ctl, finding) && finding->verdict != VERDICT_VALID) {
        buf_append_string(&out, "The certificate says that ");
        summary_append_claim(&finding->proof, &out);
        buf_append_string(&out, ".\n");
    }
    append_claims(ctl, finding, &out);
    return ctl_write_and_free(&out);
}

/* Appends who has confirmed a valid erasure besides the nodes, and when its messages leave the backups. */
static void append_confirmations(const struct finding *finding, const json_t *erasure, struct buf *out)
{
    bool has_consumers = false;
    for (uint32_t i = 0; i < finding->proof.count; i++)
        has_consumers |= finding->proof.certificates[i].consumers_confirmed > 0;
    summary_begin_line("Consumers:", out);
    buf_append_string(out, has_consumers ? "all have confirmed" : "none is registered for these channels");

    summary_begin_line("Backups:", out);
    uint64_t gone_ms = jtree_get_u64(erasure, "backups_gone_at", 0);
    if (gone_ms == 0) {
        buf_append_string(out, "there is no schedule; remove any older backups yourself");
        return;
    }
    char time[CLOCK_TEXT_SIZE];
    clock_format(gone_ms, time);
    buf_printf(out, "no restore shows the messages; the schedule removes their last backup by %.*s (UTC)",
               (int)strcspn(time, "T"), time);
}

/* Prints the result of `erase`: a few lines about the proof in the file `path`, and then the verdict. */
static int write_erasure_text(const struct ctl *ctl, const struct finding *finding, const char *path,
                              const json_t *erasure)
{
    struct buf out = BUF_INIT;
    if (ctl->flags.is_verbose)
        append_claims(ctl, finding, &out);
    else if (finding->verdict == VERDICT_VALID)
        summary_append_subject(&finding->proof, finding->matched_names, &out);
    if (finding->verdict == VERDICT_VALID)
        append_confirmations(finding, erasure, &out);

    summary_begin_line("Proof:", &out);
    buf_append_string(&out, "keep ");
    client_append_printable(bytes_of_string(path), &out);
    buf_append_string(&out, " and its " CTL_SALT_SUFFIX " file, which alone shows whom it is for");
    buf_append_string(&out, ctl->flags.keys == NULL ? "; the keys were not compared with saved ones\n" : "\n");
    append_heading(ctl, finding, &out);
    if (finding->verdict == VERDICT_VALID && strcmp(jtree_get_text(erasure, "state", ""), "incomplete") == 0)
        buf_printf(&out, "INCOMPLETE: %s, with another --file.\n", jtree_get_text(erasure, "summary", ""));

    int code = ctl_write(bytes_of(out.data + 1, out.len - 1)); /* without the line end that begins the first line */
    buf_done(&out);
    return code;
}

/* Prints the finding as JSON. `document`, the text of the certificate, is included if its signatures are valid. */
static int write_finding_json(const struct ctl *ctl, const struct finding *finding, struct bytes document,
                              const json_t *erasure)
{
    struct buf json = BUF_INIT;
    buf_put_u8(&json, '{');
    jwrite_member_bool(&json, "nothing_matched",
                       finding->has_valid_signatures &&
                           (has_matched_nothing(&finding->proof) ||
                            user_list_count_unmatched(summary_unmatched_users(&finding->proof)) > 0));
    jwrite_key(&json, "unmatched_from_uids");
    jtree_append_take(&json, unmatched_names(finding));
    jwrite_member_text(&json, "verdict", verdicts[finding->verdict].name);
    if (finding->verdict == VERDICT_VALID)
        jwrite_member_null(&json, "detail");
    else
        jwrite_member_text(&json, "detail", finding->why.text);
    jwrite_member_bool(&json, "keys_checked", finding->verdict == VERDICT_VALID && ctl->flags.keys != NULL);
    jwrite_member_bool(&json, "names_checked", finding->matched_names != NULL);
    static const char *const passed_on[] = {"id",
                                            "state",
                                            "named_channels",
                                            "own_channels_left_count",
                                            "backups_gone_at",
                                            "newer_message_count",
                                            "newer_own_channel_count"};
    for (size_t i = 0; i < ARRAY_LEN(passed_on); i++) {
        const json_t *value = json_object_get(erasure, passed_on[i]);
        if (value != NULL) {
            jwrite_key(&json, passed_on[i]);
            jtree_append(&json, value);
        }
    }

    struct arena arena;
    arena_init(&arena);
    if (finding->has_valid_signatures) {
        /* The document has been parsed as a JSON object, so it has a brace. Begin there, to skip a byte order mark. */
        const uint8_t *brace = memchr(document.data, '{', document.len);
        struct bytes object = bytes_of(brace, document.len - (size_t)(brace - document.data));
        jwrite_key(&json, "certificate");
        buf_append_bytes(&json, jvalue_compact(object, &arena));
    } else {
        jwrite_member_null(&json, "certificate");
    }
    arena_done(&arena);
    buf_put_u8(&json, '}');

    int code = ctl_write_json(ctl, buf_bytes(&json), /* list */ NULL);
    buf_done(&json);
    return code;
}

static int read_key_file(const struct ctl *ctl, struct buf *keys)
{
    const char *file = ctl->flags.keys;
    struct why why = {.text = ""};
    if (file != NULL && file_read(file, KEYS_MAX_BYTES, keys, &why) != OK)
        return ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
    return CTL_OK;
}

int ctl_read_keys(const struct ctl *ctl, struct buf *keys)
{
    struct why why = {.text = ""};
    int code = read_key_file(ctl, keys);
    if (code == CTL_OK && ctl->flags.keys != NULL && certificate_check_key_file(buf_bytes(keys), &why) != OK)
        return ctl_fail(CTL_LOCAL_ERROR, "%s: %s", ctl->flags.keys, why.text);
    return code;
}

int ctl_verify_certificate(struct ctl *ctl, const char *path, struct bytes keys, const json_t *erasure)
{
    struct buf document = BUF_INIT;
    struct why why = {.text = ""};
    if (file_read(path, CERTIFICATE_MAX_BYTES, &document, &why) != OK) {
        buf_done(&document);
        return ctl_fail(CTL_LOCAL_ERROR, "%s", why.text);
    }

    /* Check the signatures, the names and the keys, until a check fails and changes finding.verdict. The keys come
     * last, so that their vague verdict "cannot be checked" does not hide a definite one, such as "forged". */
    struct finding finding = {.verdict = VERDICT_VALID};
    struct arena arena;
    arena_init(&arena);
    parse_and_check_signatures(buf_bytes(&document), &arena, &finding);
    int code = finding.verdict == VERDICT_VALID ? check_names(ctl, path, &arena, &finding) : CTL_OK;
    if (finding.verdict == VERDICT_VALID)
        check_keys(ctl, keys, /* is_from_cluster */ erasure != NULL, &finding);

    if (code == CTL_OK && ctl->is_json)
        code = write_finding_json(ctl, &finding, buf_bytes(&document), erasure);
    else if (code == CTL_OK)
        code = erasure == NULL ? write_finding_text(ctl, &finding) : write_erasure_text(ctl, &finding, path, erasure);
    arena_done(&arena);
    buf_done(&document);
    return code == CTL_OK ? (int)verdicts[finding.verdict].code : code;
}

int ctl_run_certificate_verify(struct ctl *ctl)
{
    struct buf keys = BUF_INIT;
    int code = read_key_file(ctl, &keys); /* if it has no keys, the verdict says so */
    if (code == CTL_OK)
        code = ctl_verify_certificate(ctl, ctl->words[0], buf_bytes(&keys), /* erasure */ NULL);
    buf_done(&keys);
    return code;
}

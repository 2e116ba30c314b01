/* SPDX-License-Identifier: Apache-2.0 */
/* Parses and validates the command line of lethe-bench, and prints its help. */
#include "load/options.h"

#include "load/chat.h"
#include "client/client.h"
#include "client/access.h"
#include "text/number.h"

#include <stdlib.h>
#include <string.h>

static const char *const workload_names[BENCH_WORKLOADS] = {"single", "batch",  "ndjson", "raw", "page",
                                                            "point",  "delete", "mixed",  "chat"};

/* Values of flags that need further parsing. */
struct raw_flags {
    struct flag_list targets;
    const char *encoding, *mix;
    bool is_help, is_version;
    bool has_preload, has_channels, has_batch, has_limit, has_size;
};

/* clang-format off */
#define ROWS(options, raw) {                                                                       \
    FLAG("target", 't', LIST, &(raw)->targets, "HOST:PORT,...", "servers to load; clients are spread over them (default: $LETHE_SERVER, or else 127.0.0.1:5001)"), \
    FLAG("clients", 'c', NUMBER, &(options)->clients, "N", "clients, each with one request at a time (default: 64)", .min = 1, .max = 10000), \
    FLAG("threads", 0, NUMBER, &(options)->threads, "N", "event loops (default: 1)", .min = 1, .max = 64), \
    FLAG("duration", 'd', TIME, &(options)->duration_ms, "TIME", "length of the measurement (default: 10s)"), \
    FLAG("count", 'n', NUMBER, &(options)->count, "N", "stop after N requests instead", .min = 1), \
    FLAG("warmup", 0, TIME, &(options)->warmup_ms, "TIME", "load before the measurement (default: 0s)"), \
    FLAG("rate", 'r', NUMBER, &(options)->rate, "N", "send N requests per second on a fixed schedule; latency counts from the scheduled time", .min = 1, .max = 10000000), \
    FLAG("patience", 0, TIME, &(options)->patience_ms, "TIME", "with --rate: skip requests that find no free connection for TIME (default: never)"), \
    FLAG("impatient", 0, SWITCH, &(options)->is_impatient, NULL, "retry refused requests after 50 ms, ignoring Retry-After"), \
    FLAG("channels", 0, NUMBER, &(options)->channels, "N", "number of channels (default: 64; in chat, 200000)", .min = 1, .max = 10000000, .is_given = &(raw)->has_channels), \
    FLAG("no-hints", 0, SWITCH, &(options)->ignores_hints, NULL, "keep each client at one target, as behind a proxy (default: send each request to the target that leads its channel)"), \
    FLAG("channel-type", 0, NUMBER, &(options)->channel_type, "N", "type of the channels (default: 2)", .max = 255), \
    FLAG("prefix", 0, TEXT, &(options)->prefix, "TEXT", "prefix of channel ids (default: unique to each run)"), \
    FLAG("size", 's', SIZE, &(options)->size, "SIZE", "payload size (default: 128)", .min = 32, .max = 1048576, .is_given = &(raw)->has_size), \
    FLAG("encoding", 0, TEXT, &(raw)->encoding, "utf8|base64", "encoding of payloads in JSON (default: utf8)"), \
    FLAG("batch", 'b', NUMBER, &(options)->batch, "N", "messages per request of batch, ndjson and chat (default: 100; in chat, 1)", .min = 1, .max = 1024, .is_given = &(raw)->has_batch), \
    FLAG("limit", 0, NUMBER, &(options)->page_limit, "N", "messages per page (default: 100; in chat, 50)", .min = 1, .max = 10000, .is_given = &(raw)->has_limit), \
    FLAG("delete-size", 0, NUMBER, &(options)->delete_size, "N", "messages per delete (default: 10000; in mixed, 1 to 100 at random; in chat, 1)", .min = 1), \
    FLAG("preload", 0, NUMBER, &(options)->preload, "N", "messages stored in each channel before page, point, delete and mixed", .is_given = &(raw)->has_preload), \
    FLAG("mix", 0, TEXT, &(raw)->mix, "KIND=PERCENT,...", "requests of mixed and chat: append, page (at a random seq), recent (the newest page), point, delete (default: append=70,page=18,point=10,delete=2; in chat, append=100)"), \
    FLAG("seed", 0, NUMBER, &(options)->seed, "N", "seed of the messages of chat, and of random choices (default: 1)"), \
    FLAG("stored", 0, NUMBER, &(options)->stored, "N", "chat: continue after N messages that were sent with the same --prefix, --seed and --channels", .max = 100000000000), \
    FLAG("sentences", 0, TEXT, &(options)->sentences, "FILE", "chat: the texts of messages, one on each line (default: from the changelogs of installed Debian packages)"), \
    FLAG("ranges", 0, TEXT, &(options)->ranges, "FILE", "chat: lines of ROOM START_SEQ END_SEQ, which deletes take in turn; a page begins at START_SEQ (default: at random)"), \
    FLAG("uniform", 0, SWITCH, &(options)->is_uniform, NULL, "chat: all rooms get the same number of messages"), \
    FLAG("first-timestamp", 0, NUMBER, &(options)->first_timestamp_ms, "MS", "chat: import a history, in which message N has the timestamp MS + N (milliseconds since 1970); needs --clients 1", .min = 1, .max = 100000000000000), \
    FLAG("consistency", 0, TEXT, &(options)->consistency, "LEVEL", "of reads: linearizable or local (default: linearizable)"), \
    FLAG("numbers", 0, SWITCH, &(options)->has_numbers, NULL, "send a client_msg_no, and repeat requests of unknown outcome"), \
    FLAG("timeout", 0, TIME, &(options)->timeout_ms, "TIME", "time limit of each request (default: 15s)"), \
    FLAG("token", 0, TEXT, &(options)->token, "TOKEN", "access token (default: $LETHE_TOKEN)"), \
    FLAG("cacert", 0, TEXT, &(options)->ca_file, "FILE", "CA certificates for HTTPS targets, in PEM format (default: $LETHE_CACERT, or else the system's)"), \
    FLAG("insecure", 0, SWITCH, &(options)->is_insecure, NULL, "do not verify the certificates of HTTPS targets"), \
    FLAG("journal", 'j', TEXT, &(options)->journal, "FILE", "record the outcome of all writes, for the verify command"), \
    FLAG("verify", 0, SWITCH, &(options)->is_verify, NULL, "read all messages back after the run and check them"), \
    FLAG("verify-local", 0, SWITCH, &(options)->is_verify_local, NULL, "also check the replica of each target"), \
    FLAG("json", 0, SWITCH, &(options)->is_json, NULL, "print the results as JSON"), \
    FLAG("quiet", 'q', SWITCH, &(options)->is_quiet, NULL, "do not show progress"), \
    FLAG("help", 'h', SWITCH, &(raw)->is_help, NULL, "show this help"), \
    FLAG("version", 0, SWITCH, &(raw)->is_version, NULL, "show the version"), \
}
/* clang-format on */

const char *bench_workload_name(enum bench_workload workload)
{
    assert(workload < BENCH_WORKLOADS);
    return workload_names[workload];
}

bool bench_is_append(enum bench_workload workload)
{
    return workload == BENCH_SINGLE || workload == BENCH_BATCH || workload == BENCH_NDJSON || workload == BENCH_RAW;
}

static void set_defaults(struct bench_options *options)
{
    *options = (struct bench_options){.clients = 64,
                                      .threads = 1,
                                      .duration_ms = 10000,
                                      .channels = 64,
                                      .channel_type = 2,
                                      .size = 128,
                                      .batch = 100,
                                      .page_limit = 100,
                                      .timeout_ms = 15000,
                                      .mix = {.append = 70, .page = 18, .point = 10, .delete = 2},
                                      .seed = 1};
}

static enum err add_targets(struct bench_options *options, struct raw_flags *raw, struct why *why)
{
    struct client_access access = {.token = options->token, .ca_file = options->ca_file};
    enum err err = client_access_init(&access, &raw->targets, why);
    options->targets = access.servers; /* takes ownership */
    options->token = access.token;
    options->ca_file = access.ca_file;
    flag_list_done(&raw->targets);
    return err;
}

/* Returns the member of mix for a kind of request, or NULL if there is no such kind. */
static uint32_t *find_share(struct bench_mix *mix, const char *kind)
{
    const struct {
        const char *kind;
        uint32_t *share;
    } shares[] = {{"append", &mix->append},
                  {"page", &mix->page},
                  {"recent", &mix->recent},
                  {"point", &mix->point},
                  {"delete", &mix->delete}};
    for (size_t i = 0; i < ARRAY_LEN(shares); i++)
        if (strcmp(kind, shares[i].kind) == 0)
            return shares[i].share;
    return NULL;
}

enum err bench_mix_parse(const char *text, struct bench_mix *ret_mix, struct why *why)
{
    struct flag_list parts = {.count = 0};
    struct bench_mix mix = {0};
    enum err err = flag_list_add(&parts, text, why);
    for (size_t i = 0; i < parts.count && err == OK; i++) {
        uint64_t percent = 0;
        char *value = strchr(parts.items[i], '=');
        if (value == NULL || !number_parse(bytes_of_string(value + 1), 100, &percent)) {
            err = why_set(why, ERR_BAD_PARAMETER, "--mix must be a list of KIND=PERCENT, not '%.40s'", parts.items[i]);
            break;
        }
        *value = '\0';
        uint32_t *part = find_share(&mix, parts.items[i]);
        if (part == NULL)
            err = why_set(why, ERR_BAD_PARAMETER,
                          "--mix: unknown kind '%.40s'; use append, page, recent, point and delete", parts.items[i]);
        else
            *part = (uint32_t)percent;
    }
    flag_list_done(&parts);
    uint32_t sum = mix.append + mix.page + mix.recent + mix.point + mix.delete;
    if (err == OK && sum != 100)
        err = why_set(why, ERR_BAD_PARAMETER, "the percentages of --mix must add up to 100, not %u", sum);
    if (err == OK)
        *ret_mix = mix;
    return err;
}

static enum err set_workload(struct bench_options *options, const char *name, struct why *why)
{
    for (int i = 0; i < BENCH_WORKLOADS; i++) {
        if (strcmp(workload_names[i], name) == 0) {
            options->workload = (enum bench_workload)i;
            return OK;
        }
    }
    return why_set(why, ERR_BAD_PARAMETER, "unknown workload '%.40s'; see --help", name);
}

static void set_chat_defaults(struct bench_options *options, const struct raw_flags *raw)
{
    if (!raw->has_channels)
        options->channels = CHAT_ROOMS;
    if (!raw->has_batch)
        options->batch = 1;
    if (!raw->has_limit)
        options->page_limit = CHAT_PAGE;
    if (options->delete_size == 0)
        options->delete_size = 1;
    if (raw->mix == NULL)
        options->mix = (struct bench_mix){.append = 100};
}

/* Sets defaults that depend on the workload. */
static void set_dependent(struct bench_options *options, const struct raw_flags *raw)
{
    bool is_delete = options->workload == BENCH_DELETE;
    bool is_chat = options->workload == BENCH_CHAT;
    if (is_chat)
        set_chat_defaults(options, raw);
    if (options->delete_size == 0)
        options->delete_size = is_delete ? 10000 : 100;
    if (!raw->has_preload && !is_chat && !bench_is_append(options->workload))
        options->preload = is_delete ? 10 * options->delete_size : 1000;
    if (options->threads > options->clients)
        options->threads = options->clients;
    /* a thread whose part of the rate is 0 would send at full speed */
    if (options->rate != 0 && options->threads > options->rate)
        options->threads = options->rate;
}

static enum err check_chat(const struct bench_options *options, const struct raw_flags *raw, struct why *why)
{
    /* The requests of several clients overtake each other, and a channel refuses a timestamp that goes back. */
    if (options->first_timestamp_ms != 0 && (options->workload != BENCH_CHAT || options->clients != 1))
        return why_set(why, ERR_BAD_PARAMETER, "--first-timestamp needs the workload chat and --clients 1");
    if (options->workload != BENCH_CHAT) {
        if (options->stored != 0 || options->sentences != NULL || options->ranges != NULL || options->is_uniform)
            return why_set(why, ERR_BAD_PARAMETER,
                           "--stored, --sentences, --ranges and --uniform need the workload chat");
        return OK;
    }
    if (options->journal != NULL || options->is_verify || options->is_verify_local)
        return why_set(why, ERR_BAD_PARAMETER, "--journal and --verify are not supported for chat");
    if (raw->has_size || raw->has_preload || raw->encoding != NULL)
        return why_set(why, ERR_BAD_PARAMETER, "--size, --encoding and --preload are not supported for chat");
    if (options->stored != 0 && options->prefix == NULL)
        return why_set(why, ERR_BAD_PARAMETER, "--stored needs the --prefix of the earlier runs");
    if (options->stored == 0 && options->mix.append == 0 && options->ranges == NULL)
        return why_set(why, ERR_BAD_PARAMETER, "a chat without appends needs --stored or --ranges");
    return OK;
}

static enum err check(const struct bench_options *options, const struct raw_flags *raw, enum bench_command command,
                      struct why *why)
{
    if (raw->encoding != NULL && strcmp(raw->encoding, "utf8") != 0 && !options->is_base64)
        return why_set(why, ERR_BAD_PARAMETER, "--encoding must be utf8 or base64, not '%.40s'", raw->encoding);
    if (command == BENCH_VERIFY && options->journal == NULL)
        return why_set(why, ERR_BAD_PARAMETER, "verify needs --journal FILE");
    if (options->prefix != NULL && (strpbrk(options->prefix, " \t\r\n\"\\") != NULL || options->prefix[0] == '\0' ||
                                    strlen(options->prefix) > 100))
        return why_set(why, ERR_BAD_PARAMETER, "--prefix must have 1 to 100 bytes, without spaces and quotes");
    if (options->patience_ms != 0 && options->rate == 0)
        return why_set(why, ERR_BAD_PARAMETER, "--patience needs --rate");
    if (options->rate != 0 && options->count == 0 && options->duration_ms == 0)
        return why_set(why, ERR_BAD_PARAMETER, "--rate needs a --duration or a --count");
    if (options->token != NULL && !client_is_header_safe(options->token))
        return why_set(why, ERR_BAD_PARAMETER, "a token must be printable ASCII without spaces");
    if (options->workload == BENCH_RAW && options->size > 1048576)
        return why_set(why, ERR_BAD_PARAMETER, "--size is at most 1048576");
    return check_chat(options, raw, why);
}

enum err bench_options_parse(struct bench_options *options, int argc, char *const *argv,
                             enum bench_command *ret_command, struct why *why)
{
    struct raw_flags raw = {.encoding = NULL};
    const char *words[1] = {NULL};
    struct flag_words found = {.items = words, .max = ARRAY_LEN(words)};
    set_defaults(options);
    struct flag rows[] = ROWS(options, &raw);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        rows[i].last_wins = true; /* scripts vary a common command line by appending to it */
    enum bench_command command = BENCH_RUN;
    enum err err = flags_parse(rows, ARRAY_LEN(rows), argc - 1, argv + 1, &found, why);
    if (err == OK && (raw.is_help || raw.is_version)) {
        command = raw.is_help ? BENCH_HELP : BENCH_VERSION;
    } else if (err == OK) {
        if (found.count == 0)
            err = why_set(why, ERR_BAD_PARAMETER, "no workload given; see --help");
        else if (strcmp(words[0], "verify") == 0)
            command = BENCH_VERIFY;
        else
            err = set_workload(options, words[0], why);
        options->is_base64 = raw.encoding != NULL && strcmp(raw.encoding, "base64") == 0;
        if (err == OK && raw.mix != NULL)
            err = bench_mix_parse(raw.mix, &options->mix, why);
        if (err == OK)
            err = add_targets(options, &raw, why);
        if (err == OK)
            err = check(options, &raw, command, why);
        set_dependent(options, &raw);
    }
    flag_list_done(&raw.targets);
    *ret_command = command;
    return err;
}

struct client *bench_client_new(const struct bench_options *options, size_t first, size_t count, uint32_t timeout_ms)
{
    const struct client_options settings = {
        .servers = (const char *const *)options->targets.items + first,
        .servers_count = count,
        .timeout_ms = timeout_ms,
        .token = options->token,
        .ca_file = options->ca_file,
        .is_insecure = options->is_insecure,
    };
    return client_new(&settings);
}

void bench_options_done(struct bench_options *options)
{
    flag_list_done(&options->targets);
}

void bench_options_help(struct buf *out)
{
    static struct bench_options options;
    static struct raw_flags raw;
    const struct flag rows[] = ROWS(&options, &raw);
    buf_append_string(out,
                      "usage: lethe-bench WORKLOAD [FLAG ...]\n"
                      "       lethe-bench verify --journal FILE [--target ...] [--verify-local]\n"
                      "\n"
                      "Measures the throughput and latency of a Lethe cluster, and verifies its data.\n"
                      "\n"
                      "workloads:\n"
                      "  single   store one message per request, as JSON\n"
                      "  batch    store --batch messages of a channel per request, as JSON\n"
                      "  ndjson   the same, as lines of JSON\n"
                      "  raw      store one message per request, with the payload as the body\n"
                      "  page     read --limit messages from a random seq\n"
                      "  point    read one message by its seq\n"
                      "  delete   delete ranges of --delete-size messages\n"
                      "  mixed    store, read and delete, in the proportions of --mix\n"
                      "  chat     a chat with many rooms, few of them busy: sentences with a client_msg_no, singly or\n"
                      "           in batches over all rooms, and the reads and deletes of --mix\n"
                      "\n"
                      "flags:\n");
    flags_help(rows, ARRAY_LEN(rows), out);
    buf_append_string(out, "\nexit codes: 0 success, 1 requests failed or verification found errors,\n"
                           "2 wrong command line, 3 no target could be reached\n");
    flags_wrap_help(out);
}

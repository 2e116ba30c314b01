/* SPDX-License-Identifier: Apache-2.0 */
/* Tells the user of `lethectl import` about a message that would expire as it arrives, before it is sent. Afterwards it
 * would be too late to change the limits: the channel's import position keeps a second import from storing it.
 *
 * Only the server knows the limits in force, but a request for each channel would slow a large import down. So after the
 * first channels, the rules serve as a guess, which the server has to confirm. Thread: main. */
#include "ctl/messages/import.h"

#include "ctl/common/show.h"
#include "sys/clock.h"
#include "text/times.h"

#include <inttypes.h>
#include <string.h>
#include <unistd.h>

enum { ALWAYS_ASKED_CHANNELS = 1000 };

/* Returns the reply, which the caller frees, or NULL after a failure. That ends the checks, but not the import. */
static json_t *ask(struct import *import, const char *path)
{
    json_t *reply = NULL;
    if (ctl_get(import->ctl, path, &reply) == CTL_OK)
        return reply;
    ctl_notice("cannot tell whether the messages would expire at once");
    import->expiry.has_told_of_limits = import->expiry.has_told_of_ttl = true;
    return NULL;
}

/* Returns whether a rule or a hold applies to the channel. */
static bool covers(const json_t *setting, const struct import_target *target)
{
    const char *prefix = jtree_get_text(setting, "channel_prefix", "");
    return jtree_get_u64(setting, "channel_type", target->channel.type) == target->channel.type &&
           strncmp(target->id, prefix, strlen(prefix)) == 0 &&
           strcmp(jtree_get_text(setting, "channel_id", target->id), target->id) == 0;
}

static void tighten(struct import_limits *limits, const json_t *other)
{
    uint64_t age_ms = 0;
    if (times_parse_duration(bytes_of_string(jtree_get_text(other, "max_age", "")), UINT64_MAX, &age_ms))
        limits->age_ms = MIN(limits->age_ms, age_ms);
    limits->messages = MIN(limits->messages, jtree_get_u64(other, "max_messages", UINT64_MAX));
    limits->bytes = MIN(limits->bytes, jtree_get_u64(other, "max_bytes", UINT64_MAX));
}

static const struct import_limits no_limits = {UINT64_MAX, UINT64_MAX, UINT64_MAX};

static void ask_for_limits(struct import *import, struct import_target *target)
{
    struct buf path = BUF_INIT;
    ctl_channel_path(&target->channel, "/retention", &path);
    json_t *reply = ask(import, buf_string(&path));
    import->expiry.asked_count++;
    target->expiry.is_confirmed = true;
    target->expiry.is_held = reply == NULL || jtree_get_bool(reply, "held", false);
    target->expiry.limits = no_limits;
    tighten(&target->expiry.limits, json_object_get(reply, "in_force"));

    /* A dry run has not applied the settings of the file. */
    JTREE_EACH (hold, import->expiry.holds)
        target->expiry.is_held |= covers(hold, target);
    if (target->expiry.has_override)
        target->expiry.limits = target->expiry.override;
    json_decref(reply);
    buf_done(&path);
}

static void guess_limits(struct import *import, struct import_target *target)
{
    if (import->expiry.rules == NULL)
        import->expiry.rules = ask(import, "/v1/retention");
    target->expiry.limits = no_limits;
    JTREE_EACH (rule, json_object_get(import->expiry.rules, "rules"))
        if (covers(rule, target))
            tighten(&target->expiry.limits, rule);
    if (target->expiry.has_override)
        target->expiry.limits = target->expiry.override;
}

/* Returns the name of the limit that the channel's lines exceed with this one, or NULL. */
static const char *exceeded_limit(const struct import_item *item, uint64_t now_ms)
{
    const struct import_target *target = item->target;
    if (item->time_ms != 0 && item->time_ms <= now_ms && now_ms - item->time_ms >= target->expiry.limits.age_ms)
        return "max_age";
    if (target->expiry.message_count > target->expiry.limits.messages)
        return "max_messages";
    return target->expiry.payload_bytes > target->expiry.limits.bytes ? "max_bytes" : NULL;
}

static bool has_ttl_ended(const struct jvalue *line, const struct import_item *item, uint64_t now_ms)
{
    uint64_t ttl_s = client_json_u64(line, "ttl", 0), expires_ms = client_json_u64(line, "expires_at", 0);
    if (ttl_s != 0 && item->time_ms != 0 && item->time_ms <= now_ms)
        return (now_ms - item->time_ms) / 1000 >= ttl_s;
    return expires_ms != 0 && expires_ms <= now_ms;
}

static size_t payload_size(const struct jvalue *line)
{
    const struct jvalue *payload = jvalue_find(line, "payload");
    if (payload == NULL)
        return 0;
    if (payload->kind != JVALUE_STRING)
        return payload->raw.len;
    bool is_base64 =
        bytes_is_equal(client_json_text_of(jvalue_find(line, "payload_encoding")), bytes_of_string("base64"));
    return is_base64 ? payload->string.len / 4 * 3 : payload->string.len;
}

/* A script goes on, because it may import more than the limits keep on purpose. */
static bool tell_of_limit(struct import *import, const struct import_item *item, const char *limit)
{
    const struct import_target *target = item->target;
    ctl_notice("from line %" PRIu64 " on, messages of %u/%s would expire at once by %s, and perhaps those of later "
               "channels. To keep them, change the limits or set a legal hold first",
               item->line, target->channel.type, target->id, limit);
    import->expiry.has_told_of_limits = true;
    if (isatty(STDIN_FILENO) != 1 || import->in == stdin || import_is_dry_run(import))
        return true;

    int code = ctl_confirm(import->ctl, "A second import does not bring them back.", "Import them anyway?");
    if (code != CTL_OK)
        import_stop(import, code);
    return code == CTL_OK;
}

void import_note_protection(struct import *import, struct import_target *target, const json_t *line)
{
    if (target != NULL) {
        target->expiry.has_override = true;
        target->expiry.override = no_limits;
        tighten(&target->expiry.override, json_object_get(line, "retention"));
        target->expiry.limits = target->expiry.override;
        return;
    }
    if (import->expiry.holds == NULL)
        import->expiry.holds = json_array();
    json_array_append(import->expiry.holds, json_object_get(line, "hold"));
}

bool import_check_expiry(struct import *import, const struct jvalue *line, const struct import_item *item)
{
    struct import_target *target = item->target;
    if (item->is_hole || (import->expiry.has_told_of_limits && import->expiry.has_told_of_ttl))
        return true;

    target->expiry.payload_bytes += payload_size(line);
    if (target->expiry.message_count++ == 0) {
        if (import->expiry.asked_count < ALWAYS_ASKED_CHANNELS)
            ask_for_limits(import, target);
        else
            guess_limits(import, target);
    }

    uint64_t now_ms = clock_wall_ms();
    bool tells_of_ttl = !import->expiry.has_told_of_ttl && has_ttl_ended(line, item, now_ms);
    if (!tells_of_ttl && (import->expiry.has_told_of_limits || exceeded_limit(item, now_ms) == NULL))
        return true;
    if (!target->expiry.is_confirmed)
        ask_for_limits(import, target);
    if (target->expiry.is_held)
        return true;

    if (tells_of_ttl) {
        ctl_notice("line %" PRIu64 " would expire at once by its ttl, and perhaps later ones", item->line);
        import->expiry.has_told_of_ttl = true;
    }
    const char *limit = import->expiry.has_told_of_limits ? NULL : exceeded_limit(item, now_ms);
    return limit == NULL || tell_of_limit(import, item, limit);
}

/* SPDX-License-Identifier: Apache-2.0 */
/* One node, with packets created by the test. Comments name the rules of src/raft/README.md. */
#include "raft/internal.h"
#include "suites.h"

enum { SELF = 1, PEER, OTHER_PEER, STRANGER = 7 };
enum { SLOT = 4, BOOT = 9, PEER_BOOT = 32, SESSION = 6, ENTRY_BYTES = 5 };

/* The node starts in TERM. Its log is applied and compacted up to BASE. The entries from there to LAST are of TERM. */
enum { BASE_TERM = 1, TERM, NEXT_TERM };
enum { BASE = 10, LAST = 13 };

#define assert_flag(flags, flag) ck_assert_uint_eq((flags) & (flag), (flag))
#define assert_no_flag(flags, flag) ck_assert_uint_eq((flags) & (flag), 0)

static const struct raft_config_at three_voters = {.pos = {BASE_TERM, BASE},
                                                   .config = {.voters = {SELF, PEER, OTHER_PEER}, .voters_count = 3}};

static struct raft *raft;
static struct raft_update update; /* the last one that was taken */

static struct raft_boot plain_boot(void)
{
    static const struct raft_trail_run runs[] = {{TERM, BASE + 1}};
    static const uint32_t sizes[LAST - BASE] = {ENTRY_BYTES, ENTRY_BYTES, ENTRY_BYTES};
    return (struct raft_boot){.term = TERM,
                              .commit = BASE,
                              .base = {BASE_TERM, BASE},
                              .last = LAST,
                              .trail = runs,
                              .trail_count = 1,
                              .sizes = sizes,
                              .applied = BASE,
                              .configs = &three_voters,
                              .configs_count = 1};
}

static void start_from(struct raft_boot boot)
{
    struct raft_options options;
    raft_options_init(&options, SLOT, SELF, BOOT);
    raft = raft_new(&options, &boot);
    raft_check(raft);
}

static void start(void)
{
    start_from(plain_boot());
}

static struct raft_status status(void)
{
    struct raft_status ret;
    raft_status(raft, &ret);
    return ret;
}

static struct raft_packet packet_of(uint8_t kind, node_id from, raft_term term)
{
    return (struct raft_packet){
        .slot = SLOT, .from = from, .to = SELF, .from_boot = PEER_BOOT, .kind = kind, .term = term};
}

static enum err receive(struct raft_packet packet)
{
    return raft_receive(raft, &packet);
}

/* Takes the next update, and returns its first packet of this kind. */
static struct raft_packet take(uint8_t kind)
{
    raft_take_update(raft, &update);
    raft_check(raft);
    for (uint32_t i = 0; i < update.packets_count; i++)
        if (update.packets[i].kind == kind)
            return update.packets[i];
    ck_abort_msg("the update has no packet of kind %d", kind);
    return (struct raft_packet){0};
}

/* Delivers a request, and returns the reply. */
static struct raft_packet ask(struct raft_packet request)
{
    static const uint8_t replies[RAFT_PACKET_KINDS] = {[RAFT_VOTE] = RAFT_VOTE_REPLY,
                                                       [RAFT_APPEND] = RAFT_APPEND_REPLY,
                                                       [RAFT_HEARTBEAT] = RAFT_HEARTBEAT_REPLY,
                                                       [RAFT_INSTALL] = RAFT_INSTALL_REPLY};
    ck_assert_int_eq(receive(request), OK);
    return take(replies[request.kind]);
}

static void finish_write(void)
{
    raft_persisted(raft, update.seq);
    raft_check(raft);
}

START_TEST(a_packet_of_no_known_kind_changes_nothing)
{
    start();

    ck_assert_int_eq(receive(packet_of(/* kind */ 0, PEER, NEXT_TERM)), ERR_IGNORED);
    ck_assert_int_eq(receive(packet_of(RAFT_PACKET_KINDS, PEER, NEXT_TERM)), ERR_IGNORED);

    ck_assert_uint_eq(raft_current_term(raft), TERM);
    ck_assert(!raft_has_update(raft));
    raft_free(raft);
}
END_TEST

/* ---- votes ------------------------------------------------------------------------------------ */
static struct raft_packet vote_request(node_id from, raft_term term, raft_index candidates_last)
{
    struct raft_packet ret = packet_of(RAFT_VOTE, from, term);
    ret.pos = (struct raft_pos){TERM, candidates_last};
    return ret;
}

START_TEST(a_vote_waits_until_it_is_durable)
{
    enum { CAMPAIGN = 77 };
    start();
    struct raft_packet request = vote_request(PEER, NEXT_TERM, LAST);
    request.number = CAMPAIGN;

    struct raft_packet reply = ask(request);

    ck_assert_uint_eq(update.seq, 1);
    assert_flag(update.flags, RAFT_UPDATE_HARD_STATE);
    ck_assert_uint_eq(update.vote, PEER);
    ck_assert_uint_eq(reply.wait_seq, update.seq); /* R1 */
    assert_no_flag(reply.flags, RAFT_REFUSED);
    ck_assert_uint_eq(reply.number, CAMPAIGN);
    ck_assert_uint_eq(reply.to_boot, PEER_BOOT);
    raft_free(raft);
}
END_TEST

START_TEST(a_second_candidate_of_a_term_is_refused_without_a_write)
{
    start();
    ask(vote_request(PEER, NEXT_TERM, LAST));

    struct raft_packet reply = ask(vote_request(OTHER_PEER, NEXT_TERM, LAST));

    assert_flag(reply.flags, RAFT_REFUSED);
    ck_assert_uint_eq(update.seq, 0);
    raft_free(raft);
}
END_TEST

START_TEST(the_refusal_of_a_shorter_log_waits_until_the_term_is_durable)
{
    start();

    struct raft_packet reply = ask(vote_request(PEER, NEXT_TERM, LAST - 1));

    assert_flag(reply.flags, RAFT_REFUSED);
    ck_assert_uint_eq(update.term, NEXT_TERM);
    ck_assert_uint_ne(update.seq, 0);
    ck_assert_uint_eq(reply.wait_seq, update.seq); /* R6 */
    raft_free(raft);
}
END_TEST

/* Returns the request for a pre-vote. */
static struct raft_packet start_and_campaign(void)
{
    start();
    raft_campaign(raft);
    return take(RAFT_PREVOTE);
}

static struct raft_packet yes_to(struct raft_packet request, node_id from)
{
    uint8_t kind = request.kind == RAFT_PREVOTE ? RAFT_PREVOTE_REPLY : RAFT_VOTE_REPLY;
    struct raft_packet ret = packet_of(kind, from, request.term);
    ret.to_boot = BOOT;
    ret.number = request.number;
    return ret;
}

START_TEST(a_prevote_needs_no_write)
{
    struct raft_packet prevote = start_and_campaign();

    ck_assert_uint_eq(prevote.term, NEXT_TERM);
    ck_assert_uint_eq(prevote.wait_seq, 0); /* R7 */
    ck_assert_uint_eq(update.seq, 0);
    raft_free(raft);
}
END_TEST

/* R20 */
START_TEST(only_a_members_reply_to_this_campaign_counts)
{
    struct raft_packet prevote = start_and_campaign();

    struct raft_packet to_other_campaign = yes_to(prevote, PEER);
    to_other_campaign.number++;
    ck_assert_int_eq(receive(to_other_campaign), ERR_IGNORED);

    struct raft_packet to_earlier_start = yes_to(prevote, PEER);
    to_earlier_start.to_boot--;
    ck_assert_int_eq(receive(to_earlier_start), ERR_IGNORED);

    ck_assert_int_eq(receive(yes_to(prevote, STRANGER)), ERR_IGNORED);
    ck_assert_int_eq(receive(yes_to(prevote, PEER)), OK);
    raft_free(raft);
}
END_TEST

START_TEST(an_election_waits_until_the_term_is_durable)
{
    struct raft_packet prevote = start_and_campaign();

    ck_assert_int_eq(receive(yes_to(prevote, PEER)), OK);
    struct raft_packet vote = take(RAFT_VOTE);
    ck_assert_uint_eq(update.role, RAFT_CANDIDATE);
    ck_assert_uint_eq(update.vote, SELF);
    ck_assert_uint_eq(vote.wait_seq, update.seq); /* R3 */
    ck_assert_uint_eq(vote.pos.index, LAST);

    /* Its own vote is only one of three. */
    uint64_t ticket_of_term = update.seq;
    finish_write();
    ck_assert_int_eq(raft_role(raft), RAFT_CANDIDATE);

    /* With a second vote it leads. It sends its empty entry without waiting for the disk (R5). */
    ck_assert_int_eq(receive(yes_to(vote, OTHER_PEER)), OK);
    struct raft_packet append = take(RAFT_APPEND);
    ck_assert_uint_eq(update.role, RAFT_LEADER);
    ck_assert_uint_eq(update.entries_count, 1);
    ck_assert_int_eq(update.entries[0].kind, RAFT_ENTRY_EMPTY);
    ck_assert_uint_le(append.wait_seq, ticket_of_term);
    ck_assert_uint_eq(append.pos.index, LAST);
    raft_free(raft);
}
END_TEST

/* ---- appends ---------------------------------------------------------------------------------- */
/* An APPEND of the leader of NEXT_TERM, without entries. */
static struct raft_packet append_after(raft_term term, raft_index index)
{
    struct raft_packet ret = packet_of(RAFT_APPEND, PEER, NEXT_TERM);
    ret.pos = (struct raft_pos){term, index};
    return ret;
}

static struct raft_packet with_entry(struct raft_packet append, const struct raft_entry *entry)
{
    append.entries = entry;
    append.entries_count = 1;
    return append;
}

/* The later entries may come from an older leader. */
START_TEST(only_compared_entries_are_acknowledged_and_committed)
{
    enum { COMPARED = BASE + 1 };
    start();
    struct raft_packet append = append_after(TERM, COMPARED);
    append.commit = LAST;

    struct raft_packet reply = ask(append);

    ck_assert_uint_eq(reply.pos.index, COMPARED);
    ck_assert_uint_eq(update.commit, COMPARED);
    ck_assert_uint_eq(reply.wait_seq, update.seq);
    raft_free(raft);
}
END_TEST

START_TEST(an_entry_that_replaces_others_is_acknowledged_when_durable)
{
    enum { CONFLICT = BASE + 2, TICKET_OF_ENTRY = 2 };
    const struct raft_entry entry = {.pos = {NEXT_TERM, CONFLICT}, .kind = RAFT_ENTRY_DATA, .size_bytes = ENTRY_BYTES};
    struct raft_packet probe = append_after(TERM, CONFLICT - 1);
    probe.commit = CONFLICT - 1;
    start();
    ask(probe); /* the first ticket stores the new term */

    struct raft_packet reply = ask(with_entry(probe, &entry));
    ck_assert_uint_eq(update.truncate_from, CONFLICT);
    ck_assert_uint_eq(update.entries_count, 1);
    ck_assert_uint_eq(update.seq, TICKET_OF_ENTRY);
    ck_assert_uint_eq(reply.pos.index, CONFLICT);
    ck_assert_uint_eq(reply.wait_seq, TICKET_OF_ENTRY);

    /* A repetition writes nothing, but its reply waits for the same write. */
    reply = ask(with_entry(probe, &entry));
    ck_assert_uint_eq(update.seq, 0);
    ck_assert_uint_eq(reply.wait_seq, TICKET_OF_ENTRY);
    raft_free(raft);
}
END_TEST

START_TEST(an_append_beyond_the_log_is_refused_with_its_end)
{
    start();

    struct raft_packet reply = ask(append_after(NEXT_TERM, LAST + 7));

    assert_flag(reply.flags, RAFT_REFUSED);
    ck_assert_uint_eq(reply.hint.index, LAST);
    ck_assert_uint_eq(reply.hint.term, TERM);
    raft_free(raft);
}
END_TEST

START_TEST(the_hint_of_a_refusal_skips_entries_of_higher_terms)
{
    start();

    struct raft_packet reply = ask(append_after(BASE_TERM, LAST - 1));

    assert_flag(reply.flags, RAFT_REFUSED);
    ck_assert_uint_eq(reply.hint.index, BASE);
    raft_free(raft);
}
END_TEST

START_TEST(an_unknown_term_matches_no_entry)
{
    start();

    struct raft_packet reply = ask(append_after(/* term */ 0, LAST - 1));

    assert_flag(reply.flags, RAFT_REFUSED);
    raft_free(raft);
}
END_TEST

START_TEST(an_append_below_the_commit_index_is_answered_with_that_index)
{
    start();

    struct raft_packet reply = ask(append_after(BASE_TERM, BASE - 2));

    assert_no_flag(reply.flags, RAFT_REFUSED);
    ck_assert_uint_eq(reply.pos.index, BASE);
    raft_free(raft);
}
END_TEST

START_TEST(an_old_leader_is_refused_with_the_new_term)
{
    start();
    struct raft_packet append = append_after(BASE_TERM, BASE - 2);
    ask(append);

    append.term = TERM;
    struct raft_packet reply = ask(append);

    assert_flag(reply.flags, RAFT_REFUSED);
    ck_assert_uint_eq(reply.term, NEXT_TERM);
    raft_free(raft);
}
END_TEST

START_TEST(an_append_with_an_invalid_entry_is_ignored)
{
    const struct raft_entry after_a_gap = {.pos = {NEXT_TERM, LAST + 2}, .kind = RAFT_ENTRY_DATA};
    const struct raft_entry without_its_config = {.pos = {NEXT_TERM, LAST + 1}, .kind = RAFT_ENTRY_CONFIG};
    start();

    ck_assert_int_eq(receive(with_entry(append_after(TERM, LAST), &after_a_gap)), ERR_IGNORED);
    ck_assert_int_eq(receive(with_entry(append_after(TERM, LAST), &without_its_config)), ERR_IGNORED);

    raft_check(raft);
    raft_free(raft);
}
END_TEST

/* ---- amnesia (R19) ---------------------------------------------------------------------------- */
enum { PROMISED_TERM = TERM + 2, PROMISED_LAST = LAST + 2, LEADERS_TERM = PROMISED_TERM + 1 };

/* The promise file has a later term, a vote, and entries that the log lacks. */
static void start_with_lost_entries(void)
{
    struct raft_boot boot = plain_boot();
    boot.promised_term = PROMISED_TERM;
    boot.promised_vote = OTHER_PEER;
    boot.promised_last = (struct raft_pos){TERM, PROMISED_LAST};
    start_from(boot);
}

START_TEST(a_node_that_lost_entries_neither_votes_nor_campaigns)
{
    start_with_lost_entries();
    ck_assert(status().amnesia);
    ck_assert_uint_eq(status().term, PROMISED_TERM);
    ck_assert_uint_eq(status().vote, OTHER_PEER);

    /* Not even a candidate with a much newer log gets an answer. */
    struct raft_packet request = packet_of(RAFT_VOTE, PEER, LEADERS_TERM + 1);
    request.pos = (struct raft_pos){LEADERS_TERM, 2 * PROMISED_LAST};
    ck_assert_int_eq(receive(request), ERR_IGNORED);
    request.kind = RAFT_PREVOTE;
    ck_assert_int_eq(receive(request), ERR_IGNORED);

    raft_campaign(raft);
    ck_assert_int_eq(raft_role(raft), RAFT_FOLLOWER);
    raft_free(raft);
}
END_TEST

START_TEST(amnesia_ends_when_the_lost_entries_are_durable)
{
    const struct raft_entry entries[] = {{.pos = {TERM, LAST + 1}, .kind = RAFT_ENTRY_DATA},
                                         {.pos = {LEADERS_TERM, PROMISED_LAST}, .kind = RAFT_ENTRY_EMPTY}};
    struct raft_packet append = append_after(TERM, LAST);
    append.term = LEADERS_TERM;
    append.entries = entries;
    append.entries_count = ARRAY_LEN(entries);
    append.commit = PROMISED_LAST;
    start_with_lost_entries();

    struct raft_packet reply = ask(append);
    assert_flag(reply.flags, RAFT_AMNESIA);
    ck_assert(status().amnesia);
    ck_assert_uint_eq(update.apply_from, BASE + 1);

    finish_write();
    ck_assert(!status().amnesia);
    raft_free(raft);
}
END_TEST

/* The leader knows only of the acknowledgements that have reached it. */
START_TEST(a_leader_that_knows_of_a_smaller_loss_does_not_shorten_amnesia)
{
    enum { KNOWN_TO_LEADER = PROMISED_LAST - 1 };
    struct raft_boot boot = plain_boot();
    boot.promised_term = TERM;
    boot.promised_last = (struct raft_pos){TERM, PROMISED_LAST};
    start_from(boot);

    /* The same leader reports the loss, and sends all that it knows to be lost. */
    const struct raft_entry entry = {.pos = {TERM, KNOWN_TO_LEADER}, .kind = RAFT_ENTRY_DATA};
    struct raft_packet append = with_entry(append_after(TERM, LAST), &entry);
    append.term = TERM;
    append.commit = KNOWN_TO_LEADER;
    append.flags = RAFT_FORGOT;
    append.hint = entry.pos;
    ask(append);
    finish_write();

    ck_assert(status().amnesia);
    ck_assert_uint_eq(update.promised.index, PROMISED_LAST);
    raft_free(raft);
}
END_TEST

/* ---- installs --------------------------------------------------------------------------------- */
enum { TARGET = 20 };

/* The leader of NEXT_TERM offers a full install. */
static struct raft_packet offer_of(raft_term target_term, raft_index target_index)
{
    struct raft_packet ret = packet_of(RAFT_INSTALL, PEER, NEXT_TERM);
    ret.install = (struct raft_install){.session = SESSION,
                                        .kind = RAFT_FULL,
                                        .target = {target_term, target_index},
                                        .config_pos = {BASE_TERM, 1},
                                        .config = three_voters.config};
    return ret;
}

/* The offer of a later leader, which has applied less than this node has compacted. */
static struct raft_packet later_offer_before_the_base(void)
{
    struct raft_packet ret = offer_of(BASE_TERM, BASE - 1);
    ret.from = OTHER_PEER;
    ret.term = NEXT_TERM + 1;
    ret.install.session = 1;
    return ret;
}

static void start_with_damaged_log(void)
{
    struct raft_boot boot = plain_boot();
    boot.suspect_log = true;
    start_from(boot);
}

START_TEST(a_damaged_log_refuses_appends_and_deltas)
{
    start_with_damaged_log();

    struct raft_packet append = append_after(TERM, LAST);
    append.commit = LAST;
    struct raft_packet reply = ask(append);
    ck_assert_uint_eq(reply.flags, RAFT_REFUSED | RAFT_INSTALLING | RAFT_AMNESIA);
    finish_write();

    struct raft_packet delta = offer_of(NEXT_TERM, TARGET);
    delta.install.kind = RAFT_DELTA;
    delta.install.base = BASE;
    reply = ask(delta);
    assert_flag(reply.flags, RAFT_REFUSED);

    /* A full install is still possible. */
    struct raft_packet full = offer_of(NEXT_TERM, TARGET);
    full.install.session++;
    ask(full);
    assert_flag(update.flags, RAFT_UPDATE_INSTALL_IN);
    raft_free(raft);
}
END_TEST

START_TEST(a_full_install_repairs_a_damaged_log_once)
{
    const struct raft_packet offer = offer_of(NEXT_TERM, TARGET);
    start_with_damaged_log();

    struct raft_packet reply = ask(offer);
    assert_flag(update.flags, RAFT_UPDATE_INSTALL_IN);
    ck_assert_uint_eq(reply.wait_seq, update.seq); /* R14 */
    finish_write();

    /* The end of an earlier session has no effect. */
    raft_install_received(raft, SESSION - 1, /* ok */ true);
    ck_assert(!raft_has_update(raft));

    raft_install_received(raft, SESSION, /* ok */ true);
    raft_check(raft);
    reply = take(RAFT_INSTALL_REPLY);
    assert_flag(update.flags, RAFT_UPDATE_INSTALLED);
    ck_assert_uint_eq(reply.pos.index, TARGET);
    ck_assert_uint_eq(reply.wait_seq, update.seq); /* R14 */

    finish_write();
    ck_assert_uint_eq(status().applied, TARGET);
    ck_assert_uint_eq(status().base.index, TARGET);
    ck_assert(!status().installing);

    /* A repeated offer is only acknowledged. */
    reply = ask(offer);
    assert_no_flag(update.flags, RAFT_UPDATE_INSTALL_IN);
    ck_assert_uint_eq(reply.pos.index, TARGET);
    raft_free(raft);
}
END_TEST

START_TEST(a_damaged_log_may_lose_applied_entries)
{
    struct raft_boot boot = plain_boot();
    boot.suspect_log = true;
    boot.applied = boot.commit = LAST;
    boot.sizes = NULL;
    start_from(boot);

    /* The install ends below the applied index. */
    ask(offer_of(TERM, LAST - 1));
    finish_write();
    raft_install_received(raft, SESSION, /* ok */ true);
    raft_check(raft);
    take(RAFT_INSTALL_REPLY);
    finish_write();

    ck_assert_uint_eq(status().last.index, LAST - 1);
    ck_assert_uint_eq(status().applied, LAST - 1);
    ck_assert_uint_eq(status().commit, LAST - 1);
    ck_assert(status().amnesia); /* it may have acknowledged LAST */
    raft_free(raft);
}
END_TEST

/* The leader has counted this node's copy of LAST for a commit, but has not applied that entry yet. */
START_TEST(amnesia_lasts_until_the_entries_that_an_install_has_dropped_are_back)
{
    struct raft_boot boot = plain_boot();
    boot.suspect_log = true;
    boot.applied = boot.commit = LAST;
    boot.promised_term = TERM;
    boot.promised_last = (struct raft_pos){TERM, LAST};
    boot.sizes = NULL;
    start_from(boot);

    struct raft_packet offer = offer_of(TERM, LAST - 1);
    offer.term = TERM;
    ask(offer);
    finish_write();
    raft_install_received(raft, SESSION, /* ok */ true);
    take(RAFT_INSTALL_REPLY);
    finish_write();

    /* The node must not vote for a candidate that lacks LAST, also after a restart. */
    ck_assert_uint_eq(status().last.index, LAST - 1);
    ck_assert(status().amnesia);
    ck_assert_uint_eq(update.promised.index, LAST);

    const struct raft_entry entry = {.pos = {TERM, LAST}, .kind = RAFT_ENTRY_DATA};
    struct raft_packet append = with_entry(append_after(TERM, LAST - 1), &entry);
    append.term = TERM;
    ask(append);
    finish_write();

    ck_assert(!status().amnesia);
    raft_free(raft);
}
END_TEST

START_TEST(amnesia_lasts_until_a_lost_vote_is_durable_again)
{
    struct raft_boot boot = plain_boot();
    boot.promised_term = TERM;
    boot.promised_vote = PEER;
    start_from(boot);

    struct raft_packet append = append_after(TERM, LAST);
    append.term = TERM;
    append.commit = LAST;
    ask(append);
    ck_assert(status().amnesia); /* as it would be after a restart */

    finish_write();
    ck_assert(!status().amnesia);
    raft_free(raft);
}
END_TEST

START_TEST(amnesia_lasts_until_the_repair_of_a_damaged_log_is_durable)
{
    struct raft_boot boot = plain_boot();
    boot.suspect_log = true;
    start_from(boot);

    /* The log has the target, so the install keeps it, and all its entries are durable already. */
    struct raft_packet offer = offer_of(TERM, LAST);
    offer.term = TERM;
    ask(offer);
    finish_write();
    raft_install_received(raft, SESSION, /* ok */ true);
    take(RAFT_INSTALL_REPLY);

    struct raft_packet append = append_after(TERM, LAST);
    append.term = TERM;
    ck_assert_int_eq(receive(append), OK);
    ck_assert(status().amnesia); /* as it would be after a restart */

    finish_write();
    ck_assert(!status().amnesia);
    raft_free(raft);
}
END_TEST

START_TEST(a_removed_replica_does_not_go_back)
{
    /* A removed replica has no rows, and the marker of an install that never ends. */
    struct raft_boot boot = plain_boot();
    boot.install = (struct raft_install){.session = UINT64_MAX, .kind = RAFT_FULL, .config = three_voters.config};
    boot.applied = 0;
    start_from(boot);

    struct raft_packet reply = ask(offer_of(BASE_TERM, BASE - 1));
    assert_flag(reply.flags, RAFT_REFUSED);
    finish_write();

    /* It accepts an install up to its base, even one in which it is no member. */
    struct raft_packet offer = offer_of(BASE_TERM, BASE);
    offer.install.session++;
    offer.install.config = (struct raft_config){.voters = {PEER, OTHER_PEER}, .voters_count = 2};
    reply = ask(offer);
    assert_no_flag(reply.flags, RAFT_REFUSED);
    finish_write();

    reply = ask(later_offer_before_the_base());
    assert_flag(reply.flags, RAFT_REFUSED);
    raft_free(raft);
}
END_TEST

/* The disk of a node that has stopped during a full install. The old rows are removed. */
static struct raft_boot boot_during_install(void)
{
    struct raft_boot ret = plain_boot();
    ret.install = offer_of(TERM, TARGET).install;
    ret.applied = 0;
    return ret;
}

/* The voter has begun a full install, so its applied index no longer protects the entries up to its base. */
START_TEST(a_voter_does_not_go_back_with_a_second_install)
{
    start_from(boot_during_install());

    struct raft_packet reply = ask(later_offer_before_the_base());

    assert_flag(reply.flags, RAFT_REFUSED);
    ck_assert_uint_ge(reply.commit, BASE); /* so that the leader can apply that far */
    raft_free(raft);
}
END_TEST

static void start_during_install_with_committed_log(void)
{
    struct raft_boot boot = boot_during_install();
    boot.commit = LAST;
    start_from(boot);
}

START_TEST(during_an_install_a_node_votes_but_does_not_apply_campaign_or_read)
{
    start_during_install_with_committed_log();
    ck_assert(!raft_has_update(raft));

    raft_tick(raft, 10 * raft->options.election_ticks);
    ck_assert_int_eq(raft_role(raft), RAFT_FOLLOWER);

    ck_assert_int_eq(raft_read(raft, /* tag */ 1), ERR_UNREADY);

    struct raft_packet reply = ask(vote_request(OTHER_PEER, NEXT_TERM, LAST));
    assert_no_flag(reply.flags, RAFT_REFUSED);
    raft_free(raft);
}
END_TEST

START_TEST(an_install_continues_after_a_restart)
{
    enum { READ_ROUND = 8 };
    start_during_install_with_committed_log();

    /* The refusal of an append tells the leader which install is unfinished. */
    struct raft_packet reply = ask(append_after(TERM, LAST));
    ck_assert_uint_eq(reply.flags, RAFT_REFUSED | RAFT_INSTALLING);
    ck_assert_uint_eq(reply.install.session, SESSION);

    /* Meanwhile the node confirms the leader. */
    struct raft_packet heartbeat = packet_of(RAFT_HEARTBEAT, PEER, NEXT_TERM);
    heartbeat.number = READ_ROUND;
    reply = ask(heartbeat);
    ck_assert_uint_eq(reply.number, READ_ROUND);

    ask(offer_of(TERM, TARGET));
    assert_flag(update.flags, RAFT_UPDATE_INSTALL_IN);
    ck_assert_uint_eq(update.install_in.session, SESSION);
    raft_free(raft);
}
END_TEST

/* ---- memory ----------------------------------------------------------------------------------- */
/* A node may have 4,096 groups. */
START_TEST(an_idle_group_needs_little_memory)
{
    enum { GROUP_MAX_BYTES = 16 * 1024, PEERS = RAFT_MEMBERS_MAX - 1 };
    start();

    size_t bytes = sizeof(*raft);
    for (size_t i = 0; i < ARRAY_LEN(raft->out); i++)
        bytes += raft->out[i].packets_capacity * sizeof(struct raft_packet) +
                 raft->out[i].entries_capacity * sizeof(struct raft_entry);
    bytes += raft->log.sums_capacity * sizeof(uint64_t);
    bytes += raft->configs_capacity * sizeof(struct raft_config_at);
    bytes += PEERS * sizeof(struct progress);

    ck_assert_uint_lt(bytes, GROUP_MAX_BYTES);
    raft_free(raft);
}
END_TEST

Suite *suite_rules(void)
{
    return UNIT_SUITE(
        "rules", 10, a_packet_of_no_known_kind_changes_nothing, a_vote_waits_until_it_is_durable,
        a_second_candidate_of_a_term_is_refused_without_a_write,
        the_refusal_of_a_shorter_log_waits_until_the_term_is_durable, a_prevote_needs_no_write,
        only_a_members_reply_to_this_campaign_counts, an_election_waits_until_the_term_is_durable,
        only_compared_entries_are_acknowledged_and_committed,
        an_entry_that_replaces_others_is_acknowledged_when_durable, an_append_beyond_the_log_is_refused_with_its_end,
        the_hint_of_a_refusal_skips_entries_of_higher_terms, an_unknown_term_matches_no_entry,
        an_append_below_the_commit_index_is_answered_with_that_index, an_old_leader_is_refused_with_the_new_term,
        an_append_with_an_invalid_entry_is_ignored, a_node_that_lost_entries_neither_votes_nor_campaigns,
        amnesia_ends_when_the_lost_entries_are_durable, a_leader_that_knows_of_a_smaller_loss_does_not_shorten_amnesia,
        a_damaged_log_refuses_appends_and_deltas, a_full_install_repairs_a_damaged_log_once,
        a_damaged_log_may_lose_applied_entries, amnesia_lasts_until_the_entries_that_an_install_has_dropped_are_back,
        amnesia_lasts_until_a_lost_vote_is_durable_again, amnesia_lasts_until_the_repair_of_a_damaged_log_is_durable,
        a_removed_replica_does_not_go_back, a_voter_does_not_go_back_with_a_second_install,
        during_an_install_a_node_votes_but_does_not_apply_campaign_or_read, an_install_continues_after_a_restart,
        an_idle_group_needs_little_memory);
}

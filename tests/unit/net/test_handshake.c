/* SPDX-License-Identifier: Apache-2.0 */
/* Handshakes: which peers are accepted and which are refused, with which error on both sides,
 * and what a node stores about a peer. A node that restarts is accepted again. */
#include "suites.h"

#include <netinet/in.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "net/inner.h"
#include "rig.h"
#include "sys/clock.h"
#include "sys/log.h"
#include "wire/limits.h"

START_TEST(two_nodes_connect)
{
    static struct rig rigs[2];
    rig_cluster(rigs, 2);
    ck_assert_uint_eq(rig_seen(&rigs[0], 2).info.id, 2);
    ck_assert_uint_eq(rig_seen(&rigs[0], 2).info.incarnation, 1002);
    ck_assert_uint_eq(rig_seen(&rigs[0], 2).info.boot, 7);
    ck_assert_uint_eq(rig_seen(&rigs[0], 2).info.version, 1);
    ck_assert_str_eq(rig_seen(&rigs[0], 2).info.http_address, "127.0.0.1:80");
    struct net_status status = rig_status(&rigs[0]);
    ck_assert_uint_eq(status.peers_count, 1);
    ck_assert(status.peers[0].is_up && status.peers[0].can_send && status.peers[0].can_receive);
    ck_assert_uint_eq(status.peers[0].connects, 1);
    ck_assert_uint_gt(status.peers[0].heard_ms, 0);
    ck_assert_str_eq(status.peers[0].http_address, "127.0.0.1:80");
    rig_stop_all(rigs, 2);
}
END_TEST

struct refusal {
    enum net_refusal reason;
    enum err err;
    const char *words;
    void (*change)(struct hello *hello);
};

static void change_version(struct hello *hello)
{
    hello->version_min = hello->version_max = 99;
}
static void change_level(struct hello *hello)
{
    hello->feature_level = 1;
}
static void change_cluster(struct hello *hello)
{
    hello->cluster_id = bytes_of_string("another");
}
static void change_identity(struct hello *hello)
{
    hello->identity.id[5] = hello->identity.id[15] = 1;
}
static void change_to_relative(struct hello *hello)
{
    hello->identity.id[5] = 1;
}
static void change_to_self(struct hello *hello)
{
    strcpy(hello->name, "1");
}
static void change_to(struct hello *hello)
{
    strcpy(hello->to_name, "3");
}
static void change_to_id(struct hello *hello)
{
    hello->to = 3;
}
static void change_id(struct hello *hello)
{
    hello->node = 1;
}
/* Node 2 has lost its data, and its provisional id is that of the receiver. */
static void change_to_empty(struct hello *hello)
{
    hello->node = 1;
    hello->incarnation = 9;
    hello->identity = (struct cluster_identity){0};
}
static void change_slots(struct hello *hello)
{
    hello->slot_count = 32;
}
static void change_member(struct hello *hello)
{
    hello->node = 4;
    strcpy(hello->name, "4");
    hello->identity = (struct cluster_identity){0};
}
/* An empty node in place of node 2. */
static void change_to_new(struct hello *hello)
{
    hello->node = 4;
    strcpy(hello->name, "4");
    hello->identity = (struct cluster_identity){0};
    hello->peer_address = bytes_of_string("127.0.0.1:9");
}
static void change_incarnation(struct hello *hello)
{
    hello->incarnation = 9;
}
static void change_boot(struct hello *hello)
{
    hello->boot = 6;
}
static void change_nonce(struct hello *hello)
{
    hello->nonce[0] = 77;
}

static const struct refusal refusals[] = {
    {NET_REFUSAL_VERSION, ERR_WRONG_FORMAT, "upgrade one version", change_version},
    {NET_REFUSAL_VERSION, ERR_WRONG_FORMAT, "upgrade all nodes to 0.2.0 first", change_level},
    {NET_REFUSAL_CLUSTER, ERR_WRONG_IDENTITY, "belongs to cluster 'another'", change_cluster},
    {NET_REFUSAL_CLUSTER, ERR_WRONG_IDENTITY, "has data of the cluster 0700000000010000, since", change_identity},
    {NET_REFUSAL_CLUSTER, ERR_WRONG_IDENTITY, "a restore has put node", change_to_relative},
    {NET_REFUSAL_SELF, ERR_WRONG_IDENTITY, "two processes have the name", change_to_self},
    {NET_REFUSAL_WRONG_NODE, ERR_WRONG_IDENTITY, "node 1 is at the address", change_to},
    {NET_REFUSAL_WRONG_NODE, ERR_WRONG_IDENTITY, "node 1 has the id 1, not 3", change_to_id},
    {NET_REFUSAL_WRONG_NODE, ERR_WRONG_IDENTITY, "node 2 has the data directory of node 1", change_id},
    {NET_REFUSAL_INCARNATION, ERR_NEW_DIRECTORY, "node 2 has a new data directory", change_to_empty},
    {NET_REFUSAL_SLOT_COUNT, ERR_WRONG_IDENTITY, "has 32 slots", change_slots},
    {NET_REFUSAL_NO_MEMBER, ERR_WRONG_IDENTITY, "'lethectl node add', or 'lethectl node replace'", change_member},
    {NET_REFUSAL_NO_MEMBER, ERR_WRONG_IDENTITY, "'lethectl node replace 2 4@127.0.0.1:9'", change_to_new},
    {NET_REFUSAL_INCARNATION, ERR_NEW_DIRECTORY, "new data directory", change_incarnation},
    {NET_REFUSAL_ROLLED_BACK, ERR_OLD_DIRECTORY, "is an old copy", change_boot},
    {NET_REFUSAL_COPIED, ERR_OLD_DIRECTORY, "directory is a copy", change_nonce},
};

/* A valid HELLO of node 2, then each kind of invalid one. */
START_TEST(handshakes_are_refused_with_a_reason)
{
    static struct rig rig;
    rig_init(&rig, 1);
    rig_start(&rig);
    rig_member(&rig, 2, "127.0.0.1:9");
    struct raw good;
    raw_connect(&good, net_port(rig.net));
    struct hello hello;
    raw_hello_fill(&hello, 2, 1);
    raw_hello(&good, &hello);
    struct hello_reply reply;
    raw_reply(&good, &reply);
    ck_assert_int_eq(reply.err, OK);
    ck_assert_uint_eq(reply.version, 1);
    ck_assert_uint_eq(reply.hello.node, 1);
    for (size_t i = 0; i < sizeof(refusals) / sizeof(refusals[0]); i++) {
        struct raw bad;
        raw_connect(&bad, net_port(rig.net));
        raw_hello_fill(&hello, 2, 1);
        refusals[i].change(&hello);
        uint64_t before = rig_status(&rig).refused_here[refusals[i].reason];
        raw_hello(&bad, &hello);
        raw_reply(&bad, &reply);
        ck_assert_int_eq(reply.err, refusals[i].err);
        ck_assert_uint_eq(reply.version, 0);
        char text[256];
        snprintf(text, sizeof(text), "%.*s", (int)reply.text.len, (const char *)reply.text.data);
        ck_assert_msg(strstr(text, refusals[i].words) != NULL, "'%s'", text);
        ck_assert(raw_is_closed_within(&bad, UNIT_WAIT_MS));
        struct net_status status = rig_status(&rig);
        ck_assert_uint_eq(status.refused_here[refusals[i].reason], before + 1);
        raw_close(&bad);
    }
    ck_assert(!raw_is_closed_within(&good, 100)); /* refused connections do not affect it */
    ck_assert_uint_eq(rig_status(&rig).peers[0].incarnation, 1002);
    raw_close(&good);
    rig_stop(&rig);
}
END_TEST

/* Its certificate is still valid, and says nothing about ids. */
START_TEST(a_removed_node_cannot_make_up_an_id)
{
    static struct rig rig;
    struct raw raw;
    struct hello hello;
    struct hello_reply reply;
    rig_init(&rig, 1);
    rig_start(&rig);
    rig_member(&rig, 2, NULL);
    raw_connect(&raw, net_port(rig.net));
    raw_hello_fill(&hello, 2, 1);
    hello.node = 9;
    raw_hello(&raw, &hello);
    raw_reply(&raw, &reply);
    ck_assert_int_eq(reply.err, ERR_WRONG_IDENTITY);
    raw_close(&raw);
    rig_stop(&rig);
}
END_TEST

/* A node with an empty data directory takes part in nothing. It accepts every data directory until it belongs to a
 * cluster; then all connections are made again. */
START_TEST(an_empty_node_tells_an_unlisted_one_to_correct_the_list)
{
    static struct rig rig;
    rig_init(&rig, 1);
    rig.options.identity = (struct cluster_identity){0};
    rig_start(&rig);
    struct hello hello;
    struct hello_reply reply;
    struct raw raw;
    raw_connect(&raw, net_port(rig.net));
    raw_hello_fill(&hello, 2, 1);
    raw_hello(&raw, &hello);
    raw_reply(&raw, &reply);

    char text[256];
    snprintf(text, sizeof(text), "%.*s", (int)reply.text.len, (const char *)reply.text.data);
    ck_assert_msg(strstr(text, "'cluster.members' of node 1 does not list node 2") != NULL, "'%s'", text);
    raw_close(&raw);
    rig_stop(&rig);
}
END_TEST

START_TEST(an_empty_node_accepts_any_cluster)
{
    static struct rig rig;
    rig_init(&rig, 1);
    rig.options.identity = (struct cluster_identity){0};
    rig_start(&rig);
    rig_member(&rig, 2, "127.0.0.1:9");
    struct hello hello;
    struct hello_reply reply;
    struct raw raw, other;
    raw_connect(&raw, net_port(rig.net));
    raw_hello_fill(&hello, 2, 1);
    raw_hello(&raw, &hello);
    raw_reply(&raw, &reply);
    ck_assert_int_eq(reply.err, OK);
    ck_assert(cluster_identity_is_none(&reply.hello.identity));
    raw_connect(&other, net_port(rig.net));
    hello.incarnation++;
    hello.identity.id[9] = 1;
    raw_hello(&other, &hello);
    raw_reply(&other, &reply);
    ck_assert_int_eq(reply.err, OK);
    rig_identity(&rig, &(struct cluster_identity){.id = {7}});
    ck_assert(raw_is_closed_within(&other, UNIT_WAIT_MS));
    raw_close(&raw);
    raw_close(&other);
    raw_connect(&raw, net_port(rig.net));
    raw_hello(&raw, &hello);
    raw_reply(&raw, &reply);
    ck_assert_int_eq(reply.err, ERR_WRONG_IDENTITY);
    ck_assert_uint_eq(reply.hello.identity.id[0], 7);
    raw_close(&raw);
    raw_connect(&raw, net_port(rig.net));
    raw_hello_fill(&hello, 2, 1);
    raw_hello(&raw, &hello);
    raw_reply(&raw, &reply); /* the data directory of the other cluster is forgotten */
    ck_assert_int_eq(reply.err, OK);
    raw_close(&raw);
    rig_stop(&rig);
}
END_TEST

START_TEST(known_incarnation_and_boot_are_checked)
{
    static struct rig rig;
    rig_init(&rig, 1);
    struct net_member member = {.id = 2, .name = "2", .address = "127.0.0.1:9", .incarnation = 1002, .boot = 9};
    rig.options.members = &member;
    rig.options.members_count = 1;
    rig_start(&rig);
    struct hello hello;
    struct hello_reply reply;
    struct raw raw;
    raw_connect(&raw, net_port(rig.net));
    raw_hello_fill(&hello, 2, 1);
    raw_hello(&raw, &hello); /* start 7, although 9 was seen before */
    raw_reply(&raw, &reply);
    ck_assert_int_eq(reply.err, ERR_OLD_DIRECTORY);
    raw_close(&raw);
    raw_connect(&raw, net_port(rig.net));
    hello.boot = 10;
    raw_hello(&raw, &hello);
    raw_reply(&raw, &reply);
    ck_assert_int_eq(reply.err, OK);
    ck_assert_uint_eq(rig_status(&rig).peers[0].boot, 10);
    raw_close(&raw);
    rig_stop(&rig);
}
END_TEST

struct memory {
    enum err answer;
    unsigned asked;
    struct net_identity last;
};
static struct memory memory; /* written in the thread of the loop, read between handshakes */

static enum err on_peer_learn(const struct net_identity *peer, struct why *why, void *arg)
{
    (void)arg;
    memory.asked++;
    memory.last = *peer;
    return memory.answer == OK ? OK : why_set(why, memory.answer, "no space");
}

static enum err greet(struct raw *raw, struct rig *rig, const struct hello *hello)
{
    struct hello_reply reply;
    raw_connect(raw, net_port(rig->net));
    raw_hello(raw, hello);
    raw_reply(raw, &reply);
    return reply.err;
}

struct known {
    struct rig *rig;
    uint64_t incarnation;
};

static void set_known(void *arg)
{
    const struct known *known = arg;
    struct net_member member = {.id = 2, .name = "2", .address = "127.0.0.1:9", .incarnation = known->incarnation};
    net_set_members(known->rig->net, &member, 1);
}

static void set_known_of(struct rig *rig, uint64_t incarnation)
{
    struct known known = {rig, incarnation};
    rig_do(rig, set_known, &known);
}

/* A new node lost its disk before the cluster had recorded its data directory. This node has met the first one, which
 * had more starts than the one that was recorded. */
START_TEST(the_recorded_data_directory_replaces_the_one_that_was_met)
{
    static struct rig rig;
    rig_init(&rig, 1);
    rig_start(&rig);
    struct hello hello;
    struct raw first, second;
    raw_hello_fill(&hello, 2, 1);
    set_known_of(&rig, 0);
    ck_assert_int_eq(greet(&first, &rig, &hello), OK);
    hello.incarnation++;
    hello.boot = 1;
    hello.nonce[0]++;
    ck_assert_int_eq(greet(&second, &rig, &hello), ERR_NEW_DIRECTORY);
    raw_close(&second);
    set_known_of(&rig, hello.incarnation);
    ck_assert(raw_is_closed_within(&first, UNIT_WAIT_MS));
    raw_close(&first);
    ck_assert_int_eq(greet(&second, &rig, &hello), OK);
    set_known_of(&rig, hello.incarnation); /* the same again changes nothing */
    ck_assert(!raw_is_closed_within(&second, 100));
    raw_close(&second);
    rig_stop(&rig);
}
END_TEST

/* A new start of a peer is stored once, before the peer gets its reply. If storing it fails, the
 * peer is refused. */
START_TEST(an_accepted_peer_is_stored_before_the_reply)
{
    static struct rig rig;
    rig_init(&rig, 1);
    memory = (struct memory){.answer = ERR_DISK_FAILED};
    rig.options.events.on_peer_learn = on_peer_learn;
    rig_start(&rig);
    rig_member(&rig, 2, "127.0.0.1:9");
    struct hello hello;
    struct raw raw;
    raw_hello_fill(&hello, 2, 1);
    ck_assert_int_eq(greet(&raw, &rig, &hello), ERR_DISK_FAILED);
    ck_assert(raw_is_closed_within(&raw, UNIT_WAIT_MS));
    raw_close(&raw);
    struct net_status status = rig_status(&rig);
    ck_assert_uint_eq(status.refused_here[NET_REFUSAL_UNSAVED], 1);
    ck_assert(!status.peers[0].can_receive);
    ck_assert_uint_eq(status.peers[0].boot, 0);
    memory.answer = OK;
    for (int i = 0; i < 2; i++) { /* a start that is already stored */
        ck_assert_int_eq(greet(&raw, &rig, &hello), OK);
        raw_close(&raw);
        ck_assert_uint_eq(memory.asked, 2);
    }
    ck_assert_uint_eq(memory.last.id, 2);
    ck_assert_uint_eq(memory.last.incarnation, 1002);
    ck_assert_uint_eq(memory.last.boot, 7);
    ck_assert_mem_eq(memory.last.nonce, hello.nonce, sizeof(hello.nonce));
    hello.incarnation++; /* a refused peer is not stored */
    ck_assert_int_eq(greet(&raw, &rig, &hello), ERR_NEW_DIRECTORY);
    raw_close(&raw);
    ck_assert_uint_eq(memory.asked, 2);
    hello.incarnation--;
    hello.boot = 8;
    hello.nonce[0]++;
    ck_assert_int_eq(greet(&raw, &rig, &hello), OK);
    raw_close(&raw);
    ck_assert_uint_eq(memory.asked, 3);
    ck_assert_uint_eq(memory.last.boot, 8);
    rig_stop(&rig);
}
END_TEST

/* The connecting side stores the peer before it sends anything. */
START_TEST(a_peer_that_replies_is_stored_too)
{
    static struct rig rig;
    rig_init(&rig, 1);
    memory = (struct memory){.answer = ERR_DISK_FAILED};
    rig.options.events.on_peer_learn = on_peer_learn;
    rig_start(&rig);
    char address[64];
    int listen_fd = raw_listen(address, 0);
    rig_member(&rig, 2, address);
    struct raw raw;
    struct hello_reply reply;
    raw_accept(listen_fd, &raw);
    raw_welcome(&raw, 2);
    raw_reply(&raw, &reply);
    ck_assert_int_eq(reply.err, ERR_DISK_FAILED);
    ck_assert(raw_is_closed_within(&raw, UNIT_WAIT_MS));
    raw_close(&raw);
    ck_assert(!rig_status(&rig).peers[0].can_send);
    close(listen_fd);
    rig_stop(&rig);
}
END_TEST

/* The nonce of a peer is still checked after this node has restarted. */
START_TEST(a_stored_nonce_is_checked)
{
    static struct rig rig;
    rig_init(&rig, 1);
    struct hello hello;
    raw_hello_fill(&hello, 2, 1);
    memory = (struct memory){.answer = OK};
    rig.options.events.on_peer_learn = on_peer_learn;
    struct net_member member = {.id = 2,
                                .name = "2",
                                .address = "127.0.0.1:9",
                                .incarnation = hello.incarnation,
                                .boot = hello.boot,
                                .has_nonce = true};
    memcpy(member.nonce, hello.nonce, sizeof(member.nonce));
    rig.options.members = &member;
    rig.options.members_count = 1;
    rig_start(&rig);
    struct raw raw;
    hello.nonce[3]++;
    ck_assert_int_eq(greet(&raw, &rig, &hello), ERR_OLD_DIRECTORY);
    raw_close(&raw);
    ck_assert_uint_eq(rig_status(&rig).refused_here[NET_REFUSAL_COPIED], 1);
    hello.nonce[3]--;
    ck_assert_int_eq(greet(&raw, &rig, &hello), OK);
    raw_close(&raw);
    ck_assert_uint_eq(memory.asked, 0); /* there was nothing new to store */
    rig_stop(&rig);
}
END_TEST

/* A copy of a data directory counts its own starts. If it was started more often than the original,
 * its start counter alone would not reveal it. */
START_TEST(an_old_copy_with_more_starts_is_refused)
{
    static struct rig rig;
    rig_init(&rig, 1);
    rig_start(&rig);
    rig_member(&rig, 2, "127.0.0.1:9");
    struct hello hello;
    struct raw raw;
    uint8_t starts[3 * HELLO_START_BYTES] = {0};
    raw_hello_fill(&hello, 2, 1); /* the node has seen start 7 */
    ck_assert_int_eq(greet(&raw, &rig, &hello), OK);
    raw_close(&raw);
    rig_wait_up(&rig, 2, false);
    memcpy(starts + HELLO_START_BYTES, hello.nonce, HELLO_START_BYTES);
    hello.starts = bytes_of(starts, sizeof(starts));
    hello.boot = 9;
    hello.nonce[3]++;
    starts[HELLO_START_BYTES] ^= 1; /* the copy has another nonce for start 7 */
    ck_assert_int_eq(greet(&raw, &rig, &hello), ERR_OLD_DIRECTORY);
    raw_close(&raw);
    ck_assert_uint_eq(rig_status(&rig).refused_here[NET_REFUSAL_ROLLED_BACK], 1);
    starts[HELLO_START_BYTES] ^= 1;
    ck_assert_int_eq(greet(&raw, &rig, &hello), OK);
    raw_close(&raw);
    rig_wait_up(&rig, 2, false);
    hello.boot = 13; /* four starts later: its list does not contain start 9 any more */
    hello.nonce[3]++;
    ck_assert_int_eq(greet(&raw, &rig, &hello), OK);
    raw_close(&raw);
    rig_stop(&rig);
}
END_TEST

/* Another node listens at the address of node 2. */
START_TEST(the_connecting_side_checks_the_reply)
{
    static struct rig rig;
    rig_init(&rig, 1);
    rig_start(&rig);
    char address[64];
    int listen_fd = raw_listen(address, 0);
    rig_member(&rig, 2, address);
    struct raw raw;
    raw_accept(listen_fd, &raw);
    raw_welcome(&raw, 3); /* it is node 3 */
    struct hello_reply reply;
    raw_reply(&raw, &reply); /* and receives the reason why the link is closed */
    ck_assert_int_eq(reply.err, ERR_WRONG_IDENTITY);
    ck_assert(raw_is_closed_within(&raw, UNIT_WAIT_MS));
    raw_close(&raw);
    ck_assert_uint_eq(rig_status(&rig).refused_here[NET_REFUSAL_WRONG_NODE], 1);
    ck_assert(!rig_status(&rig).peers[0].can_send);
    close(listen_fd);
    rig_stop(&rig);
}
END_TEST

START_TEST(a_node_does_not_connect_to_itself)
{
    static struct rig rig;
    rig_init(&rig, 1);
    rig_start(&rig);
    rig_member(&rig, 2, rig.address);
    uint64_t deadline_ms = clock_mono_ms() + UNIT_WAIT_MS;
    while (rig_status(&rig).refused_here[NET_REFUSAL_SELF] == 0 || rig_status(&rig).refused_by_peers == 0) {
        ck_assert_uint_lt(clock_mono_ms(), deadline_ms);
        usleep(1000);
    }
    rig_stop(&rig);
}
END_TEST

/* Node 2 restarts with the next start counter, at another address. */
START_TEST(a_restarted_node_connects_again)
{
    static struct rig rigs[3];
    rig_cluster(rigs, 3);
    rig_stop(&rigs[1]);
    rig_wait_up(&rigs[0], 2, false);
    rig_wait_up(&rigs[2], 2, false);
    ck_assert_uint_eq(rig_seen(&rigs[0], 2).gones, 1);
    ck_assert(rig_seen(&rigs[0], 3).is_up);
    rig_init(&rigs[1], 2);
    rigs[1].options.boot = 8;
    rig_start(&rigs[1]);
    rig_join(rigs, 3);
    for (unsigned i = 0; i < 3; i += 2) {
        rig_wait_up(&rigs[i], 2, true);
        ck_assert_uint_eq(rig_seen(&rigs[i], 2).info.boot, 8);
        rig_wait_up(&rigs[1], i + 1, true);
    }
    /* the link between the others was not closed */
    ck_assert_uint_eq(rig_seen(&rigs[0], 3).downs, 0);
    rig_stop_all(rigs, 3);
}
END_TEST

/* Two processes with copies of one data directory: the second one is refused. */
START_TEST(a_copied_data_directory_is_refused)
{
    static struct rig rigs[2], copy;
    rig_cluster(rigs, 2);
    rig_init(&copy, 2);
    rig_start(&copy);
    rig_member(&copy, 1, rigs[0].address);
    uint64_t deadline_ms = clock_mono_ms() + UNIT_WAIT_MS;
    while (rig_status(&copy).refused_by_peers == 0) {
        ck_assert_uint_lt(clock_mono_ms(), deadline_ms);
        usleep(1000);
    }
    ck_assert_uint_ge(rig_status(&rigs[0]).refused_here[NET_REFUSAL_COPIED], 1);
    ck_assert(rig_seen(&rigs[0], 2).is_up);
    rig_stop(&copy);
    rig_stop_all(rigs, 2);
}
END_TEST

START_TEST(removed_members_are_disconnected)
{
    static struct rig rigs[2];
    rig_cluster(rigs, 2);
    rig_member(&rigs[0], 2, NULL);
    rig_wait_up(&rigs[0], 2, false);
    ck_assert_uint_eq(rig_seen(&rigs[0], 2).gones, 0);
    ck_assert_uint_eq(rig_status(&rigs[0]).peers_count, 0);
    rig_wait_up(&rigs[1], 1, false);
    uint64_t deadline_ms = clock_mono_ms() + UNIT_WAIT_MS;
    while (rig_status(&rigs[0]).refused_here[NET_REFUSAL_REMOVED] == 0) {
        ck_assert_uint_lt(clock_mono_ms(), deadline_ms);
        usleep(1000);
    }
    rig_join(rigs, 2); /* and added again */
    rig_wait_up(&rigs[0], 2, true);
    rig_wait_up(&rigs[1], 1, true);
    rig_stop_all(rigs, 2);
}
END_TEST

/* It was added while this node was down, and brings the new table. */
START_TEST(a_newer_member_is_accepted)
{
    static struct rig rigs[2];
    static char addresses[2][64];
    for (unsigned i = 0; i < 2; i++) {
        (void)close(raw_listen(addresses[i], 0)); /* a free port */
        rig_init(&rigs[i], i + 1);
        rigs[i].options.listen = rigs[i].options.peer_address = addresses[i];
        rig_start(&rigs[i]);
    }
    rig_member(&rigs[1], 1, rigs[0].address);
    rig_wait_up(&rigs[1], 1, true);
    ck_assert(!rig_seen(&rigs[0], 2).is_up);
    rig_join(rigs, 2); /* the new table */
    rig_wait_up(&rigs[0], 2, true);
    rig_stop_all(rigs, 2);
}
END_TEST

static atomic_uint calls;

static void count_call(node_id from, const char *name, const struct cluster_identity *identity,
                       struct cluster_standing standing, void *arg)
{
    (void)from, (void)name, (void)identity, (void)standing, (void)arg;
    calls++;
}

static enum err greet_as_stranger(struct raw *raw, struct rig *rig, node_id id)
{
    struct hello hello;
    raw_hello_fill(&hello, id, 1);
    strcpy(hello.name, "2"); /* the name in the certificate */
    hello.peer_address = bytes_of_string("127.0.0.1:1");
    return greet(raw, rig, &hello);
}

START_TEST(a_stranger_has_a_place_only_while_it_is_connected)
{
    static struct rig rig;
    struct raw raws[NET_NEWER_MAX + 1];
    rig_init(&rig, 1);
    rig.options.events.on_contacted = count_call;
    rig_start(&rig);
    for (unsigned round = 1; round <= 2; round++) {
        for (unsigned i = 0; i <= NET_NEWER_MAX; i++) {
            ck_assert_int_eq(greet_as_stranger(&raws[i], &rig, 100 * round + i),
                             i < NET_NEWER_MAX ? OK : ERR_WRONG_IDENTITY);
        }
        calls = 0;
        unit_wait_for(calls > 0);
        for (unsigned i = 0; i <= NET_NEWER_MAX; i++)
            raw_close(&raws[i]);
        unit_wait_for(rig_status(&rig).peers_count == 0);
    }
    rig_stop(&rig);
}
END_TEST

START_TEST(only_small_requests_of_a_stranger_are_read)
{
    static struct rig rig;
    static uint8_t body[WIRE_BODY_MAX_BYTES];
    struct raw raw;
    struct buf frames = BUF_INIT;
    rig_init(&rig, 1);
    rig_start(&rig);
    ck_assert_int_eq(greet_as_stranger(&raw, &rig, 2), OK);
    frame_encode(&frames, FRAME_REQUEST, bytes_of(body, sizeof(body)));
    frame_encode(&frames, FRAME_RESPONSE, bytes_of(body, 1));
    frame_encode(&frames, FRAME_REQUEST, bytes_of(body, NET_NEWER_MAX_BYTES));
    raw_send(&raw, buf_bytes(&frames));
    unit_wait_for(rig_seen(&rig, 2).frames > 0);
    ck_assert_uint_eq(rig_seen(&rig, 2).frame_bytes, NET_NEWER_MAX_BYTES);
    buf_done(&frames);
    raw_close(&raw);
    rig_stop(&rig);
}
END_TEST

START_TEST(start_reports_invalid_options)
{
    struct rig rig;
    rig_init(&rig, 1);
    struct why why = {0};
    struct net *net = NULL;
    ck_assert_int_eq(net_loop_new(NULL, NULL, &rig.options.loop, &why), OK);
    rig.options.cluster_id = "";
    ck_assert_int_eq(net_start(&rig.options, &net, &why), ERR_BAD_PARAMETER);
    ck_assert_ptr_nonnull(strstr(why.text, "cluster.name"));
    rig.options.cluster_id = "x";
    rig.options.listen = "nonsense";
    ck_assert_int_eq(net_start(&rig.options, &net, &why), ERR_BAD_PARAMETER);
    rig.options.listen = "127.0.0.1:0";
    ck_assert_int_eq(net_start(&rig.options, &net, &why), OK);
    struct net *second = NULL;
    char taken[64];
    snprintf(taken, sizeof(taken), "127.0.0.1:%u", net_port(net));
    rig.options.listen = taken;
    ck_assert_int_eq(net_start(&rig.options, &second, &why), ERR_IO);
    ck_assert_ptr_null(second);
    net_stop(net);
    net_stop(NULL);
    net_loop_free(rig.options.loop);
}
END_TEST

struct probing {
    struct rig *rig;
    const char *address;
    atomic_bool is_done;
    bool is_answered;
    struct net_answer answer;
    struct why why;
};

static void on_probed(uint64_t number, const struct net_answer *answer, const struct why *why, void *arg)
{
    struct probing *probing = arg;
    ck_assert_uint_eq(number, 77);
    probing->is_answered = answer != NULL;
    if (answer != NULL)
        probing->answer = *answer;
    probing->why = *why;
    atomic_store(&probing->is_done, true);
}

static void begin_probe(void *arg)
{
    struct probing *probing = arg;
    net_probe(probing->rig->net, probing->address, 77, on_probed, probing);
}

static struct probing probe(struct rig *rig, const char *address)
{
    struct probing probing = {.rig = rig, .address = address};
    rig_do(rig, begin_probe, &probing);
    unit_wait_for(probing.is_done);
    return probing;
}

START_TEST(a_probe_finds_no_common_protocol_with_level_1)
{
    static struct rig rigs[2];
    rig_init(&rigs[0], 1);
    rig_init(&rigs[1], 2);
    rigs[1].options.feature_level = 1;
    rig_start(&rigs[0]);
    rig_start(&rigs[1]);
    struct probing found = probe(&rigs[0], rigs[1].address);
    ck_assert(found.is_answered && !found.answer.speaks);
    rig_stop_all(rigs, 2);
}
END_TEST

START_TEST(a_probe_finds_out_who_listens)
{
    static struct rig rigs[3];
    for (node_id id = 1; id <= 3; id++) {
        rig_init(&rigs[id - 1], id);
        if (id == 3)
            rigs[2].options.cluster_id = "another";
        rig_start(&rigs[id - 1]);
    }
    struct probing found = probe(&rigs[0], rigs[1].address);
    ck_assert(found.is_answered && found.answer.speaks && found.answer.identity.id[0] == 7);
    ck_assert_uint_eq(found.answer.node, 2);
    ck_assert_str_eq(found.answer.cluster_id, "test-cluster");
    ck_assert_uint_eq(found.answer.slot_count, RIG_SLOTS);
    ck_assert_uint_eq(found.answer.incarnation, rigs[1].options.incarnation);
    found = probe(&rigs[0], rigs[2].address);
    ck_assert(found.is_answered);
    ck_assert_str_eq(found.answer.cluster_id, "another");
    ck_assert_uint_eq(rig_status(&rigs[0]).peers_count, 0);
    rig_stop(&rigs[1]);
    found = probe(&rigs[0], rigs[1].address);
    ck_assert(!found.is_answered && found.why.text[0] != '\0');
    found = probe(&rigs[0], "no-such-host.invalid:1");
    ck_assert(!found.is_answered && found.why.text[0] != '\0');
    rig_stop(&rigs[2]);
    rig_stop(&rigs[0]);
}
END_TEST

/* Also without a limit of its own, a probe ends. */
START_TEST(a_probe_of_a_silent_address_ends)
{
    static struct rig rig;
    char address[64];
    int fd = raw_listen(address, 0);
    rig_init(&rig, 1);
    rig.options.handshake_ms = 100;
    rig_start(&rig);
    struct probing found = probe(&rig, address);
    ck_assert(!found.is_answered && found.why.err == ERR_TIMEOUT);
    close(fd);
    rig_stop(&rig);
}
END_TEST

/* Node 1 listens on all interfaces, so it may see an IPv4 address inside an IPv6 address. */
START_TEST(a_peer_whose_name_fails_is_called_back)
{
    static struct rig rigs[2];
    char address[64];
    rig_init(&rigs[0], 1);
    rig_init(&rigs[1], 2);
    rigs[0].options.listen = "[::]:0";
    rig_start(&rigs[0]);
    rig_start(&rigs[1]);
    (void)snprintf(address, sizeof(address), "no..such.host:%u", net_port(rigs[1].net));
    rig_member(&rigs[0], 2, address);
    (void)snprintf(address, sizeof(address), "127.0.0.1:%u", net_port(rigs[0].net));
    rig_member(&rigs[1], 1, address);
    rig_wait_up(&rigs[0], 2, true);
    rig_wait_up(&rigs[1], 1, true);
    rig_stop_all(rigs, 2);
}
END_TEST

/* A socket at a loopback address that only this process uses: 127.64.0.0 plus its id, which has at most 22 bits. At a
 * common one such as 127.0.0.2, a connection of another test could have the port. */
static int bound_elsewhere(uint16_t port)
{
    uint32_t address = 0x7f400000 + (uint32_t)getpid();
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(address)};
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    ck_assert_int_eq(bind(fd, (struct sockaddr *)&own, sizeof(own)), 0);
    return fd;
}

/* Gives the only peer two last addresses, both at 127.0.0.1. */
static void know_two_addresses(void *arg)
{
    struct net_peer *peer = ((struct rig *)arg)->net->peers[0];
    ck_assert(net_address_of_inbound("127.0.0.1:1", peer->address, &peer->last_resolved.items[0]));
    peer->last_resolved.items[1] = peer->last_resolved.items[0];
    peer->last_resolved.count = 2;
}

/* The name of node 2 still leads to one or two addresses that node 3 has now. */
static void call_back_past(unsigned old_addresses)
{
    static struct rig rigs[2];
    struct raw in = {.is_ours = true}, out;
    struct hello hello;
    char address[64];
    rig_init(&rigs[0], 1);
    rig_init(&rigs[1], 3);
    rig_start(&rigs[0]);
    rig_start(&rigs[1]);
    int fd = bound_elsewhere(net_port(rigs[1].net));
    ck_assert_int_eq(listen(fd, 16), 0);
    (void)snprintf(address, sizeof(address), "%s:%u", old_addresses == 1 ? "localhost" : "no..such.host",
                   net_port(rigs[1].net));
    rig_member(&rigs[0], 2, address);
    if (old_addresses == 2)
        rig_do(&rigs[0], know_two_addresses, &rigs[0]);
    struct sockaddr_in to = {
        .sin_family = AF_INET, .sin_port = htons(net_port(rigs[0].net)), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    in.fd = bound_elsewhere(0);
    ck_assert_int_eq(connect(in.fd, (struct sockaddr *)&to, sizeof(to)), 0);
    frame_reader_init(&in.reader);
    raw_hello_fill(&hello, 2, 1);
    raw_hello(&in, &hello);
    raw_accept(fd, &out);
    raw_close(&out);
    raw_close(&in);
    close(fd);
    rig_stop_all(rigs, 2);
}

START_TEST(a_peer_whose_old_address_is_taken_is_called_back)
{
    call_back_past(1);
    call_back_past(2);
}
END_TEST

/* As with an old answer of a name server. */
START_TEST(a_member_at_the_address_of_another_is_no_replacement)
{
    static struct rig rigs[3];
    struct raw raw;
    struct hello hello;
    struct hello_reply reply;
    for (node_id id = 1; id <= 3; id++) {
        rig_init(&rigs[id - 1], id);
        rigs[id - 1].options.peer_address = id == 1 ? "one:11110" : "other:11110";
        rig_start(&rigs[id - 1]);
    }
    rig_join(rigs, 3);
    rig_identity(&rigs[0], &(struct cluster_identity){0});
    raw_connect(&raw, net_port(rigs[0].net));
    raw_hello_fill(&hello, 2, 3);
    raw_hello(&raw, &hello);
    raw_reply(&raw, &reply);
    struct why why;
    (void)why_set(&why, reply.err, "%.*s", (int)reply.text.len, (const char *)reply.text.data);
    ck_assert_msg(strstr(why.text, "node 1 is at the address of node 3: correct") != NULL, "%s", why.text);
    raw_close(&raw);
    rig_stop_all(rigs, 3);
}
END_TEST

START_TEST(a_probe_leaves_the_link_of_its_sender_alone)
{
    static struct rig rigs[2];
    rig_cluster(rigs, 2);
    unsigned downs = rig_seen(&rigs[1], 1).downs;
    struct probing found = probe(&rigs[0], rigs[1].address);
    ck_assert(found.is_answered && found.answer.refusal == OK);
    (void)rig_status(&rigs[1]); /* its loop has finished with the probe */
    ck_assert_uint_eq(rig_seen(&rigs[1], 1).downs, downs);
    rig_stop_all(rigs, 2);
}
END_TEST

static atomic_uint successors, other_refusals;

static void count_refusal(node_id peer, bool is_by_peer, enum err err, const char *text, void *arg)
{
    (void)peer, (void)is_by_peer, (void)err, (void)text, (void)arg;
    other_refusals++;
}

static void count_successor(node_id peer, const struct cluster_identity *identity, struct cluster_standing standing,
                            void *arg)
{
    (void)peer, (void)identity, (void)arg;
    successors += standing.is_alone && standing.is_living;
}

/* Accepts the next connection, and refuses it with this HELLO. */
static void refuse_as(int listen_fd, const struct hello *hello)
{
    struct raw raw;
    struct frame frame;
    struct buf buf = BUF_INIT;
    unsigned before = other_refusals;
    raw_accept(listen_fd, &raw);
    ck_assert(raw_frame(&raw, &frame));
    hello_encode_reply(&buf, &(struct hello_reply){.err = ERR_WRONG_IDENTITY, .hello = *hello});
    raw_send(&raw, buf_bytes(&buf));
    unit_wait_for(other_refusals > before);
    raw_close(&raw);
    buf_done(&buf);
}

START_TEST(a_successor_counts_only_at_the_address_of_a_member)
{
    static struct rig rig;
    struct raw raw;
    struct hello successor;
    char address[64];
    int listen_fd = raw_listen(address, 0);
    successors = other_refusals = 0;
    rig_init(&rig, 1);
    rig.options.events.on_peer_refused = count_refusal;
    rig.options.events.on_relative = count_successor;
    rig_start(&rig);
    rig_member(&rig, 2, address);
    raw_hello_fill(&successor, 2, 1);
    successor.identity = cluster_identity_after_restore(&rig.options.identity, &(struct cluster_identity){.id = {8}});
    successor.standing = (struct cluster_standing){.is_alone = true, .is_living = true};
    ck_assert_int_eq(greet(&raw, &rig, &successor), ERR_WRONG_IDENTITY);
    raw_close(&raw);
    if (rig_certificates() != NULL) {
        struct hello impostor = successor;
        strcpy(impostor.name, "3"); /* not the name in the certificate */
        refuse_as(listen_fd, &impostor);
    }
    (void)rig_status(&rig); /* its loop has finished with the refusal */
    ck_assert_uint_eq(successors, 0);
    refuse_as(listen_fd, &successor);
    unit_wait_for(successors == 1);
    rig_stop(&rig);
    close(listen_fd);
}
END_TEST

/* Runs in the loop, which so reads the frame only when no process has its socket open. */
static void greet_and_close(void *arg)
{
    struct raw raw;
    struct hello hello;
    raw_hello_fill(&hello, 2, 1);
    raw_connect(&raw, *(uint16_t *)arg);
    raw_hello(&raw, &hello);
    raw_close(&raw);
}

static void welcome_and_close(void *arg)
{
    raw_welcome(arg, 2);
    raw_close(arg);
}

START_TEST(a_peer_that_has_closed_is_not_blamed_for_its_account)
{
    static struct rig rig;
    struct raw raw;
    char address[64], text[4096] = "", byte;
    if (rig_certificates() != NULL) /* with TLS, accounts do not matter */
        return;
    FILE *log = tmpfile();
    int listen_fd = raw_listen(address, 0);
    rig_init(&rig, 1);
    log_set_fd(fileno(log));
    rig_start(&rig);
    rig_member(&rig, 2, address);

    uint16_t port = net_port(rig.net);
    rig_do(&rig, greet_and_close, &port);
    while (strstr(text, "cannot reach a peer") == NULL) { /* it warns only after several attempts */
        raw_accept(listen_fd, &raw);
        ck_assert_int_eq(recv(raw.fd, &byte, 1, MSG_PEEK), 1); /* the loop has sent its HELLO */
        rig_do(&rig, welcome_and_close, &raw);
        ck_assert_int_ge(pread(fileno(log), text, sizeof(text) - 1, 0), 0);
    }
    rig_stop(&rig);
    close(listen_fd);

    log_set_fd(-1);
    ck_assert_msg(strstr(text, "account") == NULL && strstr(text, "closed the connection") != NULL, "%s", text);
    ck_assert_int_eq(fclose(log), 0);
}
END_TEST

Suite *suite_handshake(void)
{
    return UNIT_SUITE(
        "handshake", 60, two_nodes_connect, handshakes_are_refused_with_a_reason, a_removed_node_cannot_make_up_an_id,
        an_empty_node_tells_an_unlisted_one_to_correct_the_list, an_empty_node_accepts_any_cluster,
        known_incarnation_and_boot_are_checked, the_recorded_data_directory_replaces_the_one_that_was_met,
        an_accepted_peer_is_stored_before_the_reply, a_peer_that_replies_is_stored_too, a_stored_nonce_is_checked,
        an_old_copy_with_more_starts_is_refused, the_connecting_side_checks_the_reply,
        a_node_does_not_connect_to_itself, a_restarted_node_connects_again, a_copied_data_directory_is_refused,
        removed_members_are_disconnected, a_newer_member_is_accepted, a_stranger_has_a_place_only_while_it_is_connected,
        only_small_requests_of_a_stranger_are_read, start_reports_invalid_options,
        a_probe_leaves_the_link_of_its_sender_alone, a_probe_finds_out_who_listens,
        a_probe_finds_no_common_protocol_with_level_1, a_probe_of_a_silent_address_ends,
        a_peer_whose_name_fails_is_called_back, a_peer_whose_old_address_is_taken_is_called_back,
        a_member_at_the_address_of_another_is_no_replacement, a_successor_counts_only_at_the_address_of_a_member,
        a_peer_that_has_closed_is_not_blamed_for_its_account);
}

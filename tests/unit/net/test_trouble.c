/* SPDX-License-Identifier: Apache-2.0 */
/* Connections that break, hang, send invalid data or do not read. */
#include "suites.h"

#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/rng.h"
#include "net/limits.h"
#include "rig.h"
#include "sys/clock.h"
#include "wire/packet.h"

/* Node 1, and a node 2 controlled by the test. out: the connection opened by node 1; in: the one
 * opened by the test. */
struct duo {
    struct rig rig;
    int listen_fd;
    struct raw out, in;
};

static void duo_connect_in(struct duo *duo)
{
    raw_connect(&duo->in, net_port(duo->rig.net));
    struct hello hello;
    raw_hello_fill(&hello, 2, 1);
    raw_hello(&duo->in, &hello);
    struct hello_reply reply;
    raw_reply(&duo->in, &reply);
    ck_assert_int_eq(reply.err, OK);
    frame_reader_trust(&duo->in.reader);
}

static void duo_start(struct duo *duo, int rcvbuf_bytes)
{
    rig_start(&duo->rig);
    char address[64];
    duo->listen_fd = raw_listen(address, rcvbuf_bytes);
    rig_member(&duo->rig, 2, address);
    raw_accept(duo->listen_fd, &duo->out);
    raw_welcome(&duo->out, 2);
    duo_connect_in(duo);
    rig_wait_up(&duo->rig, 2, true);
}

static void duo_stop(struct duo *duo)
{
    rig_stop(&duo->rig);
    raw_close(&duo->out);
    raw_close(&duo->in);
    close(duo->listen_fd);
}

START_TEST(a_closed_connection_is_reported_at_once)
{
    static struct duo duo;
    rig_init(&duo.rig, 1);
    duo_start(&duo, 0);
    raw_close(&duo.in);
    rig_wait_up(&duo.rig, 2, false); /* for less than silent_ms */
    ck_assert_uint_eq(rig_seen(&duo.rig, 2).gones, 1);
    duo_connect_in(&duo);
    rig_wait_up(&duo.rig, 2, true);
    raw_close(&duo.out); /* now the other connection */
    rig_wait_up(&duo.rig, 2, false);
    raw_accept(duo.listen_fd, &duo.out); /* node 1 connects again */
    raw_welcome(&duo.out, 2);
    rig_wait_up(&duo.rig, 2, true);
    ck_assert_uint_eq(rig_seen(&duo.rig, 2).ups, 3);
    duo_stop(&duo);
}
END_TEST

START_TEST(connections_that_break_repeatedly)
{
    static struct duo duo;
    rig_init(&duo.rig, 1);
    duo_start(&duo, 0);
    for (unsigned i = 0; i < 5; i++) {
        ck_assert_uint_eq(rig_send(&duo.rig, 2, NET_BULK, i, 1, 1, 100, 1), 1);
        struct frame frame;
        do
            ck_assert(raw_frame(&duo.out, &frame));
        while (frame.kind == FRAME_PING);
        ck_assert_uint_eq(frame.kind, FRAME_PACKETS);
        raw_close(&duo.out);
        rig_wait_up(&duo.rig, 2, false);
        raw_accept(duo.listen_fd, &duo.out);
        raw_welcome(&duo.out, 2);
        rig_wait_up(&duo.rig, 2, true);
    }
    ck_assert_uint_eq(rig_status(&duo.rig).peers[0].connects, 6);
    duo_stop(&duo);
}
END_TEST

START_TEST(a_new_connection_replaces_the_old_one)
{
    static struct duo duo;
    rig_init(&duo.rig, 1);
    duo_start(&duo, 0);
    struct raw before = duo.in;
    duo_connect_in(&duo);
    ck_assert(raw_is_closed_within(&before, UNIT_WAIT_MS));
    raw_close(&before);
    rig_wait_up(&duo.rig, 2, true);
    ck_assert(!raw_is_closed_within(&duo.in, 100));
    duo_stop(&duo);
}
END_TEST

/* A stopped process: its kernel still acknowledges data. */
START_TEST(a_silent_peer_times_out)
{
    static struct duo duo;
    rig_init(&duo.rig, 1);
    duo.rig.options.ping_ms = 200;
    duo.rig.options.silent_ms = 1000;
    unit_clock_stop();
    uint64_t start_ms = clock_mono_ms(); /* the peer may have sent nothing since it connected */
    duo_start(&duo, 0);
    unit_clock_run();
    /* Writing into the buffer of the socket must not count as a sign of life. */
    for (uint64_t i = 0; rig_status(&duo.rig).peers[0].is_up; i++) {
        ck_assert_uint_lt(clock_mono_ms() - start_ms, UNIT_WAIT_MS);
        (void)rig_send(&duo.rig, 2, NET_URGENT, i, 1, 0, 0, 1);
        usleep(20000);
    }
    ck_assert_uint_ge(clock_mono_ms() - start_ms, 900);
    rig_wait_up(&duo.rig, 2, false);
    ck_assert_uint_eq(rig_seen(&duo.rig, 2).gones, 0);
    ck_assert_uint_ge(rig_status(&duo.rig).timeouts, 1);
    duo_stop(&duo);
}
END_TEST

/* A node sends a ping only in a check of its links, and each check counts towards the silence. So the pings measure
 * the silence, however slow the machine is. */
START_TEST(a_link_is_closed_after_a_few_unanswered_pings)
{
    enum { SILENT_CHECKS = 4 };
    static struct duo duo;
    struct frame frame;
    rig_init(&duo.rig, 1);
    duo.rig.options.ping_ms = NET_CHECK_MS;
    duo.rig.options.silent_ms = SILENT_CHECKS * NET_CHECK_MS;
    unit_clock_stop();
    duo_start(&duo, 0);
    unit_clock_run();

    for (unsigned pings = 0; raw_frame(&duo.out, &frame); pings += frame.kind == FRAME_PING)
        ck_assert_uint_le(pings, 2 * SILENT_CHECKS);
    duo_stop(&duo);
}
END_TEST

/* A peer that accepts but never replies, and one that connects but never sends, are both
 * disconnected after a timeout. */
START_TEST(half_open_connections)
{
    static struct rig rig;
    rig_init(&rig, 1);
    rig.options.handshake_ms = 1500; /* no handshake of this test has to finish */
    rig_start(&rig);
    char address[64];
    int listen_fd = raw_listen(address, 0);
    rig_member(&rig, 2, address);
    struct raw deaf, mute;
    raw_accept(listen_fd, &deaf);
    raw_connect(&mute, net_port(rig.net));
    ck_assert(raw_is_closed_within(&deaf, UNIT_WAIT_MS));
    ck_assert(raw_is_closed_within(&mute, UNIT_WAIT_MS));
    ck_assert_uint_ge(rig_status(&rig).timeouts, 2);
    raw_close(&deaf);
    raw_accept(listen_fd, &deaf); /* node 1 tries again */
    raw_close(&deaf);
    raw_close(&mute);
    close(listen_fd);
    rig_stop(&rig);
}
END_TEST

static void expect_garbage(struct duo *duo, struct bytes bytes)
{
    uint64_t before = rig_status(&duo->rig).peers[0].garbage;
    raw_send(&duo->in, bytes);
    ck_assert(raw_is_closed_within(&duo->in, UNIT_WAIT_MS));
    rig_wait_up(&duo->rig, 2, false);
    ck_assert_uint_eq(rig_status(&duo->rig).peers[0].garbage, before + 1);
    raw_close(&duo->in);
    duo_connect_in(duo);
    rig_wait_up(&duo->rig, 2, true);
}

/* Appends a PACKETS frame with one heartbeat. */
static void put_packet(struct buf *buf, node_id from, node_id to)
{
    struct raft_packet packet;
    rig_packet(&packet, from, to, NET_URGENT, 0, 0, 0);
    struct packet_out out;
    packet_out_begin(&out, buf, FRAME_PACKETS);
    ck_assert(packet_out_add(&out, &packet));
    packet_out_end(&out);
}

START_TEST(invalid_data_closes_the_connection)
{
    static struct duo duo;
    rig_init(&duo.rig, 1);
    duo_start(&duo, 0);
    expect_garbage(&duo, bytes_of_string("GET / HTTP/1.1\r\nHost: node1\r\n\r\n"));
    struct buf buf = BUF_INIT;
    put_packet(&buf, 2, 1);
    buf.data[buf.len - 1] ^= 1; /* checksum */
    expect_garbage(&duo, buf_bytes(&buf));
    buf_clear(&buf);
    put_packet(&buf, 2, 1);
    buf.data[5] = 200; /* kind */
    expect_garbage(&duo, buf_bytes(&buf));
    buf_clear(&buf);
    put_packet(&buf, 2, 1);
    buf.data[11] = 0x7f; /* length: 2 GiB */
    expect_garbage(&duo, buf_bytes(&buf));
    buf_clear(&buf);
    put_packet(&buf, 3, 1); /* names another node as its sender */
    expect_garbage(&duo, buf_bytes(&buf));
    buf_clear(&buf);
    put_packet(&buf, 2, 3); /* is addressed to another node */
    expect_garbage(&duo, buf_bytes(&buf));
    buf_clear(&buf);
    frame_encode(&buf, FRAME_PACKETS, bytes_of_string("\xff\xff no packets at all"));
    expect_garbage(&duo, buf_bytes(&buf));
    buf_clear(&buf);
    frame_encode(&buf, FRAME_REQUEST, bytes_of_string(RIG_NONSENSE));
    frame_encode(&buf, FRAME_REQUEST, bytes_of_string("valid, but after an invalid frame"));
    expect_garbage(&duo, buf_bytes(&buf));
    ck_assert_uint_eq(rig_seen(&duo.rig, 2).frames, 0);
    buf_clear(&buf);
    frame_encode_ping(&buf, true, 7); /* a reply without a request */
    expect_garbage(&duo, buf_bytes(&buf));
    buf_clear(&buf);
    static const uint8_t large[20000]; /* its end is read without libevent */
    frame_encode(&buf, FRAME_PACKETS, bytes_of(large, sizeof(large)));
    buf.data[buf.len - 1] ^= 1;
    put_packet(&buf, 2, 1);
    expect_garbage(&duo, buf_bytes(&buf));
    buf_done(&buf);
    ck_assert_uint_eq(rig_seen(&duo.rig, 2).next[NET_URGENT], 0); /* no packet was delivered */
    duo_stop(&duo);
}
END_TEST

START_TEST(connections_without_hello_get_few_resources)
{
    static struct rig rig;
    rig_init(&rig, 1);
    rig_start(&rig);
    struct rng rng = rng_of(5);
    for (unsigned i = 0; i < 50; i++) {
        struct raw raw;
        raw_connect(&raw, net_port(rig.net));
        uint8_t noise[3000];
        for (size_t k = 0; k < sizeof(noise); k++)
            noise[k] = (uint8_t)rng_next(&rng);
        raw_send(&raw, bytes_of(noise, sizeof(noise)));
        ck_assert(raw_is_closed_within(&raw, UNIT_WAIT_MS));
        raw_close(&raw);
    }
    struct raw raw;
    raw_connect(&raw, net_port(rig.net)); /* a frame that is only allowed after HELLO */
    struct buf buf = BUF_INIT;
    put_packet(&buf, 2, 1);
    raw_send(&raw, buf_bytes(&buf));
    ck_assert(raw_is_closed_within(&raw, UNIT_WAIT_MS));
    raw_close(&raw);
    buf_done(&buf);
    ck_assert_uint_eq(rig_status(&rig).garbage, 51);
    rig_stop(&rig);
}
END_TEST

/* A peer connects while others keep as many idle connections open as are allowed. */
START_TEST(idle_connections_do_not_keep_a_peer_out)
{
    enum { COUNT = NET_PENDING_MAX + 10 };
    static struct rig rigs[2];
    static struct raw many[COUNT];
    rig_init(&rigs[0], 1);
    rig_start(&rigs[0]);
    for (unsigned i = 0; i < COUNT; i++)
        raw_connect(&many[i], net_port(rigs[0].net));
    ck_assert(raw_is_closed_within(&many[9], UNIT_WAIT_MS)); /* the oldest */
    rig_init(&rigs[1], 2);
    rig_start(&rigs[1]);
    rig_join(rigs, 2);
    rig_wait_up(&rigs[0], 2, true);
    rig_wait_up(&rigs[1], 1, true);
    ck_assert_uint_gt(rig_status(&rigs[0]).pending_evicted, 10);
    for (unsigned i = 0; i < COUNT; i++)
        raw_close(&many[i]);
    rig_stop_all(rigs, 2);
}
END_TEST

/* Waits until peer 2 has at least this much to send. The network counts it from time to time. */
static void wait_for_waiting_bytes(struct duo *duo, uint64_t bytes)
{
    for (int i = 0; i < 1000 && rig_status(&duo->rig).peers[0].waiting_bytes < bytes; i++)
        usleep(10000);
    ck_assert_uint_ge(rig_status(&duo->rig).peers[0].waiting_bytes, bytes);
}

/* A peer that does not read: BULK packets are refused at the limit, URGENT ones are still accepted. */
START_TEST(buffers_for_a_slow_reader_are_limited)
{
    static struct duo duo;
    rig_init(&duo.rig, 1);
    duo.rig.options.bulk_max_bytes = 8 << 20;
    duo_start(&duo, 65536);
    uint64_t taken = rig_send(&duo.rig, 2, NET_BULK, 0, 600, 1, 65536, 1);
    ck_assert_uint_ge(taken, 100);
    ck_assert_uint_lt(taken, 600);
    wait_for_waiting_bytes(&duo, 7 << 20);
    struct net_status status = rig_status(&duo.rig);
    ck_assert_uint_ge(status.peers[0].dropped, 600 - taken);
    ck_assert_uint_le(status.peers[0].waiting_bytes, (8 << 20) + NET_URGENT_MAX_BYTES);
    ck_assert_uint_eq(rig_send(&duo.rig, 2, NET_URGENT, 0, 1000, 0, 0, 10), 1000);
    uint64_t bulk = 0, urgent = 0;
    while (bulk < taken || urgent < 1000) {
        struct frame frame;
        ck_assert(raw_frame(&duo.out, &frame));
        if (frame.kind != FRAME_PACKETS && frame.kind != FRAME_HEARTBEATS)
            continue;
        struct packet_in in;
        ck_assert_int_eq(packet_in_decode(frame.body, &in, NULL), OK);
        *(frame.kind == FRAME_PACKETS ? &bulk : &urgent) += in.packets_count;
        packet_in_done(&in);
    }
    ck_assert_uint_eq(bulk, taken);
    ck_assert_uint_eq(urgent, 1000);
    ck_assert_uint_eq(rig_send(&duo.rig, 2, NET_BULK, 0, 1, 1, 65536, 1), 1);
    duo_stop(&duo);
}
END_TEST

/* 32 MiB of appends are queued when a heartbeat is sent. Counts how many of them arrive before
 * it. */
START_TEST(heartbeats_overtake_appends)
{
    static struct duo duo;
    rig_init(&duo.rig, 1);
    duo_start(&duo, 65536);
    ck_assert_uint_eq(rig_send(&duo.rig, 2, NET_BULK, 0, 512, 1, 65536, 1), 512);
    ck_assert_uint_eq(rig_send(&duo.rig, 2, NET_URGENT, 0, 64, 0, 0, 64), 64);
    size_t before = 0;
    for (;;) {
        struct frame frame;
        ck_assert(raw_frame(&duo.out, &frame));
        if (frame.kind == FRAME_HEARTBEATS)
            break;
        before += frame.body.len;
    }
    ck_assert_msg(before < (4 << 20), "%zu bytes of appends before the heartbeats", before);
    duo_stop(&duo);
}
END_TEST

struct installing {
    struct net *net;
    bool is_sending;
};

static void send_install(void *arg)
{
    struct installing *installing = arg;
    static uint8_t body[256 * 1024];
    ck_assert(net_send_frame(installing->net, 2, FRAME_INSTALL, bytes_of(body, sizeof(body))));
    net_flush(installing->net);
}

static void look_at_install(void *arg)
{
    struct installing *installing = arg;
    installing->is_sending = net_is_sending_install(installing->net, 2);
}

START_TEST(installs_to_a_slow_reader_count_as_being_sent)
{
    static struct duo duo;
    rig_init(&duo.rig, 1);
    duo_start(&duo, 65536);
    struct installing installing = {.net = duo.rig.net};
    rig_do(&duo.rig, look_at_install, &installing);
    ck_assert(!installing.is_sending);
    enum { CHUNKS = 4 };
    for (unsigned i = 0; i < CHUNKS; i++)
        rig_do(&duo.rig, send_install, &installing);
    struct raw lane;
    raw_accept(duo.listen_fd, &lane);
    raw_welcome(&lane, 2);
    wait_for_waiting_bytes(&duo, 256 * 1024);
    for (unsigned i = 0; i < CHUNKS; i++) {
        rig_do(&duo.rig, look_at_install, &installing);
        ck_assert(installing.is_sending || i == CHUNKS - 1);
        struct frame frame;
        do {
            ck_assert(raw_frame(&lane, &frame));
        } while (frame.kind != FRAME_INSTALL);
    }
    for (int i = 0; i < 1000 && installing.is_sending; i++) { /* until the last acknowledgement */
        usleep(10000);
        rig_do(&duo.rig, look_at_install, &installing);
    }
    ck_assert(!installing.is_sending);
    raw_close(&lane);
    duo_stop(&duo);
}
END_TEST

static void send_then_remove(const struct raft_packet *packet, void *arg)
{
    struct rig *rig = arg;
    (void)packet;
    net_set_members(rig->net, NULL, 0); /* removes the peer of this packet */
    mutex_lock(&rig->lock);
    rig->from[2].next[NET_URGENT]++;
    mutex_unlock(&rig->lock);
    cond_broadcast(&rig->changed);
}

START_TEST(a_callback_may_remove_the_peer)
{
    static struct duo duo;
    rig_init(&duo.rig, 1);
    duo.rig.options.events.on_packet = send_then_remove;
    duo_start(&duo, 0);
    struct buf buf = BUF_INIT;
    for (unsigned i = 0; i < 10; i++)
        put_packet(&buf, 2, 1);
    raw_send(&duo.in, buf_bytes(&buf));
    buf_done(&buf);
    ck_assert(raw_is_closed_within(&duo.in, UNIT_WAIT_MS));
    rig_wait_up(&duo.rig, 2, false);
    ck_assert_uint_eq(rig_seen(&duo.rig, 2).next[NET_URGENT], 1);
    ck_assert_uint_eq(rig_status(&duo.rig).peers_count, 0);
    duo_stop(&duo);
}
END_TEST

#define TESTS                                                                                                          \
    a_closed_connection_is_reported_at_once, connections_that_break_repeatedly, a_new_connection_replaces_the_old_one, \
        a_silent_peer_times_out, a_link_is_closed_after_a_few_unanswered_pings, half_open_connections,                 \
        invalid_data_closes_the_connection, connections_without_hello_get_few_resources,                               \
        idle_connections_do_not_keep_a_peer_out, buffers_for_a_slow_reader_are_limited, heartbeats_overtake_appends,   \
        installs_to_a_slow_reader_count_as_being_sent, a_callback_may_remove_the_peer

Suite *suite_trouble(void)
{
    return UNIT_SUITE("trouble", 60, TESTS);
}

/* All tests again with TLS. */
Suite *suite_trouble_tls(void)
{
    const TTest *const tests[] = {TESTS};
    return unit_suite_with("trouble_tls", 60, rig_use_tls, tests, sizeof(tests) / sizeof(tests[0]));
}

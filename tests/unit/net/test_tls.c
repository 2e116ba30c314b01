/* SPDX-License-Identifier: Apache-2.0 */
/* TLS between members: invalid certificates are refused, a node cannot use the id of another
 * one, and certificates can be replaced. (The suites traffic_tls and trouble_tls repeat the
 * other tests with TLS.) */
#include "suites.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "net/tls.h"
#include "rig.h"
#include "sys/clock.h"
#include "sys/file.h"

static void run(const char *format, ...)
{
    char command[1024];
    va_list args;
    va_start(args, format);
    vsnprintf(command, sizeof(command), format, args);
    va_end(args);
    ck_assert_int_eq(system(command), 0);
}

/* Creates certificates of another authority, and returns their directory. */
static char *foreign(const char *cluster)
{
    char *dir = unit_temp_dir();
    run("scripts/make-certs %s %s 1 2 3 >/dev/null", dir, cluster);
    return dir;
}

static uint64_t refused(struct rig *rig)
{
    return rig_status(rig).refused_here[NET_REFUSAL_CERTIFICATE];
}

static void wait_refused(struct rig *rig, uint64_t count)
{
    uint64_t end_ms = clock_mono_ms() + UNIT_WAIT_MS;
    while (refused(rig) < count && clock_mono_ms() < end_ms)
        usleep(5000);
    ck_assert_uint_ge(refused(rig), count);
}

/* A peer that expects node 2 at this address. */
static void start_one(struct rig *rig)
{
    rig_init(rig, 1);
    rig_start(rig);
    rig_member(rig, 2, "127.0.0.1:9");
}

START_TEST(nodes_connect_with_certificates)
{
    static struct rig rigs[3];
    rig_cluster(rigs, 3);
    for (int i = 0; i < 3; i++) {
        struct net_status status = rig_status(&rigs[i]);
        ck_assert_uint_eq(status.refused_here[NET_REFUSAL_CERTIFICATE], 0);
        ck_assert_uint_gt(status.certificate_expiry_s, clock_wall_ms() / 1000 + 300 * 86400);
    }
    rig_stop_all(rigs, 3);
}
END_TEST

/* Peers are refused and counted if they have no certificate, one of another authority, one of
 * another cluster, or one without a node id. Their data is not processed. */
START_TEST(strangers_are_refused)
{
    static struct rig rig;
    char *other_authority = foreign("test-cluster"), *other_cluster = unit_temp_dir();
    run("cp %s/ca.* %s && scripts/make-certs %s elsewhere 2 >/dev/null", rig_certificates(), other_cluster,
        other_cluster);
    struct {
        const char *dir;
        node_id id;
    } rows[] = {{NULL, 0}, {other_authority, 2}, {other_cluster, 2}};
    start_one(&rig);
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        struct raw raw;
        struct hello hello;
        uint64_t before = refused(&rig);
        raw_connect(&raw, net_port(rig.net));
        (void)raw_begin_tls(&raw, rows[i].dir, rows[i].id);
        raw_hello_fill(&hello, 2, 1);
        raw_hello(&raw, &hello);
        ck_assert(raw_is_closed_within(&raw, UNIT_WAIT_MS));
        wait_refused(&rig, before + 1);
        raw_close(&raw);
    }
    ck_assert_uint_eq(rig_status(&rig).peers[0].boot, 0);
    ck_assert_uint_eq(rig_status(&rig).garbage, 0);
    ck_assert_uint_eq(rig_status(&rig).refused_by_peers, 0); /* no node listens at this address */
    /* Plain text instead of TLS. */
    struct raw plain;
    raw_connect(&plain, net_port(rig.net));
    ck_assert_int_eq(write(plain.fd, "GET / HTTP/1.1\r\n\r\n", 18), 18);
    ck_assert(raw_is_closed_within(&plain, UNIT_WAIT_MS));
    raw_close(&plain);
    wait_refused(&rig, ARRAY_LEN(rows) + 1);
    rig_stop(&rig);
    free(other_authority);
    free(other_cluster);
}
END_TEST

START_TEST(a_peer_of_another_authority_gets_no_reply)
{
    static struct rig rig;
    struct raw raw;
    struct hello hello;
    struct frame frame;
    char *other_authority = foreign("test-cluster");
    start_one(&rig);

    raw_connect(&raw, net_port(rig.net));
    (void)raw_begin_tls(&raw, other_authority, 2);
    raw_hello_fill(&hello, 2, 1);
    raw_hello(&raw, &hello);
    ck_assert(!raw_frame(&raw, &frame));

    raw_close(&raw);
    rig_stop(&rig);
    free(other_authority);
}
END_TEST

/* A HELLO with a high start counter for another node must not be stored, or that node would be
 * refused later. */
START_TEST(a_certificate_is_valid_for_one_node)
{
    static struct rig rig;
    struct raw raw;
    struct hello hello;
    struct hello_reply reply;
    start_one(&rig);
    raw_connect(&raw, net_port(rig.net));
    ck_assert(raw_begin_tls(&raw, rig_certificates(), 3));
    raw_hello_fill(&hello, 2, 1);
    hello.boot = UINT64_C(1) << 60;
    raw_hello(&raw, &hello);
    raw_reply(&raw, &reply);
    ck_assert_int_eq(reply.err, ERR_WRONG_IDENTITY);
    ck_assert_ptr_nonnull(strstr((const char *)reply.text.data, "has the certificate of node 3"));
    ck_assert(raw_is_closed_within(&raw, UNIT_WAIT_MS));
    raw_close(&raw);
    ck_assert_uint_eq(refused(&rig), 1);
    raw_connect(&raw, net_port(rig.net));
    ck_assert(raw_begin_tls(&raw, rig_certificates(), 2));
    raw_hello_fill(&hello, 2, 1);
    raw_hello(&raw, &hello);
    raw_reply(&raw, &reply);
    ck_assert_int_eq(reply.err, OK);
    raw_close(&raw);
    rig_stop(&rig);
}
END_TEST

START_TEST(the_connecting_side_checks_the_certificate)
{
    static struct rig rig;
    char address[64];
    int listen_fd = raw_listen(address, 0);
    char *other = foreign("test-cluster");
    struct raw raw;
    rig_init(&rig, 1);
    rig_start(&rig);
    rig_member(&rig, 2, address);
    raw_accept(listen_fd, &raw);
    (void)raw_begin_tls(&raw, other, 2);
    ck_assert(raw_is_closed_within(&raw, UNIT_WAIT_MS));
    raw_close(&raw);
    wait_refused(&rig, 1);
    /* The right authority, but another node. */
    raw_accept(listen_fd, &raw);
    ck_assert(raw_begin_tls(&raw, rig_certificates(), 3));
    raw_welcome(&raw, 2);
    wait_refused(&rig, 2);
    ck_assert(raw_is_closed_within(&raw, UNIT_WAIT_MS));
    raw_close(&raw);
    raw_accept(listen_fd, &raw);
    raw_welcome(&raw, 2);
    uint64_t end_ms = clock_mono_ms() + UNIT_WAIT_MS;
    while (!rig_status(&rig).peers[0].can_send && clock_mono_ms() < end_ms)
        usleep(5000);
    ck_assert(rig_status(&rig).peers[0].can_send);
    raw_close(&raw);
    rig_stop(&rig);
    close(listen_fd);
    free(other);
}
END_TEST

START_TEST(a_slow_tls_handshake_times_out)
{
    static struct rig rig;
    struct raw raw;
    rig_init(&rig, 1);
    rig.options.handshake_ms = 500;
    rig_start(&rig);
    raw_connect(&raw, net_port(rig.net));
    static const uint8_t start[] = {22, 3, 1, 1, 0, 1, 0, 0, 252, 3, 3};
    bool is_closed = false;
    for (size_t i = 0; i < 600 && !is_closed; i++) {
        (void)!write(raw.fd, &start[i % sizeof(start)], i < sizeof(start));
        is_closed = raw_is_closed_within(&raw, 50);
    }
    ck_assert(is_closed);
    ck_assert_uint_ge(rig_status(&rig).timeouts, 1);
    raw_close(&raw);
    rig_stop(&rig);
}
END_TEST

START_TEST(certificates_can_be_reloaded)
{
    static struct rig rigs[2];
    char file[300];
    struct why why = {0};
    rig_cluster(rigs, 2);
    /* Invalid files change nothing. */
    snprintf(file, sizeof(file), "%s/node-1.crt", rig_certificates());
    run("cp %s %s.kept", file, file);
    ck_assert_int_eq(file_write_atomic(file, bytes_of_string("nonsense"), 0600, NULL), OK);
    ck_assert_int_eq(net_reload(rigs[0].net, &why), ERR_BAD_CONFIG);
    ck_assert_msg(strstr(why.text, "node-1.crt: not a certificate") != NULL, "%s", why.text);
    run("cp %s/node-2.crt %s", rig_certificates(), file);
    ck_assert_int_eq(net_reload(rigs[0].net, &why), ERR_BAD_CONFIG);
    run("mv %s.kept %s", file, file);
    /* A new authority on both nodes: open connections stay, new ones use it. */
    uint64_t expiry_s = rig_status(&rigs[0]).certificate_expiry_s;
    run("rm %s/ca.* && scripts/make-certs --days 2 %s test-cluster 1 2 >/dev/null", rig_certificates(),
        rig_certificates());
    ck_assert_int_eq(net_reload(rigs[0].net, &why), OK);
    ck_assert_uint_lt(rig_status(&rigs[0]).certificate_expiry_s, expiry_s);
    rig_send(&rigs[0], 2, NET_BULK, 0, 10, 1, 100, 5);
    rig_wait_packets(&rigs[1], 1, NET_BULK, 10);
    ck_assert_uint_eq(rig_seen(&rigs[0], 2).downs, 0);
    ck_assert_int_eq(net_reload(rigs[1].net, &why), OK);
    rig_member(&rigs[0], 2, NULL); /* removed, and added again */
    rig_wait_up(&rigs[1], 1, false);
    rig_join(rigs, 2);
    rig_wait_up(&rigs[0], 2, true);
    rig_wait_up(&rigs[1], 1, true);
    rig_stop_all(rigs, 2);
}
END_TEST

/* A revocation list is loaded while links are open. The revoked node loses its links and gets no
 * new ones. The others continue, also after the list has expired. */
START_TEST(revoked_certificates_are_disconnected)
{
    static struct rig rigs[3];
    static char revoked[300];
    struct why why = {0};
    for (int i = 0; i < 3; i++)
        rig_init(&rigs[i], (node_id)i + 1);
    snprintf(revoked, sizeof(revoked), "%s/revoked.crl", rig_certificates());
    run("scripts/make-certs --revoke %s >/dev/null", rig_certificates()); /* an empty list */
    for (int i = 0; i < 3; i++) {
        rigs[i].tls.revoked = revoked;
        rig_start(&rigs[i]);
    }
    rig_join(rigs, 3);
    for (node_id id = 2; id <= 3; id++)
        rig_wait_up(&rigs[0], id, true);
    run("scripts/make-certs --revoke --days 0 %s 3 >/dev/null", rig_certificates());
    ck_assert_int_eq(net_reload(rigs[0].net, &why), OK);
    rig_wait_up(&rigs[0], 3, false);
    wait_refused(&rigs[0], 2); /* the open link, and one that was tried later */
    ck_assert(!rig_status(&rigs[0]).peers[1].can_send);
    rig_send(&rigs[0], 2, NET_BULK, 0, 10, 1, 100, 5);
    rig_wait_packets(&rigs[1], 1, NET_BULK, 10);
    ck_assert_uint_eq(rig_seen(&rigs[0], 2).downs, 0);
    /* A node whose own certificate is revoked refuses the reload. */
    ck_assert_int_eq(net_reload(rigs[2].net, &why), ERR_BAD_CONFIG);
    ck_assert_msg(strstr(why.text, "revoked") != NULL, "%s", why.text);
    ck_assert_int_eq(file_write_atomic(revoked, bytes_of_string("nonsense"), 0600, NULL), OK);
    ck_assert_int_eq(net_reload(rigs[0].net, &why), ERR_BAD_CONFIG);
    ck_assert_msg(strstr(why.text, "revoked.crl: not a certificate revocation list") != NULL, "%s", why.text);
    rig_stop_all(rigs, 3);
}
END_TEST

/* A link outlasts the authority of its certificates, but not their revocation. */
START_TEST(a_revocation_closes_links_of_a_removed_authority)
{
    static struct rig rigs[2];
    static char revoked[300];
    struct why why = {0};
    for (int i = 0; i < 2; i++)
        rig_init(&rigs[i], (node_id)i + 1);
    snprintf(revoked, sizeof(revoked), "%s/revoked.crl", rig_certificates());
    run("scripts/make-certs --revoke %s >/dev/null", rig_certificates()); /* an empty list */
    rigs[0].tls.revoked = revoked;
    for (int i = 0; i < 2; i++)
        rig_start(&rigs[i]);
    rig_join(rigs, 2);
    rig_wait_up(&rigs[0], 2, true);

    run("d=%s && scripts/make-certs --revoke $d 2 >/dev/null && rm $d/ca.* && "
        "scripts/make-certs $d test-cluster 1 >/dev/null",
        rig_certificates());
    ck_assert_int_eq(net_reload(rigs[0].net, &why), OK);
    rig_wait_up(&rigs[0], 2, false);
    rig_stop_all(rigs, 2);
}
END_TEST

/* Opens the certificate DIR/AUTHORITY/node-NODE.crt, with DIR/trusted and DIR/lists. Returns "valid", or the reason. */
static const char *verdict_on(const char *dir, const char *authority, const char *node, struct why *why)
{
    char trusted[300], lists[300], certificate[300], key[300];
    snprintf(trusted, sizeof(trusted), "%s/trusted", dir);
    snprintf(lists, sizeof(lists), "%s/lists", dir);
    snprintf(certificate, sizeof(certificate), "%s/%s/node-%s.crt", dir, authority, node);
    snprintf(key, sizeof(key), "%s/%s/node-%s.key", dir, authority, node);

    struct net_tls *tls = NULL;
    enum err err = net_tls_open(&(struct net_tls_files){trusted, certificate, key, lists}, "c", node, &tls, why);
    net_tls_close(tls);
    return err == OK ? "valid" : strrchr(why->text, ':') + 2;
}

/* Two authorities have the same name, as those that an operator makes with one command. Each has revoked another
 * node. */
START_TEST(a_list_applies_to_the_authority_that_signed_it)
{
    char *dir = unit_temp_dir();
    struct why why = {0};
    static const char *const authorities[] = {"old", "new"};
    for (int i = 0; i < 2; i++) {
        run("d=%s/%s && mkdir $d && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=ca "
            "-keyout $d/ca.key -out $d/ca.crt 2>/dev/null && scripts/make-certs $d c 1 2 >/dev/null && "
            "scripts/make-certs --revoke $d %d >/dev/null",
            dir, authorities[i], i + 1);
    }

    run("cd %s && cat old/ca.crt new/ca.crt >trusted && cat old/revoked.crl new/revoked.crl >lists", dir);
    ck_assert_str_eq(verdict_on(dir, "old", "1", &why), "certificate revoked");
    ck_assert_str_eq(verdict_on(dir, "old", "2", &why), "valid");
    ck_assert_str_eq(verdict_on(dir, "new", "1", &why), "valid");
    ck_assert_str_eq(verdict_on(dir, "new", "2", &why), "certificate revoked");

    /* The old list may stay, also when its authority is gone. */
    run("cd %s && cp old/revoked.crl lists", dir);
    ck_assert_str_eq(verdict_on(dir, "new", "1", &why), "valid");
    run("cd %s && cp new/ca.crt trusted", dir);
    ck_assert_str_eq(verdict_on(dir, "new", "1", &why), "valid");
    free(dir);
}
END_TEST

START_TEST(a_revoked_authority_takes_its_certificates_with_it)
{
    char *dir = unit_temp_dir();
    struct why why = {0};
    run("scripts/make-certs %s/top c 2 >/dev/null && scripts/make-certs --revoke %s/top 2 >/dev/null", dir, dir);
    run("cd %s && mkdir middle && printf 'basicConstraints=critical,CA:true\\n' >extensions && "
        "openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=middle -keyout middle/ca.key "
        "2>/dev/null | openssl x509 -req -CA top/ca.crt -CAkey top/ca.key -extfile extensions -out middle/ca.crt "
        "2>/dev/null && cp middle/ca.crt top/node-middle.crt",
        dir);
    run("scripts/make-certs %s/middle c 1 >/dev/null", dir);
    run("cd %s && cat middle/ca.crt >>middle/node-1.crt && cp top/ca.crt trusted && cp top/revoked.crl lists", dir);
    ck_assert_str_eq(verdict_on(dir, "middle", "1", &why), "valid");

    run("scripts/make-certs --revoke %s/top middle >/dev/null && cp %s/top/revoked.crl %s/lists", dir, dir, dir);
    ck_assert_str_eq(verdict_on(dir, "middle", "1", &why), "certificate revoked");
    free(dir);
}
END_TEST

START_TEST(a_damaged_list_is_refused)
{
    char *dir = unit_temp_dir();
    struct why why = {0};
    run("d=%s/a && scripts/make-certs $d c 1 >/dev/null && scripts/make-certs --revoke $d >/dev/null", dir);
    run("cd %s && cp a/ca.crt trusted && openssl crl -in a/revoked.crl -badsig -out lists", dir);

    ck_assert_str_eq(verdict_on(dir, "a", "1", &why), "CRL signature failure");
    free(dir);
}
END_TEST

START_TEST(start_reports_invalid_options)
{
    static const struct {
        const char *authority, *certificate, *key, *words;
    } rows[] = {
        {"none", "node-1.crt", "node-1.key", "none: cannot read it: No such file"},
        {"node-1.key", "node-1.crt", "node-1.key", "node-1.key: not a CA certificate"},
        {"ca.crt", "none", "node-1.key", "none: cannot read it: No such file"},
        {"ca.crt", "node-1.crt", "none", "none: cannot read it: No such file"},
        {"ca.crt", "node-1.crt", "node-2.key", "node-2.key: not a key, or not the key of"},
        {"ca.crt", "node-2.crt", "node-2.key",
         "node-2.crt is not the certificate of this node: it must have the URI "
         "lethe://test-cluster/1"},
        {"other.crt", "node-1.crt", "node-1.key", "is not valid with the certificate authority"},
    };
    char *other = foreign("test-cluster");
    run("cp %s/ca.crt %s/other.crt", other, rig_certificates());
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        static struct rig rig;
        char texts[3][256];
        struct why why = {0};
        const char *const names[] = {rows[i].authority, rows[i].certificate, rows[i].key};
        rig_init(&rig, 1);
        for (int k = 0; k < 3; k++)
            snprintf(texts[k], sizeof(texts[k]), "%s/%s", rig_certificates(), names[k]);
        rig.tls = (struct net_tls_files){texts[0], texts[1], texts[2], NULL};
        ck_assert_int_eq(net_loop_new(NULL, NULL, &rig.loop, &why), OK);
        rig.options.loop = rig.loop;
        ck_assert_int_ne(net_start(&rig.options, &rig.net, &why), OK);
        ck_assert_msg(strstr(why.text, rows[i].words) != NULL, "%s", why.text);
        net_loop_free(rig.loop);
    }
    free(other);
}
END_TEST

Suite *suite_tls(void)
{
    const TTest *const tests[] = {nodes_connect_with_certificates,
                                  strangers_are_refused,
                                  a_peer_of_another_authority_gets_no_reply,
                                  a_certificate_is_valid_for_one_node,
                                  the_connecting_side_checks_the_certificate,
                                  a_slow_tls_handshake_times_out,
                                  certificates_can_be_reloaded,
                                  revoked_certificates_are_disconnected,
                                  start_reports_invalid_options,
                                  a_list_applies_to_the_authority_that_signed_it,
                                  a_revoked_authority_takes_its_certificates_with_it,
                                  a_damaged_list_is_refused,
                                  a_revocation_closes_links_of_a_removed_authority};
    return unit_suite_with("tls", 60, rig_use_tls, tests, sizeof(tests) / sizeof(tests[0]));
}

/* SPDX-License-Identifier: Apache-2.0 */
/* Checks that involve several options. */
#include "load.h"

#include <unistd.h>

START_TEST(test_members)
{
    struct load load = load_with("node: {name: 2}\ncluster:\n  name: c\n  members:\n"
                                 "    - 3@c:11110\n    - 1@a:11110\n    - 2@[::1]:11110\n",
                                 NULL, NULL);
    ck_assert_msg(load.err == OK, "%s", load.why.text);
    ck_assert_uint_eq(load.config.members_count, 3);
    ck_assert_str_eq(load.config.members[0].name, "1");
    ck_assert_str_eq(load.config.members[2].name, "3");
    ck_assert_str_eq(load.config.members[1].address, "[::1]:11110");
    config_done(&load.config);
}
END_TEST

/* Addresses that are not set follow from cluster.members. */
START_TEST(test_derived_addresses)
{
    static const char *const rows[][3] = {
        {"1@10.0.0.1:7,2@10.0.0.2:8", "10.0.0.2:8", "10.0.0.2:5001"},
        {"2@[fd00::2]:8,1@a:7", "[fd00::2]:8", "[fd00::2]:5001"},
        {"1@127.0.0.1:7,2@127.0.0.2:7", "127.0.0.2:7", "127.0.0.2:5001"},
        {"1@a:7,2@localhost:8", "localhost:8", "localhost:5001"},
        {"1@a:7,2@b.example.com:8", "[::]:8", "b.example.com:5001"},
        {"1@a:7,2@10.example.com:8", "[::]:8", "10.example.com:5001"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++) {
        char *members = (char *)rows[i][0];
        char *listen = (char *)(i % 2 == 0 ? "0.0.0.0:5001" : "[::]:5001");
        struct load load = load_with(
            NULL, NULL,
            WORDS("--node-name", "2", "--cluster-members", members, "--http-listen", listen, "--auth-allow-insecure"));
        ck_assert_msg(load.err == OK, "%s", load.why.text);
        ck_assert_str_eq(load.config.cluster_listen, rows[i][1]);
        ck_assert_str_eq(load.config.http_advertise, rows[i][2]);
        config_done(&load.config);
    }
    struct load load = load_with(
        NULL, NULL, WORDS("--cluster-members", "1@a:7", "--cluster-listen", "[::]:9", "--auth-allow-insecure"));
    ck_assert_msg(load.err == OK, "%s", load.why.text);
    ck_assert_str_eq(load.config.cluster_listen, "[::]:9");
    ck_assert_str_eq(load.config.http_advertise, "");
    config_done(&load.config);
    expect_refusal(load_with(NULL, NULL, WORDS("--cluster-members", "1@10.0.0.1:7")), "'cluster.listen' is 10.0.0.1:7");
}
END_TEST

START_TEST(test_bad_members)
{
    static const char *const rows[][2] = {
        {"1@a", "not host:port"},
        {"10.0.0.1:1", "needs a name"},
        {"[::1]:1", "needs a name"},
        {"@a:1", "1 to 63 letters"},
        {"a.b@a:1", "1 to 63 letters"},
        {"a.x:1,a.y:1", "two members have the name 'a'"},
        {"1@a:1,2@a:1", "two members have the address 'a:1'"},
        {"2@a:1,3@b:1", "set 'node.name'"},
        {"1@a:70000", "must be from 0 to 65535"},
        {"1@::1:7", "must have brackets"},
    };
    for (size_t i = 0; i < ARRAY_LEN(rows); i++)
        expect_refusal(load_with(NULL, NULL, WORDS("--cluster-members", (char *)rows[i][0])), rows[i][1]);
    expect_refusal(load_with(NULL, NULL, WORDS("--cluster-members=a:1", "--node-name=b")), "no such member");
    expect_refusal(load_with(NULL, NULL, WORDS("--node-name=a/b")), "1 to 63 letters");
}
END_TEST

START_TEST(test_the_host_name_is_the_default_name)
{
    char host[256] = "", members[400];
    ck_assert_int_eq(gethostname(host, sizeof(host) - 1), 0);
    host[strcspn(host, ".")] = '\0';
    snprintf(members, sizeof(members), "other-host.lethe:7,%s@localhost:8", host);
    struct load load = load_with(NULL, NULL, WORDS("--cluster-members", members));
    if (name_is_valid(bytes_of_string(host))) {
        ck_assert_msg(load.err == OK, "%s", load.why.text);
        ck_assert_str_eq(load.config.name, host);
        ck_assert_str_eq(load.config.cluster_listen, "localhost:8");
    }
    config_done(&load.config);
}
END_TEST

START_TEST(test_the_token_of_the_environment)
{
    char *const *environment = WORDS("LETHE_TOKEN=secret");
    struct load load = load_with(NULL, environment, WORDS("--http-listen", "0.0.0.0:1"));
    ck_assert_int_eq(load.err, OK);
    ck_assert_pstr_eq(load.config.only_token, "secret");
    config_done(&load.config);

    /* Here it is meant for lethectl, and may have few roles. */
    char *const *flags[] = {NULL, WORDS("--http-listen", "0.0.0.0:1", "--auth-tokens-file", "tokens")};
    for (size_t i = 0; i < ARRAY_LEN(flags); i++) {
        load = load_with(NULL, environment, flags[i]);
        ck_assert_int_eq(load.err, OK);
        ck_assert_ptr_null(load.config.only_token);
        config_done(&load.config);
    }
}
END_TEST

START_TEST(test_exposure_without_authentication)
{
    static const char *const open[] = {"0.0.0.0:5001", "10.0.0.1:5001", "[::]:5001", "host:5001", "127.example.com:1"};
    static const char *const closed[] = {"127.0.0.1:1", "127.8.8.8:1", "localhost:1", "[::1]:1"};
    for (size_t i = 0; i < ARRAY_LEN(open); i++) {
        expect_refusal(load_with(NULL, NULL, WORDS("--http-listen", (char *)open[i])), "auth.allow_insecure");
        expect_refusal(load_with(NULL, NULL, WORDS("--http-listen", (char *)open[i])), "'auth.tokens_file'");
        struct load load = load_with(NULL, NULL, WORDS("--http-listen", (char *)open[i], "--auth-allow-insecure"));
        ck_assert_int_eq(load.err, OK);
        config_done(&load.config);
        load = load_with(NULL, NULL, WORDS("--http-listen", (char *)open[i], "--auth-tokens-file", "tokens"));
        ck_assert_int_eq(load.err, OK);
        ck_assert_uint_eq(load.config.warnings.count, 1);
        ck_assert_ptr_nonnull(strstr(load.config.warnings.items[0], "unencrypted"));
        config_done(&load.config);
    }
    for (size_t i = 0; i < ARRAY_LEN(closed); i++) {
        struct load load = load_with(NULL, NULL, WORDS("--http-listen", (char *)closed[i]));
        ck_assert_msg(load.err == OK, "%s", load.why.text);
        config_done(&load.config);
    }
    expect_refusal(load_with(NULL, NULL,
                             WORDS("--cluster-listen", "0.0.0.0:1", "--cluster-members", "1@a:1,2@b:1", "--node-name=1",
                                   "--cluster-name", "c")),
                   "'cluster.listen' is 0.0.0.0:1");
    struct load load = load_with(NULL, NULL,
                                 WORDS("--cluster-listen", "0.0.0.0:1", "--cluster-members", "1@a:1,2@b:1",
                                       "--node-name=1", "--cluster-name", "c", "--cluster-tls-key", "a",
                                       "--cluster-tls-authority", "b", "--cluster-tls-certificate", "c"));
    ck_assert_msg(load.err == OK, "%s", load.why.text);
    config_done(&load.config);
}
END_TEST

START_TEST(test_addresses)
{
    expect_refusal(load_with(NULL, NULL, WORDS("--http-listen", "5001")), "not host:port");
    expect_refusal(load_with(NULL, NULL, WORDS("--http-listen", ":5001")), "not host:port");
    expect_refusal(load_with(NULL, NULL, WORDS("--http-listen", "a:")), "must be from 0 to 65535");
    expect_refusal(load_with(NULL, NULL, WORDS("--http-advertise", "a")), "'http.advertise'");
    expect_refusal(load_with(NULL, NULL, WORDS("--http-tls-key", "a")), "must be set together");
    expect_refusal(load_with(NULL, NULL, WORDS("--http-admin-listen", "0.0.0.0:1")),
                   "'http.admin_listen' is 0.0.0.0:1");
    expect_refusal(load_with(NULL, NULL, WORDS("--http-admin-listen", "a")), "not host:port");
    expect_refusal(load_with(NULL, NULL, WORDS("--cluster-tls-key", "a")), "must be set together");
    expect_refusal(load_with(NULL, NULL, WORDS("--cluster-tls-key", "a", "--cluster-tls-certificate", "a")),
                   "must be set together");
    expect_refusal(load_with(NULL, NULL, WORDS("--http-tls-certificate", "a")), "must be set together");
    expect_refusal(load_with(NULL, NULL, WORDS("--http-max-body-bytes=1KiB")), "must not exceed 'http.max_body_bytes'");
    expect_refusal(load_with(NULL, NULL, WORDS("--storage-memory-bytes=512")),
                   "is 512 bytes, but must be at least 8MiB");
}
END_TEST

START_TEST(test_log_modules)
{
    static const char *const bad[] = {"net", "net=", "=debug", "nett=debug", "net=loud", "net=debug="};
    struct load load = load_with(NULL, NULL, WORDS("--log-modules", "net=debug,http=warn"));
    ck_assert_msg(load.err == OK, "%s", load.why.text);
    ck_assert_uint_eq(load.config.log_modules.count, 2);
    ck_assert(config_is_reloadable(CONFIG_OPTION_log_modules));
    config_done(&load.config);
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect_refusal(load_with(NULL, NULL, WORDS("--log-modules", (char *)bad[i])), "'log.modules' has");
}
END_TEST

START_TEST(test_cors_origins)
{
    static const char *const good[] = {"*",
                                       "https://app.example.org",
                                       "http://localhost:3000,https://a.b:8443",
                                       "http://[::1]:8080",
                                       "capacitor://localhost",
                                       "http://10.0.0.1"};
    static const char *const bad[] = {"app.example.org",
                                      "https://",
                                      "https://a/",
                                      "https://a/path",
                                      "https://A.example.org",
                                      "https://a:443",
                                      "http://a:80",
                                      "https://a:0",
                                      "https://a:65536",
                                      "https://a:",
                                      "https://a:x",
                                      "https://a b",
                                      "null",
                                      "*,https://a",
                                      "https://a,https://b/",
                                      "https://user@a",
                                      "http://[::1",
                                      "http://[]",
                                      "://a",
                                      "1http://a"};
    for (size_t i = 0; i < ARRAY_LEN(good); i++) {
        struct load load = load_with(NULL, NULL, WORDS("--http-cors-origins", (char *)good[i]));
        ck_assert_msg(load.err == OK, "%s: %s", good[i], load.why.text);
        ck_assert_uint_ge(load.config.cors_origins.count, 1);
        config_done(&load.config);
    }
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect_refusal(load_with(NULL, NULL, WORDS("--http-cors-origins", (char *)bad[i])), "'http.cors_origins' has");
}
END_TEST

/* Exchanges all types of reloadable options with their sources, and no others. */
START_TEST(test_exchange)
{
    struct load a = load_with(NULL, NULL, WORDS("--log-modules", "net=debug", "--node-name", "1"));
    struct load b =
        load_with(NULL, NULL,
                  WORDS("--log-modules", "http=warn,node=info", "--log-level", "debug", "--http-max-body-bytes", "2MiB",
                        "--http-request-timeout", "3s", "--http-max-connections", "7", "--cluster-balance=false",
                        "--node-name", "2", "--metrics-prefix", "other_"));
    ck_assert_msg(a.err == OK && b.err == OK, "%s %s", a.why.text, b.why.text);
    config_exchange_reloadable(&a.config, &b.config);
    ck_assert_uint_eq(a.config.log_modules.count, 2);
    ck_assert_str_eq(a.config.log_level, "debug");
    ck_assert_uint_eq(a.config.max_body_bytes, 2 * CONFIG_MIB);
    ck_assert_uint_eq(a.config.request_timeout_ms, 3000);
    ck_assert_uint_eq(a.config.max_connections, 7);
    ck_assert(!a.config.balance && b.config.balance);
    ck_assert_int_eq(a.config.layers[CONFIG_OPTION_log_level], CONFIG_FLAG);
    ck_assert_int_eq(b.config.layers[CONFIG_OPTION_log_level], CONFIG_DEFAULT);
    ck_assert_uint_eq(b.config.log_modules.count, 1);
    ck_assert_str_eq(b.config.log_level, "info");
    ck_assert_str_eq(a.config.name, "1");
    ck_assert_str_eq(a.config.metrics_prefix, "lethe_");
    config_exchange_reloadable(&a.config, &b.config);
    ck_assert_str_eq(a.config.log_modules.items[0], "net=debug");
    ck_assert_uint_eq(b.config.max_connections, 7);
    config_done(&a.config);
    config_done(&b.config);
}
END_TEST

START_TEST(test_metrics_prefix)
{
    static const char *const good[] = {"wukongim_", "a", "_x9:", "Lethe_"};
    static const char *const bad[] = {"9a_", "a-b_", "a b", "l\xc3\xa9the_", "{"};
    for (size_t i = 0; i < ARRAY_LEN(good); i++) {
        struct load load = load_with(NULL, NULL, WORDS("--metrics-prefix", (char *)good[i]));
        ck_assert_msg(load.err == OK, "%s", load.why.text);
        config_done(&load.config);
    }
    for (size_t i = 0; i < ARRAY_LEN(bad); i++)
        expect_refusal(load_with(NULL, NULL, WORDS("--metrics-prefix", (char *)bad[i])), "'metrics.prefix' must");
    char too_long[65] = ""; /* for http_start, so also for --check-config */
    memset(too_long, 'a', 64);
    expect_refusal(load_with(NULL, NULL, WORDS("--metrics-prefix", too_long)), "1 to 63 bytes");
}
END_TEST

Suite *suite_rules(void)
{
    return UNIT_SUITE("rules", 10, test_members, test_derived_addresses, test_bad_members,
                      test_the_host_name_is_the_default_name, test_exposure_without_authentication, test_addresses,
                      test_log_modules, test_cors_origins, test_exchange, test_metrics_prefix,
                      test_the_token_of_the_environment);
}

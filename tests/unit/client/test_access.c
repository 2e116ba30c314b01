/* SPDX-License-Identifier: Apache-2.0 */
/* The choice of servers, token and CA certificates from flags and environment. */
#include "client/access.h"
#include "suites.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

/* Returns the choice as "server token cacert". NULL flags are not given. */
static const char *chosen(const char *server, const char *token)
{
    static char text[300];
    struct flag_list servers = {.count = 0};
    struct client_access access = {.token = token};
    struct why why = {0};
    if (server != NULL)
        ck_assert_int_eq(flag_list_add(&servers, server, NULL), OK);
    if (client_access_init(&access, &servers, &why) != OK)
        snprintf(text, sizeof(text), "%s", why.text);
    else
        snprintf(text, sizeof(text), "%s %s %s", access.servers.items[access.servers.count - 1],
                 access.token != NULL ? access.token : "-", access.ca_file != NULL ? access.ca_file : "-");
    client_access_done(&access);
    flag_list_done(&servers);
    return text;
}

START_TEST(test_flags_precede_the_environment)
{
    unsetenv("LETHE_SERVER");
    unsetenv("LETHE_TOKEN");
    unsetenv("LETHE_CACERT");
    ck_assert_str_eq(chosen(NULL, NULL), "http://127.0.0.1:5001 - -");
    ck_assert_str_eq(chosen("a,b:7", "mine"), "http://b:7 mine -");
    setenv("LETHE_SERVER", "e1,e2", 1);
    setenv("LETHE_TOKEN", "env-token", 1);
    setenv("LETHE_CACERT", "ca.pem", 1);
    ck_assert_str_eq(chosen(NULL, NULL), "http://e2:5001 env-token ca.pem");
    ck_assert_str_eq(chosen("other", "mine"), "http://other:5001 mine ca.pem");
    setenv("LETHE_SERVER", "", 1);
    ck_assert_str_eq(chosen(NULL, NULL), "http://127.0.0.1:5001 env-token ca.pem");
    setenv("LETHE_SERVER", ",", 1);
    ck_assert_str_eq(chosen(NULL, NULL), "no server given");
    ck_assert_str_eq(chosen("a", "two words"), "a token must be printable ASCII without spaces; one from a file may "
                                               "have a carriage return or a byte order mark");
}
END_TEST

/* The table is shared with the scripts and the client libraries. */
START_TEST(test_lists_of_servers)
{
    json_t *cases = json_load_file("tests/system/clients/server_lists.json", 0, NULL);
    ck_assert_uint_gt(json_array_size(cases), 0);
    unsetenv("LETHE_TOKEN");
    for (size_t i = 0; i < json_array_size(cases); i++) {
        const json_t *one = json_array_get(cases, i), *wanted = json_object_get(one, "urls");
        const char *list = json_string_value(json_object_get(one, "list"));
        const struct flag_list no_flag = {.count = 0};
        struct client_access access = {0};
        setenv("LETHE_SERVER", list, 1);
        bool is_accepted = client_access_init(&access, &no_flag, NULL) == OK;
        ck_assert_msg(is_accepted == json_is_array(wanted), "'%s'", list);
        ck_assert_msg(!is_accepted || access.servers.count == json_array_size(wanted), "'%s'", list);
        for (size_t j = 0; j < json_array_size(wanted); j++)
            ck_assert_str_eq(access.servers.items[j], json_string_value(json_array_get(wanted, j)));
        client_access_done(&access);
    }
    json_decref(cases);
}
END_TEST

Suite *suite_access(void)
{
    return UNIT_SUITE("access", 20, test_flags_precede_the_environment, test_lists_of_servers);
}

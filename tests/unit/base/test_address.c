/* SPDX-License-Identifier: Apache-2.0 */
/* Addresses, drawn from a seed. */
#include "base/address.h"
#include "base/check.h"
#include "base/rng.h"
#include "suites.h"

#include <stdio.h>

enum { DRAWS = 5000 };

START_TEST(an_address_gives_back_its_parts)
{
    static const struct {
        const char *written, *host;
        bool is_numeric;
    } hosts[] = {{"db1", "db1", false},  {"127.example.com", "127.example.com", false}, {"10.0.0.1", "10.0.0.1", true},
                 {"[::1]", "::1", true}, {"[fe80::1%eth0]", "fe80::1%eth0", true},      {"", "", false}};
    struct rng rng = rng_of(1);
    for (int i = 0; i < DRAWS; i++) {
        char text[64];
        size_t k = rng_below(&rng, ARRAY_LEN(hosts));
        unsigned allowed = (unsigned)rng_below(&rng, 8),
                 port = (unsigned)(rng_below(&rng, 1 << 17) >> rng_below(&rng, 18));
        bool has_port = rng_below(&rng, 4) != 0;
        int len = snprintf(text, sizeof(text), "%s", hosts[k].written);
        if (has_port)
            snprintf(text + len, sizeof(text) - (size_t)len, ":%0*u", (int)rng_below(&rng, 7), port);

        bool is_port_valid = port <= 65535 && (port > 0 || (allowed & ADDRESS_PORT_0));
        bool is_valid =
            (len > 0 || (allowed & ADDRESS_NO_HOST)) && (has_port ? is_port_valid : (allowed & ADDRESS_NO_PORT) != 0);
        struct host_port address = {.port = 7};
        ck_assert_msg((address_parse(bytes_of_string(text), allowed, &address, NULL) == OK) == is_valid, "%s", text);
        if (!is_valid) {
            ck_assert_uint_eq(address.port, 7);
            continue;
        }
        ck_assert_uint_eq(address.port, has_port ? port : 0);
        ck_assert(bytes_is_equal(address.host, bytes_of_string(hosts[k].host)));
        ck_assert(bytes_is_equal(address.written_host, bytes_of_string(hosts[k].written)));
        ck_assert(address_is_numeric(address_of(text)) == hosts[k].is_numeric);
    }
}
END_TEST

START_TEST(an_accepted_text_has_no_part_that_was_ignored)
{
    static const char alphabet[] = "[]::1190a. -+";
    struct rng rng = rng_of(2);
    int accepted = 0;
    for (int i = 0; i < 10 * DRAWS; i++) {
        char text[10] = "", again[32];
        for (size_t len = rng_below(&rng, sizeof(text)); len-- > 0;)
            text[len] = alphabet[rng_below(&rng, sizeof(alphabet) - 1)];

        struct host_port address;
        if (address_parse(bytes_of_string(text), /* allowed */ 0, &address, NULL) != OK)
            continue;
        int host_len = (int)address.written_host.len;
        snprintf(again, sizeof(again), "%.*s:%0*u", host_len, text, (int)strlen(text) - host_len - 1, address.port);
        ck_assert_str_eq(again, text);
        ck_assert(text[0] == '[' || memchr(text, ':', (size_t)host_len) == NULL);
        accepted++;
    }
    ck_assert_int_gt(accepted, 100);
}
END_TEST

Suite *suite_address(void)
{
    return UNIT_SUITE("address", 10, an_address_gives_back_its_parts, an_accepted_text_has_no_part_that_was_ignored);
}

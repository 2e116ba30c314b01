/* SPDX-License-Identifier: Apache-2.0 */
/* Secrets are removed and everything else is unchanged. */
#include "base/alloc.h"
#include "ctl/status/redact.h"
#include "suites.h"

#include <stdlib.h>
#include <string.h>

static const char *redacted(const char *text, const char *known)
{
    static char kept[4096];
    struct buf out = BUF_INIT;
    ctl_redact(bytes_of_string(text), known, &out);
    ck_assert_uint_lt(out.len, sizeof(kept));
    strcpy(kept, buf_string(&out));
    buf_done(&out);
    return kept;
}

START_TEST(test_secrets_are_removed)
{
    static const char *const rows[][2] = {
        {"GET /x Authorization: Bearer abc.def-1\r\nA: b", "GET /x Authorization: Bearer [removed]\r\nA: b"},
        {"token=abc, next", "token=[removed], next"},
        {"auth_token: \"a b\\\"c\" end", "auth_token: \"[removed]\" end"},
        {"{\"password\":\"p w\",\"x\":1}", "{\"password\":\"[removed]\",\"x\":1}"},
        {"{\"password\" : 12}", "{\"password\" : [removed]}"},
        {"{\"key\":\"auth.token\",\"value\":\"\\\"abc\\\"\",\"source\":\"env\"}",
         "{\"key\":\"auth.token\",\"value\":\"[removed]\",\"source\":\"env\"}"},
        {"MY_SECRET=x\nNEXT=y", "MY_SECRET=[removed]\nNEXT=y"},
        {"a\n-----BEGIN EC PRIVATE KEY-----\nMHc\n-----END EC PRIVATE KEY-----\nb", "a\n[removed]\nb"},
        {"-----BEGIN PRIVATE KEY-----\nMHc", "[removed]"},
        {"curl -H 'Basic dXNlcg=='", "curl -H 'Basic [removed]'"},
        {"it says hunter2!", "it says [removed]!"}};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        ck_assert_str_eq(redacted(rows[i][0], "hunter2"), rows[i][1]);
}
END_TEST

START_TEST(test_other_text_is_unchanged)
{
    static const char *const rows[] = {
        "",
        "token",
        "token=",
        "token=\nx",
        "the token is read from a file",
        "tokens_file: /etc/lethe/tokens",
        "{\"key\":\"auth.tokens_file\",\"value\":\"\\\"/etc/x\\\"\",\"source\":\"file\"}",
        "{\"slot\":1,\"digest\":\"00ff\",\"secretary\":\"bob\"}",
        "-----BEGIN CERTIFICATE-----\nMHc\n-----END CERTIFICATE-----\n",
        "lethe_http_requests_total{route=\"livez\",code=\"2xx\"} 5\n",
        "\x80\xff bytes \x01"};
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
        ck_assert_str_eq(redacted(rows[i], NULL), rows[i]);
    ck_assert_str_eq(redacted("a b", ""), "a b");
}
END_TEST

Suite *suite_redact(void)
{
    return UNIT_SUITE("redact", 20, test_secrets_are_removed, test_other_text_is_unchanged);
}

/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "certificate/certificate.h"
#include "suites.h"
#include "sys/file.h"

static void in_temp_dir(char ret_path[4096], const char *name)
{
    char *folder = unit_temp_dir();
    snprintf(ret_path, 4096, "%s/%s", folder, name);
    free(folder);
}

START_TEST(a_key_is_made_once)
{
    char path[4096];
    struct certificate_key *key;
    uint8_t first[CERTIFICATE_KEY_BYTES], again[CERTIFICATE_KEY_BYTES];
    struct stat status;
    in_temp_dir(path, "key.pem");
    ck_assert_int_eq(certificate_key_open(path, &key, NULL), OK);
    certificate_key_public(key, first);
    certificate_key_free(key);
    ck_assert_int_eq(stat(path, &status), 0);
    ck_assert_int_eq(status.st_mode & 0777, 0600);
    ck_assert_int_eq(certificate_key_open(path, &key, NULL), OK);
    certificate_key_public(key, again);
    certificate_key_free(key);
    ck_assert_mem_eq(first, again, sizeof(first));
}
END_TEST

START_TEST(other_files_are_not_keys)
{
    static const char *const texts[] = {"", "something else\n",
                                        /* an X25519 key, which cannot sign */
                                        "-----BEGIN PRIVATE KEY-----\n"
                                        "MC4CAQAwBQYDK2VuBCIEIMDkGyy2tGjz0ZJPoaGqIQJTqrzd6YQIJFTp5Yp8aGlQ\n"
                                        "-----END PRIVATE KEY-----\n"};
    char path[4096];
    in_temp_dir(path, "key.pem");
    for (size_t i = 0; i < ARRAY_LEN(texts); i++) {
        struct certificate_key *key = NULL;
        struct why why = {.err = OK};
        ck_assert_int_eq(file_write_atomic(path, bytes_of_string(texts[i]), 0600, NULL), OK);
        ck_assert_int_eq(certificate_key_open(path, &key, &why), ERR_BAD_FORMAT);
        ck_assert_ptr_null(key);
        ck_assert_ptr_nonnull(strstr(why.text, "is damaged"));
    }
}
END_TEST

START_TEST(no_flipped_bit_gives_another_key)
{
    char path[4096];
    struct certificate_key *key;
    struct buf text = BUF_INIT;
    in_temp_dir(path, "key.pem");
    ck_assert_int_eq(certificate_key_open(path, &key, NULL), OK);
    certificate_key_free(key);
    ck_assert_int_eq(file_read(path, 4096, &text, NULL), OK);
    for (size_t bit = 0; bit < 8 * text.len; bit++) {
        FILE *file = fopen(path, "r+");
        text.data[bit / 8] ^= (uint8_t)(1 << bit % 8);
        ck_assert(fwrite(text.data, 1, text.len, file) == text.len && fclose(file) == 0);
        text.data[bit / 8] ^= (uint8_t)(1 << bit % 8);
        ck_assert_msg(certificate_key_open(path, &key, NULL) == ERR_BAD_FORMAT, "bit %zu", bit);
    }
    buf_done(&text);
}
END_TEST

START_TEST(public_keys_have_one_text)
{
    uint8_t key[CERTIFICATE_KEY_BYTES], read[CERTIFICATE_KEY_BYTES];
    char text[CERTIFICATE_KEY_TEXT_SIZE];
    for (size_t i = 0; i < sizeof(key); i++)
        key[i] = (uint8_t)(i * 37 + 200);
    certificate_key_format(key, text);
    ck_assert_uint_eq(strlen(text), CERTIFICATE_KEY_TEXT_SIZE - 1);
    ck_assert(certificate_key_parse(bytes_of_string(text), read));
    ck_assert_mem_eq(key, read, sizeof(key));
    ck_assert(!certificate_key_parse(bytes_of(text, strlen(text) - 1), read));
    ck_assert(!certificate_key_parse(BYTES_NONE, read));
    text[0] = 'N';
    ck_assert(!certificate_key_parse(bytes_of_string(text), read));
}
END_TEST

Suite *suite_key(void)
{
    return UNIT_SUITE("key", 30, a_key_is_made_once, other_files_are_not_keys, no_flipped_bit_gives_another_key,
                      public_keys_have_one_text);
}

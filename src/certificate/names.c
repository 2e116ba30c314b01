/* SPDX-License-Identifier: Apache-2.0 */
/* Computes the salted hash of the user and channel names that a job selected. The job's certificate has this hash
 * instead of the names. */
#include <openssl/evp.h>
#include <openssl/sha.h>
#include <stdio.h>
#include <stdlib.h>

#include "certificate/certificate.h"
#include "sys/random.h"

/* Writes `count` bytes as lower-case hex digits. ret_text must have space for 2 * count digits and a NUL. */
static void format_hex(const uint8_t *bytes, size_t count, char *ret_text)
{
    for (size_t i = 0; i < count; i++)
        (void)snprintf(&ret_text[2 * i], sizeof("ff"), "%02x", bytes[i]);
}

/* Returns the SHA-256 of text, as hex digits allocated in arena. */
static struct bytes sha256_hex(struct bytes text, struct arena *arena)
{
    uint8_t hash[SHA256_DIGEST_LENGTH];
    int status = EVP_Digest(text.data, text.len, hash, NULL, EVP_sha256(), NULL);
    assert(status == 1 && "out of memory");

    static_assert(2 * sizeof(hash) == SELECTION_HASH_DIGITS, "the hash must fit into selection.names_hash");
    char *digits = arena_alloc(arena, SELECTION_HASH_DIGITS + 1);
    format_hex(hash, sizeof(hash), digits);
    return bytes_of(digits, SELECTION_HASH_DIGITS);
}

void certificate_make_salt(char ret_salt[CERTIFICATE_SALT_DIGITS + 1])
{
    uint8_t secret[CERTIFICATE_SALT_DIGITS / 2];
    random_fill(secret, sizeof(secret));
    format_hex(secret, sizeof(secret), ret_salt);
}

bool certificate_is_salt(struct bytes text)
{
    if (text.len != CERTIFICATE_SALT_DIGITS)
        return false;

    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool is_hex_digit = (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f');
        if (!is_hex_digit)
            return false;
    }
    return true;
}

struct bytes certificate_hash_salted(const char *salt, struct bytes secret, struct arena *arena)
{
    struct buf text = BUF_INIT;
    buf_printf(&text, "%s\n", salt);
    buf_append_bytes(&text, secret);

    struct bytes digits = sha256_hex(buf_bytes(&text), arena);
    buf_done(&text);
    return digits;
}

/* Appends "condition=name" and a newline, unless name is empty. Names contain no control characters, so two
 * different selections never produce the same text. */
static void put_line(struct buf *text, const char *condition, struct bytes name)
{
    if (name.len == 0)
        return;

    buf_printf(text, "%s=", condition);
    buf_append_bytes(text, name);
    buf_put_u8(text, '\n');
}

struct bytes certificate_hash_names(const char *salt, const struct selection *selection, struct arena *arena)
{
    struct buf text = BUF_INIT;

    /* Each user name gets a line of its own. */
    for (struct bytes users = selection->from_uid, name; selection_next_user(&users, &name);)
        put_line(&text, "from_uid", name);
    put_line(&text, "channel_id", selection->channel_id);
    put_line(&text, "channel_prefix", selection->channel_prefix);

    struct bytes digits = certificate_hash_salted(salt, buf_bytes(&text), arena);
    buf_done(&text);
    return digits;
}

/* SPDX-License-Identifier: Apache-2.0 */
/* The Ed25519 key with which a node signs certificates of erasure. Keeps the key in a file in the data directory,
 * converts public keys to and from text, and makes and verifies signatures. */
#include "certificate/key.h"

#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "sys/file.h"
#include "text/base64.h"

enum { KEY_FILE_MAX_BYTES = 4096, DER_PREFIX_BYTES = 12, DER_BYTES = 44 };

struct certificate_key {
    EVP_PKEY *pair; /* owned */
};

/* What precedes the 32 bytes of an Ed25519 key in a SubjectPublicKeyInfo (RFC 8410). */
static const uint8_t der_prefix[DER_PREFIX_BYTES] = {0x30, 0x2a, 0x30, 0x05, 0x06, 0x03,
                                                     0x2b, 0x65, 0x70, 0x03, 0x21, 0x00};

/* Appends the content of a key file: the private key in PEM form, then the public key. Any 32 bytes are a valid
 * private key, so damage to it would go unnoticed. The public key is stored to detect that. `out` then holds a
 * secret: free it with wipe_and_free. */
static void append_key_file(EVP_PKEY *pair, struct buf *out)
{
    BIO *bio = BIO_new(BIO_s_secmem());
    uint8_t public_key[CERTIFICATE_KEY_BYTES];
    char *private_pem = NULL, public_text[CERTIFICATE_KEY_TEXT_SIZE];
    assert(bio != NULL);

    /* The arguments after `pair` would encrypt the key. It is stored without a password. */
    int status = PEM_write_bio_PKCS8PrivateKey(bio, pair, NULL, NULL, 0, NULL, NULL);
    assert(status == 1);
    (void)status;
    long len = BIO_get_mem_data(bio, &private_pem);

    certificate_key_public(&(struct certificate_key){.pair = pair}, public_key);
    certificate_key_format(public_key, public_text);
    buf_printf(out, "%.*sPublic key: %s\n", (int)len, private_pem, public_text);
    BIO_free(bio);
}

static void wipe_and_free(struct buf *secret)
{
    OPENSSL_cleanse(secret->data, secret->len);
    buf_done(secret);
}

/* Generates a new key, and writes its file. The caller frees *ret_pair, which is also set after an error. */
static enum err create_key_file(const char *path, EVP_PKEY **ret_pair, struct why *why)
{
    struct buf text = BUF_INIT;
    *ret_pair = EVP_PKEY_Q_keygen(NULL, NULL, "ED25519");
    assert(*ret_pair != NULL);
    append_key_file(*ret_pair, &text);

    enum err err = file_write_atomic(path, buf_bytes(&text), 0600, why);
    wipe_and_free(&text);
    return err;
}

/* Reads the node's key from its file, and checks the file for damage. The caller frees *ret_pair, also after an
 * error. */
static enum err read_key_file(const char *path, EVP_PKEY **ret_pair, struct why *why)
{
    struct buf stored = BUF_INIT, expected = BUF_INIT;
    enum err err = file_read(path, KEY_FILE_MAX_BYTES, &stored, why);
    if (err == OK) {
        BIO *bio = BIO_new_mem_buf(stored.data, (int)stored.len);
        assert(bio != NULL);
        /* The empty password prevents OpenSSL from prompting on the terminal. */
        *ret_pair = PEM_read_bio_PrivateKey(bio, NULL, NULL, (void *)(uintptr_t)"");
        BIO_free(bio);
        ERR_clear_error();

        /* To detect damage, rebuild the file's text from the private key alone, and compare. `expected` stays empty if
         * the file has no Ed25519 key. */
        if (*ret_pair != NULL && EVP_PKEY_get_id(*ret_pair) == EVP_PKEY_ED25519)
            append_key_file(*ret_pair, &expected);
        if (expected.len == 0 || !bytes_is_equal(buf_bytes(&stored), buf_bytes(&expected)))
            err = why_set(why, ERR_BAD_FORMAT,
                          "%s is damaged: put back a copy, or remove it to give the node a new key", path);
    }

    wipe_and_free(&stored);
    wipe_and_free(&expected);
    return err;
}

enum err certificate_key_open(const char *path, struct certificate_key **ret, struct why *why)
{
    EVP_PKEY *pair = NULL;
    enum err err = file_is_there(path) ? read_key_file(path, &pair, why) : create_key_file(path, &pair, why);
    if (err != OK) {
        EVP_PKEY_free(pair);
        return err;
    }

    *ret = alloc(sizeof(**ret));
    (*ret)->pair = pair;
    return OK;
}

void certificate_key_free(struct certificate_key *key)
{
    if (key == NULL)
        return;
    EVP_PKEY_free(key->pair);
    free(key);
}

void certificate_key_public(const struct certificate_key *key, uint8_t ret_public[CERTIFICATE_KEY_BYTES])
{
    size_t len = CERTIFICATE_KEY_BYTES;
    int status = EVP_PKEY_get_raw_public_key(key->pair, ret_public, &len);
    assert(status == 1 && len == CERTIFICATE_KEY_BYTES);
    (void)status;
}

void certificate_key_format(const uint8_t public_key[CERTIFICATE_KEY_BYTES], char ret_text[CERTIFICATE_KEY_TEXT_SIZE])
{
    uint8_t der[DER_BYTES];
    memcpy(der, der_prefix, DER_PREFIX_BYTES);
    memcpy(der + DER_PREFIX_BYTES, public_key, CERTIFICATE_KEY_BYTES);

    base64_encode(bytes_of(der, sizeof(der)), (uint8_t *)ret_text);
    ret_text[CERTIFICATE_KEY_TEXT_SIZE - 1] = '\0';
}

bool certificate_key_parse(struct bytes text, uint8_t ret_public[CERTIFICATE_KEY_BYTES])
{
    struct arena arena;
    struct bytes der;
    arena_init(&arena);

    bool is_key = text.len == CERTIFICATE_KEY_TEXT_SIZE - 1 && base64_decode(text, &arena, &der) &&
                  bytes_has_prefix(der, bytes_of(der_prefix, DER_PREFIX_BYTES)) && der.len == DER_BYTES;
    if (is_key)
        memcpy(ret_public, der.data + DER_PREFIX_BYTES, CERTIFICATE_KEY_BYTES);

    arena_done(&arena);
    return is_key;
}

void key_sign(const struct certificate_key *key, struct bytes text, uint8_t ret_signature[CERTIFICATE_SIGNATURE_BYTES])
{
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    size_t len = CERTIFICATE_SIGNATURE_BYTES;
    bool is_signed = context != NULL && EVP_DigestSignInit(context, NULL, NULL, NULL, key->pair) == 1 &&
                     EVP_DigestSign(context, ret_signature, &len, text.data, text.len) == 1;
    assert(is_signed && len == CERTIFICATE_SIGNATURE_BYTES);
    (void)is_signed;

    EVP_MD_CTX_free(context);
}

bool key_verify(const uint8_t public_key[CERTIFICATE_KEY_BYTES], struct bytes text,
                const uint8_t signature[CERTIFICATE_SIGNATURE_BYTES])
{
    EVP_PKEY *key = EVP_PKEY_new_raw_public_key(EVP_PKEY_ED25519, NULL, public_key, CERTIFICATE_KEY_BYTES);
    EVP_MD_CTX *context = EVP_MD_CTX_new();
    bool is_valid = key != NULL && context != NULL && EVP_DigestVerifyInit(context, NULL, NULL, NULL, key) == 1 &&
                    EVP_DigestVerify(context, signature, CERTIFICATE_SIGNATURE_BYTES, text.data, text.len) == 1;

    EVP_MD_CTX_free(context);
    EVP_PKEY_free(key);
    ERR_clear_error(); /* a failure may leave errors in OpenSSL's queue, where a later call would find them */
    return is_valid;
}

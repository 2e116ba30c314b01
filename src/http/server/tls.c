/* SPDX-License-Identifier: Apache-2.0 */
/* Loads and replaces the server's TLS certificate (tls.h).
 *
 * A handshake uses its certificate until it ends, but the library does not report that end. Every connection has an
 * absolute deadline for its first header, which includes the handshake. A certificate replaced more than RETIRED_MS
 * ago is therefore unused and can be freed. */
#include "http/server/tls.h"

#include <gnutls/x509.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/alloc.h"
#include "base/buf.h"
#include "base/list.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "sys/log.h"
#include "sys/thread.h"
#include "text/lines.h"

enum { CHAIN_MAX = 8, FILE_MAX_BYTES = 256 * 1024, RETIRED_MS = 120000, KEY_ID_BYTES = 32 };

/* A certificate chain and its key. It is retired once a reload has replaced it. */
struct pair {
    struct list item; /* in tls->retired */
    uint64_t retired_ms;
    struct buf certificate_pem, key_pem;
    gnutls_pcert_st chain[CHAIN_MAX];
    unsigned chain_len;
    gnutls_privkey_t key;
    uint64_t expiry_s;
};

struct tls {
    char *certificate_path, *key_path; /* owned */
    struct mutex lock;
    struct pair *current; /* owned, protected by lock */
    struct list retired;  /* used only by the main thread */
};

/* The TLS state that the current event loop uses for handshakes; see tls_on_handshake. */
static _Thread_local struct tls *thread_tls;

static void pair_free(struct pair *pair)
{
    if (pair == NULL)
        return;
    for (unsigned i = 0; i < pair->chain_len; i++)
        gnutls_pcert_deinit(&pair->chain[i]);
    if (pair->key != NULL)
        gnutls_privkey_deinit(pair->key);
    buf_done(&pair->certificate_pem);
    buf_done(&pair->key_pem);
    free(pair);
}

/* Returns ERR_BAD_CONFIG for the file at path. code is an error code of GnuTLS. */
static enum err refuse_file(struct why *why, const char *path, const char *what, int code)
{
    return why_set(why, ERR_BAD_CONFIG, "%s: %s: %s", path, what, gnutls_strerror(code));
}

static gnutls_datum_t datum_of(const struct buf *buf)
{
    return (gnutls_datum_t){.data = buf->data, .size = (unsigned)buf->len};
}

/* Sets pair->expiry_s from the first certificate of the chain, which is the server's own. path is only used in
 * errors. */
static enum err read_expiry(struct pair *pair, const char *path, struct why *why)
{
    gnutls_x509_crt_t first = NULL;
    gnutls_datum_t pem = datum_of(&pair->certificate_pem);
    int code = gnutls_x509_crt_init(&first);
    if (code == 0)
        code = gnutls_x509_crt_import(first, &pem, GNUTLS_X509_FMT_PEM);
    time_t end = code == 0 ? gnutls_x509_crt_get_expiration_time(first) : 0;
    if (first != NULL)
        gnutls_x509_crt_deinit(first);

    if (code != 0)
        return refuse_file(why, path, "no certificate found", code);
    pair->expiry_s = end > 0 ? (uint64_t)end : 0; /* GnuTLS returns -1 after an error */
    return OK;
}

/* Gets the SHA-256 id of a public key. Returns 0, or an error code of GnuTLS. */
static int get_key_id(gnutls_pubkey_t key, uint8_t ret_id[KEY_ID_BYTES])
{
    size_t size = KEY_ID_BYTES;
    return gnutls_pubkey_get_key_id(key, GNUTLS_KEYID_USE_SHA256, ret_id, &size);
}

/* Checks that the private key belongs to the first certificate, by comparing the ids of their public keys. */
static enum err check_key_matches(struct pair *pair, const char *certificate_path, const char *key_path,
                                  struct why *why)
{
    /* Initialize the ids to different values, so that they cannot match unless GnuTLS has filled them in. */
    uint8_t id_in_certificate[KEY_ID_BYTES] = {0}, id_of_key[KEY_ID_BYTES] = {1};
    gnutls_pubkey_t public = NULL;

    int code = gnutls_pubkey_init(&public);
    if (code == 0)
        code = gnutls_pubkey_import_privkey(public, pair->key, /* usage */ 0, /* flags */ 0);
    if (code == 0)
        code = get_key_id(public, id_of_key);
    if (code == 0)
        code = get_key_id(pair->chain[0].pubkey, id_in_certificate);
    if (public != NULL)
        gnutls_pubkey_deinit(public);

    if (code != 0)
        return refuse_file(why, key_path, "the key cannot be used", code);
    if (memcmp(id_of_key, id_in_certificate, sizeof(id_of_key)) != 0)
        return why_set(why, ERR_BAD_CONFIG, "%s is not the key of the certificate in %s", key_path, certificate_path);
    return OK;
}

/* Parses the PEM texts in pair into its chain, key and expiry. */
static enum err parse_pair(struct pair *pair, const char *certificate_path, const char *key_path, struct why *why)
{
    gnutls_datum_t certificate_pem = datum_of(&pair->certificate_pem);
    gnutls_datum_t key_pem = datum_of(&pair->key_pem);

    /* GnuTLS would silently leave out a part of the chain that was appended in UTF-16. */
    if (lines_check_encoding(certificate_path, buf_bytes(&pair->certificate_pem), why) != OK ||
        lines_check_encoding(key_path, buf_bytes(&pair->key_pem), why) != OK)
        return ERR_BAD_CONFIG;

    unsigned count = CHAIN_MAX;
    int code = gnutls_pcert_list_import_x509_raw(pair->chain, &count, &certificate_pem, GNUTLS_X509_FMT_PEM, 0);
    if (code != 0)
        return refuse_file(why, certificate_path, "no PEM certificate found, or more than 8", code);
    pair->chain_len = count;

    code = gnutls_privkey_init(&pair->key);
    if (code == 0)
        code = gnutls_privkey_import_x509_raw(pair->key, &key_pem, GNUTLS_X509_FMT_PEM, /* password */ NULL,
                                              /* flags */ 0);
    if (code != 0)
        return refuse_file(why, key_path, "no PEM key without a password found", code);

    enum err err = check_key_matches(pair, certificate_path, key_path, why);
    return err == OK ? read_expiry(pair, certificate_path, why) : err;
}

/* Reads a certificate and its key. Refuses to replace a valid certificate (in_use) with an expired one. At startup
 * (in_use is NULL), or if in_use has expired too, an expired certificate only causes a warning. */
static enum err load_pair(const char *certificate_path, const char *key_path, const struct pair *in_use,
                          struct pair **ret_pair, struct why *why)
{
    uint64_t now_s = clock_wall_ms() / 1000;
    struct pair *pair = alloc_zero(sizeof(*pair));
    list_init(&pair->item);

    enum err err = file_read(certificate_path, FILE_MAX_BYTES, &pair->certificate_pem, why);
    if (err == OK)
        err = file_read(key_path, FILE_MAX_BYTES, &pair->key_pem, why);
    if (err == OK)
        err = parse_pair(pair, certificate_path, key_path, why);
    bool replaces_valid = in_use != NULL && in_use->expiry_s >= now_s;
    if (err == OK && pair->expiry_s < now_s && replaces_valid)
        err = why_set(why, ERR_BAD_CONFIG, "%s: the certificate has expired", certificate_path);
    if (err != OK) {
        pair_free(pair);
        return err;
    }

    if (pair->expiry_s < now_s)
        log_warn("http", "the certificate has expired, clients may refuse to connect", "file=%s",
                 LOG_QUOTED(certificate_path));
    *ret_pair = pair;
    return OK;
}

enum err tls_open(const char *certificate_path, const char *key_path, struct tls **ret_tls, struct why *why)
{
    struct pair *pair = NULL;
    enum err err = load_pair(certificate_path, key_path, /* in_use */ NULL, &pair, why);
    if (err != OK)
        return err;

    struct tls *tls = alloc_zero(sizeof(*tls));
    tls->certificate_path = alloc_string(certificate_path);
    tls->key_path = alloc_string(key_path);
    mutex_init(&tls->lock);
    list_init(&tls->retired);
    tls->current = pair;
    *ret_tls = tls;
    return OK;
}

/* Frees the certificates that a reload replaced before before_ms, a time of the monotonic clock. */
static void free_retired(struct tls *tls, uint64_t before_ms)
{
    LIST_EACH (item, &tls->retired) {
        struct pair *pair = CONTAINER_OF(item, struct pair, item);
        if (pair->retired_ms < before_ms) {
            list_remove(&pair->item);
            pair_free(pair);
        }
    }
}

void tls_close(struct tls *tls)
{
    if (tls == NULL)
        return;
    free_retired(tls, /* before_ms */ UINT64_MAX);
    pair_free(tls->current);
    mutex_done(&tls->lock);
    free(tls->certificate_path);
    free(tls->key_path);
    free(tls);
}

static bool has_same_pem(const struct pair *a, const struct pair *b)
{
    return bytes_is_equal(buf_bytes(&a->certificate_pem), buf_bytes(&b->certificate_pem)) &&
           bytes_is_equal(buf_bytes(&a->key_pem), buf_bytes(&b->key_pem));
}

enum err tls_reload(struct tls *tls, struct why *why)
{
    /* Only this thread changes tls->current, so it can read it without the lock. */
    struct pair *new_pair = NULL;
    enum err err = load_pair(tls->certificate_path, tls->key_path, tls->current, &new_pair, why);
    if (err != OK)
        return err;
    if (has_same_pem(tls->current, new_pair)) {
        pair_free(new_pair);
        return OK;
    }

    uint64_t now_ms = clock_mono_ms();
    mutex_lock(&tls->lock);
    struct pair *old_pair = tls->current;
    tls->current = new_pair;
    mutex_unlock(&tls->lock);

    /* A handshake may still use the old pair, so only retire it. */
    old_pair->retired_ms = now_ms;
    list_append(&tls->retired, &old_pair->item);
    free_retired(tls, now_ms > RETIRED_MS ? now_ms - RETIRED_MS : 0);

    log_info("http", "reloaded the certificate", "expiry=%" PRIu64, new_pair->expiry_s);
    return OK;
}

uint64_t tls_expiry_s(struct tls *tls)
{
    mutex_lock(&tls->lock);
    uint64_t ret = tls->current->expiry_s;
    mutex_unlock(&tls->lock);
    return ret;
}

void tls_use_in_thread(struct tls *tls)
{
    thread_tls = tls;
}

/* GnuTLS passes no user argument to this callback, so it finds its struct tls in the thread-local `thread_tls`. The
 * connection's loop has set that with tls_use_in_thread. */
int tls_on_handshake(gnutls_session_t session, const gnutls_datum_t *authorities, int authorities_count,
                     const gnutls_pk_algorithm_t *algorithms, int algorithms_count, gnutls_pcert_st **ret_chain,
                     unsigned *ret_chain_len, gnutls_privkey_t *ret_key)
{
    (void)session, (void)authorities, (void)authorities_count;
    (void)algorithms, (void)algorithms_count;

    struct tls *tls = thread_tls;
    assert(tls != NULL);
    mutex_lock(&tls->lock);
    *ret_chain = tls->current->chain;
    *ret_chain_len = tls->current->chain_len;
    *ret_key = tls->current->key;
    mutex_unlock(&tls->lock);
    return 0;
}

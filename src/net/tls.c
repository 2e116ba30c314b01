/* SPDX-License-Identifier: Apache-2.0 */
/* Mutual TLS between nodes, with OpenSSL: loads the TLS certificates, and checks the names and revocations in them.
 *
 * Sessions are never resumed, so every new connection checks the certificate. Open connections stay open when a
 * certificate expires. A connection may end without close_notify: frames have their own lengths and checksums.
 *
 * The functions report a fault as one of OpenSSL's X509_V_ERR codes. */
#include "net/tls.h"

#include <inttypes.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/alloc.h"
#include "sys/clock.h"
#include "sys/file.h"
#include "sys/log.h"
#include "sys/thread.h"

enum { URI_MAX_BYTES = 512, VERIFY_DEPTH_MAX = 4 };

struct net_tls {
    char *authority_path, *certificate_path, *key_path, *cluster_id; /* owned */
    char *revoked_path;                                              /* owned; NULL: no revocation lists */
    char node_name[NAME_SIZE];
    struct mutex lock;
    SSL_CTX *context;  /* owned, under lock; sessions have references */
    uint64_t expiry_s; /* 0 before the first load; written under lock, and only by the loading thread */
};

/* Returns the text of an OpenSSL error, which may wrap an errno. Never returns NULL. */
static const char *error_text(unsigned long error)
{
    if (ERR_SYSTEM_ERROR(error))
        return strerror(ERR_GET_REASON(error));
    const char *text = error != 0 ? ERR_reason_error_string(error) : NULL;
    return text != NULL ? text : "no reason given";
}

/* Sets why from OpenSSL's oldest error, for a file that cannot be used. `what` says what is wrong with its contents;
 * it is left out if the file cannot be read at all. */
static enum err explain_bad_file(struct why *why, const char *path, const char *what)
{
    unsigned long error = ERR_get_error();
    enum err err = ERR_SYSTEM_ERROR(error) ? ERR_IO : ERR_BAD_CONFIG;
    (void)why_set(why, err, "%s: %s: %s", path, err == ERR_IO ? "cannot read it" : what, error_text(error));
    ERR_clear_error();
    return err;
}

/* ---- the names in a certificate ----------------------------------------------------------------- */

/* Returns whether the certificate has the URI "lethe://CLUSTER_ID/NAME". If name is NULL, any name matches.
 * ret_seen_name receives a node name that the certificate has for this cluster, or "". */
static bool has_node_uri(X509 *certificate, const char *cluster_id, const char *name, char ret_seen_name[NAME_SIZE])
{
    char prefix[URI_MAX_BYTES];
    size_t prefix_len = (size_t)snprintf(prefix, sizeof(prefix), "lethe://%s/", cluster_id);
    bool is_found = false;
    assert(prefix_len < sizeof(prefix));
    ret_seen_name[0] = '\0';

    GENERAL_NAMES *alt_names =
        certificate == NULL ? NULL : X509_get_ext_d2i(certificate, NID_subject_alt_name, NULL, NULL);
    for (int i = 0; i < sk_GENERAL_NAME_num(alt_names) && !is_found; i++) { /* the count of NULL is -1 */
        const GENERAL_NAME *alt_name = sk_GENERAL_NAME_value(alt_names, i);
        if (alt_name->type != GEN_URI)
            continue;

        const uint8_t *uri = ASN1_STRING_get0_data(alt_name->d.uniformResourceIdentifier);
        size_t uri_len = (size_t)ASN1_STRING_length(alt_name->d.uniformResourceIdentifier);
        bool has_prefix = uri_len > prefix_len && memcmp(uri, prefix, prefix_len) == 0;
        if (!has_prefix || !name_is_valid(bytes_of(uri + prefix_len, uri_len - prefix_len)))
            continue;

        (void)snprintf(ret_seen_name, NAME_SIZE, "%.*s", (int)(uri_len - prefix_len), (const char *)uri + prefix_len);
        is_found = name == NULL || strcmp(name, ret_seen_name) == 0;
    }
    GENERAL_NAMES_free(alt_names);
    return is_found;
}

/* ---- reading the files -------------------------------------------------------------------------- */

/* Returns when the certificate expires, as Unix time, or 0 if its date cannot be read. */
static uint64_t expiry_of(X509 *certificate)
{
    struct tm end;
    if (ASN1_TIME_to_tm(X509_get0_notAfter(certificate), &end) != 1)
        return 0;
    time_t seconds = timegm(&end);
    return seconds > 0 ? (uint64_t)seconds : 0;
}

/* Verifies this node's certificate, as its peers will. Returns X509_V_OK or the fault. */
static int verify_own_certificate(SSL_CTX *context)
{
    X509 *own = SSL_CTX_get0_certificate(context);
    STACK_OF(X509) *chain = NULL;
    SSL_CTX_get0_chain_certs(context, &chain);

    X509_STORE_CTX *verifier = X509_STORE_CTX_new();
    bool is_ready = verifier != NULL && X509_STORE_CTX_init(verifier, SSL_CTX_get_cert_store(context), own, chain) == 1;
    bool is_good = is_ready && X509_verify_cert(verifier) == 1;
    int fault = is_ready ? X509_STORE_CTX_get_error(verifier) : X509_V_ERR_OUT_OF_MEM;
    X509_STORE_CTX_free(verifier);
    ERR_clear_error();

    /* A verification that fails without naming a fault must not count as a success. */
    if (!is_good && fault == X509_V_OK)
        return X509_V_ERR_UNSPECIFIED;
    return fault;
}

/* Checks this node's own certificate after it was loaded into `context`, at the start or at a reload. It must name this
 * node, and be valid. */
static enum err check_own_certificate(const struct net_tls *tls, SSL_CTX *context, struct why *why)
{
    char seen_name[NAME_SIZE];
    if (!has_node_uri(SSL_CTX_get0_certificate(context), tls->cluster_id, tls->node_name, seen_name)) {
        return why_set(why, ERR_BAD_CONFIG,
                       "%s is not the certificate of this node: it must have the URI lethe://%s/%s as "
                       "a subject alternative name",
                       tls->certificate_path, tls->cluster_id, tls->node_name);
    }

    /* An expired certificate is accepted with a logged error, because the node can still serve clients. The exception
     * is a reload that would replace a valid certificate. tls->expiry_s is when the certificate in use so far expires;
     * at the start there is none, and it is 0. */
    int fault = verify_own_certificate(context);
    bool replaces_valid_one = tls->expiry_s > clock_wall_ms() / 1000;
    if (fault == X509_V_ERR_CERT_HAS_EXPIRED && !replaces_valid_one) {
        log_error("net", "the certificate for peers has expired, other nodes refuse connections", "file=%s",
                  LOG_QUOTED(tls->certificate_path));
        return OK;
    }
    if (fault != X509_V_OK) {
        return why_set(why, ERR_BAD_CONFIG, "%s is not valid with the certificate authority in %s: %s",
                       tls->certificate_path, tls->authority_path, X509_verify_cert_error_string(fault));
    }
    return OK;
}

/* Sets the rules of all sessions: TLS 1.2 or later, no resumption, and a certificate from both sides. */
static void set_session_options(SSL_CTX *context)
{
    (void)SSL_CTX_set_min_proto_version(context, TLS1_2_VERSION);
    (void)SSL_CTX_set_options(context, SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET | SSL_OP_NO_COMPRESSION |
                                           SSL_OP_IGNORE_UNEXPECTED_EOF);
    (void)SSL_CTX_set_num_tickets(context, 0);
    (void)SSL_CTX_set_session_cache_mode(context, SSL_SESS_CACHE_OFF);

    /* When libevent retries a write, the data may have moved to another address. */
    (void)SSL_CTX_set_mode(context, SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER);

    SSL_CTX_set_verify_depth(context, VERIFY_DEPTH_MAX);
    SSL_CTX_set_verify(context, SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT, NULL);
}

/* Returns whether the revocation list claims to be signed with the key of this authority. It compares the key
 * identifiers, and does not check the signature. */
static bool names_key_of(const X509_CRL *list, X509 *authority)
{
    AUTHORITY_KEYID *list_key_id = X509_CRL_get_ext_d2i(list, NID_authority_key_identifier, NULL, NULL);
    const ASN1_OCTET_STRING *authority_key_id = X509_get0_subject_key_id(authority);
    bool ret = list_key_id != NULL && list_key_id->keyid != NULL && authority_key_id != NULL &&
               ASN1_OCTET_STRING_cmp(list_key_id->keyid, authority_key_id) == 0;
    AUTHORITY_KEYID_free(list_key_id);
    return ret;
}

/* Checks a certificate that `authority` has issued against one revocation list. Returns X509_V_OK, or a fault if the
 * certificate is revoked or the list is damaged. The dates of the list do not matter, because a revocation does not
 * end. */
static int check_against_list(X509_CRL *list, X509 *certificate, X509 *authority)
{
    /* A bad signature leaves errors in OpenSSL's error queue. ERR_pop_to_mark removes them. */
    (void)ERR_set_mark();
    bool is_signed = X509_CRL_verify(list, X509_get0_pubkey(authority)) == 1;
    (void)ERR_pop_to_mark();

    /* Two authorities may have the same name. So a list that this one has not signed belongs to the other, and does not
     * apply, unless it claims to be signed with this one's key: then it is damaged. */
    if (!is_signed)
        return names_key_of(list, authority) ? X509_V_ERR_CRL_SIGNATURE_FAILURE : X509_V_OK;

    /* The result 1 means that the list revokes the certificate. */
    X509_REVOKED *entry = NULL;
    return X509_CRL_get0_by_cert(list, &entry, certificate) == 1 ? X509_V_ERR_CERT_REVOKED : X509_V_OK;
}

/* Checks whether a certificate in `chain` is revoked. Returns X509_V_OK or the first fault. In the chain, each
 * certificate is followed by the authority that has signed it. `verifier` supplies the revocation lists.
 *
 * OpenSSL's own check looks at only one list for each authority name. But while an authority is being replaced, the old
 * and the new one may have the same name, and a list each. So this function looks at all lists with the name. */
static int check_chain_against_lists(X509_STORE_CTX *verifier, STACK_OF(X509) * chain)
{
    int fault = X509_V_OK, count = sk_X509_num(chain);
    for (int at = 0; at < count && fault == X509_V_OK; at++) {
        X509 *certificate = sk_X509_value(chain, at);
        X509 *authority = sk_X509_value(chain, MIN(at + 1, count - 1)); /* the last one has signed itself */
        STACK_OF(X509_CRL) *lists = X509_STORE_CTX_get1_crls(verifier, X509_get_issuer_name(certificate));

        for (int i = 0; i < sk_X509_CRL_num(lists) && fault == X509_V_OK; i++)
            fault = check_against_list(sk_X509_CRL_value(lists, i), certificate, authority);
        sk_X509_CRL_pop_free(lists, X509_CRL_free);
    }
    return fault;
}

/* Adds the check for revocations to OpenSSL's verification. OpenSSL calls this for each certificate of a chain with
 * its own verdict, and last for the node's certificate, which has the depth 0. The whole chain is checked in that
 * last call. Returns 0 to reject the chain. */
static int on_verify(int is_good, X509_STORE_CTX *verifier)
{
    if (!is_good || X509_STORE_CTX_get_error_depth(verifier) != 0)
        return is_good;

    int fault = check_chain_against_lists(verifier, X509_STORE_CTX_get0_chain(verifier));
    if (fault != X509_V_OK)
        X509_STORE_CTX_set_error(verifier, fault);
    return fault == X509_V_OK;
}

/* Loads the certificate revocation lists, if there are any, and makes each verification consult them. */
static enum err load_revocation_lists(const struct net_tls *tls, SSL_CTX *context, struct why *why)
{
    X509_STORE *store = SSL_CTX_get_cert_store(context);
    if (tls->revoked_path == NULL)
        return OK;

    X509_LOOKUP *lookup = X509_STORE_add_lookup(store, X509_LOOKUP_file());
    if (lookup == NULL || X509_load_crl_file(lookup, tls->revoked_path, X509_FILETYPE_PEM) < 1)
        return explain_bad_file(why, tls->revoked_path, "not a certificate revocation list");
    X509_STORE_set_verify_cb(store, on_verify);
    return OK;
}

/* Refuses a file that OpenSSL would read without a limit, or of which it would silently skip a part, such as a
 * revocation list that was appended in UTF-16. If the file cannot be read, OpenSSL says so later. */
static enum err check_file(const char *path, struct why *why)
{
    enum { FILE_MAX_BYTES = 16 * 1024 * 1024 };
    struct buf text = BUF_INIT;
    const char *problem =
        file_read(path, FILE_MAX_BYTES, &text, NULL) == ERR_TOO_LARGE ? "is larger than 16 MiB" : NULL;
    size_t line_start = 0, indent = 0;
    for (size_t i = 0; i < text.len && problem == NULL; i++) {
        struct bytes rest = bytes_of(text.data + i, text.len - i);
        if (rest.data[0] == '\0')
            problem = "has a zero byte, as DER and UTF-16 have: save it as PEM in UTF-8";
        else if (bytes_has_prefix(rest, bytes_of_string("\r-----END")))
            problem = "has lines that end with CR alone: save it with LF or CR LF";
        else if (indent > 0 && i == line_start + indent && bytes_has_prefix(rest, bytes_of_string("-----BEGIN")))
            problem = "has an indented part: remove the spaces at the start of its lines";

        if (rest.data[0] == '\n') {
            line_start = i + 1;
            indent = 0;
        } else if (i == line_start + indent && (rest.data[0] == ' ' || rest.data[0] == '\t')) {
            indent++;
        }
    }

    if (text.len > 0)
        explicit_bzero(text.data, text.len); /* it may be a key */
    buf_done(&text);
    return problem == NULL ? OK : why_set(why, ERR_BAD_CONFIG, "%s %s", path, problem);
}

/* Loads all files into the context, and checks this node's certificate. */
static enum err fill_context(const struct net_tls *tls, SSL_CTX *context, struct why *why)
{
    const char *paths[] = {tls->authority_path, tls->revoked_path, tls->certificate_path, tls->key_path};
    for (size_t i = 0; i < ARRAY_LEN(paths); i++)
        if (paths[i] != NULL && check_file(paths[i], why) != OK)
            return ERR_BAD_CONFIG;

    set_session_options(context);
    if (SSL_CTX_load_verify_locations(context, tls->authority_path, NULL) != 1)
        return explain_bad_file(why, tls->authority_path, "not a CA certificate");
    enum err err = load_revocation_lists(tls, context, why);
    if (err != OK)
        return err;

    if (SSL_CTX_use_certificate_chain_file(context, tls->certificate_path) != 1)
        return explain_bad_file(why, tls->certificate_path, "not a certificate");
    if (SSL_CTX_use_PrivateKey_file(context, tls->key_path, SSL_FILETYPE_PEM) != 1)
        return explain_bad_file(why, tls->key_path, "not a key, or not the key of the certificate");
    if (SSL_CTX_check_private_key(context) != 1)
        return explain_bad_file(why, tls->key_path, "not the key of the certificate");

    return check_own_certificate(tls, context, why);
}

/* OpenSSL calls this for the password of an encrypted key. It gives none, so that loading such a key fails instead
 * of asking on the terminal. */
static int refuse_password_prompt(char *text, int size, int for_writing, void *arg)
{
    (void)text, (void)size, (void)for_writing, (void)arg;
    return 0;
}

/* Creates a context from the files. The caller frees it. */
static enum err new_context(const struct net_tls *tls, SSL_CTX **ret_context, struct why *why)
{
    ERR_clear_error();
    SSL_CTX *context = SSL_CTX_new(TLS_method());
    if (context == NULL)
        return explain_bad_file(why, tls->certificate_path, "cannot initialize TLS");

    SSL_CTX_set_default_passwd_cb(context, refuse_password_prompt);
    enum err err = fill_context(tls, context, why);
    if (err != OK) {
        SSL_CTX_free(context);
        return err;
    }
    *ret_context = context;
    return OK;
}

enum err net_tls_open(const struct net_tls_files *files, const char *cluster_id, const char *node_name,
                      struct net_tls **ret_tls, struct why *why)
{
    struct net_tls *tls = alloc_zero(sizeof(*tls));
    tls->authority_path = alloc_string(files->authority);
    tls->certificate_path = alloc_string(files->certificate);
    tls->key_path = alloc_string(files->key);
    bool has_lists = files->revoked != NULL && files->revoked[0] != '\0';
    tls->revoked_path = has_lists ? alloc_string(files->revoked) : NULL;
    tls->cluster_id = alloc_string(cluster_id);
    (void)snprintf(tls->node_name, sizeof(tls->node_name), "%s", node_name);
    mutex_init(&tls->lock);

    enum err err = new_context(tls, &tls->context, why);
    if (err != OK) {
        net_tls_close(tls);
        return err;
    }

    tls->expiry_s = expiry_of(SSL_CTX_get0_certificate(tls->context));
    *ret_tls = tls;
    return OK;
}

void net_tls_close(struct net_tls *tls)
{
    if (tls == NULL)
        return;
    SSL_CTX_free(tls->context);
    mutex_done(&tls->lock);
    free(tls->authority_path);
    free(tls->certificate_path);
    free(tls->key_path);
    free(tls->revoked_path);
    free(tls->cluster_id);
    free(tls);
}

enum err net_tls_reload(struct net_tls *tls, struct why *why)
{
    SSL_CTX *fresh_context = NULL;
    enum err err = new_context(tls, &fresh_context, why);
    if (err != OK)
        return err;

    /* Open sessions have their own references to the old context, so it can be freed here. */
    uint64_t expiry_s = expiry_of(SSL_CTX_get0_certificate(fresh_context));
    mutex_lock(&tls->lock);
    SSL_CTX *old_context = tls->context;
    tls->context = fresh_context;
    tls->expiry_s = expiry_s;
    mutex_unlock(&tls->lock);
    SSL_CTX_free(old_context);

    log_info("net", "reloaded the certificate for peers", "expiry=%" PRIu64, expiry_s);
    return OK;
}

uint64_t net_tls_expiry_s(struct net_tls *tls)
{
    mutex_lock(&tls->lock);
    uint64_t ret = tls->expiry_s;
    mutex_unlock(&tls->lock);
    return ret;
}

bool net_tls_has_expired(struct net_tls *tls)
{
    mutex_lock(&tls->lock);
    bool ret = verify_own_certificate(tls->context) == X509_V_ERR_CERT_HAS_EXPIRED;
    mutex_unlock(&tls->lock);
    return ret;
}

/* ---- sessions ----------------------------------------------------------------------------------- */

struct ssl_st *net_tls_session(struct net_tls *tls)
{
    mutex_lock(&tls->lock);
    SSL *session = SSL_new(tls->context);
    mutex_unlock(&tls->lock);
    assert(session != NULL && "out of memory");
    return session;
}

enum err net_tls_check(struct net_tls *tls, struct ssl_st *session, const char *name, struct why *why)
{
    char seen_name[NAME_SIZE];
    if (has_node_uri(SSL_get0_peer_certificate(session), tls->cluster_id, name, seen_name))
        return OK;

    if (seen_name[0] != '\0')
        return why_set(why, ERR_WRONG_IDENTITY,
                       "node %s has the certificate of node %s: each node needs its own name in it", name, seen_name);
    return why_set(why, ERR_WRONG_IDENTITY,
                   "its certificate is not for a node of cluster '%s': it must have a URI such as "
                   "lethe://%s/NAME as a subject alternative name",
                   tls->cluster_id, tls->cluster_id);
}

bool net_tls_is_revoked(struct net_tls *tls, struct ssl_st *session, struct why *why)
{
    /* Take the chain of certificates that the handshake verified. A new verification could fail for other reasons than
     * a revocation: by now the certificate may have expired, or its authority may be gone. */
    STACK_OF(X509) *chain = SSL_get0_verified_chain(session);
    if (tls->revoked_path == NULL || sk_X509_num(chain) < 1)
        return false; /* no revocation file is configured, or no certificate was verified yet */

    /* The context's X509_STORE holds the revocation lists. Take a reference to it, because a reload in another thread
     * may free the context. */
    mutex_lock(&tls->lock);
    X509_STORE *store = SSL_CTX_get_cert_store(tls->context);
    (void)X509_STORE_up_ref(store);
    mutex_unlock(&tls->lock);

    /* The verifier serves only to look up the lists. If OpenSSL cannot create it, report no revocation. */
    X509_STORE_CTX *verifier = X509_STORE_CTX_new();
    bool is_ready = verifier != NULL && X509_STORE_CTX_init(verifier, store, NULL, NULL) == 1;
    bool is_revoked = is_ready && check_chain_against_lists(verifier, chain) == X509_V_ERR_CERT_REVOKED;
    X509_STORE_CTX_free(verifier);
    X509_STORE_free(store);
    ERR_clear_error();

    if (is_revoked)
        (void)why_set(why, ERR_WRONG_IDENTITY, "its certificate is revoked in %s", tls->revoked_path);
    return is_revoked;
}

bool net_tls_is_error(unsigned long code)
{
    return ERR_GET_LIB(code) != 0 && !ERR_SYSTEM_ERROR(code);
}

bool net_tls_explain(struct ssl_st *session, unsigned long error, struct why *why)
{
    long verdict = SSL_get_verify_result(session);
    if (verdict != X509_V_OK) {
        (void)why_set(why, ERR_WRONG_IDENTITY, "its certificate is not valid: %s",
                      X509_verify_cert_error_string(verdict));
        return true;
    }

    /* No certificate was found invalid. The failure still counts as this side's rejection if the other side showed
     * no certificate at all. */
    bool showed_no_certificate = ERR_GET_REASON(error) == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE;
    (void)why_set(why, ERR_WRONG_IDENTITY, "the TLS handshake failed: %s", error_text(error));
    return showed_no_certificate;
}

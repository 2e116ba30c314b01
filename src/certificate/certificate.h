/* SPDX-License-Identifier: Apache-2.0 */
/* Writes, signs and verifies certificates of erasure. The format is defined in docs/guides/check-a-certificate.md.
 * Thread: any. */
#ifndef CERTIFICATE_CERTIFICATE_H
#define CERTIFICATE_CERTIFICATE_H

#include "base/buf.h"
#include "msg/types.h"

enum {
    CERTIFICATE_KEY_BYTES = 32,
    CERTIFICATE_SIGNATURE_BYTES = 64,
    CERTIFICATE_KEY_TEXT_SIZE = 61,          /* with the NUL */
    CERTIFICATE_MAX_BYTES = 8 * 1024 * 1024, /* largest size of a document */
    CERTIFICATE_MEMBERS_MAX = 64             /* members that can sign one document */
};

/* ---- keys --------------------------------------------------------------------------------------- */

/* The private key of a data directory (Ed25519). */
struct certificate_key;

/* Reads the key from a PEM file. If the file does not exist, makes a key and stores it there, readable only for this
 * user. The caller frees *ret.
 * Errors: ERR_BAD_FORMAT  the file is not exactly as it was written
 *         and those of file_read and file_write_atomic */
MUST_USE enum err certificate_key_open(const char *path, struct certificate_key **ret, struct why *why);
void certificate_key_free(struct certificate_key *key); /* may be NULL */
/* Copies the public half of the key to ret_public. */
void certificate_key_public(const struct certificate_key *key, uint8_t ret_public[CERTIFICATE_KEY_BYTES]);
/* Formats a public key as base64 of its DER form: the line between BEGIN and END in a PEM public key. */
void certificate_key_format(const uint8_t public_key[CERTIFICATE_KEY_BYTES], char ret_text[CERTIFICATE_KEY_TEXT_SIZE]);
/* Parses the text that certificate_key_format writes. Returns false for any other text. */
bool certificate_key_parse(struct bytes text, uint8_t ret_public[CERTIFICATE_KEY_BYTES]);

/* ---- names -------------------------------------------------------------------------------------- */

enum { CERTIFICATE_SALT_DIGITS = 32 };

/* Generates a random salt of hex digits. The salt must be kept secret. */
void certificate_make_salt(char ret_salt[CERTIFICATE_SALT_DIGITS + 1]);
bool certificate_is_salt(struct bytes text); /* true for CERTIFICATE_SALT_DIGITS lower-case hex digits */
/* Returns the SHA-256 of the salt, a newline and `secret`, as hex digits allocated in arena. */
struct bytes certificate_hash_salted(const char *salt, struct bytes secret, struct arena *arena);
/* Returns the SHA-256 of the salt and the user and channel names in the selection, as hex digits allocated in arena.
 * Whoever has the salt can compute the same hash, to check which names a certificate is about. */
struct bytes certificate_hash_names(const char *salt, const struct selection *selection, struct arena *arena);

/* ---- documents ---------------------------------------------------------------------------------- */

/* A job that deleted the selected messages in all slots. It does not contain the names of the selected users;
 * selection.names_hash has their salted hash. */
struct certificate_job {
    struct bytes id;
    struct delete_origin origin;
    struct selection selection; /* without from_uid */
    bool has_blocked;           /* the job also blocked the user from sending new messages */
    uint32_t slots_count;       /* number of slots in the cluster */
};

/* What a slot has recorded about a delete or a job. Except for `voters`, every replica of the slot states the same. */
struct certificate_slot {
    uint32_t slot;
    uint32_t voters;    /* the voters that the slot has when the member signs, or more if it should have more */
    uint64_t purged_ms; /* by this time all nodes had purged the messages, in ms since 1970 */
    struct node_set purged_from; /* the slot's replicas at that time */
    /* Only for a job: */
    uint64_t deletes, messages;
    uint64_t last_index; /* upper bound of the log indexes of the deletes of selected messages; 0: no such delete */
    uint64_t end_index;  /* the log index at which the job ended */
    uint64_t began_ms, ended_ms;
    /* All fields above except `slot` and `voters`, as the document has them. certificate_verify sets it, to check that
     * the members agree. */
    struct bytes results_text;
};

/* A member's claim that its replicas have recorded the purge of one delete or one job. */
struct certificate_statement {
    const char *cluster; /* identity of the cluster, 16 hex digits */
    uint64_t node, incarnation;
    const char *build; /* version of the program that signs */
    /* The delete as recorded in the member's own store: what, when, by whom and why. NULL if `job` is set. */
    const struct msg_delete_record *record;
    const struct certificate_job *job;
    /* For a job, the slots of which the member has a replica, ascending. For a delete, only the slot of the delete. */
    const struct certificate_slot *slots;
    uint32_t slots_count;
    const uint64_t *removed; /* nodes that were removed from the cluster, and so cannot sign */
    uint32_t removed_count;
};

/* A statement with the member's signature. */
struct certificate_part {
    struct certificate_statement statement;
    uint8_t public_key[CERTIFICATE_KEY_BYTES];
    uint8_t signature[CERTIFICATE_SIGNATURE_BYTES];
};

struct certificate {
    /* The signed statements: 1 to CERTIFICATE_MEMBERS_MAX, each of another node. All must name the same
     * cluster, the same removed nodes, and the same record or job. */
    const struct certificate_part *parts;
    uint32_t parts_count;
    /* The consumers that may have had the messages, as the issuing node saw them; at most CONSUMERS_MAX of each
     * kind. They are only counted: any client that may read chooses the name of its consumer, and other clients must
     * not see it. */
    uint64_t consumers_confirmed, consumers_pending;
    bool are_consumers_unknown; /* slot 0, which has them, could not be read */
    uint64_t issuer;            /* the node that signs the document */
    /* Only certificate_verify sets the rest. */
    uint8_t issuer_key[CERTIFICATE_KEY_BYTES], issuer_signature[CERTIFICATE_SIGNATURE_BYTES];
    const struct bytes *remains; /* sentences that say what can remain of the messages, such as copies in backups */
    uint32_t remains_count;
};

/* Signs a statement with a member's key. */
void certificate_sign(const struct certificate_key *key, const struct certificate_statement *statement,
                      uint8_t ret_signature[CERTIFICATE_SIGNATURE_BYTES]);
/* Returns whether the signature of a part fits its statement and its key. */
bool certificate_is_signed(const struct certificate_part *part);
/* Appends the certificate as a JSON document, signed with key. The signatures of the parts are not checked.
 * Errors: ERR_BAD_FORMAT  a text is not UTF-8; nothing is appended */
MUST_USE enum err certificate_write(const struct certificate *certificate, const struct certificate_key *key,
                                    struct buf *out, struct why *why);
/* The sums over all slots; for a delete, only purged_ms and purged_nodes_count. For a verified certificate, no slot is
 * missing. */
struct certificate_total {
    uint64_t deletes, messages;
    uint64_t began_ms, ended_ms; /* the earliest start and the latest end of all slots */
    uint64_t purged_ms;          /* the latest of all slots */
    uint32_t purged_nodes_count; /* the number of different nodes in purged_from */
};
/* Computes the figures for the whole cluster, such as the number of deleted messages, from the figures that the members
 * state for each slot. */
struct certificate_total certificate_sum(const struct certificate *certificate);
/* Returns the time of the delete, or of the job's end. Backups that began earlier can contain the messages. */
uint64_t certificate_deleted_ms(const struct certificate *certificate);
/* Parses and verifies a document. Only its JSON value matters, not how that is written. All signatures must be valid,
 * for each slot a majority of the voters must have signed, and the sums must follow from their statements. The content
 * of *ret is in arena, or borrowed from the document.
 *
 * Anyone can make a valid document with keys of their own. So the caller must also use certificate_check_keys.
 *
 * Errors: ERR_BAD_FORMAT     it is forged: no cluster has issued it like this
 *         ERR_NOT_SUPPORTED  it is no JSON object in UTF-8, or has a format that this version does not know
 *         ERR_TOO_LARGE      it is longer than CERTIFICATE_MAX_BYTES */
MUST_USE enum err certificate_verify(struct bytes text, struct arena *arena, struct certificate *ret, struct why *why);
/* Checks that a certificate comes from the real cluster. Call it after certificate_verify. Every key in the
 * certificate must be in `saved`, and for each slot a majority of the replicas must have signed.
 *
 * `saved` is the text of one or more runs of `lethectl key list`. Lines of other clusters are ignored. The number of
 * replicas is taken to be the highest one in the saved lines, and is returned in *ret_replicas.
 *
 * An error does not mean that the certificate is forged: a node may have joined after the keys were saved.
 *
 * Errors: ERR_NOT_FOUND   a key is missing, or too few have signed
 *         ERR_BAD_FORMAT  a line of this cluster cannot be read */
MUST_USE enum err certificate_check_keys(const struct certificate *certificate, struct bytes saved,
                                         uint64_t *ret_replicas, struct why *why);
/* Checks that `text` is a file of keys at all: that it is not in UTF-16, and has a key of some cluster. */
MUST_USE enum err certificate_check_key_file(struct bytes text, struct why *why);

/* ---- proofs ------------------------------------------------------------------------------------- */

enum { PROOF_USER, PROOF_OWN_CHANNELS, PROOF_CERTIFICATES_MAX };

/* What an auditor gets as one file: a certificate, or the certificates of the two jobs of a case (selection.h). */
struct certificate_proof {
    struct certificate certificates[PROOF_CERTIFICATES_MAX];
    uint32_t count;
};

/* Appends the proof of a case, from the documents of its two jobs. They are not checked. */
void certificate_write_case(struct bytes user, struct bytes own_channels, struct buf *out);
/* Like certificate_verify, for any proof. The caller must use certificate_check_keys for each certificate.
 * Errors: those of certificate_verify. ERR_NOT_SUPPORTED also means that the text is only one part of a case */
MUST_USE enum err certificate_verify_proof(struct bytes text, struct arena *arena, struct certificate_proof *ret,
                                           struct why *why);

#endif

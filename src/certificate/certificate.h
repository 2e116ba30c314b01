/* SPDX-License-Identifier: Apache-2.0 */
/* Certificates of erasure: signed JSON documents in which the members of a cluster state that their files no longer
 * contain deleted messages: those of one delete, or all that a job for one user deleted. README.md describes the format.
 * Thread: any. */
#ifndef CERTIFICATE_CERTIFICATE_H
#define CERTIFICATE_CERTIFICATE_H

#include "base/buf.h"
#include "msg/types.h"

enum {
    CERTIFICATE_KEY_BYTES = 32,
    CERTIFICATE_SIGNATURE_BYTES = 64,
    CERTIFICATE_KEY_TEXT_SIZE = 61,          /* with the NUL */
    CERTIFICATE_MAX_BYTES = 8 * 1024 * 1024, /* of a document */
    CERTIFICATE_REPLICAS_MAX = 14,           /* of a slot, with those that do not vote */
    CERTIFICATE_MEMBERS_MAX = 64             /* that sign one document */
};

/* ---- keys --------------------------------------------------------------------------------------- */

/* The private key of a data directory (Ed25519). */
struct certificate_key;

/* Reads the key from a PEM file. If the file does not exist, makes a key and stores it there, readable only for this
 * user. The caller frees *ret. Errors: those of file_read and file_write_atomic
 *         ERR_BAD_FORMAT  the file is not exactly as it was written */
MUST_USE enum err certificate_key_open(const char *path, struct certificate_key **ret, struct why *why);
void certificate_key_free(struct certificate_key *key); /* may be NULL */
void certificate_key_public(const struct certificate_key *key, uint8_t ret_public[CERTIFICATE_KEY_BYTES]);
/* A public key as text: base64 of its DER form, which is also the content of its PEM file. */
void certificate_key_format(const uint8_t public_key[CERTIFICATE_KEY_BYTES], char ret_text[CERTIFICATE_KEY_TEXT_SIZE]);
/* False: text is not a public key in that form. */
bool certificate_key_parse(struct bytes text, uint8_t ret_public[CERTIFICATE_KEY_BYTES]);

/* ---- names -------------------------------------------------------------------------------------- */

enum { CERTIFICATE_SALT_DIGITS = 32 };

/* Makes a secret of random hex digits. */
void certificate_make_salt(char ret_salt[CERTIFICATE_SALT_DIGITS + 1]);
bool certificate_is_salt(struct bytes text); /* whether it has that form */
/* Returns SHA-256 of the salt and of any bytes, as hex digits in arena. */
struct bytes certificate_hash_salted(const char *salt, struct bytes secret, struct arena *arena);
/* Returns SHA-256 of the salt and the names in the selection, as hex digits in arena. README.md has the text. Without
 * the salt, no one can test whether a name is among them. */
struct bytes certificate_hash_names(const char *salt, const struct selection *selection, struct arena *arena);

/* ---- documents ---------------------------------------------------------------------------------- */

/* A job that deleted the messages of one user, in all slots. It does not have the user's name. */
struct certificate_job {
    struct bytes id;
    struct delete_origin origin;
    struct selection selection; /* without from_uid */
    bool has_blocked;           /* it also blocked its user */
    uint32_t slots_count;       /* of the cluster */
};

/* The nodes that have a replica of a slot, ascending. */
struct certificate_replicas {
    uint32_t count;
    uint32_t nodes[CERTIFICATE_REPLICAS_MAX];
};
/* Adds a node at its place. Does nothing if there is no room. */
void certificate_add_replica(struct certificate_replicas *replicas, uint64_t node);

/* A slot, and what a job did in it. All members with a replica of the slot state the same. */
struct certificate_slot {
    uint32_t slot;
    struct certificate_replicas replicas;
    uint64_t deletes, messages;
    uint64_t last_index; /* no delete of selected messages has a later log index; 0: there was none */
    uint64_t end_index;  /* the log index at which the job ended */
    uint64_t began_ms, ended_ms;
};

/* A consumer that may have had the messages. */
struct certificate_consumer {
    struct bytes name;
    bool is_confirmed;
};

/* What a member states about its own data directory, and one delete or one job. */
struct certificate_statement {
    const char *cluster; /* identity of the cluster, 16 hex digits */
    uint64_t node, incarnation;
    const char *build;  /* version of the program that looked */
    uint64_t purged_ms; /* since 1970: when its files no longer had the messages */
    /* From the member's own store: what was deleted, when, by whom and why. NULL: a job */
    const struct msg_delete_record *record;
    const struct certificate_job *job;
    /* A job: the slots of which the member has a replica, ascending. A delete: its slot, without counts and times */
    const struct certificate_slot *slots;
    uint32_t slots_count;
    const uint64_t *removed; /* nodes that were removed from the cluster, and cannot attest */
    uint32_t removed_count;
};

struct certificate_part {
    struct certificate_statement statement;
    uint8_t public_key[CERTIFICATE_KEY_BYTES];
    uint8_t signature[CERTIFICATE_SIGNATURE_BYTES];
};

struct certificate {
    /* 1 to CERTIFICATE_MEMBERS_MAX, in ascending order of their nodes. All have the cluster, the removed nodes, and the
     * record or job of the first. */
    const struct certificate_part *parts;
    uint32_t parts_count;
    const struct certificate_consumer *consumers; /* as the issuer saw them; at most CONSUMERS_MAX */
    uint32_t consumers_count;
    uint64_t issuer; /* the node that signs the document */
    uint8_t issuer_key[CERTIFICATE_KEY_BYTES];
};

/* Signs the statement. */
void certificate_sign(const struct certificate_key *key, const struct certificate_statement *statement,
                      uint8_t ret_signature[CERTIFICATE_SIGNATURE_BYTES]);
/* Appends the document, signed with key. Does not use issuer_key, and does not check the signatures of the parts. */
void certificate_write(const struct certificate *certificate, const struct certificate_key *key, struct buf *out);
/* What a job did in all slots. certificate_verify has checked that none is missing. */
struct certificate_total {
    uint64_t deletes, messages;
    uint64_t began_ms, ended_ms; /* in the first slot, and in the last one */
};
struct certificate_total certificate_sum(const struct certificate *certificate);
enum { CERTIFICATE_REMAINS_MAX = 12 };
/* Says in words what remains of the messages: fills ret with static sentences, and returns their number. */
uint32_t certificate_list_remains(const struct certificate *certificate, const char *ret[CERTIFICATE_REMAINS_MAX]);
/* Backups that began before this time can have the messages. */
uint64_t certificate_deleted_ms(const struct certificate *certificate);
/* Reads a document, and checks it: it must be exactly as certificate_write wrote it, and all signatures must be valid.
 * The slot of a delete, and every slot of a job, must have the statements of exactly the nodes that these name as its
 * replicas. The content of *ret is in arena.
 * Anyone can make such a document. So compare the keys with those of the cluster, and certificate_count_signers with
 * its number of replicas.
 * Errors: ERR_BAD_FORMAT  it is not a certificate, or was changed
 *         ERR_TOO_LARGE   it is longer than CERTIFICATE_MAX_BYTES */
MUST_USE enum err certificate_verify(struct bytes document, struct arena *arena, struct certificate *ret,
                                     struct why *why);
/* Of a certificate that is verified: the number of different keys that have signed for each slot, at least. */
uint32_t certificate_count_signers(const struct certificate *certificate);

#endif

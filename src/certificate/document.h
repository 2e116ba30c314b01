/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: what the writer (document.c), the reader (read.c) and the checks (verify.c, proof.c) share. */
#ifndef CERTIFICATE_DOCUMENT_H
#define CERTIFICATE_DOCUMENT_H

#include "certificate/canonical.h"
#include "certificate/certificate.h"

#define DOCUMENT_DELETE_FORMAT "lethe-certificate-1"
#define DOCUMENT_JOB_FORMAT "lethe-job-certificate-1"
#define DOCUMENT_CASE_FORMAT "lethe-case-certificate-1"

/* ---- document.c --------------------------------------------------------------------------------- */

/* Appends the text that a member signs: its own `member` object, and all fields of the document except those that
 * the issuer adds. */
void document_append_member_text(const struct jvalue *document, const struct jvalue *member, struct buf *out);
/* Appends the text that the issuer signs: the document without its signature. */
void document_append_issuer_text(const struct jvalue *document, struct buf *out);
/* Appends the value of "total", which only the certificate of a job has. */
void document_append_total(const struct certificate *certificate, struct buf *out);

/* ---- read.c ------------------------------------------------------------------------------------- */

/* Converts the parsed JSON of a certificate into *ret. This checks only the form; the caller must still verify the
 * signatures. The content of *ret is in arena, or borrowed from the document.
 * Errors: ERR_BAD_FORMAT; ERR_NOT_SUPPORTED if this version does not know the document's format */
MUST_USE enum err document_read(const struct jvalue *document, struct arena *arena, struct certificate *ret,
                                struct why *why);

/* ---- verify.c ----------------------------------------------------------------------------------- */

/* The two halves of certificate_verify, with its errors. */
MUST_USE enum err document_parse(struct bytes text, struct arena *arena, const struct jvalue **ret, struct why *why);
MUST_USE enum err document_verify(const struct jvalue *document, struct arena *arena, struct certificate *ret,
                                  struct why *why);

#endif

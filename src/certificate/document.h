/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: the texts that are signed, and the document made of them. */
#ifndef CERTIFICATE_DOCUMENT_H
#define CERTIFICATE_DOCUMENT_H

#include "certificate/certificate.h"

/* Whether this version reads documents with this "format". */
bool document_knows_format(struct bytes format);
/* Appends the text that a member signs: {"delete":{...},"member":{...}}, or "job" instead of "delete" */
void document_append_statement(const struct certificate_statement *statement, struct buf *out);
/* Appends the text that the issuing node signs: the document without its last field, "signature". */
void document_append_body(const struct certificate *certificate, struct buf *out);
/* Appends the document: body with the signature, indented. */
void document_append(struct bytes body, const uint8_t signature[CERTIFICATE_SIGNATURE_BYTES], struct buf *out);

#endif

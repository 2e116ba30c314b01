/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the module: signs texts and verifies signatures with Ed25519. Thread: any. */
#ifndef CERTIFICATE_KEY_H
#define CERTIFICATE_KEY_H

#include "certificate/certificate.h"

void key_sign(const struct certificate_key *key, struct bytes text, uint8_t ret_signature[CERTIFICATE_SIGNATURE_BYTES]);
/* Returns whether the signature of `text` was made with the private key that belongs to public_key. */
bool key_verify(const uint8_t public_key[CERTIFICATE_KEY_BYTES], struct bytes text,
                const uint8_t signature[CERTIFICATE_SIGNATURE_BYTES]);

#endif

/* SPDX-License-Identifier: Apache-2.0 */
/* Runs command lines against a server with scripted replies, and records requests and output. */
#ifndef TESTS_UNIT_CTL_PROBE_H
#define TESTS_UNIT_CTL_PROBE_H

#include "ctl/ctl.h"
#include "suites.h"

#include <stdbool.h>

/* The first row whose `request` is a prefix of the request gives the reply. */
struct probe_row {
    const char *request; /* "GET /v1/cluster" */
    const char *body;    /* NULL: close the connection */
    int status;          /* 0: 200 */
    int times;           /* use it only this often; 0: unlimited */
    const char *headers; /* lines that end with \r\n, or NULL */
};

struct probe {
    struct probe_row rows[24];
    char requests[65536]; /* all requests */
    char out[65536];      /* output of the command */
    char err[16384];
    char text[16384];
};

/* Starts the server, and runs `lethectl words...` (ending with NULL) with it as LETHE_SERVER. %URL% in
 * bodies is replaced by its host:port. */
int probe_run(struct probe *probe, const char *const *words);
#define PROBE(probe, ...) probe_run(probe, (const char *const[]){__VA_ARGS__, NULL})
bool probe_sent(const struct probe *probe, const char *text);
bool probe_said(const struct probe *probe, const char *text); /* on stdout */
bool probe_told(const struct probe *probe, const char *text); /* on stderr */

#endif

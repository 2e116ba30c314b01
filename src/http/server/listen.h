/* SPDX-License-Identifier: Apache-2.0 */
/* Listening sockets. The server opens them itself, not through libmicrohttpd, so that it can report why listening
 * failed, and which port it got for port 0. */
#ifndef HTTP_LISTEN_H
#define HTTP_LISTEN_H

#include <stdint.h>

#include "base/why.h"

enum { LISTEN_ADDRESS_SIZE = 300, LISTEN_REMOTE_SIZE = 64 };

struct sockaddr;

/* Listens on listen_text, "host:port" or "[host]:port". option is the option's name for errors. The
 * caller closes *ret_fd. ret_address is the address in use.
 * Errors: ERR_BAD_CONFIG  the address is invalid, or cannot be resolved
 *         ERR_IO          cannot listen on it */
MUST_USE enum err listen_open(const char *option, const char *listen_text, int *ret_fd,
                              char ret_address[LISTEN_ADDRESS_SIZE], struct why *why);
/* Writes a client's address, like "127.0.0.1:40312" or "[::1]:40312", or "-" if it is unknown. */
void listen_format_remote(const struct sockaddr *address, char ret_text[LISTEN_REMOTE_SIZE]);
/* Raises the process's limit of open files as far as the system allows. Returns how many connections that limit
 * permits, at most max_connections, and logs a warning if they are fewer. */
uint32_t listen_raise_file_limit(uint32_t max_connections);

#endif

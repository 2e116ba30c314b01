/* SPDX-License-Identifier: Apache-2.0 */
/* The monotonic clock, for timeouts and all other decisions, and the wall clock, for timestamps.
 * Thread: any. */
#ifndef SYS_CLOCK_H
#define SYS_CLOCK_H

#include <stddef.h>
#include <stdint.h>

/* Time since an arbitrary start. Never goes back; stands still while the machine is suspended. */
uint64_t clock_mono_us(void);
uint64_t clock_mono_ms(void);

/* Time since the machine started, also while it was suspended. Never goes back. */
uint64_t clock_boot_ms(void);

/* Returns a number that identifies the current boot of the machine; 0: unknown. */
uint64_t clock_boot_id(void);

/* Time since 1970-01-01 UTC. May jump forward and back. */
uint64_t clock_wall_ms(void);

#define CLOCK_TEXT_SIZE 25
/* Formats a time as RFC 3339: "2024-02-29T12:34:56.789Z". Later than year 9999: the last time of 9999. */
void clock_format(uint64_t wall_ms, char ret_text[CLOCK_TEXT_SIZE]);

#endif

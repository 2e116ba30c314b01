/* SPDX-License-Identifier: Apache-2.0 */
/* Private to the directory: waits until nodes, backups and consumers have confirmed the jobs of an erasure, and fetches
 * their certificates. Thread: main. */
#ifndef CTL_ERASE_WAIT_H
#define CTL_ERASE_WAIT_H

#include "certificate/certificate.h"
#include "ctl/common/command.h"

struct erase_job {
    struct buf path;
    json_t *status;         /* the latest reply about the job */
    struct buf certificate; /* empty until there is one in which no consumer is pending */
    bool awaits_consumers;  /* the latest certificate has shown that only they are missing */
};

/* Zero it, add the jobs, and end it with erase_wait_done. */
struct erase_wait {
    struct erase_job jobs[PROOF_CERTIFICATES_MAX];
    uint32_t jobs_count;
    struct buf open; /* what is missing, and what the operator can do about it */
};

enum erase_outcome {
    ERASE_CLOSED,  /* each job has its certificate */
    ERASE_STOPPED, /* all jobs have ended, but one is held, has failed or was cancelled */
    ERASE_OPEN,    /* --wait has run out */
    ERASE_UNKNOWN  /* a request has failed; its error was printed */
};

void erase_wait_add(struct erase_wait *wait, const char *job_id);
/* Waits for at most --wait, and shows on stderr what for. */
enum erase_outcome erase_wait_run(struct ctl *ctl, struct erase_wait *wait);
/* Returns how long after an erasure the schedule may keep a backup with its messages, or 0 if there is no schedule. */
uint64_t erase_wait_backups_kept_ms(const struct erase_wait *wait);
void erase_wait_done(struct erase_wait *wait);

#endif

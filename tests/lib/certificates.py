# SPDX-License-Identifier: Apache-2.0
"""Checks certificates of erasure with lethectl, and with the program for auditors."""
import os
import sys

from .checks import check
from .programs import LETHECTL, ROOT, run

AUDITORS_PROGRAM = os.path.join(ROOT, "docs", "examples", "verify_certificate.py")
# The name, the heading and the exit code of each verdict.
VERDICTS = {
    "valid": ("VALID: ", 0),
    "nothing-matched": ("NOTHING MATCHED: ", 0),
    "forged": ("FORGED: ", 1),
    "other-names": ("NOT FOR THESE NAMES: ", 1),
    "cannot-be-checked": ("CANNOT BE CHECKED: ", 8),
}


def verdict_of(words, folder):
    code, out, err = run(words, 120, may_fail=True, cwd=folder)
    if code in (2, 5) and not out:  # a wrong argument, or a file that cannot be used
        return "no-verdict"

    found = [name for name, (heading, its_code) in VERDICTS.items() if out.startswith(heading) and code == its_code]
    check(found, f"{' '.join(map(str, words))} gave no verdict, and exited with {code}:\n{out}{err}")
    return found[0]


def verdict(certificate, keys, *names, folder=None):
    """Returns the verdict about a file. Fails unless both programs give the same. names: such as --from-uid ann."""
    own = verdict_of([LETHECTL, "certificate", "verify", certificate, "--keys", keys, *names], folder)
    other = verdict_of([sys.executable, "-I", AUDITORS_PROGRAM, certificate, keys, *names], folder)
    check(own == other, f"{certificate} with {keys}: lethectl says {own}, and the program for auditors {other}")
    return own

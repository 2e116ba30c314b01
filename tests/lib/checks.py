# SPDX-License-Identifier: Apache-2.0
"""How a test fails, is skipped, and waits. Times are in seconds."""
import http.client
import time

NO_REPLY = (OSError, http.client.HTTPException)  # what a request raises without a complete reply
# The limit for what must happen. On a busy machine any process can pause for seconds; only a failure waits this long.
PATIENCE = 60


class Failure(Exception):
    """A test has found a fault."""


class Timeout(Failure):
    """What a test has waited for did not happen."""


class Skip(Exception):
    """A test cannot run here; the text gives the reason."""


class MissingTool(Skip):
    """A program or library that a test needs is not installed. In CI that is a failure."""


def check(condition, *words):
    if not condition:
        raise Failure(" ".join(str(word) for word in words) or "check failed")


def equal(got, wanted, what=""):
    if got != wanted:
        raise Failure(f"{what}:\n  got    {got!r}\n  wanted {wanted!r}")


def wait_until(condition, timeout, text, pause=0.05, ignore=()):
    """Calls condition() until its result is true, and returns that result. text says what is expected. An exception
    ends the wait, unless its class is in `ignore`. The last call begins after the time is up, so a pause of this
    process is no failure."""
    end, last = time.monotonic() + timeout, ""
    while True:
        is_last = time.monotonic() >= end
        try:
            if result := condition():
                return result
        except ignore as error:
            last = f"; last error: {error}"
        if is_last:
            raise Timeout(f"timeout after {timeout} s, expected: {text}{last}")
        time.sleep(pause)


def retry(condition, timeout, text):
    """wait_until for a condition whose checks and requests may fail for a while."""
    return wait_until(condition, timeout, text, 0.2, (Failure, *NO_REPLY))


def happens(condition, timeout, pause=0.1):
    """wait_until for what need not happen. Returns whether it did."""
    try:
        return bool(wait_until(condition, timeout, "", pause))
    except Timeout:
        return False


def stays(condition, seconds, text, pause=0.2):
    """Shows that nothing happens: fails as soon as condition() is false during this time. text says what must hold."""
    check(not happens(lambda: not condition(), seconds, pause), f"expected for {seconds:g} s: {text}")


def elapse(seconds):
    """Lets time pass where it is an input of the test: the length of a fault, a random moment, an age, or the pace of
    a client. No check may rely on work that other processes have done meanwhile."""
    time.sleep(max(0, seconds))


def seconds_until(*arguments, **options):
    """Returns how long wait_until took."""
    begun = time.monotonic()
    wait_until(*arguments, **options)
    return time.monotonic() - begun

# SPDX-License-Identifier: Apache-2.0
"""The n-th open of a file or socket, memory allocation, or thread start fails, at a start or under load. The
node logs an error and exits, or continues without harm. It never crashes (except by abort), hangs or
replies wrongly, and after the next start all acknowledged data is there."""
import signal
import time

from tests.lib import happens
from tests.lib.context import PATIENCE, expect
from tests.lib.daemon import Failure
from tests.lib.preload import Preload

TITLE = "a failed open, allocation or thread start"
CI_SECONDS = 0
SECONDS = 150
KINDS = ("open", "allocation", "thread")


def is_alive(node):
    """Whether the node replies. Without free descriptors it accepts no new connections for some seconds."""
    return happens(lambda: not node.is_running() or node.is_ready("/livez"), PATIENCE)


def fate_of(node, what, is_single):
    """Returns 'ended', 'aborted', or None while the node runs. Any other exit is a failure. A log message is
    expected only if a single call failed, because otherwise there may be no memory for it."""
    if node.is_running():
        return None
    code = node.process.returncode
    if code == -signal.SIGABRT:
        words = node.log_text(1)
        expect(
            not is_single or " exception=" in words or " assertion=" in words or "Unexpected error" in words,
            f"{what}: aborted without a log message\n{node.log_tail(20)}",
        )
        return "aborted"
    expect(code > 0, f"{what}: exited with {code}\n{node.log_tail(20)}")
    return "ended"


def at_start(node, preload, what, is_single):
    """Returns the result of a start in which a call fails."""
    node.start(wrapper=preload.wrapper)
    try:
        node.wait_ready()
    except Failure:
        fate = fate_of(node, what, is_single)
        if fate is None:
            expect(is_alive(node), f"{what}: neither ready nor stopped\n{node.log_tail(20)}")
            return "not ready"
        return fate
    return "continued"


def under_load(node, preload, what, failure):
    is_single = failure[2] == 1
    node.start(wrapper=preload.wrapper).wait_ready()
    preload.forget()
    preload.fail(*failure)
    happens(lambda: not node.is_running(), 2.5)
    fate = fate_of(node, what, is_single)
    if fate is None:
        expect(is_alive(node), f"{what}: it runs, but does not reply\n{node.log_tail(20)}")
        return "continued"
    return fate


def calls_of_a_start(node, preload):
    node.start(wrapper=preload.wrapper).wait_ready()
    counts = {kind: preload.calls(kind) for kind in KINDS}
    node.kill()
    return counts


def run(context):
    cluster, node = context.single(
        settings={"storage": {"memory_bytes": "8MiB", "soft_free_bytes": "1MiB", "ballast_bytes": "4MiB"}}
    )
    preload = Preload(node)
    counts = calls_of_a_start(node, preload)
    load = context.load(cluster, senders=4, deleters=2, rate=250)
    fates, end = {}, time.monotonic() + context.seconds
    while time.monotonic() < end:
        kind = context.random.choice(KINDS)
        is_start = kind == "thread" or context.random.random() < 0.5
        most = counts[kind] if is_start else {"open": 60, "allocation": 20000}[kind]
        failure = kind, context.random.randint(1, most), context.random.choice([1, 1, 3, 100])
        what = f"{kind} {failure[1]}, {failure[2]} in a row, {'at a start' if is_start else 'under load'}"
        context.last = what
        preload.forget()
        if is_start:
            preload.fail(*failure)
            fate = at_start(node, preload, what, failure[2] == 1)
        else:
            fate = under_load(node, preload, what, failure)
        fates[kind, fate] = fates.get((kind, fate), 0) + 1
        node.kill()
        node.start().wait_ready()
        node.stop()
    load.stop()
    honest = context.forgive_read_errors()
    expect(len({kind for kind, _ in fates}) == len(KINDS) or context.seconds < 60, f"not all kinds: {fates}")
    context.note(
        ", ".join(f"{n} x {kind} {fate}" for (kind, fate), n in sorted(fates.items()))
        + f"; {honest} reads got status 500"
    )
    node.start().wait_ready()
    context.finish(cluster)

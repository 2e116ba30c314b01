# SPDX-License-Identifier: Apache-2.0
"""The package of all Python suites and benchmarks. These are the names that they share; the other modules are for the
cluster tests. See tests/README.md."""
from .checks import (
    NO_REPLY,
    PATIENCE,
    Failure,
    MissingTool,
    Skip,
    check,
    elapse,
    equal,
    happens,
    retry,
    seconds_until,
    stays,
    wait_until,
)
from .cluster import STEADY, Cluster, TemporaryCluster
from .daemon import Daemon, Node
from .model import pairs_of, spans
from .programs import BIN, BUILD, LETHE_BENCH, LETHECTL, LETHED, NEXT, ROOT, background, free_port, run
from .request import JSON, Connection, Reply, ask, wait_job
from .runner import Runner, tests_in

__all__ = [
    "BIN",
    "BUILD",
    "JSON",
    "LETHECTL",
    "LETHED",
    "LETHE_BENCH",
    "NEXT",
    "NO_REPLY",
    "PATIENCE",
    "ROOT",
    "STEADY",
    "Cluster",
    "Connection",
    "Daemon",
    "Failure",
    "MissingTool",
    "Node",
    "Reply",
    "Runner",
    "Skip",
    "TemporaryCluster",
    "ask",
    "background",
    "check",
    "elapse",
    "equal",
    "free_port",
    "happens",
    "pairs_of",
    "retry",
    "run",
    "seconds_until",
    "spans",
    "stays",
    "tests_in",
    "wait_job",
    "wait_until",
]

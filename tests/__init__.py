# SPDX-License-Identifier: Apache-2.0
"""Run a suite from the root of the repository, as in `python3 -m tests.system.api.run`. See README.md."""

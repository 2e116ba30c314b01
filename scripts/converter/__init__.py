# SPDX-License-Identifier: Apache-2.0
"""The code of convert-export. Each service has a module, which reads its export and adds the messages to an Output."""

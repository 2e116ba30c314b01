# SPDX-License-Identifier: Apache-2.0
# An addition to docker-compose.yaml, with which the nodes take their tokens from a file; see README.md.
services:
  node1: &node
    # The folder, because a mounted file would not follow an editor that replaces it.
    volumes: ["./auth:/auth:ro"]
    environment:
      LETHE_AUTH_TOKENS_FILE: /auth/tokens
  node2: *node
  node3: *node

# SPDX-License-Identifier: Apache-2.0
# Builds the Debian package, and installs it in an image for x86-64 or arm64. lethed runs as an unprivileged user.
#
#   docker build -t lethe .
#   export LETHE_TOKEN=$(openssl rand -hex 16)
#   docker run -p 127.0.0.1:5001:5001 -v lethe:/var/lib/lethe -e LETHE_HTTP_LISTEN=0.0.0.0:5001 -e LETHE_TOKEN lethe
#
# Without LETHE_HTTP_LISTEN, lethed listens only on the loopback of the container. With it, lethed starts only if it has
# a token: LETHE_TOKEN, or those of LETHE_AUTH_TOKENS_FILE. BASE must be an image of Debian 12 or 13;
# scripts/base-image creates one without a registry. For a cluster of three nodes see conf/compose and
# conf/kubernetes.
ARG BASE=debian:13-slim
# The system that builds the package. It may be older than BASE.
ARG BUILD_BASE=${BASE}

FROM ${BUILD_BASE} AS build
WORKDIR /src
# A separate layer, which is reused when only the source changes.
COPY scripts/install-deps scripts/install-deps
RUN scripts/install-deps build deb
# `release` compiles the faster RocksDB of the released image.
ARG ROCKSDB=system
# With `release`, 1 trains lethed and RocksDB as a release does. Each change of the source then compiles RocksDB twice.
ARG PROFILED=
COPY scripts/release-rocksdb scripts/rocksdb_*.tar.gz scripts/
RUN [ "$ROCKSDB" = system ] || { scripts/install-deps rocksdb && apt-get -q update; }
RUN [ "$ROCKSDB" = system ] || [ -n "$PROFILED" ] || scripts/release-rocksdb
COPY . .
# `make release` takes its packages from this stage.
RUN make deb BUILD=build

# The demo, for a system that cannot build Lethe. scripts/install-deps prints the command.
FROM build AS demo
ENV BIN=build/deb/lethe/build/bin
CMD ["scripts/demo"]

FROM ${BASE}
COPY --from=build /src/build/deb/lethe_*.deb /tmp/
# The user exists before the package, so that its id is fixed. age, curl and rclone are for the script backup.
RUN groupadd --system --gid 10001 lethe \
    && useradd --system --uid 10001 --gid lethe --home-dir /var/lib/lethe --shell /usr/sbin/nologin lethe \
    && apt-get -q update \
    && DEBIAN_FRONTEND=noninteractive apt-get -q -y -o Dpkg::Use-Pty=0 install --no-install-recommends \
        /tmp/lethe_*.deb ca-certificates age curl rclone \
    && rm -rf /tmp/lethe_*.deb /var/lib/apt/lists/* /var/cache/apt/*.bin /var/log/apt /var/log/*.log
# Fails if a library is missing.
RUN ["lethed", "--version"]
RUN ["lethectl", "--version"]

# Not the root of the volume, so that 'lethed restore' can build a new data directory beside it.
ENV LETHE_NODE_DATA_DIR=/var/lib/lethe/data
WORKDIR /var/lib/lethe
VOLUME /var/lib/lethe
# A numeric id lets orchestrators verify that it is not root.
USER 10001:10001
# For clients. The port for other nodes is left out, because 'docker run -P' would publish it.
EXPOSE 5001
STOPSIGNAL SIGTERM
# Checks only that the process responds, because a restart does not help against lag or a lost majority.
# Each check starts a process in the container, so more frequent ones would cost more than the idle node.
# If lethed listens on another port, set LETHE_SERVER.
HEALTHCHECK --interval=30s --timeout=5s --start-period=30s --retries=3 \
    CMD ["lethectl", "health", "--timeout", "3s"]
ENTRYPOINT ["lethed"]

ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="lethe" \
      org.opencontainers.image.description="Replicated message store with range deletes" \
      org.opencontainers.image.licenses="Apache-2.0 AND BSD-3-Clause AND BSD-2-Clause" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"

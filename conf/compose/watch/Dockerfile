# SPDX-License-Identifier: Apache-2.0
# Debian's Prometheus, so that only the base image is needed. Paths are those of the usual image.
ARG BASE=debian:13-slim
FROM ${BASE}
RUN apt-get -q update \
    && DEBIAN_FRONTEND=noninteractive apt-get -q -y install --no-install-recommends prometheus \
    && rm -rf /var/lib/apt/lists/* \
    && install -d -o nobody /prometheus
USER nobody
ENTRYPOINT ["prometheus"]

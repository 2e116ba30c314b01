# SPDX-License-Identifier: Apache-2.0
# A Lethe cluster of three containers, for Compose v2 or docker-compose 1.29. README.md in this folder says how to name,
# start and operate it. The nodes may start in any order.
x-node: &node
  image: ${LETHE_IMAGE:-lethe:latest}
  # node1 builds the image for all three.
  pull_policy: never
  restart: unless-stopped
  # A stopping node transfers its leaderships and completes open requests, for at most 10 s.
  stop_grace_period: 20s
  # Checks that the process responds. A restart would not help against a lost majority (/readyz).
  healthcheck:
    test: ["CMD", "lethectl", "health", "--server", "localhost:5001", "--timeout", "3s"]
    interval: 30s
    timeout: 5s
    retries: 3
    start_period: 30s
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  logging:
    driver: json-file
    options:
      max-size: "20m"
      max-file: "5"
  # The ports for clients require the token. They have no TLS, so they are published only on the loopback of this
  # machine.
  environment: &environment
    # The name of a node is the host name of its container.
    LETHE_CLUSTER_MEMBERS: node1@peer1:11110,node2@peer2:11110,node3@peer3:11110
    # The nodes communicate on an internal network.
    LETHE_CLUSTER_ALLOW_INSECURE: "true"
    LETHE_TOKEN: &token "${LETHE_TOKEN:?set it to a random secret, as conf/compose/README.md shows}"
    LETHE_HTTP_LISTEN: 0.0.0.0:5001
    # For lethectl in a container.
    LETHE_SERVER: http-1:5001,http-2:5001,http-3:5001
    LETHE_LOG_LEVEL: ${LETHE_LOG_LEVEL:-info}
    # Of each node. The default is for a node that has a machine to itself.
    LETHE_STORAGE_MEMORY_BYTES: ${LETHE_MEMORY:-256MiB}

services:
  node1:
    <<: *node
    build:
      context: ../..
      args:
        BASE: ${LETHE_BASE:-debian:13-slim}
    hostname: node1
    environment:
      <<: *environment
      # The port for peers asks for no token, so it is open only in their network.
      LETHE_CLUSTER_LISTEN: peer1:11110
    ports: ["127.0.0.1:${LETHE_PORT1:-5001}:5001"]
    volumes: ["data1:/var/lib/lethe"]
    networks:
      clients: {aliases: [http-1]}
      peers: {aliases: [peer1]}

  node2:
    <<: *node
    hostname: node2
    environment:
      <<: *environment
      LETHE_CLUSTER_LISTEN: peer2:11110
    ports: ["127.0.0.1:${LETHE_PORT2:-5002}:5001"]
    volumes: ["data2:/var/lib/lethe"]
    networks:
      clients: {aliases: [http-2]}
      peers: {aliases: [peer2]}

  node3:
    <<: *node
    hostname: node3
    environment:
      <<: *environment
      LETHE_CLUSTER_LISTEN: peer3:11110
    ports: ["127.0.0.1:${LETHE_PORT3:-5003}:5001"]
    volumes: ["data3:/var/lib/lethe"]
    networks:
      clients: {aliases: [http-3]}
      peers: {aliases: [peer3]}

  # Runs only with `docker compose run`, which also mounts the folder of the backups; see README.md.
  backup:
    profiles: [backup]
    image: ${LETHE_IMAGE:-lethe:latest}
    pull_policy: never
    entrypoint: [/usr/share/lethe/ops/backup]
    healthcheck: {disable: true}
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      LETHE_SERVER: http-1:5001,http-2:5001,http-3:5001
      LETHE_TOKEN: *token
      BACKUP_PLACE: /backups
    networks: [clients]

  # Runs only with `docker compose run`, which also sets the user, and mounts a folder of this machine at /proofs; see
  # README.md. Without that folder nothing can be written, so an erasure fails before it begins.
  lethectl:
    profiles: [lethectl]
    image: ${LETHE_IMAGE:-lethe:latest}
    pull_policy: never
    entrypoint: [lethectl]
    working_dir: /proofs
    healthcheck: {disable: true}
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # The output can name the person who is erased.
    logging: {driver: none}
    environment:
      LETHE_SERVER: http-1:5001,http-2:5001,http-3:5001
      LETHE_TOKEN: *token
    networks: [clients]

  # Started only with `--profile watch`; see README.md.
  prometheus:
    profiles: [watch]
    image: ${PROMETHEUS_IMAGE:-lethe-prometheus:latest}
    build:
      context: watch
      args:
        BASE: ${LETHE_BASE:-debian:13-slim}
    environment:
      LETHE_TOKEN: *token
    # Prometheus reads a token only from a file.
    entrypoint: [sh, -ec, 'printf %s "$$LETHE_TOKEN" >/tmp/lethe.token; exec prometheus "$$@"', sh]
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=${PROMETHEUS_RETENTION:-15d}
    restart: unless-stopped
    stop_grace_period: 30s
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    volumes:
      - ./watch/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ../prometheus/lethe.rules.yml:/etc/prometheus/lethe.rules.yml:ro
      - prometheus:/prometheus
    networks: [clients]

  grafana:
    profiles: [watch]
    image: ${GRAFANA_IMAGE:-grafana/grafana:13.3.1}
    restart: unless-stopped
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # Without a password, Grafana would accept "admin". A random one admits no one.
    entrypoint:
      - sh
      - -ec
      - ': "$${GF_SECURITY_ADMIN_PASSWORD:=$$(head -c 18 /dev/urandom | base64)}"; export GF_SECURITY_ADMIN_PASSWORD; exec /run.sh'
    environment:
      # Viewing needs no login, changes need the password.
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:-}
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
    ports: ["127.0.0.1:${GRAFANA_PORT:-3000}:3000"]
    volumes:
      - ./watch/grafana-datasource.yaml:/etc/grafana/provisioning/datasources/lethe.yaml:ro
      - ./watch/grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/lethe.yaml:ro
      - ../grafana:/var/lib/grafana-lethe:ro
      - grafana:/var/lib/grafana
    networks: [clients]

networks:
  # For the published ports.
  clients: {}
  peers:
    internal: true
    # This machine gets no address in the network, so its accounts cannot reach the port for peers.
    driver_opts: {com.docker.network.bridge.inhibit_ipv4: "true"}

volumes:
  data1: {}
  data2: {}
  data3: {}
  prometheus: {}
  grafana: {}

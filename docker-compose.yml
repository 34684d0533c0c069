# Three nodes with the same configuration: there is no special first node.
#
#   docker compose up -d                   compiles the image inside a Go image
#   export COMPOSE_PROFILES=five           makes all later commands act on five nodes
#   make compose-up                        compiles on the host, and needs no registry
#
# The API and the web UI (/ui/) are then at http://127.0.0.1:7700, :7710 and :7720, and the
# load balancers at :7780, :7781 and :7782. docs/tour.md shows what to try, and
# docs/reference/cluster.md lists all ports and variables.

x-node: &node
  image: ${PACELINE_IMAGE:-paceline:local}
  # No registry has this image: the service "key" builds it for all.
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  stop_grace_period: 60s
  restart: unless-stopped

x-environment: &environment
  PACELINE_BOOTSTRAP_EXPECT: "3"
  PACELINE_JOIN: n1:7702,n2:7702,n3:7702
  PACELINE_ADVERTISE: auto
  PACELINE_API_ADDR: 0.0.0.0:7700
  PACELINE_PEER_ADDR: 0.0.0.0:7701
  PACELINE_GOSSIP_ADDR: 0.0.0.0:7702
  PACELINE_TRAFFIC_ADDR: 0.0.0.0:7780
  PACELINE_HTTPS_ADDR: 0.0.0.0:7743
  PACELINE_CLUSTER_KEY_FILE: /keys/cluster.key
  # Set it to 17 in .env to try an upgrade from 0.9.0; see docs/upgrading.md.
  PACELINE_HOLD_FEATURE_LEVEL: "${PACELINE_HOLD_FEATURE_LEVEL:-0}"
  # The image has no C library and no shell, so uploaded programs must be static Linux binaries.
  PACELINE_ALLOW_ARTIFACTS: "true"
  # Docker's kernel may lack Landlock. Instances can then read the node's keys and each other's
  # secrets, so remove this line before you run anything that you do not trust.
  PACELINE_ALLOW_UNCONFINED: "true"
  # For trying Paceline out. These clients are admins without a token: programs
  # on this machine, every container on this file's network (also one that you
  # add), and every instance. Keep the published ports below on loopback, and
  # remove this line before you run anything that you do not trust.
  PACELINE_OPEN_API: container

services:
  # Generates the cluster key that secures traffic between the nodes, on first start.
  key:
    <<: *node
    build:
      context: .
      args:
        GO_IMAGE: ${PACELINE_GO_IMAGE:-golang:1.27}
    restart: "no"
    network_mode: none
    command: [keygen, --if-missing, /keys/cluster.key]
    healthcheck: {disable: true}
    volumes: ["keys:/keys"]
  n1:
    <<: *node
    hostname: n1
    environment:
      <<: *environment
      PACELINE_NAME: n1
      PACELINE_ZONE: a
      # Where browsers and the CLI reach this node when another one fails.
      PACELINE_PUBLIC_API: 127.0.0.1:${PACELINE_PORT_1:-7700}
    volumes: ["n1:/data", "keys:/keys:ro"]
    depends_on: &key {key: {condition: service_completed_successfully}}
    ports:
      - "127.0.0.1:${PACELINE_PORT_1:-7700}:7700"
      - "127.0.0.1:${PACELINE_TRAFFIC_1:-7780}:7780"
      - "127.0.0.1:${PACELINE_HTTPS_PORT:-7743}:7743"
      - "127.0.0.1:${PACELINE_REDIS_PORT:-7705}:7705"
      - "127.0.0.1:${PACELINE_SERVICE_PORT:-7790}:7790"
  n2:
    <<: *node
    hostname: n2
    environment:
      <<: *environment
      PACELINE_NAME: n2
      PACELINE_ZONE: b
      PACELINE_PUBLIC_API: 127.0.0.1:${PACELINE_PORT_2:-7710}
    volumes: ["n2:/data", "keys:/keys:ro"]
    depends_on: *key
    ports: ["127.0.0.1:${PACELINE_PORT_2:-7710}:7700", "127.0.0.1:${PACELINE_TRAFFIC_2:-7781}:7780"]
  n3:
    <<: *node
    hostname: n3
    environment:
      <<: *environment
      PACELINE_NAME: n3
      PACELINE_ZONE: c
      PACELINE_PUBLIC_API: 127.0.0.1:${PACELINE_PORT_3:-7720}
    volumes: ["n3:/data", "keys:/keys:ro"]
    depends_on: *key
    ports: ["127.0.0.1:${PACELINE_PORT_3:-7720}:7700", "127.0.0.1:${PACELINE_TRAFFIC_3:-7782}:7780"]
  n4:
    <<: *node
    profiles: [five]
    hostname: n4
    environment:
      <<: *environment
      PACELINE_NAME: n4
      PACELINE_ZONE: a
      PACELINE_PUBLIC_API: 127.0.0.1:${PACELINE_PORT_4:-7730}
    volumes: ["n4:/data", "keys:/keys:ro"]
    depends_on: *key
    ports: ["127.0.0.1:${PACELINE_PORT_4:-7730}:7700", "127.0.0.1:${PACELINE_TRAFFIC_4:-7783}:7780"]
  n5:
    <<: *node
    profiles: [five]
    hostname: n5
    environment:
      <<: *environment
      PACELINE_NAME: n5
      PACELINE_ZONE: b
      PACELINE_PUBLIC_API: 127.0.0.1:${PACELINE_PORT_5:-7740}
    volumes: ["n5:/data", "keys:/keys:ro"]
    depends_on: *key
    ports: ["127.0.0.1:${PACELINE_PORT_5:-7740}:7700", "127.0.0.1:${PACELINE_TRAFFIC_5:-7784}:7780"]

volumes:
  keys: {}
  n1: {}
  n2: {}
  n3: {}
  n4: {}
  n5: {}

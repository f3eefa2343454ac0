# Three nodes on one machine: docker compose -f ops/compose.yaml up --wait. docs/deploy.md is the how-to.
name: pontoon

x-node: &node
  # Built from the folder `container` of `./x package`.
  image: pontoon
  pull_policy: never
  restart: unless-stopped
  stop_grace_period: 1m
  healthcheck:
    test: [CMD, curl, -fsS, --noproxy, "*", "http://127.0.0.1:20180/ready"]
    interval: 2s
    start_period: 1m

x-environment: &environment
  PONTOON_JOIN: pontoon-1:2379,pontoon-2:2379,pontoon-3:2379
  PONTOON_BOOTSTRAP_EXPECT: 3
  PONTOON_STATUS_LISTEN: 0.0.0.0:20180
  # The nodes share the machine's memory.
  PONTOON_MEMORY_LIMIT: 20%

services:
  pontoon-1:
    <<: *node
    environment: {<<: *environment, PONTOON_ADVERTISE: "pontoon-1:2379"}
    volumes: ["data-1:/var/lib/pontoon"]
    # For the web page. Clients of TiKV need the names of all nodes, and so run in this network.
    ports: ["127.0.0.1:2379:2379"]
  pontoon-2:
    <<: *node
    environment: {<<: *environment, PONTOON_ADVERTISE: "pontoon-2:2379"}
    volumes: ["data-2:/var/lib/pontoon"]
  pontoon-3:
    <<: *node
    environment: {<<: *environment, PONTOON_ADVERTISE: "pontoon-3:2379"}
    volumes: ["data-3:/var/lib/pontoon"]

volumes:
  data-1:
  data-2:
  data-3:

# One node:    CNOSDB_ROOT_PASSWORD=… docker compose up
# Three nodes: CNOSDB_ROOT_PASSWORD=… docker compose up node1 node2 node3
# They need a file `secret` that the container's user can read, because a secret keeps its owner and mode:
#   (umask 077; openssl rand -base64 32 > secret); sudo chown 10001 secret
x-node: &node
  image: cnosdb
  restart: unless-stopped
  # What is in memory is written to files before it ends.
  stop_grace_period: 3m
  environment: &environment
    CNOSDB_ROOT_PASSWORD: ${CNOSDB_ROOT_PASSWORD:?set a password}
    PGPASSWORD: ${CNOSDB_ROOT_PASSWORD}
x-member: &member
  <<: *node
  profiles: [cluster]
  secrets: [cluster]

services:
  cnosdb:
    <<: *node
    ports: ["5432:5432", "8902:8902"]
    volumes: ["data:/var/lib/cnosdb"]

  node1:
    <<: *member
    command: [cnosdb, run, --rpc-addr, "node1:8911", --advertised-addr, "node1:8911", --join, "node1:8911,node2:8911,node3:8911", --cluster-secret-file, /run/secrets/cluster]
    ports: ["5433:5432"]
    volumes: ["data1:/var/lib/cnosdb"]
  node2:
    <<: *member
    command: [cnosdb, run, --rpc-addr, "node2:8911", --advertised-addr, "node2:8911", --join, "node1:8911,node2:8911,node3:8911", --cluster-secret-file, /run/secrets/cluster]
    ports: ["5434:5432"]
    volumes: ["data2:/var/lib/cnosdb"]
  node3:
    <<: *member
    command: [cnosdb, run, --rpc-addr, "node3:8911", --advertised-addr, "node3:8911", --join, "node1:8911,node2:8911,node3:8911", --cluster-secret-file, /run/secrets/cluster]
    ports: ["5435:5432"]
    volumes: ["data3:/var/lib/cnosdb"]

volumes: { data: {}, data1: {}, data2: {}, data3: {} }
secrets: { cluster: { file: ./secret } }

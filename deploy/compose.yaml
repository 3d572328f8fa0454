# A trial cluster on one host. See docs/operating/containers.md.
name: tagma

x-tagma: &tagma
  image: tagma
  pull_policy: never
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 1m

x-node: &node
  <<: *tagma
  command: [start, /var/lib/tagma, "--listen=:7400", "--metrics=:7401", --log-format=json]

services:
  init:
    <<: *tagma
    build: {context: .., dockerfile: deploy/Containerfile}
    profiles: [init]
    restart: "no"
    command: [init, --dir=cluster, --node=node-0, --node=node-1, --node=node-2, --node=node-3]
    volumes: ["data:/var/lib/tagma"]
  node-0:
    <<: *node
    volumes:
      - {type: volume, source: data, target: /var/lib/tagma, volume: {subpath: cluster/node-0}}
  node-1:
    <<: *node
    volumes:
      - {type: volume, source: data, target: /var/lib/tagma, volume: {subpath: cluster/node-1}}
  node-2:
    <<: *node
    volumes:
      - {type: volume, source: data, target: /var/lib/tagma, volume: {subpath: cluster/node-2}}
  node-3:
    <<: *node
    volumes:
      - {type: volume, source: data, target: /var/lib/tagma, volume: {subpath: cluster/node-3}}
  # A service with `network_mode: service:gateway` finds etcd's API at 127.0.0.1:2379.
  gateway:
    <<: *tagma
    command: [gateway, "--metrics=:2381", --log-format=json]
    environment: {TAGMA_DIR: /var/lib/tagma}
    volumes:
      - {type: volume, source: data, target: /var/lib/tagma, volume: {subpath: cluster/client}}
      - {type: volume, target: /tmp} # for snapshots and dumps
    healthcheck:
      test: [CMD, tagma, auth, status]
  prometheus:
    image: prom/prometheus:v3.5.0
    ports: ["127.0.0.1:9090:9090"]
    volumes: ["./prometheus:/etc/prometheus:ro"]

volumes:
  data:

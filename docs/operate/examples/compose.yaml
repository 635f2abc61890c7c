# Onggi in containers, with Docker Compose. Load the image of `make packages` first, then
#
#   printf 'ONGGI_ROOT_ACCESS_KEY=root\nONGGI_ROOT_SECRET_KEY=%s\n' "$(openssl rand -hex 20)" > onggi.env
#   chmod 600 onggi.env
#   docker compose --profile disks up --detach --wait       one node with three disks, of which any may fail
#   docker compose --profile cluster up --detach --wait     three nodes on this machine, to try a cluster
#
# S3 is at http://127.0.0.1:9000, the web page at https://127.0.0.1:9001. Other machines reach them through a proxy that
# terminates TLS, or after `ONGGI_S3_TLS: "true"` without the address 127.0.0.1 in `ports`.
name: onggi

x-node: &node
  image: onggi:0.3.0-dev
  env_file: onggi.env
  restart: unless-stopped
  # Longer than gateway.stop_grace and gateway.shutdown_timeout together, and than flushing takes.
  stop_grace_period: 2m
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  ulimits: { nofile: 65536 }
  healthcheck:
    test: onggi admin status | grep -q '^state *ready'
    interval: 5s
    timeout: 5s
    start_period: 5m

x-member: &member
  ONGGI_CLUSTER_PEER_LISTEN: 0.0.0.0:9002
  ONGGI_CLUSTER_JOIN: node1:9002,node2:9002,node3:9002

services:
  onggi:
    <<: *node
    profiles: [disks]
    ports: ["127.0.0.1:9000:9000", "127.0.0.1:9001:9001"]
    environment:
      ONGGI_DATA_DIR: /disks/1
      ONGGI_STORAGE_MORE_DATA_DIRS: /disks/2,/disks/3
    # A directory on each disk, made by `install -d -m 0700 -o 1000 -g 1000 /srv/disk1/onggi`.
    volumes:
      - { type: bind, source: /srv/disk1/onggi, target: /disks/1, bind: { create_host_path: false } }
      - { type: bind, source: /srv/disk2/onggi, target: /disks/2, bind: { create_host_path: false } }
      - { type: bind, source: /srv/disk3/onggi, target: /disks/3, bind: { create_host_path: false } }

  # The first node begins the cluster, and the others ask it for a join token. They share a certificate authority.
  node1:
    <<: *node
    profiles: [cluster]
    hostname: node1
    entrypoint: [onggi-member, node1]
    ports: ["127.0.0.1:9000:9000", "127.0.0.1:9001:9001"]
    environment: { <<: *member, ONGGI_CLUSTER_PEER_ADVERTISE: "node1:9002" }
    volumes: ["node1:/data", "authority:/data/tls"]
  node2:
    <<: *node
    profiles: [cluster]
    hostname: node2
    entrypoint: [onggi-member, node1]
    ports: ["127.0.0.1:9010:9000", "127.0.0.1:9011:9001"]
    environment: { <<: *member, ONGGI_CLUSTER_PEER_ADVERTISE: "node2:9002" }
    volumes: ["node2:/data", "authority:/data/tls"]
  node3:
    <<: *node
    profiles: [cluster]
    hostname: node3
    entrypoint: [onggi-member, node1]
    ports: ["127.0.0.1:9020:9000", "127.0.0.1:9021:9001"]
    environment: { <<: *member, ONGGI_CLUSTER_PEER_ADVERTISE: "node3:9002" }
    volumes: ["node3:/data", "authority:/data/tls"]

volumes: { node1: , node2: , node3: , authority: }

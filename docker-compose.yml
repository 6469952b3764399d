# Three nodes. HTTP (/readyz, /metrics) is on the ports 19292, 19293, 19294 of this host. Kafka clients have two listeners:
#   on this host                127.0.0.1:19092,127.0.0.1:19093,127.0.0.1:19094
#   in this compose network     node-1:9092,node-2:9092,node-3:9092
# The console is at http://127.0.0.1:19080/, always on loopback.
# No version key: docker-compose 1.29 and Compose v2 both read the file by the Compose specification then, conditions included.
#
#   QUORUMLOG_HOST_ADDRESS   the address of this host that clients use (default 127.0.0.1: nobody else reaches the cluster)
#   QUORUMLOG_CLUSTER_ID     the cluster's name for life (default compose)
#   QUORUMLOG_REPLACED_DISK  "yes" lets a node back into the cluster whose volume was replaced by an empty one
#   QUORUMLOG_AUTHORIZATION  "none" lets the nodes start without authentication although the cluster has users or ACLs
#   QUORUMLOG_CONSOLE_PORT   the console's port on this host (default 19080)
#   QUORUMLOG_GATEWAY_PORT   the gateway's port on this host (default 19082)
#   QUORUMLOG_IMAGE          the image (default quorumlog:local, built from this directory)
#
# docker-compose --profile gateway up -d    adds the HTTP gateway (127.0.0.1:19082), see docs/features/gateway.md
# docker-compose --profile monitoring up -d    adds Prometheus (127.0.0.1:9090) and Grafana (127.0.0.1:3000), see deploy/monitoring/
# docker-compose --env-file deploy/tiered.env --profile tiered up -d    adds SeaweedFS for tiered storage, see docs/features/tiered-storage.md
# docker-compose run --rm -v /var/run/docker.sock:/docker.sock chaos    makes nodes fail under load, see docs/features/chaos.md

x-image: &image
  image: ${QUORUMLOG_IMAGE:-quorumlog:local}
  build: .

x-environment: &environment
  QUORUMLOG_CLUSTER_ID: ${QUORUMLOG_CLUSTER_ID:-compose}
  QUORUMLOG_VOTERS: 1@node-1:9192,2@node-2:9192,3@node-3:9192
  QUORUMLOG_DEFAULT_SERVERS: node-1:9092,node-2:9092,node-3:9092  # for the commands of `docker-compose exec`
  QUORUMLOG_KAFKA_PROTOCOLS: HOST:PLAINTEXT,NETWORK:PLAINTEXT
  QUORUMLOG_ALLOW_ANONYMOUS_NETWORK_ACCESS: "true"  # the ports are published on QUORUMLOG_HOST_ADDRESS only
  QUORUMLOG_AUTHORIZATION: ${QUORUMLOG_AUTHORIZATION:-auto}
  QUORUMLOG_PEER_LISTEN: 0.0.0.0:9192
  QUORUMLOG_HTTP_LISTEN: 0.0.0.0:9292
  QUORUMLOG_REPLACED_DISK: ${QUORUMLOG_REPLACED_DISK:-}
  QUORUMLOG_REMOTE_STORAGE_URL: ${QUORUMLOG_REMOTE_STORAGE_URL:-}
  AWS_ACCESS_KEY_ID: ${QUORUMLOG_S3_KEY_ID:-}
  AWS_SECRET_ACCESS_KEY: ${QUORUMLOG_S3_SECRET:-}

x-node: &node
  <<: *image
  restart: unless-stopped
  stop_grace_period: 30s
  labels:
    quorumlog.host-address: ${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}  # commands on the host find dead nodes by it
  working_dir: /tmp  # commands such as `support-bundle` write there
  depends_on:
    certs:
      condition: service_completed_successfully

# Succeeds if GET of the path $2 at the port $1 does. A Python would cost more CPU time than the idle service.
x-http-check: &http-check >-
  exec 3<>/dev/tcp/127.0.0.1/$$1 && printf 'GET %s HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n' $$2 >&3 && grep -c '^HTTP/1.. 200' <&3

services:
  certs: # makes what is missing of the CA and the certificates for mutual TLS between the nodes, then ends
    <<: *image
    command: ["quorumlog", "certs", "--dir", "/certs", "--cluster-id", "${QUORUMLOG_CLUSTER_ID:-compose}", "--nodes", "1,2,3"]
    healthcheck: {disable: true}
    volumes: ["certs:/certs", "console:/var/lib/quorumlog"]  # otherwise the image's volume stays behind, without a name

  node-1:
    <<: *node
    hostname: node-1
    environment:
      <<: *environment
      QUORUMLOG_NODE_ID: "1"
      QUORUMLOG_RACK: rack-1
      QUORUMLOG_KAFKA_LISTEN: HOST://0.0.0.0:19092,NETWORK://0.0.0.0:9092
      QUORUMLOG_KAFKA_ADVERTISED: HOST://${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19092,NETWORK://node-1:9092
      QUORUMLOG_HTTP_ADVERTISED: HOST://${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19292,NETWORK://node-1:9292
      QUORUMLOG_PEER_ADVERTISED: node-1:9192
    ports:
      - "${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19092:19092"
      - "${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19292:9292"
    volumes: ["certs:/certs:ro", "node-1:/var/lib/quorumlog"]

  node-2:
    <<: *node
    hostname: node-2
    environment:
      <<: *environment
      QUORUMLOG_NODE_ID: "2"
      QUORUMLOG_RACK: rack-2
      QUORUMLOG_KAFKA_LISTEN: HOST://0.0.0.0:19093,NETWORK://0.0.0.0:9092
      QUORUMLOG_KAFKA_ADVERTISED: HOST://${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19093,NETWORK://node-2:9092
      QUORUMLOG_HTTP_ADVERTISED: HOST://${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19293,NETWORK://node-2:9292
      QUORUMLOG_PEER_ADVERTISED: node-2:9192
    ports:
      - "${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19093:19093"
      - "${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19293:9292"
    volumes: ["certs:/certs:ro", "node-2:/var/lib/quorumlog"]

  node-3:
    <<: *node
    hostname: node-3
    environment:
      <<: *environment
      QUORUMLOG_NODE_ID: "3"
      QUORUMLOG_RACK: rack-3
      QUORUMLOG_KAFKA_LISTEN: HOST://0.0.0.0:19094,NETWORK://0.0.0.0:9092
      QUORUMLOG_KAFKA_ADVERTISED: HOST://${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19094,NETWORK://node-3:9092
      QUORUMLOG_HTTP_ADVERTISED: HOST://${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19294,NETWORK://node-3:9292
      QUORUMLOG_PEER_ADVERTISED: node-3:9192
    ports:
      - "${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19094:19094"
      - "${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}:19294:9292"
    volumes: ["certs:/certs:ro", "node-3:/var/lib/quorumlog"]

  console: # listens on the container's network, and is published on loopback only
    <<: *image
    restart: unless-stopped
    command: ["quorumlog", "console", "--host", "0.0.0.0", "--dangerously-allow-unprotected-access"]
    environment:
      QUORUMLOG_BOOTSTRAP_SERVER: node-1:9092,node-2:9092,node-3:9092
    ports: ["127.0.0.1:${QUORUMLOG_CONSOLE_PORT:-19080}:19080"]
    volumes: ["console:/var/lib/quorumlog"]
    healthcheck:
      test: ["CMD", "bash", "-c", *http-check, "-", "19080", "/"]
      interval: 15s
    depends_on:
      certs:
        condition: service_completed_successfully

  gateway: # as the console, with whose volume it gets the CA's certificate of a secured cluster
    <<: *image
    profiles: [gateway]
    restart: unless-stopped
    command: ["quorumlog", "gateway", "--host", "0.0.0.0", "--host-name", "gateway", "--dangerously-allow-unprotected-access"]
    environment:
      QUORUMLOG_BOOTSTRAP_SERVER: node-1:9092,node-2:9092,node-3:9092
    ports: ["127.0.0.1:${QUORUMLOG_GATEWAY_PORT:-19082}:19082"]
    volumes: ["console:/var/lib/quorumlog:ro"]
    healthcheck:
      test: ["CMD", "bash", "-c", *http-check, "-", "19082", "/healthz"]
      interval: 15s
    depends_on:
      certs:
        condition: service_completed_successfully

  chaos: # `quorumlog chaos` on this project. It can use Docker only if the command line mounts the socket.
    <<: *image
    profiles: [chaos]
    scale: 0  # only `run` starts it
    entrypoint: ["python", "-P", "-m", "quorumlog.chaos.container"]
    user: root  # it first changes to the owner of this directory, who gets the report
    working_dir: /project
    volumes: [".:/project"]
    stop_grace_period: 2m  # to undo a fault
    healthcheck: {disable: true}

  seaweedfs: # an S3 server with the bucket "logs", in this compose network only
    image: chrislusf/seaweedfs:4.18
    profiles: [tiered]
    restart: unless-stopped
    init: true
    entrypoint: ["sh", "-c"]
    command:
      - |
        (until echo s3.bucket.list | weed shell -master=127.0.0.1:9333 | grep -qw logs; do
          echo s3.bucket.create -name logs | weed shell -master=127.0.0.1:9333; sleep 1
        done) &
        exec weed server -s3 -dir=/data -ip=127.0.0.1 -ip.bind=127.0.0.1 -s3.ip.bind=0.0.0.0 -s3.port.iceberg=0 \
          -master.peers=none -master.volumeSizeLimitMB=1024 -volume.max=0
    environment:
      AWS_ACCESS_KEY_ID: ${QUORUMLOG_S3_KEY_ID:-}
      AWS_SECRET_ACCESS_KEY: ${QUORUMLOG_S3_SECRET:-}
    volumes: ["seaweedfs:/data"]

  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [monitoring]
    restart: unless-stopped
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - "./deploy/monitoring/prometheus.yml:/etc/prometheus/prometheus.yml:ro"
      - "./deploy/monitoring/alerts.yml:/etc/prometheus/alerts.yml:ro"
      - "prometheus:/prometheus"

  grafana: # without login, and read-only: dashboards are files
    image: grafana/grafana:12.1.0
    profiles: [monitoring]
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_BASIC_ENABLED: "false"
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/grafana/dashboards/quorumlog.json
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - "./deploy/monitoring/grafana/provisioning:/etc/grafana/provisioning:ro"
      - "./deploy/monitoring/grafana/dashboards:/var/lib/grafana/dashboards:ro"

volumes:
  certs:
  console:
  prometheus:
  seaweedfs:
  node-1:
  node-2:
  node-3:

# apache/kafka: a mounted server.properties with PLAIN users and ACLs, and a manifest that a super user applies.
services:
  kafka:
    image: ${IMAGE}
    read_only: true
    volumes:
      - ./files/server.properties:/mnt/shared/config/server.properties:ro
      - ./files/topics.yaml:/topics.yaml:ro
      - data:/var/lib/kafka/data
    environment:
      QUORUMLOG_APPLY: /topics.yaml
      QUORUMLOG_SECURITY_PROTOCOL: SASL_PLAINTEXT
      QUORUMLOG_SASL_MECHANISM: PLAIN
      QUORUMLOG_USER: admin
      QUORUMLOG_PASSWORD: admin-secret
    healthcheck: {interval: 1s, retries: 60}
volumes: {data: {}}
x-expect:
  inside: ["kafka:9092"]
  login: {security.protocol: SASL_PLAINTEXT, sasl.mechanism: PLAIN, sasl.username: admin, sasl.password: admin-secret}
  topics: {orders: 6}
  keeps_records: true

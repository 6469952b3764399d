# bitnami/kafka: ids from 0, listeners without a host, and a broker that does not vote.
x-environment: &environment
  KAFKA_KRAFT_CLUSTER_ID: abcdefghijklmnopqrstuv
  KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 0@kafka-0:9093
  KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_CFG_ADVERTISED_LISTENERS: PLAINTEXT://:9092
  KAFKA_CFG_DEFAULT_REPLICATION_FACTOR: 2
services:
  kafka-0:
    image: ${IMAGE}
    volumes: ["data-0:/bitnami/kafka"]
    environment:
      <<: *environment
      KAFKA_CFG_NODE_ID: 0
      KAFKA_CFG_PROCESS_ROLES: controller,broker
      KAFKA_CFG_LISTENERS: PLAINTEXT://:9092,CONTROLLER://:9093
  kafka-1:
    image: ${IMAGE}
    volumes: ["data-1:/bitnami"]
    environment:
      <<: *environment
      KAFKA_CFG_NODE_ID: 1
      KAFKA_CFG_PROCESS_ROLES: broker
      KAFKA_CFG_LISTENERS: PLAINTEXT://:9092
volumes: {data-0: {}, data-1: {}}
x-expect:
  inside: ["kafka-0:9092", "kafka-1:9092"]
  keeps_records: true

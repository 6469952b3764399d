# bitnami/kafka: only for containers, with a health check and an init container.
services:
  kafka:
    image: ${IMAGE}
    environment:
      - KAFKA_ENABLE_KRAFT=yes
      - KAFKA_BROKER_ID=1
      - KAFKA_CFG_PROCESS_ROLES=broker,controller
      - KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
      - KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://localhost:9093,LOCAL://localhost:9094
      - KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,LOCAL:PLAINTEXT
      - KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092
      - KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=1@127.0.0.1:9093
      - ALLOW_PLAINTEXT_LISTENER=yes
    healthcheck:
      test: kafka-topics.sh --bootstrap-server localhost:9094 --list
      interval: 1s
      retries: 60
  init:
    image: ${IMAGE}
    depends_on: {kafka: {condition: service_healthy}}
    entrypoint: [/bin/bash, -ec]
    command:
      - |
        /opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server kafka:9092 --create --if-not-exists --topic orders --partitions 3
        echo 'order 1' | /opt/kafka/bin/kafka-console-producer.sh --bootstrap-server kafka:9092 --topic orders
x-expect:
  inside: ["kafka:9092"]
  topics: {orders: 3}

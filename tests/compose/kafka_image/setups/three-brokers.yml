# apache/kafka: three brokers that are also the controllers.
x-environment: &environment
  CLUSTER_ID: c2hvcC1jbHVzdGVyLW9uZQ
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_LISTENERS: PLAINTEXT://:19092,CONTROLLER://:9093,PLAINTEXT_HOST://:9092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: PLAINTEXT
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 3
  KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 2
  KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
  KAFKA_LOG_DIRS: /var/lib/kafka/data
services:
  kafka-1:
    image: ${IMAGE}
    hostname: kafka-1
    ports: ["127.0.0.1:${PORT_1}:9092"]
    volumes: ["data-1:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:19092,PLAINTEXT_HOST://127.0.0.1:${PORT_1}
  kafka-2:
    image: ${IMAGE}
    hostname: kafka-2
    ports: ["127.0.0.1:${PORT_2}:9092"]
    volumes: ["data-2:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:19092,PLAINTEXT_HOST://127.0.0.1:${PORT_2}
  kafka-3:
    image: ${IMAGE}
    hostname: kafka-3
    ports: ["127.0.0.1:${PORT_3}:9092"]
    volumes: ["data-3:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:19092,PLAINTEXT_HOST://127.0.0.1:${PORT_3}
volumes: {data-1: {}, data-2: {}, data-3: {}}
x-expect:
  host: ["127.0.0.1:${PORT_1}", "127.0.0.1:${PORT_2}", "127.0.0.1:${PORT_3}"]
  inside: ["kafka-2:19092"]
  keeps_records: true

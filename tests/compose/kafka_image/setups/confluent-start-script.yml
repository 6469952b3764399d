# cp-kafka with KRaft: listeners on the service's name, a script that formats with a SCRAM user, and `cub`.
services:
  kafka:
    image: ${IMAGE}
    hostname: kafka
    ports: ["127.0.0.1:${PORT_1}:9092"]
    command:
      - bash
      - -ec
      - |
        sed -i '/KAFKA_ZOOKEEPER_CONNECT/d' /etc/confluent/docker/configure
        echo "kafka-storage format --ignore-formatted -t $$(kafka-storage random-uuid) -c /etc/kafka/kafka.properties \
          --add-scram 'SCRAM-SHA-256=[name=alice,password=alice-secret]'" >> /etc/confluent/docker/ensure
        exec /etc/confluent/docker/run
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: PLAINTEXT://kafka:29092,CONTROLLER://kafka:29093,HOST://0.0.0.0:9092
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092,HOST://localhost:${PORT_1}
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,HOST:SASL_PLAINTEXT
      KAFKA_SASL_ENABLED_MECHANISMS: SCRAM-SHA-256
      KAFKA_LISTENER_NAME_HOST_SCRAM___SHA___256_SASL_JAAS_CONFIG: org.apache.kafka.common.security.scram.ScramLoginModule required;
      KAFKA_CONFLUENT_LICENSE_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_LOG_DIRS: /tmp/kraft-combined-logs
  init:
    image: ${IMAGE}
    command: bash -c 'cub kafka-ready -b kafka:29092 1 60 && kafka-topics --create --topic users --partitions 2 --bootstrap-server kafka:29092'
x-expect:
  host: ["localhost:${PORT_1}"]
  login: {security.protocol: SASL_PLAINTEXT, sasl.mechanism: SCRAM-SHA-256, sasl.username: alice, sasl.password: alice-secret}
  refused: [{}]
  topics: {users: 2}

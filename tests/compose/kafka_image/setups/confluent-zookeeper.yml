# cp-kafka with ZooKeeper, whose service is left out. The listeners follow the advertised ones, and no variable names the volume.
services:
  kafka:
    image: ${IMAGE}
    ports: ["127.0.0.1:${PORT_1}:${PORT_1}"]
    volumes: ["data:/var/lib/kafka/data"]
    environment:
      KAFKA_BROKER_ID: 1
      KAFKA_ZOOKEEPER_CONNECT: 127.0.0.1:2181
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka:9092,EXTERNAL://127.0.0.1:${PORT_1}
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_LOG_RETENTION_HOURS: 24
      KAFKA_MESSAGE_MAX_BYTES: 50000000
      KAFKA_MAX_REQUEST_SIZE: 50000000
      KAFKA_AUTHORIZER_CLASS_NAME: kafka.security.authorizer.AclAuthorizer
      KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND: "true"
      KAFKA_LOG4J_LOGGERS: kafka.controller=INFO
      KAFKA_JMX_PORT: 9999
    healthcheck:
      test: ["CMD-SHELL", "nc -z localhost 9092"]
      interval: 1s
      retries: 60
volumes: {data: {}}
x-expect:
  host: ["127.0.0.1:${PORT_1}"]
  inside: ["kafka:9092"]
  record_bytes: 20000000
  settings: {retention.ms: "86400000"}
  keeps_records: true

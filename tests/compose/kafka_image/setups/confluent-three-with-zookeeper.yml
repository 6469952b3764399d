# cp-kafka: three brokers with ZooKeeper, whose data is lost by `down`.
x-environment: &environment
  KAFKA_ZOOKEEPER_CONNECT: zookeeper:2181
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 3
  KAFKA_LOG.RETENTION.MS: 3600000
services:
  zookeeper:
    image: ${IMAGE}
    user: root
    volumes: ["${JAVA}:${JAVA}:ro", "${JAVA_SETTINGS}:${JAVA_SETTINGS}:ro", "${JARS}:${JARS}:ro"]
    command: ${JAVA}/bin/java -Dzookeeper.admin.enableServer=false -cp ${ZOOKEEPER_CLASSPATH} org.apache.zookeeper.server.ZooKeeperServerMain 2181 /tmp
  kafka-1:
    image: ${IMAGE}
    user: "1000"
    ports: ["127.0.0.1:${PORT_1}:${PORT_1}"]
    volumes: ["data-1:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_BROKER_ID: 1
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-1:9093,HOST://127.0.0.1:${PORT_1}
  kafka-2:
    image: ${IMAGE}
    user: "1000"
    ports: ["127.0.0.1:${PORT_2}:${PORT_2}"]
    volumes: ["data-2:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_BROKER_ID: 2
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-2:9093,HOST://127.0.0.1:${PORT_2}
  kafka-3:
    image: ${IMAGE}
    user: "1000"
    ports: ["127.0.0.1:${PORT_3}:${PORT_3}"]
    volumes: ["data-3:/var/lib/kafka/data"]
    environment:
      <<: *environment
      KAFKA_BROKER_ID: 3
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka-3:9093,HOST://127.0.0.1:${PORT_3}
volumes: {data-1: {}, data-2: {}, data-3: {}}
x-expect:
  host: ["127.0.0.1:${PORT_1}", "127.0.0.1:${PORT_3}"]
  inside: ["kafka-2:9093"]
  settings: {retention.ms: "3600000"}
  keeps_records: true

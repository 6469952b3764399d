# The volume of a Kafka that has run before.
services:
  old:
    image: ${IMAGE}
    command: sh -c 'echo version=1 > /bitnami/kafka/data/meta.properties'
    volumes: ["data:/bitnami/kafka"]
  kafka:
    image: ${IMAGE}
    depends_on: {old: {condition: service_completed_successfully}}
    volumes: ["data:/bitnami/kafka"]
    environment: {KAFKA_CFG_NODE_ID: 0}
volumes: {data: {}}
x-expect:
  stops: /bitnami/kafka/data has the data of Apache Kafka

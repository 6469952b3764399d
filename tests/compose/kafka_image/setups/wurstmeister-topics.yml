# wurstmeister/kafka: the names before Kafka 3, and a list of topics.
services:
  kafka:
    image: ${IMAGE}
    user: "1000670000:0"
    ports: ["127.0.0.1:${PORT_1}:${PORT_1}"]
    environment:
      KAFKA_ADVERTISED_HOST_NAME: 127.0.0.1
      KAFKA_PORT: ${PORT_1}
      KAFKA_ZOOKEEPER_CONNECT: 127.0.0.1:2181
      KAFKA_CREATE_TOPICS: "orders:4:1,prices:1:1:compact"
x-expect:
  host: ["127.0.0.1:${PORT_1}"]
  topics: {orders: 4, prices: 1}

# apache/kafka: certificates of clients, with key stores and their passwords in /etc/kafka/secrets.
services:
  kafka:
    image: ${IMAGE}
    ports: ["127.0.0.1:${PORT_1}:9093"]
    volumes: ["${SECRETS}:/etc/kafka/secrets:ro"]
    environment:
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:29093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: SSL-INTERNAL
      KAFKA_LISTENERS: SSL://:9093,CONTROLLER://:29093,SSL-INTERNAL://:19093
      KAFKA_ADVERTISED_LISTENERS: SSL://localhost:${PORT_1},SSL-INTERNAL://kafka:19093
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: SSL:SSL,CONTROLLER:PLAINTEXT,SSL-INTERNAL:SSL
      KAFKA_SSL_KEYSTORE_FILENAME: server.jks
      KAFKA_SSL_KEYSTORE_CREDENTIALS: store-password
      KAFKA_SSL_KEY_CREDENTIALS: key-password
      KAFKA_SSL_TRUSTSTORE_FILENAME: trust.jks
      KAFKA_SSL_TRUSTSTORE_CREDENTIALS: store-password
      KAFKA_SSL_CLIENT_AUTH: required
      KAFKA_SSL_ENDPOINT_IDENTIFICATION_ALGORITHM: ""
x-expect:
  host: ["localhost:${PORT_1}"]
  inside: ["kafka:19093"]
  login:
    security.protocol: SSL
    ssl.ca.location: ${SECRETS}/ca.pem
    ssl.certificate.location: ${SECRETS}/client.pem
    ssl.key.location: ${SECRETS}/client.key
  refused: [{}, {security.protocol: SSL, ssl.ca.location: "${SECRETS}/ca.pem"}]

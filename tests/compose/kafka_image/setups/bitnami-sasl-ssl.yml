# bitnami/kafka: SASL_SSL for the host, with its variables for users and its paths for key stores.
services:
  kafka:
    image: ${IMAGE}
    ports: ["127.0.0.1:${PORT_1}:9092"]
    volumes:
      - ${SECRETS}/server.p12:/opt/bitnami/kafka/config/certs/kafka.keystore.jks:ro
      - ${SECRETS}/trust.jks:/opt/bitnami/kafka/config/certs/kafka.truststore.jks:ro
    environment:
      KAFKA_CFG_NODE_ID: 1
      KAFKA_CFG_PROCESS_ROLES: broker,controller
      KAFKA_CFG_CONTROLLER_QUORUM_VOTERS: 1@127.0.0.1:9093
      KAFKA_CFG_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_CFG_INTER_BROKER_LISTENER_NAME: INTERNAL
      KAFKA_CFG_LISTENERS: CLIENT://:9092,INTERNAL://:29092,CONTROLLER://:9093
      KAFKA_CFG_ADVERTISED_LISTENERS: CLIENT://localhost:${PORT_1},INTERNAL://kafka:29092
      KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP: CLIENT:SASL_SSL,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_CERTIFICATE_PASSWORD: store-secret
      KAFKA_CLIENT_USERS: alice,bob
      KAFKA_CLIENT_PASSWORDS: alice-secret,bob-secret
    healthcheck:
      test: kafka-cluster.sh cluster-id --bootstrap-server kafka:29092 || exit 1
      interval: 1s
      retries: 60
x-login: &login
  security.protocol: SASL_SSL
  ssl.ca.location: ${SECRETS}/ca.pem
  sasl.mechanism: SCRAM-SHA-512
  sasl.username: bob
  sasl.password: bob-secret
x-expect:
  host: ["localhost:${PORT_1}"]
  login: *login
  refused: [{}, {<<: *login, sasl.password: alice-secret}, {<<: *login, sasl.mechanism: PLAIN, sasl.password: wrong}]

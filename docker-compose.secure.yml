# Clients of the cluster in docker-compose.yml must authenticate, over TLS. For a new cluster:
#
#   export COMPOSE_FILE=docker-compose.yml:docker-compose.secure.yml      every later `up` needs both files
#   docker-compose up -d
#   docker-compose exec node-1 cat /certs/admin-password     the password of the user admin
#   docker-compose exec node-1 quorumlog users list          the commands in the containers authenticate as admin
#   docker-compose exec -T node-1 cat /certs/ca.pem          the CA that clients need

x-environment: &environment
  QUORUMLOG_KAFKA_PROTOCOLS: HOST:SASL_SSL,NETWORK:SASL_SSL
  QUORUMLOG_ALLOW_ANONYMOUS_NETWORK_ACCESS: "false"
  QUORUMLOG_AUTHORIZATION: acl
  QUORUMLOG_SUPER_USERS: User:admin
  QUORUMLOG_ADD_SCRAM: SCRAM-SHA-512=[name=admin,passwordfile=/certs/admin-password]
  QUORUMLOG_COMMAND_CONFIG: /certs/client.properties

services:
  certs:
    command:
      - sh
      - -euc
      - |
        host="${QUORUMLOG_HOST_ADDRESS:-127.0.0.1}"
        # The same CA replaces each certificate that lacks this address.
        python - "$$host" /certs/listener-node-1.pem /certs/listener-node-2.pem /certs/listener-node-3.pem <<END
        import pathlib, sys
        from cryptography.x509 import load_pem_x509_certificate
        from quorumlog.node.kafka.tls.certificates import is_for_host
        for path in map(pathlib.Path, sys.argv[2:]):
            if not path.exists() or not is_for_host(load_pem_x509_certificate(path.read_bytes()), sys.argv[1]):
                path.unlink(missing_ok=True)
                path.with_suffix(".key").unlink(missing_ok=True)
        END
        quorumlog certs --dir /certs --cluster-id "${QUORUMLOG_CLUSTER_ID:-compose}" --nodes 1,2,3 \
          --listener "node-1,localhost,$$host" --listener "node-2,localhost,$$host" --listener "node-3,localhost,$$host"
        cp /certs/ca.pem /var/lib/quorumlog/ca.pem
        [ ! -e /certs/client.properties ] || exit 0
        umask 077
        password=$$(python -c 'import secrets; print(secrets.token_urlsafe(18))')
        echo "$$password" > /certs/admin-password
        cat > /certs/client.properties <<END
        bootstrap.servers=node-1:9092,node-2:9092,node-3:9092
        security.protocol=SASL_SSL
        ssl.truststore.type=PEM
        ssl.truststore.location=/certs/ca.pem
        sasl.mechanism=SCRAM-SHA-512
        sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="admin" password="$$password";
        END
        echo "this shows the password of the user admin: docker-compose exec node-1 cat /certs/admin-password"

  node-1:
    environment:
      <<: *environment
      QUORUMLOG_TLS_CERTIFICATE_FILE: /certs/listener-node-1.pem
      QUORUMLOG_TLS_KEY_FILE: /certs/listener-node-1.key

  node-2:
    environment:
      <<: *environment
      QUORUMLOG_TLS_CERTIFICATE_FILE: /certs/listener-node-2.pem
      QUORUMLOG_TLS_KEY_FILE: /certs/listener-node-2.key

  node-3:
    environment:
      <<: *environment
      QUORUMLOG_TLS_CERTIFICATE_FILE: /certs/listener-node-3.pem
      QUORUMLOG_TLS_KEY_FILE: /certs/listener-node-3.key

  console: # each person logs in. Its volume has the CA's certificate, and no key or password.
    environment:
      QUORUMLOG_SECURITY_PROTOCOL: SASL_SSL
      QUORUMLOG_CA_FILE: /var/lib/quorumlog/ca.pem

  gateway: # each request has a user and a password
    environment:
      QUORUMLOG_SECURITY_PROTOCOL: SASL_SSL
      QUORUMLOG_CA_FILE: /var/lib/quorumlog/ca.pem

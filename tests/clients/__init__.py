"""The client matrix: compatibility tests that run Kafka client libraries and tools against a three-node cluster.

    make clients                                 every client on one local cluster, a table at the end
    make clients ONLY=java,kafkajs               these clients only
    make clients ARGS="-k unusual"               only the unusual logs (tails/), which clients in Go also read
    make clients ARGS=--secure                   clients use TLS and a password, and have their permissions from ACLs
    make clients ARGS=--old                      the oldest common versions of librdkafka and the Java client (old/)
    python -m tests.clients --peer kafka         the same against Apache Kafka itself: what fails there is a wrong scenario
    python -m tests.clients --write              and replace the results in the docs
    python -m tests.clients.kafka_peer           just start Apache Kafka (three nodes) and print its bootstrap servers;
                                                 `--nodes 1` for one, Ctrl-C ends it, `--set key=value` for server.properties

Apache Kafka needs Java 25 and 44 MB of jars from Maven Central, downloaded once to ~/.cache/quorumlog-clients
($QUORUMLOG_CLIENTS_CACHE names another place) and checked against java/jars.sha256. One of its tools by hand:

    java -cp "$(python -m tests.clients.cache classpath)" org.apache.kafka.tools.TopicCommand --bootstrap-server ...

A client is a small program that answers JSON lines (see programs/__init__.py); all clients share the tests in scenarios/.
"""

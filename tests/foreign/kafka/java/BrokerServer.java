package kafka.server;

import com.fasterxml.jackson.databind.JsonNode;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import kafka.coordinator.transaction.TransactionCoordinator;
import kafka.log.LogManager;
import kafka.network.SocketServer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.common.utils.Time;
import org.apache.kafka.common.utils.Utils;
import org.apache.kafka.coordinator.group.GroupCoordinator;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.authorizer.Authorizer;
import quorumlog.Acls;
import quorumlog.Fake;
import quorumlog.NodeView;
import quorumlog.Nodes;
import quorumlog.Settings;
import scala.Option;

/** Replaces Kafka's broker with a quorumlog node. */
public class BrokerServer implements KafkaBroker {
    /** Tests read these settings to know what to expect. quorumlog has no unstable APIs, and assigns without a delay. */
    private static final Map<String, String> FIXED = Map.of(
        "unstable.api.versions.enable", "false",
        "group.consumer.assignment.interval.ms", "0",
        "group.streams.assignment.interval.ms", "0");
    private static volatile BrokerServer lastStarted;

    private final SharedServer shared;
    private final KafkaConfig config;
    private final NodeView node;
    private final SocketServer sockets = newSocketServer(); // tests compare it by identity
    private volatile JsonNode ports;
    private volatile boolean isRunning;

    public BrokerServer(SharedServer shared) {
        this.shared = shared;
        var properties = new HashMap<>(shared.brokerConfig().originals());
        properties.putAll(FIXED);
        config = new KafkaConfig(properties, false);
        node = new NodeView(config.nodeId());
    }

    /** Returns a client of the listener that Kafka's brokers would use among themselves. */
    public static Admin admin() {
        int port = lastStarted.boundPort(lastStarted.config.interBrokerListenerName());
        return Admin.create(Map.of("bootstrap.servers", "localhost:" + port));
    }

    public synchronized void startup() {
        if (!isRunning) {
            ports = Nodes.call("start", config.nodeId(), Settings.ofBroker(config));
            isRunning = true;
            lastStarted = this;
        }
    }

    public void shutdown() {
        shutdown(Duration.ofMinutes(1));
    }

    public synchronized void shutdown(Duration timeout) {
        if (isRunning) {
            isRunning = false;
            Nodes.call("stop", config.nodeId(), config.controlledShutdownEnable() && !timeout.isZero());
        }
    }

    public synchronized void awaitShutdown() {}

    public boolean isShutdown() {
        return !isRunning;
    }

    public BrokerState brokerState() {
        return isRunning ? BrokerState.RUNNING : BrokerState.NOT_RUNNING;
    }

    public String clusterId() {
        return shared.clusterId();
    }

    public KafkaConfig config() {
        return config;
    }

    public Time time() {
        return shared.time();
    }

    public int boundPort(ListenerName listener) {
        if (ports == null || !ports.has(listener.value())) {
            throw new KafkaException("node " + config.nodeId() + " has no listener " + listener.value());
        }
        return ports.get(listener.value()).asInt();
    }

    public SocketServer socketServer() {
        return sockets;
    }

    private SocketServer newSocketServer() {
        return Fake.of(SocketServer.class)
            .with("boundPort", call -> boundPort(call.getArgument(0)))
            .with("config", call -> config)
            .build();
    }

    public SharedServer sharedServer() {
        var loader = Fake.of(MetadataLoader.class).with("lastAppliedOffset", call -> node.metadataIndex()).build();
        return Fake.of(SharedServer.class)
            .with("loader", call -> loader)
            .with("brokerConfig", call -> config)
            .with("metaPropsEnsemble", call -> shared.metaPropsEnsemble())
            .build();
    }

    public KRaftMetadataCache metadataCache() {
        return node.metadata();
    }

    public ReplicaManager replicaManager() {
        return node.replicaManager();
    }

    public LogManager logManager() {
        return node.logManager();
    }

    public Option<Plugin<Authorizer>> authorizerPlugin() {
        return Acls.plugin(config, node);
    }

    public CredentialProvider credentialProvider() {
        return node.credentials();
    }

    public DelegationTokenCache tokenCache() {
        return node.tokens();
    }

    public KafkaApis dataPlaneRequestProcessor() {
        return Fake.of(KafkaApis.class)
            .with("brokerId", call -> config.nodeId())
            .with("clusterId", call -> clusterId())
            .with("isConsumerGroupProtocolEnabled", call -> true)
            .with("metadataCache", call -> metadataCache())
            .with("authorizerPlugin", call -> authorizerPlugin())
            .build();
    }

    public GroupCoordinator groupCoordinator() {
        return Fake.of(GroupCoordinator.class)
            .with("groupMetadataTopicConfigs", call -> internalTopicSettings())
            .with("partitionFor", call -> partitionOf(call.getArgument(0)))
            .build();
    }

    public TransactionCoordinator transactionCoordinator() {
        return Fake.of(TransactionCoordinator.class).with("transactionTopicConfigs", call -> internalTopicSettings()).build();
    }

    private int partitionOf(String group) {
        return Utils.abs(group.hashCode()) % metadataCache().numPartitions("__consumer_offsets").orElseThrow();
    }

    private static Properties internalTopicSettings() {
        return Utils.mkProperties(
            Map.of("cleanup.policy", "compact", "compression.type", "producer", "segment.bytes", "104857600"));
    }
}

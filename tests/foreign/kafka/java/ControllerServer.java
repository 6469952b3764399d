package kafka.server;

import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import kafka.raft.KafkaRaftManager;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.controller.Controller;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.KafkaConfigSchema;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.raft.RaftLog;
import org.apache.kafka.server.authorizer.Authorizer;
import quorumlog.Acls;
import quorumlog.Credentials;
import quorumlog.Fake;
import quorumlog.NodeView;
import quorumlog.Nodes;
import quorumlog.Settings;
import scala.Option;

/** Replaces Kafka's controller. The cluster exists from the construction on, because brokers may start before the controller. */
public class ControllerServer {
    private final SharedServer shared;
    private final NodeView node = new NodeView(Nodes.CONTROLLER_ID);

    public ControllerServer(SharedServer shared, KafkaConfigSchema schema, BootstrapMetadata bootstrap) {
        this.shared = shared;
        Nodes.call("create", clusterId(), Settings.properties(config()), Credentials.users(bootstrap));
    }

    public void startup() {}

    public void shutdown() {
        Nodes.call("close");
    }

    public void awaitShutdown() {}

    public String clusterId() {
        return shared.clusterId();
    }

    public KafkaConfig config() {
        return shared.controllerConfig();
    }

    public SharedServer sharedServer() {
        return shared;
    }

    /** Returns a port for the configuration of the brokers. Nothing connects to it. */
    public CompletableFuture<Integer> socketServerFirstBoundPortFuture() {
        return CompletableFuture.completedFuture(1);
    }

    public KRaftMetadataCache metadataCache() {
        return node.metadata();
    }

    public Option<Plugin<Authorizer>> authorizerPlugin() {
        return Acls.plugin(config(), node);
    }

    public Controller controller() {
        return Fake.of(Controller.class)
            .with("isActive", call -> true)
            .with("curClaimEpoch", call -> 1)
            .with("waitForReadyBrokers", call -> CompletableFuture.completedFuture(null)) // their start has waited
            .with("findAllTopicIds", call -> CompletableFuture.completedFuture(new HashMap<>(metadataCache().topicNamesToIds())))
            .with("findTopicIds", call -> CompletableFuture.completedFuture(topicIds(call.getArgument(1))))
            .build();
    }

    public KafkaRaftManager<?> raftManager() {
        RaftLog log = Fake.of(RaftLog.class).with("endOffset", call -> new LogOffsetMetadata(node.metadataIndex() + 1)).build();
        return Fake.of(KafkaRaftManager.class).with("raftLog", call -> log).build();
    }

    private Map<String, ?> topicIds(Collection<String> names) {
        return names.stream().collect(Collectors.toMap(name -> name, name -> ResultOrError.of(metadataCache().getTopicId(name))));
    }
}

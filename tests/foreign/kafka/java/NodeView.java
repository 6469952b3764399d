package quorumlog;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.File;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import kafka.cluster.Partition;
import kafka.log.LogManager;
import kafka.server.ReplicaManager;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.metadata.FeatureLevelRecord;
import org.apache.kafka.common.metadata.MetadataJsonConverters;
import org.apache.kafka.common.metadata.MetadataRecordType;
import org.apache.kafka.common.security.scram.ScramCredential;
import org.apache.kafka.common.security.token.delegation.internals.DelegationTokenCache;
import org.apache.kafka.image.MetadataDelta;
import org.apache.kafka.image.MetadataImage;
import org.apache.kafka.image.MetadataProvenance;
import org.apache.kafka.metadata.KRaftMetadataCache;
import org.apache.kafka.metadata.authorizer.StandardAcl;
import org.apache.kafka.security.CredentialProvider;
import org.apache.kafka.server.common.KRaftVersion;
import org.apache.kafka.server.common.MetadataVersion;
import org.apache.kafka.storage.internals.log.ProducerStateEntry;
import org.apache.kafka.storage.internals.log.ProducerStateManager;
import org.apache.kafka.storage.internals.log.UnifiedLog;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;

/** Presents what views.py says about a node as the objects that Kafka's tests read. */
public final class NodeView {
    private final int nodeId;
    private final KRaftMetadataCache cache;
    private long knownIndex = -1;

    public NodeView(int nodeId) {
        this.nodeId = nodeId;
        cache = new KRaftMetadataCache(nodeId, () -> KRaftVersion.KRAFT_VERSION_0);
    }

    /** Returns the index of the last entry of metadata that the node has applied. No test needs to wait for a stopped node. */
    public long metadataIndex() {
        return Nodes.call("view", nodeId, "metadata_index").asLong(Integer.MAX_VALUE);
    }

    public synchronized KRaftMetadataCache metadata() {
        JsonNode changed = Nodes.call("view", nodeId, "metadata", knownIndex);
        if (!changed.isNull()) {
            knownIndex = changed.get("index").asLong();
            MetadataDelta delta = new MetadataDelta.Builder().setImage(MetadataImage.EMPTY).build();
            short level = MetadataVersion.latestProduction().featureLevel();
            delta.replay(new FeatureLevelRecord().setName(MetadataVersion.FEATURE_NAME).setFeatureLevel(level));
            for (JsonNode record : changed.get("records")) {
                short type = MetadataRecordType.valueOf(record.get("record").asText()).id();
                delta.replay(MetadataJsonConverters.readJson(record, type, (short) 0));
            }
            cache.setImage(delta.apply(new MetadataProvenance(knownIndex, 1, 0, true)));
        }
        return cache;
    }

    public List<AclBinding> acls(AclBindingFilter filter) {
        var acls = metadata().currentImage().acls().acls().values();
        return acls.stream().map(StandardAcl::toBinding).filter(filter::matches).toList();
    }

    /** Returns the node's users, without their keys. Tests keep the object while they wait for a user, so this waits instead. */
    public CredentialProvider credentials() {
        Nodes.call("catch_up", nodeId);
        var provider = new CredentialProvider(List.of("SCRAM-SHA-256", "SCRAM-SHA-512"), tokens());
        for (JsonNode user : Nodes.call("view", nodeId, "users")) {
            var users = provider.credentialCache.cache(user.get("mechanism").asText(), ScramCredential.class);
            users.put(user.get("name").asText(), new ScramCredential(null, null, null, 0));
        }
        return provider;
    }

    /** Returns the node's delegation tokens, which tests only count. */
    public DelegationTokenCache tokens() {
        return Fake.of(DelegationTokenCache.class)
            .with("tokens", call -> Collections.nCopies(Nodes.call("view", nodeId, "token_count").asInt(), null))
            .build();
    }

    public ReplicaManager replicaManager() {
        return Fake.of(ReplicaManager.class)
            .with("logManager", call -> logManager())
            .with("metadataCache", call -> metadata())
            .with("onlinePartition", call -> partition(call.getArgument(0)))
            .with("getPartitionOrException", call -> partition(call.getArgument(0)).get())
            .with("getLog", call -> log(call.getArgument(0)))
            .with("localLog", call -> log(call.getArgument(0)))
            .with("localLogOrException", call -> log(call.getArgument(0)).get())
            .build();
    }

    public LogManager logManager() {
        return Fake.of(LogManager.class)
            .with("getLog", call -> log(call.getArgument(0)))
            .with("liveLogDirs", call -> CollectionConverters.asScala(List.of()).toSeq())
            .build();
    }

    private Option<Partition> partition(TopicPartition name) {
        return log(name).map(log -> Fake.of(Partition.class)
            .with("isLeader", call -> replica(name).path("isLeader").asBoolean())
            .with("getLeaderEpoch", call -> replica(name).get("leaderEpoch").asInt())
            .with("log", call -> Option.apply(log))
            .with("localLogOrException", call -> log)
            .with("leaderLogIfLocal", call -> Option.when(replica(name).path("isLeader").asBoolean(), () -> log))
            .with("leaderReplicaIdOpt", call ->
                Option.apply(metadata().getLeaderAndIsr(name.topic(), name.partition()).get().leader()))
            .build());
    }

    private Option<UnifiedLog> log(TopicPartition name) {
        Fake<UnifiedLog> log = Fake.of(UnifiedLog.class)
            .with("dir", call -> new File(replica(name).get("dataDirectory").asText(), name.toString()))
            .with("producerStateManager", call -> producers(name));
        for (String offset : List.of("logStartOffset", "lastStableOffset", "highWatermark", "logEndOffset")) {
            log.with(offset, call -> replica(name).get(offset).asLong());
        }
        return Option.when(!replica(name).isNull(), log::build);
    }

    private ProducerStateManager producers(TopicPartition name) {
        var producers = new HashMap<Long, ProducerStateEntry>();
        for (JsonNode producer : replica(name).get("producers")) {
            var entry = Fake.of(ProducerStateEntry.class)
                .with("producerId", call -> producer.get("id").asLong())
                .with("producerEpoch", call -> producer.get("epoch").shortValue())
                .build();
            producers.put(entry.producerId(), entry);
        }
        return Fake.of(ProducerStateManager.class).with("activeProducers", call -> producers).build();
    }

    private JsonNode replica(TopicPartition name) {
        return Nodes.call("view", nodeId, "replica", name.topic(), name.partition());
    }
}

package quorumlog;

import java.util.Collections;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import kafka.server.BrokerServer;
import kafka.server.KafkaConfig;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import scala.Option;

/** The authorizer with which tests prepare ACLs. It reads a node's metadata, and writes as a client of a broker. */
public final class Acls {
    public static Option<Plugin<Authorizer>> plugin(KafkaConfig config, NodeView node) {
        if (config.getString("authorizer.class.name").isEmpty()) {
            return Option.empty();
        }
        Authorizer authorizer = Fake.of(Authorizer.class)
            .with("acls", call -> node.acls(call.getArgument(0)))
            .with("createAcls", call -> create(call.getArgument(1)))
            .with("deleteAcls", call -> delete(call.getArgument(1)))
            .build();
        return Option.apply(Plugin.wrapInstance(authorizer, null, "authorizer.class.name"));
    }

    private static List<?> create(List<AclBinding> acls) throws Exception {
        try (Admin admin = BrokerServer.admin()) {
            admin.createAcls(acls).all().get();
        }
        return Collections.nCopies(acls.size(), CompletableFuture.completedFuture(AclCreateResult.SUCCESS));
    }

    private static List<?> delete(List<AclBindingFilter> filters) throws Exception {
        try (Admin admin = BrokerServer.admin()) {
            admin.deleteAcls(filters).all().get();
        }
        return Collections.nCopies(filters.size(), CompletableFuture.completedFuture(new AclDeleteResult(List.of())));
    }
}

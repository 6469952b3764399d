package quorumlog;

import java.net.InetAddress;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.PlaintextAuthenticationContext;
import org.apache.kafka.common.security.auth.SecurityProtocol;
import scala.jdk.javaapi.CollectionConverters;

/** Describes the configuration of a Kafka server for nodes.py. */
public final class Settings {
    public static Map<String, String> properties(KafkaConfig config) {
        var properties = new HashMap<String, String>();
        config.originals().forEach((key, value) -> properties.put(key, String.valueOf(value)));
        return properties;
    }

    public static Map<String, Object> ofBroker(KafkaConfig config) {
        var protocols = new LinkedHashMap<String, String>();
        var principals = new HashMap<String, String>();
        boolean hasPlugin = config.originals().containsKey("principal.builder.class");
        for (Endpoint listener : CollectionConverters.asJava(config.dataPlaneListeners())) {
            protocols.put(listener.listener(), listener.securityProtocol().name);
            if (listener.securityProtocol() == SecurityProtocol.PLAINTEXT && hasPlugin) {
                var builder = config.getConfiguredInstance("principal.builder.class", KafkaPrincipalBuilder.class);
                var client = new PlaintextAuthenticationContext(InetAddress.getLoopbackAddress(), listener.listener());
                principals.put(listener.listener(), builder.build(client).toString());
            }
        }
        return Map.of(
            "properties", properties(config),
            "protocols", protocols,
            "principals", principals,
            "tls_files", Credentials.tlsFiles(config));
    }
}

package quorumlog;

import com.fasterxml.jackson.databind.JsonNode;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.Collections;
import java.util.HashMap;
import java.util.Map;
import java.util.stream.Stream;
import javax.security.auth.login.Configuration;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.metadata.MetadataJsonConverters;
import org.apache.kafka.common.metadata.UserScramCredentialRecord;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.apache.kafka.metadata.bootstrap.BootstrapMetadata;

/** Reads the users and the certificates that a test has prepared for Kafka, for credentials.py. */
public final class Credentials {
    /** Returns the SCRAM credentials with which the cluster was formatted, and the passwords of the server's JAAS file. */
    public static Map<String, Object> users(BootstrapMetadata bootstrap) {
        var scram = new ArrayList<JsonNode>();
        for (var record : bootstrap.records()) {
            if (record.message() instanceof UserScramCredentialRecord) {
                scram.add(MetadataJsonConverters.writeJson(record.message(), record.version()));
            }
        }
        var options = new HashMap<String, Object>();
        if (System.getProperty(Runner.JAAS_FILE) != null) {
            var modules = Configuration.getConfiguration().getAppConfigurationEntry("KafkaServer");
            Stream.ofNullable(modules).flatMap(Arrays::stream).forEach(module -> options.putAll(module.getOptions()));
        }
        return Map.of("scram", scram, "jaas_options", options);
    }

    /** Returns the contents of a node's TLS files by the names of their settings, or nothing if the broker has no key. */
    static Map<String, String> tlsFiles(KafkaConfig config) {
        if (config.get("ssl.keystore.location") == null && config.get("ssl.keystore.key") == null) {
            return Map.of();
        }
        try (var stores = new DefaultSslEngineFactory()) {
            stores.configure(config.values());
            KeyStore own = stores.keystore();
            String alias = own.aliases().nextElement();
            var password = config.getPassword("ssl.key.password");
            var key = own.getKey(alias, password == null ? null : password.value().toCharArray());
            return Map.of(
                "tls_key_file", pem("PRIVATE KEY", key.getEncoded()),
                "tls_certificate_file", certificates(own),
                "tls_ca_file", certificates(stores.truststore()));
        } catch (GeneralSecurityException error) {
            throw new IllegalStateException(error);
        }
    }

    private static String certificates(KeyStore store) throws GeneralSecurityException {
        var text = new StringBuilder();
        for (String alias : Collections.list(store.aliases())) {
            text.append(pem("CERTIFICATE", store.getCertificate(alias).getEncoded()));
        }
        return text.toString();
    }

    private static String pem(String label, byte[] content) {
        String lines = Base64.getMimeEncoder(64, new byte[] {'\n'}).encodeToString(content);
        return "-----BEGIN " + label + "-----\n" + lines + "\n-----END " + label + "-----\n";
    }
}

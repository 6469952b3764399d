package kafka.security.minikdc;

import java.util.Properties;

/** Replaces the Kerberos server. Each test of SASL prepares its configuration, also a test that does not use Kerberos. */
public class MiniKdc {
    public static Properties createConfig() {
        return new Properties();
    }
}

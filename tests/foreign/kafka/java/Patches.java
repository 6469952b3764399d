package quorumlog;

import java.lang.invoke.MethodHandles;
import java.security.KeyPair;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import kafka.api.SaslSetup;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.dynamic.ClassFileLocator;
import net.bytebuddy.matcher.ElementMatchers;
import net.bytebuddy.pool.TypePool;
import org.apache.kafka.clients.consumer.ShareConsumer;
import org.apache.kafka.test.TestCondition;
import org.junit.jupiter.api.Assertions;

/** All changes to the code of the tests. They are made when the classes are loaded. */
public final class Patches {
    public static final Map<String, KeyPair> KEYS_BY_ALGORITHM = new HashMap<>();
    private static final Set<String> WORDING_DIFFERENCES = new LinkedHashSet<>();
    private static final String ERROR_MESSAGE = "(?<=[eE]rrorMessage=|statusDetail=)'.+?'(?=, \\w+=|\\))";
    private static final String SENTENCE = "\\S+( \\S+){2,}";

    static void apply() throws IllegalAccessException {
        // Most tests of these classes end with a look inside Kafka: at the topic __share_group_state, and at metrics of the JVM.
        patch(ShareConsumer.class, "ShareConsumerTest", "verify(ShareGroupStateTopic.*|YammerMetricCount)", Skip.class);
        patch(SaslSetup.class, "EndToEndAuthorizationTest", "confirmReauthenticationMetrics", Skip.class);
        // Tests of unclean elections skip this step below metadata.version 4.1-IV0, but do not ask the cluster (4.0-IV3).
        patch(SaslSetup.class, "PlaintextAdminIntegrationTest", "disableEligibleLeaderReplicas", Skip.class);
        // New RSA keys for each certificate would cost a test of TLS up to a minute of CPU time.
        patch(TestCondition.class, "TestSslUtils", "generateKeyPair", ReuseKeys.class);
        // A test that expects other words still fails, but only at its end, so that its later assertions are checked.
        patch(Assertions.class, "AssertEquals", "failNotEqual", DeferWording.class);
    }

    /** Returns whether two unequal values are sentences, or responses that differ only in their messages, and notes them. */
    public static synchronized boolean noteIfWording(Object expected, Object actual) {
        String wanted = String.valueOf(expected);
        String given = String.valueOf(actual);
        boolean hasOnlyOtherNumbers = wanted.replaceAll("-?\\d+", "").equals(given.replaceAll("-?\\d+", ""));
        boolean isWording = expected instanceof String
            ? wanted.matches(SENTENCE) && given.matches(SENTENCE) && !hasOnlyOtherNumbers
            : !wanted.equals(given) && wanted.replaceAll(ERROR_MESSAGE, "").equals(given.replaceAll(ERROR_MESSAGE, ""));
        if (isWording) {
            WORDING_DIFFERENCES.add("expected: <" + wanted + "> but was: <" + given + ">");
        }
        return isWording;
    }

    static synchronized String takeWordingDifferences() {
        String lines = String.join("\n", WORDING_DIFFERENCES);
        WORDING_DIFFERENCES.clear();
        return lines;
    }

    /** Loads a class of the package of `neighbour`. The advice returns whether to skip a matching method. */
    private static void patch(Class<?> neighbour, String name, String methods, Class<?> advice) throws IllegalAccessException {
        var type = TypePool.Default.ofSystemLoader().describe(neighbour.getPackageName() + "." + name).resolve();
        MethodHandles.privateLookupIn(neighbour, MethodHandles.lookup()).defineClass(new ByteBuddy()
            .decorate(type, ClassFileLocator.ForClassLoader.ofSystemLoader())
            .visit(Advice.to(advice).on(ElementMatchers.nameMatches(methods)))
            .make()
            .getBytes());
    }

    private static final class Skip {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean isSkipped() {
            return true;
        }
    }

    private static final class ReuseKeys {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean isSkipped(@Advice.Argument(0) String algorithm) {
            return KEYS_BY_ALGORITHM.containsKey(algorithm);
        }

        @Advice.OnMethodExit
        static void after(@Advice.Argument(0) String algorithm, @Advice.Return(readOnly = false) KeyPair keys) {
            KEYS_BY_ALGORITHM.putIfAbsent(algorithm, keys);
            keys = KEYS_BY_ALGORITHM.get(algorithm);
        }
    }

    private static final class DeferWording {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        static boolean isSkipped(@Advice.Argument(0) Object expected, @Advice.Argument(1) Object actual) {
            return noteIfWording(expected, actual);
        }
    }
}

package quorumlog;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.TreeSet;
import kafka.server.QuorumTestHarness;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.TestPlan;
import org.junit.platform.launcher.core.LauncherConfig;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Lists and runs tests for workers.py. Each line of the input is a request in JSON, and gets one line of output. */
public final class Runner {
    static final String JAAS_FILE = "java.security.auth.login.config";
    private static final String END_OF_INVOCATION = "\n=====\n"; // as in verdict.py
    // Its variants differ in what the broker must do. Those of most classes differ in where Kafka runs its controller.
    private static final String WITH_ALL_VARIANTS = ".*\\.ConsumerTopicCreationTest";
    private static final Launcher LAUNCHER =
        LauncherFactory.create(LauncherConfig.builder().enablePostDiscoveryFilterAutoRegistration(false).build());
    private static double reportedCpuSeconds;

    public static void main(String[] arguments) throws Exception {
        PrintStream answers = System.out;
        System.setOut(System.err);
        Patches.apply();
        var requests = new BufferedReader(new InputStreamReader(System.in));
        for (String line = requests.readLine(); line != null; line = requests.readLine()) {
            JsonNode request = Nodes.JSON.readTree(line);
            Object answer = request.has("list") ? list(request.get("list")) : run(request.get("run").asText());
            answers.println(Nodes.JSON.writeValueAsString(answer));
        }
        System.exit(0);
    }

    private static Map<String, Object> list(JsonNode classes) {
        var names = new TreeSet<String>();
        for (JsonNode name : classes) {
            testsOf(name.asText()).forEach(test -> names.add(name.asText() + "#" + method(test).getMethodName()));
        }
        return Map.of("tests", names);
    }

    /** Runs a method with all its parameters. If it asks for several variants of a cluster, it usually gets the first. */
    private static Map<String, Object> run(String name) {
        String[] classAndMethod = name.split("#");
        var request = request();
        for (TestIdentifier test : testsOf(classAndMethod[0])) {
            if (method(test).getMethodName().equals(classAndMethod[1])) {
                boolean isOnlyFirst = hasClusterAnnotation(method(test)) && !classAndMethod[0].matches(WITH_ALL_VARIANTS);
                String variant = isOnlyFirst ? "/[test-template-invocation:#1]" : "";
                request.selectors(DiscoverySelectors.selectUniqueId(test.getUniqueId() + variant));
            }
        }
        var report = new Report();
        LAUNCHER.execute(request.build(), report);
        System.clearProperty(JAAS_FILE);
        Thread.interrupted(); // some tests leave the flag set
        JsonNode nodes = Nodes.call("finish_test");
        return Map.of(
            "failure", report.failure(),
            "skipped", report.hasPassed ? "" : report.skipped,
            "bugs", nodes.get("bugs"),
            "cpu_s", newCpuSeconds(nodes.get("cpu_s").asDouble()),
            "is_reusable", !hasRunningClients());
    }

    private static LauncherDiscoveryRequestBuilder request() {
        return LauncherDiscoveryRequestBuilder.request()
            .configurationParameter("junit.jupiter.execution.timeout.mode", "disabled") // workers.py has the limit
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .configurationParameter("junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}");
    }

    private static List<TestIdentifier> testsOf(String className) {
        TestPlan plan = LAUNCHER.discover(request().selectors(DiscoverySelectors.selectClass(className)).build());
        return plan.getRoots().stream()
            .flatMap(root -> plan.getDescendants(root).stream())
            .filter(test -> test.getSource().orElse(null) instanceof MethodSource method && startsCluster(method))
            .toList();
    }

    private static MethodSource method(TestIdentifier test) {
        return (MethodSource) test.getSource().orElseThrow();
    }

    private static boolean startsCluster(MethodSource method) {
        return QuorumTestHarness.class.isAssignableFrom(method.getJavaClass()) || hasClusterAnnotation(method);
    }

    private static boolean hasClusterAnnotation(MethodSource method) {
        return Arrays.stream(method.getJavaMethod().getAnnotations())
            .anyMatch(annotation -> annotation.annotationType().getSimpleName().startsWith("Cluster"));
    }

    /** Returns whether a test has left a client open, which would fail the next test's check for leaked threads. */
    private static boolean hasRunningClients() {
        return Thread.getAllStackTraces().keySet().stream()
            .anyMatch(thread -> thread.getName().matches("(kafka-|consumer_background|.*event-handler).*"));
    }

    private static double newCpuSeconds(double ofNodes) {
        double before = reportedCpuSeconds;
        reportedCpuSeconds = ofNodes + ProcessHandle.current().info().totalCpuDuration().orElse(Duration.ZERO).toMillis() / 1e3;
        return reportedCpuSeconds - before;
    }

    /** The results of all invocations of one method. */
    private static final class Report implements TestExecutionListener {
        private final StringWriter traces = new StringWriter();
        String skipped = "";
        boolean hasPassed;

        @Override
        public void executionSkipped(TestIdentifier test, String reason) {
            skipped = "Kafka has disabled it: " + reason;
        }

        @Override
        public void executionFinished(TestIdentifier test, TestExecutionResult result) {
            hasPassed |= test.isTest() && result.getThrowable().isEmpty();
            result.getThrowable().ifPresent(error -> {
                error.printStackTrace(new PrintWriter(traces));
                traces.write("in " + test.getDisplayName() + END_OF_INVOCATION);
            });
        }

        String failure() {
            String text = traces.toString().replaceAll("(?m)^\\s+at (org\\.junit|java\\.base|scala|quorumlog\\.Runner).*\n", "");
            String wording = Patches.takeWordingDifferences();
            if (text.isEmpty() && !wording.isEmpty()) {
                return "only the wording differs: " + wording;
            }
            return text.isEmpty() && skipped.isEmpty() && !hasPassed ? "the test did not run" : text;
        }
    }
}

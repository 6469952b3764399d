import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.lang.reflect.Field;
import java.lang.reflect.InvocationTargetException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs Kafka's tools one after another in one JVM, which saves the start of a JVM for each.
 *
 * A request is a line with the class, the standard input and the arguments. The response is a line with the exit status, the
 * standard output and the standard error. Commas separate the fields, and all but the status are in base64.
 */
public class ToolHost {
    private static final ByteArrayOutputStream out = new ByteArrayOutputStream();
    private static final ByteArrayOutputStream err = new ByteArrayOutputStream();
    private static final List<Runnable> hooks = new ArrayList<>();
    private static String response;

    public static void main(String[] ignored) throws Exception {
        BufferedReader requests = new BufferedReader(new InputStreamReader(System.in));
        PrintStream responses = System.out;
        Exit.setShutdownHookAdder((name, hook) -> hooks.add(hook));
        Exit.setExitProcedure((status, message) -> {
            end(status);
            throw new ThreadDeath();
        });
        for (String line; (line = requests.readLine()) != null; ) {
            run(Arrays.stream(line.split(",", -1)).map(Base64.getDecoder()::decode).toList());
            responses.println(response);
            responses.flush();
        }
        Runtime.getRuntime().halt(0);
    }

    private static void run(List<byte[]> fields) throws Exception {
        out.reset();
        err.reset();
        response = null;
        System.setIn(new ByteArrayInputStream(fields.get(1)));
        System.setOut(new PrintStream(out, true, StandardCharsets.UTF_8));
        System.setErr(new PrintStream(err, true, StandardCharsets.UTF_8));
        Class<?> tool = Class.forName(new String(fields.get(0), StandardCharsets.UTF_8));
        if (tool.getSimpleName().equals("ConsoleConsumer")) {
            Field count = tool.getDeclaredField("messageCount");
            count.setAccessible(true);
            count.setInt(null, 0);
        }
        String[] arguments = fields.stream().skip(2).map(word -> new String(word, StandardCharsets.UTF_8)).toArray(String[]::new);
        try {
            tool.getMethod("main", String[].class).invoke(null, (Object) arguments);
            end(0);
        } catch (InvocationTargetException error) {
            error.getCause().printStackTrace();
            end(1);
        }
    }

    /** Runs the shutdown hooks, and keeps the result of the first exit. A tool may catch the error that stands for an exit. */
    private static void end(int status) {
        if (response == null) {
            hooks.forEach(Runnable::run);
            hooks.clear();
            Base64.Encoder encoder = Base64.getEncoder();
            response = status + "," + encoder.encodeToString(out.toByteArray()) + "," + encoder.encodeToString(err.toByteArray());
        }
    }
}

package quorumlog;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.Socket;
import java.nio.charset.StandardCharsets;

/** Calls the methods of the class with the same name in nodes.py. */
public final class Nodes {
    public static final int CONTROLLER_ID = 3000;
    static final ObjectMapper JSON = new ObjectMapper();
    private static final int PORT = 9999;
    private static final int TIMEOUT_MS = 150_000;

    public static JsonNode call(Object... methodAndArguments) {
        try (var socket = new Socket("127.0.0.1", PORT)) {
            socket.setSoTimeout(TIMEOUT_MS);
            socket.getOutputStream().write((JSON.writeValueAsString(methodAndArguments) + "\n").getBytes(StandardCharsets.UTF_8));
            JsonNode answer = JSON.readTree(socket.getInputStream().readAllBytes());
            if (answer.has("error")) {
                throw new IllegalStateException("Nodes." + methodAndArguments[0] + " failed: " + answer.get("error").asText());
            }
            return answer.get("result");
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}

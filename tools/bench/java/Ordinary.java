import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.Random;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Collectors;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The clients of load/ordinary.py. Arguments: servers, topics, producers, groups, bytes of a value, keys.
 *
 * Each line of the input is a phase: begin, rate, records, deadline. For each, it prints the seconds from due to read of all records.
 */
public class Ordinary {
    record Phase(double begin, Queue<Double> waits, CountDownLatch unread) {}

    static volatile Phase phase = new Phase(Double.POSITIVE_INFINITY, null, null);
    static volatile boolean isOver;

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> failOn(error));
        Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
        var topics = List.of(arguments[1].split(","));
        int groups = Integer.parseInt(arguments[3]), keys = Integer.parseInt(arguments[5]);
        List<KafkaProducer<byte[], byte[]>> producers = new ArrayList<>();
        while (producers.size() < Integer.parseInt(arguments[2])) {
            producers.add(new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()));
        }
        var joined = new CountDownLatch(groups);
        for (int index = 0; index < groups; index++) {
            String group = "service-" + index;
            new Thread(() -> consume(arguments[0], topics, group, joined)).start();
        }
        if (!joined.await(100, TimeUnit.SECONDS)) throw new IllegalStateException("a group has no partitions after 100 s");
        var random = new Random(1);
        var filling = new byte[Integer.parseInt(arguments[4])];
        random.nextBytes(filling);
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            double begin = Double.parseDouble(words[0]), rate = Double.parseDouble(words[1]);
            int count = Integer.parseInt(words[2]);
            phase = new Phase(begin, new ConcurrentLinkedQueue<>(), new CountDownLatch(count * groups));
            for (int index = 0; index < count; index++) {
                double due = begin + index / rate;
                int topic = random.nextInt(topics.size());
                byte[] key = ("customer-" + random.nextInt(keys)).getBytes();
                var record = new ProducerRecord<>(topics.get(topic), key, ByteBuffer.wrap(filling.clone()).putDouble(due).array());
                while (now() < due) LockSupport.parkNanos(nanosUntil(due));
                producers.get(topic % producers.size()).send(record, (metadata, error) -> failOn(error));
            }
            phase.unread.await(nanosUntil(Double.parseDouble(words[3])), TimeUnit.NANOSECONDS);
            System.out.println(phase.waits.stream().map(String::valueOf).collect(Collectors.joining(" ")));
        }
        isOver = true;
    }

    static void consume(String servers, List<String> topics, String group, CountDownLatch joined) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", group, "auto.offset.reset", "earliest");
        try (var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            consumer.subscribe(topics);
            while (consumer.assignment().isEmpty()) consumer.poll(Duration.ofMillis(100));
            joined.countDown();
            while (!isOver) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    double due = ByteBuffer.wrap(record.value()).getDouble();
                    Phase current = phase;
                    if (due < current.begin) continue;
                    current.waits.add(now() - due);
                    current.unread.countDown();
                }
            }
        }
    }

    /** On Linux, this is the clock of Python's time.monotonic(). */
    static double now() {
        return System.nanoTime() / 1e9;
    }

    static long nanosUntil(double time) {
        return (long) ((time - now()) * 1e9);
    }

    static void failOn(Throwable error) {
        if (error == null) return;
        error.printStackTrace();
        System.exit(1);
    }
}

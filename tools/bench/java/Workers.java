import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Members of a share group, with the client's default settings, that accept all they get.
 *
 * Each line of the input starts a run: group, topic, members, records in the topic, seconds at most. When all members have their
 * partitions, it prints "go". At the end it prints the records and the seconds since then.
 */
public class Workers {
    static final Duration SETTLING = Duration.ofSeconds(7); // longer than the interval of heartbeats

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            run(arguments[0], words[0], words[1], Integer.parseInt(words[2]), Long.parseLong(words[3]), Double.parseDouble(words[4]));
        }
    }

    static void run(String servers, String group, String topic, int members, long records, double seconds) throws Exception {
        CountDownLatch joined = new CountDownLatch(members), go = new CountDownLatch(1), done = new CountDownLatch(1);
        var received = new AtomicLong();
        List<Thread> threads = new ArrayList<>();
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", group);
        for (int member = 0; member < members; member++) {
            threads.add(new Thread(() -> {
                try (var consumer = new KafkaShareConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                    consumer.subscribe(List.of(topic));
                    received.addAndGet(consumer.poll(Duration.ofSeconds(3)).count());
                    joined.countDown();
                    go.await();
                    while (done.getCount() > 0) {
                        if (received.addAndGet(consumer.poll(Duration.ofMillis(100)).count()) >= records) done.countDown();
                    }
                } catch (Exception error) {
                    error.printStackTrace();
                    System.exit(1);
                }
            }));
        }
        threads.forEach(Thread::start);
        joined.await();
        Thread.sleep(SETTLING.toMillis());
        long before = received.get(), began = System.nanoTime();
        System.out.println("go");
        go.countDown();
        done.await((long) (seconds * 1e3), java.util.concurrent.TimeUnit.MILLISECONDS);
        System.out.println((received.get() - before) + " " + (System.nanoTime() - began) / 1e9);
        done.countDown();
        for (Thread thread : threads) thread.join();
    }
}

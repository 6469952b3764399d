import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.testcontainers.kafka.ConfluentKafkaContainer;
import org.testcontainers.kafka.KafkaContainer;
import org.testcontainers.utility.DockerImageName;

/** Starts the image of the argument with each Kafka module of Testcontainers, and sends a record through it. */
public class KafkaModules {
    @SuppressWarnings("deprecation")
    public static void main(String[] arguments) throws Exception {
        var asApache = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("apache/kafka");
        var asConfluent = DockerImageName.parse(arguments[0]).asCompatibleSubstituteFor("confluentinc/cp-kafka");
        try (var kafka = new KafkaContainer(asApache)) {
            kafka.start();
            roundTrip("KafkaContainer", kafka.getBootstrapServers());
        }
        try (var kafka = new ConfluentKafkaContainer(asConfluent)) {
            kafka.start();
            roundTrip("ConfluentKafkaContainer", kafka.getBootstrapServers());
        }
        try (var kafka = new org.testcontainers.containers.KafkaContainer(asConfluent)) {
            kafka.start();
            roundTrip("the older KafkaContainer", kafka.getBootstrapServers());
        }
        try (var kafka = new org.testcontainers.containers.KafkaContainer(asConfluent).withKraft()) {
            kafka.start();
            roundTrip("the older KafkaContainer with KRaft", kafka.getBootstrapServers());
        }
    }

    static void roundTrip(String module, String servers) throws Exception {
        Map<String, Object> reading = Map.of("bootstrap.servers", servers, "group.id", "g", "auto.offset.reset", "earliest");
        try (var producer = new KafkaProducer<>(Map.of("bootstrap.servers", servers), new StringSerializer(), new StringSerializer());
             var consumer = new KafkaConsumer<>(reading, new StringDeserializer(), new StringDeserializer())) {
            producer.send(new ProducerRecord<>("orders", "order 1")).get();
            consumer.subscribe(List.of("orders"));
            System.out.println(module + ": " + consumer.poll(Duration.ofSeconds(60)).iterator().next().value());
        }
    }
}

// Java's client, as ../__init__.py describes it. The tuned settings are in java.properties.

import java.io.FileReader;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Client {
    public static void main(String[] arguments) throws IOException {
        var settings = new Properties();
        settings.put("bootstrap.servers", arguments[0]);
        if (arguments[2].equals("tuned")) {
            settings.load(new FileReader("java.properties"));
        }

        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        Runnable write = () -> producer.send(
            new ProducerRecord<>("written", "x"),
            (metadata, error) -> System.out.println(error == null ? "write" : "write-failed " + error));
        Executors.newSingleThreadScheduledExecutor().scheduleWithFixedDelay(write, 0, 100, TimeUnit.MILLISECONDS);

        settings.put("group.id", arguments[1]);
        settings.put("enable.auto.commit", "false");
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of("read"));
        while (true) {
            if (consumer.poll(Duration.ofSeconds(1)).isEmpty()) {
                continue;
            }
            System.out.println("read");
            try {
                consumer.commitSync();
                System.out.println("commit");
            } catch (KafkaException error) {
                System.out.println("commit-failed " + error);
            }
        }
    }
}

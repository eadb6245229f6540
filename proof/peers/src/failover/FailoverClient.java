import java.time.Duration;
import java.util.List;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Produces or consumes without pause and prints a line for each record that got through. */
public class FailoverClient {
    private static final long PAUSE_MS = 20;

    public static void main(String[] args) throws Exception {
        Properties config = new Properties();
        config.put("bootstrap.servers", args[0]);
        if (args[2].startsWith("produce")) {
            produce(config, args[1], args[2].equals("produce-idempotent"));
        } else {
            consume(config, args[1]);
        }
    }

    private static void produce(Properties config, String topic, boolean idempotent) throws Exception {
        config.put("enable.idempotence", idempotent);
        config.put("acks", "all");
        var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
        while (true) {
            var record = new ProducerRecord<byte[], byte[]>(topic, 0, null, new byte[] {'x'});
            producer.send(record, (metadata, error) -> {
                if (error == null) {
                    System.out.println("record");
                }
            });
            Thread.sleep(PAUSE_MS);
        }
    }

    private static void consume(Properties config, String topic) {
        config.put("auto.offset.reset", "latest");
        var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.assign(List.of(new TopicPartition(topic, 0)));
        while (true) {
            consumer.poll(Duration.ofSeconds(1)).forEach(record -> System.out.println("record"));
        }
    }
}

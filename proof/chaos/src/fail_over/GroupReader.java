import java.time.Duration;
import java.util.List;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Prints partition, offset and value of each record, and commits after each poll. Arguments: BOOTSTRAP TOPIC GROUP. */
public class GroupReader {
    public static void main(String[] arguments) {
        Map<String, Object> config = Map.of(
                "bootstrap.servers", arguments[0],
                "group.id", arguments[2],
                "auto.offset.reset", "earliest",
                "enable.auto.commit", false,
                "session.timeout.ms", 6000,
                "heartbeat.interval.ms", 1000);
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of(arguments[1]));
            while (!System.out.checkError()) {
                var records = consumer.poll(Duration.ofSeconds(1));
                var lines = new StringBuilder();
                records.forEach(it -> lines.append(it.partition() + " " + it.offset() + " " + it.value() + "\n"));
                System.out.print(lines);
                System.out.flush();
                if (!records.isEmpty()) {
                    consumer.commitSync();
                }
            }
        }
    }
}

import java.io.IOException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The load of load.py, with Java's producer. The arguments are BROKERS TOPIC BYTES_PER_SECOND [NAME=VALUE].. */
public class Load {
    static final int RECORD_BYTES = 4000;
    static final List<Double> latencies = new ArrayList<>();
    static final List<String> errors = new ArrayList<>();

    static synchronized void note(long sentMs, Exception error) {
        if (error == null) {
            latencies.add((System.currentTimeMillis() - sentMs) / 1000.0);
        } else {
            errors.add('"' + error.getClass().getSimpleName() + '"');
        }
    }

    static synchronized void report() {
        System.out.println("{\"latencies\": " + latencies + ", \"errors\": " + errors + "}");
        latencies.clear();
        errors.clear();
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", arguments[0]));
        for (int index = 3; index < arguments.length; index++) {
            String[] setting = arguments[index].split("=");
            settings.put(setting[0], setting[1]);
        }
        var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
        String topic = arguments[1];
        int partitions = producer.partitionsFor(topic).size();

        byte[] value = new byte[RECORD_BYTES];
        new Random().nextBytes(value);
        double recordsPerMs = Double.parseDouble(arguments[2]) / RECORD_BYTES / 1000;
        long beganMs = System.currentTimeMillis();
        for (int count = 0; ; count++) {
            // A record counts from when it was due, since a full buffer blocks the producer.
            long dueMs = beganMs + (long) (count / recordsPerMs);
            Thread.sleep(Math.max(dueMs - System.currentTimeMillis(), 0));
            producer.send(new ProducerRecord<>(topic, count % partitions, null, value), (where, error) -> note(dueMs, error));
            if (count % 100 == 0 && System.in.available() > 0 && System.in.read() == '\n') {
                report();
            }
        }
    }
}

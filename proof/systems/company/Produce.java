// Sends the lines of standard input, values in Base64, as one batch with Kafka's producer, and prints each outcome.
// usage: Produce.java BROKER TOPIC [TRANSACTIONAL_ID]

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Base64;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

public class Produce {
    public static void main(String[] arguments) throws Exception {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", arguments[0], "linger.ms", 10000));
        boolean transacts = arguments.length > 2;
        if (transacts) settings.put("transactional.id", arguments[2]);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            if (transacts) {
                producer.initTransactions();
                producer.beginTransaction();
            }
            var sent = new BufferedReader(new InputStreamReader(System.in)).lines()
                .map(line -> producer.send(new ProducerRecord<>(arguments[1], 0, null, Base64.getDecoder().decode(line))))
                .toList();
            producer.flush();
            for (var outcome : sent) {
                try {
                    System.out.println("outcome: offset " + outcome.get().offset());
                } catch (ExecutionException error) {
                    System.out.println("outcome: " + error.getCause());
                }
            }
            if (transacts) producer.commitTransaction();
        }
    }
}

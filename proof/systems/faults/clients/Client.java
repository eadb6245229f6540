// Java's client, driven by the commands that ../__init__.py lists.

import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public class Client {
    static String servers;
    static final Map<String, KafkaProducer<String, String>> producers = new HashMap<>();
    static KafkaProducer<String, String> transactional;
    static KafkaConsumer<String, String> consumer;

    public static void main(String[] arguments) throws InterruptedException {
        servers = arguments[0];
        var input = new Scanner(System.in);
        while (input.hasNextLine()) {
            try {
                System.out.println("= ok " + run(input.nextLine().split(" ")));
            } catch (KafkaException | ExecutionException error) {
                System.out.println("= error " + error + " " + error.getCause());
            }
        }
    }

    static String run(String[] words) throws ExecutionException, InterruptedException {
        switch (words[0]) {
            case "produce" -> producers.computeIfAbsent(words[1], Client::producerOf)
                .send(new ProducerRecord<>(words[2], words[3])).get();
            case "join" -> join(words[1], words[2]);
            case "poll" -> {
                while (true) {
                    for (var record : consumer.poll(Duration.ofSeconds(1))) {
                        return record.value();
                    }
                }
            }
            case "commit" -> consumer.commitSync();
            case "begin" -> {
                transactional = producer(Map.of("transactional.id", words[1]));
                transactional.initTransactions();
                transactional.beginTransaction();
                transactional.send(new ProducerRecord<>(words[1], words[2])).get();
            }
            case "end" -> {
                try (var ending = transactional) {
                    ending.commitTransaction();
                }
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
        return "";
    }

    static Map<String, Object> settings(Map<String, Object> own) {
        var all = new HashMap<String, Object>(own);
        all.putAll(Map.of("bootstrap.servers", servers, "client.id", "shop", "retry.backoff.ms", 20));
        return all;
    }

    static KafkaProducer<String, String> producerOf(String kind) {
        int timeoutMs = kind.equals("impatient") ? 1000 : 30_000;
        return producer(Map.of("enable.idempotence", kind.equals("idempotent"), "request.timeout.ms", timeoutMs));
    }

    static KafkaProducer<String, String> producer(Map<String, Object> own) {
        return new KafkaProducer<>(settings(own), new StringSerializer(), new StringSerializer());
    }

    static void join(String protocol, String topic) {
        if (consumer != null) {
            consumer.close();
        }
        var all = settings(Map.of(
            "group.id", topic,
            "group.protocol", protocol,
            "auto.offset.reset", "earliest",
            "enable.auto.commit", false,
            "max.poll.records", 1,
            "fetch.max.wait.ms", 100));
        if (protocol.equals("classic")) {
            all.put("heartbeat.interval.ms", 100);
        }
        consumer = new KafkaConsumer<>(all, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
    }
}

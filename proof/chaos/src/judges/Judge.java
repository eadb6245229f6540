import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes transactions, and reads them in a consumer group and in a share group. testimony.rs has the lines that it
 * prints. Arguments: BOOTSTRAP TOPIC PRODUCER PARTITIONS RECORDS_PER_TRANSACTION. A line of input stops the writer,
 * and the end of the input ends the program.
 */
public final class Judge {
    private static final Duration POLL = Duration.ofMillis(500);
    private static final Duration PATIENCE = Duration.ofSeconds(5);
    /** A new consumer asks for its committed offsets, which a deposed coordinator could answer wrongly. */
    private static final Duration CONSUMER_LIFE = Duration.ofSeconds(15);

    private static String bootstrap;
    private static String topic;
    private static String id;
    private static int partitions;
    private static int size;
    private static long transaction = -1;
    private static volatile boolean isStopping;

    public static void main(String[] arguments) throws Exception {
        bootstrap = arguments[0];
        topic = arguments[1];
        id = arguments[2];
        partitions = Integer.parseInt(arguments[3]);
        size = Integer.parseInt(arguments[4]);
        repeat(Judge::write);
        repeat(Judge::read);
        repeat(Judge::share);
        repeat(Judge::share);
        while (System.in.read() >= 0) {
            isStopping = true;
        }
        Runtime.getRuntime().halt(0);
    }

    /** Runs a client again and again until it returns true. Errors that are not Kafka's end the program. */
    private static void repeat(Callable<Boolean> client) {
        new Thread(() -> {
            while (true) {
                try {
                    if (client.call()) {
                        return;
                    }
                } catch (KafkaException | ExecutionException error) {
                    System.err.println(error);
                } catch (Throwable error) {
                    error.printStackTrace();
                    Runtime.getRuntime().halt(1);
                }
            }
        }).start();
    }

    private static Map<String, Object> settings(Map<String, Object> own) {
        Map<String, Object> settings = new HashMap<>(own);
        settings.put("bootstrap.servers", bootstrap);
        settings.put("request.timeout.ms", 5000);
        return settings;
    }

    private static boolean write() throws Exception {
        var settings = settings(Map.of("transactional.id", "java", "transaction.timeout.ms", 10_000,
            "delivery.timeout.ms", 10_000, "max.block.ms", 10_000));
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        try {
            producer.initTransactions();
            while (true) {
                Thread.sleep(200);
                transaction++;
                producer.beginTransaction();
                List<Future<RecordMetadata>> sends = new ArrayList<>();
                for (long sequence = transaction * size; sends.size() < size; sequence++) {
                    int partition = (int) (sequence % partitions);
                    sends.add(producer.send(new ProducerRecord<>(topic, partition, null, id + " " + sequence)));
                }
                for (int index = 0; index < size; index++) {
                    RecordMetadata sent = sends.get(index).get();
                    say("sent", sent.partition(), sent.offset(), id, transaction * size + index);
                }
                if (transaction % 5 == 4) {
                    producer.abortTransaction();
                    continue;
                }
                boolean isLast = isStopping;
                say("committing", id, transaction);
                producer.commitTransaction();
                say("committed", id, transaction);
                if (isLast) {
                    say("stopped");
                    return true;
                }
            }
        } finally {
            producer.close(Duration.ZERO);
        }
    }

    @SuppressWarnings("deprecation")
    private static boolean read() {
        var settings = settings(Map.of("group.id", "java", "group.protocol", "consumer", "enable.auto.commit", false,
            "isolation.level", "read_committed", "auto.offset.reset", "earliest", "fetch.max.wait.ms", 200));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        try {
            consumer.subscribe(List.of(topic), new ConsumerRebalanceListener() {
                @Override
                public void onPartitionsRevoked(Collection<TopicPartition> revoked) {}

                @Override
                public void onPartitionsAssigned(Collection<TopicPartition> assigned) {
                    say("assigned");
                }
            });
            for (long end = System.nanoTime() + CONSUMER_LIFE.toNanos(); System.nanoTime() < end; ) {
                Map<TopicPartition, OffsetAndMetadata> next = new HashMap<>();
                for (var record : consumer.poll(POLL)) {
                    say("read", record.partition(), record.offset(), record.value());
                    next.put(new TopicPartition(topic, record.partition()), new OffsetAndMetadata(record.offset() + 1));
                }
                consumer.commitSync(next, PATIENCE);
                next.forEach((partition, saved) -> say("saved", partition.partition(), saved.offset()));
            }
            return false;
        } finally {
            consumer.close(PATIENCE);
        }
    }

    private static boolean share() {
        var settings = settings(Map.of("group.id", "shared", "max.poll.records", 50));
        var consumer = new KafkaShareConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        try {
            consumer.subscribe(List.of(topic));
            while (true) {
                var records = consumer.poll(POLL);
                records.forEach(record -> say("delivered", record.partition(), record.offset(), record.value()));
                if (records.isEmpty()) {
                    continue;
                }
                consumer.commitSync(PATIENCE).forEach((partition, error) -> {
                    if (error.isEmpty()) {
                        records.records(partition.topicPartition())
                            .forEach(record -> say("accepted", record.partition(), record.offset(), record.value()));
                    }
                });
            }
        } finally {
            consumer.close(PATIENCE);
        }
    }

    private static void say(Object... words) {
        List<String> texts = new ArrayList<>();
        for (Object word : words) {
            texts.add(String.valueOf(word));
        }
        System.out.println(String.join(" ", texts));
    }
}

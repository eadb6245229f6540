// Copies a topic with a transactional listener of Spring Kafka, one transaction for each record: BOOTSTRAP INPUT COUNT PROTOCOL..
// Some records fail once after they were sent. A second container takes over halfway, at the offsets that the first committed.

import java.util.Arrays;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.listener.MessageListener;
import org.springframework.kafka.transaction.KafkaTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;

public class SpringCopy {
    private static final int SECONDS_MAX = 180;

    public static void main(String[] args) throws Exception {
        for (String protocol : Arrays.copyOfRange(args, 3, args.length)) {
            copy(args[0], args[1], Integer.parseInt(args[2]), protocol);
        }
    }

    private static void copy(String bootstrap, String input, int count, String protocol) throws Exception {
        String output = input + "-" + protocol;
        var producers = new DefaultKafkaProducerFactory<String, String>(Map.of(
            "bootstrap.servers", bootstrap,
            "key.serializer", StringSerializer.class,
            "value.serializer", StringSerializer.class));
        producers.setTransactionIdPrefix(output + "-");
        var consumers = new DefaultKafkaConsumerFactory<String, String>(Map.of(
            "bootstrap.servers", bootstrap,
            "group.id", output,
            "group.protocol", protocol,
            "auto.offset.reset", "earliest",
            "isolation.level", "read_committed",
            "key.deserializer", StringDeserializer.class,
            "value.deserializer", StringDeserializer.class));
        Semaphore commits = new Semaphore(0);
        ContainerProperties properties = new ContainerProperties(input);
        properties.setStopImmediate(true);
        properties.setKafkaAwareTransactionManager(counting(new KafkaTransactionManager<>(producers), commits));
        properties.setMessageListener(listener(new KafkaTemplate<>(producers), output));
        for (int share : new int[] {count / 2, count - count / 2}) {
            var container = new KafkaMessageListenerContainer<>(consumers, properties);
            container.start();
            boolean isDone = commits.tryAcquire(share, SECONDS_MAX, TimeUnit.SECONDS);
            container.stop();
            if (!isDone) {
                throw new IllegalStateException(commits.availablePermits() + " of " + share + " transactions were committed");
            }
        }
        producers.destroy();
    }

    private static MessageListener<String, String> listener(KafkaTemplate<String, String> template, String output) {
        Set<String> failed = ConcurrentHashMap.newKeySet();
        return record -> {
            template.send(output, record.partition(), record.key(), record.value()).join();
            if (record.key().endsWith("37") && failed.add(record.key())) {
                throw new IllegalStateException("this record fails on purpose");
            }
        };
    }

    /** Makes the manager release a permit for each commit. */
    private static KafkaTransactionManager<String, String> counting(KafkaTransactionManager<String, String> manager, Semaphore commits) {
        manager.addListener(new TransactionExecutionListener() {
            @Override
            public void afterCommit(TransactionExecution transaction, Throwable failure) {
                if (failure == null) {
                    commits.release();
                }
            }
        });
        return manager;
    }
}

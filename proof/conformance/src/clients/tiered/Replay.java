import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicIdPartition;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.server.log.remote.metadata.storage.*;
import org.apache.kafka.server.log.remote.metadata.storage.serialization.RemoteLogMetadataSerde;

/** Replays __remote_log_metadata with Kafka's own classes, and prints each tiered partition: BOOTSTRAP. */
public class Replay {
    public static void main(String[] args) throws Exception {
        Map<String, Object> settings = Map.of("bootstrap.servers", args[0], "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        var partitions = consumer.partitionsFor("__remote_log_metadata").stream()
            .map(it -> new TopicPartition(it.topic(), it.partition())).toList();
        consumer.assign(partitions);
        var ends = consumer.endOffsets(partitions);
        var partitioner = new RemoteLogMetadataTopicPartitioner(partitions.size());
        var store = new RemotePartitionMetadataStore();
        var tiered = new HashSet<TopicIdPartition>();
        while (partitions.stream().anyMatch(it -> consumer.position(it) < ends.get(it))) {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                var event = new RemoteLogMetadataSerde().deserialize(record.value());
                if (partitioner.metadataPartition(event.topicIdPartition()) != record.partition()) {
                    throw new IllegalStateException("in the wrong partition: " + event);
                }
                tiered.add(event.topicIdPartition());
                store.maybeLoadPartition(event.topicIdPartition());
                store.handleRemoteLogMetadata(event);
            }
        }
        var highest = store.getClass().getDeclaredMethod("highestLogOffset", TopicIdPartition.class, int.class);
        highest.setAccessible(true);
        for (var id : tiered) {
            store.markInitialized(id);
            var offset = (Optional<?>) highest.invoke(store, id, 0);
            System.out.println(id.topic() + ":" + id.partition() + ":" + offset.orElseThrow());
        }
        System.exit(0);
    }
}

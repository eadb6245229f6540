import static org.apache.kafka.clients.admin.OffsetSpec.*;

import java.time.Duration;
import java.util.*;
import java.util.concurrent.Callable;
import java.util.stream.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/**
 * The situations of Kafka's tiered storage tests that need several brokers, as a Java client sees them: BOOTSTRAP.
 * A segment holds one record. Record n has the offset n, the value n and the timestamp START + n.
 */
public class Scenarios {
    static final long START = System.currentTimeMillis() - 60_000;
    static final String PADDING = " ".repeat(700);
    static Map<String, Object> settings;
    static Admin admin;
    static Producer<String, String> producer;

    final TopicPartition partition;
    long end;

    public static void main(String[] args) throws Exception {
        settings = Map.of("bootstrap.servers", args[0], "auto.offset.reset", "none", "fetch.max.wait.ms", 50);
        admin = Admin.create(settings);
        producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        new Scenarios("offsets", true, 1, 2).offsetsAcrossLeaders();
        new Scenarios("moved", true, 1).reassignments();
        new Scenarios("switched", false, 2, 3).enabledAndDisabled();
        new Scenarios("expiring", true, 3, 1).expiry();
        System.exit(0);
    }

    void offsetsAcrossLeaders() throws Exception {
        int first = writeAndTier(3);
        moveTo(2, 1);
        int second = writeAndTier(3);
        expectOffset(earliest(), 0, first);
        expectOffset(earliestLocal(), 5, second);
        expectOffset(latestTiered(), 4, second);
        expectOffset(earliestPendingUpload(), 5, second);
        expectOffset(maxTimestamp(), 5, second);
        expectOffset(forTimestamp(START - 1), 0, first);
        for (int n = 0; n < 6; n++) expectOffset(forTimestamp(START + n), n, n < 3 ? first : second);
        expectOffset(forTimestamp(START + 6), -1, -1);
        deleteBefore(4);
        moveTo(1, 2);
        expectOffset(earliest(), 4, second);
        expectRecordsFrom(4);
        deleteBefore(5);
        expectOffset(latestTiered(), 4, -1);
    }

    void reassignments() throws Exception {
        writeAndTier(3);
        for (var replicas : new Integer[][] {{2, 1}, {3}, {1, 2, 3}, {2}}) {
            moveTo(replicas);
            writeAndTier(2);
            expectRecordsFrom(0);
        }
    }

    void enabledAndDisabled() throws Exception {
        write(3);
        expectOffset(latestTiered(), -1, -1);
        configure(Map.of("remote.storage.enable", "true"));
        int epoch = writeAndTier(2);
        expectRecordsFrom(0);
        configure(Map.of("remote.storage.enable", "false", "remote.log.delete.on.disable", "true"));
        expectOffset(earliest(), 4, epoch);
        expectRecordsFrom(4);
    }

    void expiry() throws Exception {
        int epoch = writeAndTier(4);
        configure(Map.of("retention.bytes", "1"));
        expectOffset(earliest(), 3, epoch);
        moveTo(1, 3);
        // The admin client asks the old leader until that knows of the move. The new one may not have the log start yet.
        expectOffset(latest(), end, epoch + 1);
        expectOffset(earliest(), 3, epoch);
        expectRecordsFrom(3);
    }

    Scenarios(String topic, boolean isTiered, Integer... replicas) throws Exception {
        partition = new TopicPartition(topic, 0);
        var configs = Map.of(
            "remote.storage.enable", "" + isTiered, "local.retention.bytes", "1", "internal.segment.bytes", "1000");
        admin.createTopics(List.of(new NewTopic(topic, Map.of(0, List.of(replicas))).configs(configs))).all().get();
    }

    void write(int count) throws Exception {
        for (int n = 0; n < count; n++, end++) {
            producer.send(new ProducerRecord<>(partition.topic(), 0, START + end, PADDING, "" + end)).get();
        }
    }

    /** Returns the leader epoch, once only the last record is local. */
    int writeAndTier(int count) throws Exception {
        write(count);
        await("the first local offset", end - 1, () -> list(earliestLocal()).offset());
        return list(latest()).leaderEpoch().orElseThrow();
    }

    void moveTo(Integer... replicas) throws Exception {
        var target = Optional.of(new NewPartitionReassignment(List.of(replicas)));
        admin.alterPartitionReassignments(Map.of(partition, target)).all().get();
        await("leader and ISR", List.of(replicas[0], Set.of(replicas)), () -> {
            admin.electLeaders(ElectionType.PREFERRED, Set.of(partition)).partitions().get();
            var topics = admin.describeTopics(List.of(partition.topic())).allTopicNames().get();
            var state = topics.get(partition.topic()).partitions().get(0);
            return List.of(state.leader().id(), state.isr().stream().map(Node::id).collect(Collectors.toSet()));
        });
    }

    void configure(Map<String, String> values) throws Exception {
        var changes = new ArrayList<AlterConfigOp>();
        values.forEach((name, value) -> changes.add(new AlterConfigOp(new ConfigEntry(name, value), AlterConfigOp.OpType.SET)));
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, partition.topic());
        admin.incrementalAlterConfigs(Map.of(topic, changes)).all().get();
    }

    void deleteBefore(long offset) throws Exception {
        admin.deleteRecords(Map.of(partition, RecordsToDelete.beforeOffset(offset))).all().get();
    }

    ListOffsetsResult.ListOffsetsResultInfo list(OffsetSpec spec) throws Exception {
        return admin.listOffsets(Map.of(partition, spec)).partitionResult(partition).get();
    }

    void expectOffset(OffsetSpec spec, long offset, int epoch) throws Exception {
        await(spec.getClass().getSimpleName(), offset + " in epoch " + epoch, () -> {
            var found = list(spec);
            return found.offset() + " in epoch " + found.leaderEpoch().orElse(-1);
        });
    }

    void expectRecordsFrom(long first) throws Exception {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            consumer.seekToBeginning(List.of(partition));
            var read = new ArrayList<String>();
            await("the records", LongStream.range(first, end).mapToObj(n -> n + "=" + n).toList(), () -> {
                consumer.poll(Duration.ofMillis(100)).forEach(it -> read.add(it.offset() + "=" + it.value()));
                return read;
            });
        }
    }

    void await(String what, Object expected, Callable<Object> look) throws Exception {
        long deadline = System.nanoTime() + Duration.ofSeconds(40).toNanos();
        for (Object found; !expected.equals(found = look.call()); Thread.sleep(50)) {
            if (System.nanoTime() > deadline) {
                throw new AssertionError(partition + ": " + what + " should be " + expected + ", not " + found);
            }
        }
    }
}

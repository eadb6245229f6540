import java.io.FileReader;
import java.time.Duration;
import java.util.Arrays;
import java.util.Properties;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.ValueJoiner;
import org.apache.kafka.streams.processor.StateRestoreListener;

/** The twin of crates/streams/proof/workloads.rs, written with Kafka Streams. */
public final class Workloads implements StateRestoreListener {
    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        try (FileReader file = new FileReader(arguments[1])) {
            settings.load(file);
        }
        Topology topology = topology(arguments[0], settings.getProperty("application.id"));
        KafkaStreams streams = new KafkaStreams(topology, settings);
        streams.setGlobalStateRestoreListener(new Workloads());
        streams.setStateListener((now, before) -> {
            if (now == KafkaStreams.State.ERROR) {
                System.exit(1);
            }
        });
        streams.start();
        System.in.readAllBytes();
        streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
    }

    private static Topology topology(String workload, String id) {
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> input = builder.stream(id + "-input");
        ValueJoiner<String, String, String> joiner = (left, right) -> left + "|" + right;
        KStream<?, ?> output = switch (workload) {
            case "word-count" -> input
                .flatMapValues(line -> Arrays.asList(line.split(" ")))
                .groupBy((key, word) -> word)
                .count(Materialized.as("counts"))
                .toStream();
            case "windowed-count" -> input
                .groupByKey(Grouped.with(Serdes.String(), Serdes.String()))
                .windowedBy(TimeWindows.ofSizeWithNoGrace(Duration.ofSeconds(60)))
                .count(Materialized.as("counts"))
                .toStream();
            case "stream-join" -> input.join(
                builder.<String, String>stream(id + "-other"),
                joiner,
                JoinWindows.ofTimeDifferenceWithNoGrace(Duration.ofSeconds(10)));
            case "table-join" -> input.join(builder.<String, String>table(id + "-other"), joiner);
            default -> throw new IllegalArgumentException("there is no workload " + workload);
        };
        output.to(id + "-output");
        return builder.build();
    }

    @Override
    public void onRestoreStart(TopicPartition partition, String store, long from, long to) {
        System.out.println("restoring");
    }

    @Override
    public void onBatchRestored(TopicPartition partition, String store, long offset, long restored) {}

    @Override
    public void onRestoreEnd(TopicPartition partition, String store, long restored) {
        System.out.println("restored " + restored);
    }
}

import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Properties;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.TopologyConfig;
import org.apache.kafka.streams.TopologyTestDriver;
import org.apache.kafka.streams.kstream.EmitStrategy;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.KTable;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.SessionWindows;
import org.apache.kafka.streams.kstream.SlidingWindows;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.UnlimitedWindows;
import org.apache.kafka.streams.kstream.Windowed;
import org.apache.kafka.streams.processor.StateStore;
import org.apache.kafka.streams.state.BuiltInDslStoreSuppliers;

/**
 * The twin of crates/streams/proof/differential.rs: {@code Differential SETTINGS-FILE}.
 *
 * <p>It reads the scripts of java.py, and prints each result as {@code SEED,KEY,VALUE,TIMESTAMP}. It gets only
 * operators whose arrival order is deterministic, so the test driver gives the results that a cluster would.
 */
public final class Differential {
    private final Properties settings;
    private final StreamsBuilder builder;
    private final Map<String, KStream<String, String>> streams = new HashMap<>();
    private final List<Input> inputs = new ArrayList<>();

    private Differential(Properties settings) {
        this.settings = settings;
        this.builder = new StreamsBuilder(new TopologyConfig(new StreamsConfig(settings)));
    }

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.put("application.id", "differential");
        settings.put("bootstrap.servers", "unused.invalid:9092");
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
        // With at-least-once, the driver writes and syncs a checkpoint file after each record.
        settings.put("processing.guarantee", "exactly_once_v2");
        try (FileReader file = new FileReader(arguments[0])) {
            settings.load(file);
        }

        Differential next = new Differential(settings);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            String[] fields = line.split(",");
            switch (fields[0]) {
                case "operator" -> next.add(Operator.parse(fields[1]));
                case "record" -> next.inputs.add(new Input(fields[1], fields[2], fields[3], Long.parseLong(fields[4])));
                default -> {
                    next.run(fields[1]);
                    next = new Differential(settings);
                }
            }
        }
    }

    private void add(Operator operator) {
        String name = operator.text("name");
        KStream<String, String> input = streams.get(operator.text("input"));
        KStream<String, String> other = streams.get(operator.text("other"));
        KStream<String, String> stream = switch (operator.text("kind")) {
            case "source" -> builder.stream(name);
            case "filter" -> input.filter(operator::keeps);
            case "branch" -> input.split().branch(operator::keeps).noDefaultBranch().values().iterator().next();
            case "rekey" -> input.selectKey((key, ids) -> operator.is("key", "second") ? ids.substring(1, 2) : "all");
            case "repartition" -> input.repartition();
            case "inner" -> reported(name, input.join(other, Differential::combine, operator.joinWindows()));
            case "left" -> reported(name, input.leftJoin(other, Differential::combine, operator.joinWindows()));
            case "outer" -> reported(name, input.outerJoin(other, Differential::combine, operator.joinWindows()));
            default -> reported(name, operator.emit(operator.aggregate(input)));
        };
        streams.put(name, stream);
    }

    private void run(String seed) {
        try (TopologyTestDriver driver = new TopologyTestDriver(builder.build(), settings)) {
            for (Input input : inputs) {
                driver.createInputTopic(input.topic, new StringSerializer(), new StringSerializer())
                    .pipeInput(input.key, input.value, input.timeMs);
            }
            var output = driver.createOutputTopic("output", new StringDeserializer(), new StringDeserializer());
            for (var result : output.readRecordsToList()) {
                String value = Objects.toString(result.value(), "");
                System.out.println(seed + "," + result.key() + "," + value + "," + result.timestamp());
            }
        }
    }

    private static KStream<String, String> reported(String name, KStream<String, String> results) {
        results.selectKey((key, ids) -> name + " " + key).to("output");
        return results;
    }

    private static String combine(String first, String second) {
        return Stream.of(first, second)
            .filter(Objects::nonNull)
            .flatMap(ids -> Stream.of(ids.split("\\+")))
            .sorted()
            .collect(Collectors.joining("+"));
    }

    private record Input(String topic, String key, String value, long timeMs) {}

    private record Operator(Map<String, String> fields) {
        static Operator parse(String line) {
            Stream<String[]> words = Stream.of(line.split(" ")).map(word -> word.split("="));
            return new Operator(words.collect(Collectors.toMap(word -> word[0], word -> word[1])));
        }

        String text(String name) {
            return fields.get(name);
        }

        boolean is(String name, String value) {
            return value.equals(text(name));
        }

        long number(String name) {
            return Long.parseLong(fields.getOrDefault(name, "0"));
        }

        Duration duration(String name) {
            return Duration.ofMillis(number(name));
        }

        boolean keeps(String key, String id) {
            return text("types").contains(id.substring(0, 1));
        }

        JoinWindows joinWindows() {
            return JoinWindows.ofTimeDifferenceAndGrace(duration("size_ms"), duration("grace_ms"));
        }

        KTable<Windowed<String>, String> aggregate(KStream<String, String> input) {
            Duration size = duration("size_ms");
            Duration grace = duration("grace_ms");
            EmitStrategy strategy = is("emit", "close") ? EmitStrategy.onWindowClose() : EmitStrategy.onWindowUpdate();

            var grouped = input.groupByKey(Grouped.with(Serdes.String(), Serdes.String()));
            if (is("kind", "session")) {
                return grouped.windowedBy(SessionWindows.ofInactivityGapAndGrace(size, grace))
                    .emitStrategy(strategy)
                    .reduce(Differential::combine, store());
            }
            var windowed = switch (text("kind")) {
                case "tumbling", "hopping" ->
                    grouped.windowedBy(TimeWindows.ofSizeAndGrace(size, grace).advanceBy(duration("advance_ms")));
                case "sliding" -> grouped.windowedBy(SlidingWindows.ofTimeDifferenceAndGrace(size, grace));
                case "unlimited" ->
                    grouped.windowedBy(UnlimitedWindows.of().startOn(Instant.ofEpochMilli(number("start_ms"))));
                default -> throw new IllegalArgumentException("there is no operator " + text("kind"));
            };
            return windowed.emitStrategy(strategy).reduce(Differential::combine, store());
        }

        <S extends StateStore> Materialized<String, String, S> store() {
            var store = Materialized.<String, String, S>as(text("name")).withCachingDisabled();
            return number("retention_ms") > 0 ? store.withRetention(duration("retention_ms")) : store;
        }

        KStream<String, String> emit(KTable<Windowed<String>, String> table) {
            var buffer = Suppressed.BufferConfig.unbounded();
            if (number("rows_max") > 0) {
                buffer = buffer.withMaxRecords(number("rows_max")).shutDownWhenFull();
            }
            KTable<Windowed<String>, String> emitted = switch (text("emit")) {
                case "suppress" -> table.suppress(Suppressed.untilWindowCloses(buffer));
                case "limit" -> table.suppress(Suppressed.untilTimeLimit(duration("size_ms"), buffer));
                default -> table;
            };
            return emitted.toStream((key, ids) -> key.key() + " " + key.window().start() + " " + key.window().end());
        }
    }
}

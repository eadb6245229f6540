// Clients that outlive their coordinators: BOOTSTRAP. Each step waits for a line on standard input.
//
// A round first opens three transactions on both partitions of "records". In its second step one
// commits, one is fenced and one times out. A group of each type must get the committed records
// and no others, and keep its member.

import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Function;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;

public class Handover {
    private static final String TOPIC = "records";
    private static final TopicPartition FIRST = new TopicPartition(TOPIC, 0);
    private static final int LONG_MS = 900_000;
    private static String bootstrap;

    private final Admin admin = Admin.create(settings(Map.of()));
    private final KafkaProducer<String, String> committer = producer("commits", LONG_MS);
    private final KafkaConsumer<String, String> classic = consumer("classic", "classic");
    private final KafkaConsumer<String, String> consumer = consumer("consumer", "consumer");
    private final KafkaConsumer<String, String> offsets = consumer("classic", "offsets");
    private final KafkaShareConsumer<String, String> share = new KafkaShareConsumer<>(
        settings(Map.of("group.id", "share")), new StringDeserializer(), new StringDeserializer());
    private final BlockingQueue<String> streamed = new LinkedBlockingQueue<>();
    private List<Object> members;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        bootstrap = args[0];
        Handover clients = new Handover();
        Scanner input = new Scanner(System.in);
        for (int round = 0; round < 3; round++) {
            input.nextLine();
            clients.open(round);
            System.out.println("round " + round + " is open");
            input.nextLine();
            clients.finish(round);
            System.out.println("round " + round + " is done");
        }
        Runtime.getRuntime().halt(0);
    }

    private Handover() {
        classic.subscribe(List.of(TOPIC));
        consumer.subscribe(List.of(TOPIC));
        share.subscribe(List.of(TOPIC));
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream(TOPIC, Consumed.with(Serdes.String(), Serdes.String()))
            .foreach((key, value) -> streamed.add(value));
        new KafkaStreams(builder.build(), new StreamsConfig(settings(Map.of(
            "application.id", "streams", "group.protocol", "streams",
            "isolation.level", "read_committed", "state.dir", "state")))).start();
    }

    private void open(int round) throws Exception {
        begin(producer("is-fenced", LONG_MS), "fenced");
        begin(producer("times-out", 15_000), "timed out");
        begin(committer, "round " + round);
        committer.sendOffsetsToTransaction(Map.of(FIRST, new OffsetAndMetadata(round)), offsets.groupMetadata());
    }

    private void finish(int round) throws Exception {
        committer.commitTransaction();
        producer("is-fenced", LONG_MS).close();
        expect("the committed offset", offsets.committed(Set.of(FIRST)).get(FIRST).offset(), (long) round);
        Set<String> records = Set.of("round " + round + " in 0", "round " + round + " in 1");
        expect("the classic group", nextTwo(classic::poll), records);
        classic.commitSync();
        expect("the consumer group", nextTwo(consumer::poll), records);
        consumer.commitSync();
        expect("the share group", nextTwo(share::poll), records);
        share.commitSync().values().forEach(error -> expect("acknowledgement " + error, error.isEmpty(), true));
        expect("the streams group", Set.of(streamed.take(), streamed.take()), records);
        members = round == 0 ? members() : members;
        expect("the members", members(), members);
    }

    private List<Object> members() throws Exception {
        List<Object> all = new ArrayList<>();
        for (String id : List.of("classic", "consumer")) {
            admin.describeConsumerGroups(List.of(id)).all().get().get(id).members()
                .forEach(member -> all.add(List.of(member.consumerId(), member.memberEpoch())));
        }
        admin.describeShareGroups(List.of("share")).all().get().get("share").members()
            .forEach(member -> all.add(List.of(member.consumerId(), member.memberEpoch())));
        admin.describeStreamsGroups(List.of("streams")).all().get().get("streams").members()
            .forEach(member -> all.add(List.of(member.memberId(), member.memberEpoch())));
        expect("the number of members", all.size(), 4);
        return all;
    }

    private static Set<String> nextTwo(Function<Duration, ConsumerRecords<String, String>> poll) {
        Set<String> values = new TreeSet<>();
        while (values.size() < 2) {
            poll.apply(Duration.ofSeconds(1)).forEach(record -> values.add(record.value()));
        }
        return values;
    }

    private static void begin(KafkaProducer<String, String> producer, String value) throws Exception {
        producer.beginTransaction();
        for (int partition = 0; partition < 2; partition++) {
            producer.send(new ProducerRecord<>(TOPIC, partition, null, value + " in " + partition)).get();
        }
    }

    private static KafkaProducer<String, String> producer(String id, int timeoutMs) {
        KafkaProducer<String, String> producer = new KafkaProducer<>(
            settings(Map.of("transactional.id", id, "transaction.timeout.ms", timeoutMs, "max.block.ms", LONG_MS)),
            new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    private static KafkaConsumer<String, String> consumer(String protocol, String group) {
        return new KafkaConsumer<>(settings(Map.of(
            "group.id", group, "group.protocol", protocol, "auto.offset.reset", "earliest",
            "enable.auto.commit", false, "isolation.level", "read_committed")),
            new StringDeserializer(), new StringDeserializer());
    }

    private static Map<String, Object> settings(Map<String, Object> own) {
        Map<String, Object> all = new HashMap<>(own);
        all.put("bootstrap.servers", bootstrap);
        all.put("metadata.recovery.strategy", "none");
        return all;
    }

    private static void expect(String what, Object came, Object expected) {
        if (!came.equals(expected)) {
            throw new IllegalStateException(what + ": expected " + expected + ", got " + came);
        }
        System.out.println(what + ": " + came);
    }
}

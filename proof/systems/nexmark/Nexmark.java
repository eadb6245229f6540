import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Properties;
import java.util.StringJoiner;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.KeyValue;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.SessionWindows;
import org.apache.kafka.streams.kstream.Suppressed;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.Windowed;

/**
 * The twin of crates/streams/proof/nexmark.rs, which describes the queries and the arguments.
 *
 * <p>A line {@code INPUT-TOPIC SETTINGS-FILE} on standard input closes the application and starts another one, which
 * finds the JVM warmed up.
 */
public final class Nexmark {
    private static final Duration WINDOW = Duration.ofSeconds(10);
    private static final Duration HOP = Duration.ofSeconds(2);
    private static final Duration GRACE = Duration.ofSeconds(1);
    private static final TimeWindows TUMBLING = TimeWindows.ofSizeAndGrace(WINDOW, GRACE);
    private static final Grouped<String, String> TEXT = Grouped.with(Serdes.String(), Serdes.String());

    private static final int ID = 1;
    private static final int TIME = 2;
    private static final int PERSON_NAME = 3;
    private static final int AUCTION_SELLER = 3;
    private static final int AUCTION_EXPIRES = 4;
    private static final int BID_BIDDER = 3;
    private static final int BID_PRICE = 4;

    public static void main(String[] arguments) throws Exception {
        KafkaStreams streams = start(arguments[0], arguments[1], arguments[2]);

        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            streams.close();
            System.out.println("starting the next application");
            String[] next = line.split(" ", 2);
            streams = start(arguments[0], next[0], next[1]);
        }
        streams.close();
    }

    private static KafkaStreams start(String query, String input, String settingsFile) throws Exception {
        Properties settings = new Properties();
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        try (FileReader file = new FileReader(settingsFile)) {
            settings.load(file);
        }

        KafkaStreams streams = new KafkaStreams(topology(query, input, settings.getProperty("application.id")), settings);
        streams.setStateListener((now, before) -> {
            if (now == KafkaStreams.State.ERROR) {
                System.exit(1);
            }
        });
        streams.start();
        return streams;
    }

    private static Topology topology(String query, String input, String application) {
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> events = builder.stream(input);
        KStream<String, String> results = switch (query) {
            case "q5" -> hotItems(events);
            case "q7" -> highestBid(events);
            case "q8" -> newSellers(events);
            case "q9" -> winningBids(events);
            case "q11" -> userSessions(events);
            default -> throw new IllegalArgumentException("there is no query " + query);
        };
        results.to(application + "-output");
        return builder.build();
    }

    private static KStream<String, String> hotItems(KStream<String, String> events) {
        KStream<Windowed<String>, Long> counts = ofKind(events, 'B')
            .map((key, bid) -> KeyValue.pair(field(bid, ID), ""))
            .groupByKey(TEXT)
            .windowedBy(TUMBLING.advanceBy(HOP))
            .count(Materialized.as("bids"))
            .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
            .toStream();

        return counts
            .map((auction, bids) -> {
                long start = auction.window().start();
                return KeyValue.pair(Long.toString(start), start + "," + auction.key() + "," + bids);
            })
            .groupByKey(TEXT)
            .reduce((hottest, count) -> better(hottest, count, 2, 1), Materialized.as("hottest"))
            .toStream();
    }

    private static KStream<String, String> highestBid(KStream<String, String> events) {
        KStream<Windowed<String>, String> ofAuctions = highestByKey(offers(events), "of-auction");
        return highestByKey(ofAuctions.selectKey((auction, offer) -> "all"), "of-all")
            .selectKey((all, offer) -> Long.toString(all.window().start()));
    }

    private static KStream<Windowed<String>, String> highestByKey(KStream<String, String> offers, String store) {
        return offers
            .groupByKey(TEXT)
            .windowedBy(TUMBLING)
            .reduce(Nexmark::higher, Materialized.as(store))
            .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
            .toStream();
    }

    private static KStream<String, String> newSellers(KStream<String, String> events) {
        KStream<String, String> persons = ofKind(events, 'P')
            .map((key, person) -> KeyValue.pair(field(person, ID), fields(person, TIME, PERSON_NAME)));
        KStream<String, String> auctions = ofKind(events, 'A')
            .map((key, auction) -> KeyValue.pair(field(auction, AUCTION_SELLER), fields(auction, TIME, ID)));

        long windowMs = WINDOW.toMillis();
        return persons
            .join(auctions, (person, auction) -> person + "," + auction, JoinWindows.ofTimeDifferenceAndGrace(WINDOW, GRACE))
            .filter((person, pair) -> number(pair, 0) / windowMs == number(pair, 2) / windowMs);
    }

    private static KStream<String, String> winningBids(KStream<String, String> events) {
        KStream<String, String> auctions = ofKind(events, 'A')
            .map((key, auction) -> KeyValue.pair(field(auction, ID), field(auction, AUCTION_EXPIRES)));

        JoinWindows afterOpening = JoinWindows.ofTimeDifferenceAndGrace(WINDOW, GRACE).before(Duration.ZERO);
        return auctions
            .join(offers(events), (expires, offer) -> offer + "," + expires, afterOpening)
            .filter((auction, pair) -> number(pair, 0) <= number(pair, 4))
            .groupByKey(TEXT)
            .reduce(Nexmark::higher, Materialized.as("winners"))
            .toStream();
    }

    private static KStream<String, String> userSessions(KStream<String, String> events) {
        return ofKind(events, 'B')
            .map((key, bid) -> KeyValue.pair(field(bid, BID_BIDDER), ""))
            .groupByKey(TEXT)
            .windowedBy(SessionWindows.ofInactivityGapAndGrace(WINDOW, GRACE))
            .count(Materialized.as("bids"))
            .suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()))
            .toStream()
            .map((bidder, bids) ->
                KeyValue.pair(bidder.key(), bidder.window().start() + "," + bidder.window().end() + "," + bids));
    }

    private static KStream<String, String> ofKind(KStream<String, String> events, char kind) {
        return events.filter((key, event) -> event.charAt(0) == kind);
    }

    private static KStream<String, String> offers(KStream<String, String> events) {
        return ofKind(events, 'B')
            .map((key, bid) -> KeyValue.pair(field(bid, ID), fields(bid, TIME, BID_PRICE, ID, BID_BIDDER)));
    }

    private static String higher(String best, String offer) {
        return better(best, offer, 1, 0);
    }

    /** Returns the line with the higher number at one position, or in a tie with the lower number at another. */
    private static String better(String best, String line, int highAt, int lowAt) {
        int order = Long.compare(number(line, highAt), number(best, highAt));
        return order > 0 || order == 0 && number(line, lowAt) < number(best, lowAt) ? line : best;
    }

    /** Scans the line as the Rust program does. {@code split} would copy every field. */
    private static String field(String line, int position) {
        int start = 0;
        for (int skipped = 0; skipped < position; skipped++) {
            start = line.indexOf(',', start) + 1;
        }
        int end = line.indexOf(',', start);
        return line.substring(start, end < 0 ? line.length() : end);
    }

    private static String fields(String line, int... positions) {
        StringJoiner joined = new StringJoiner(",");
        for (int position : positions) {
            joined.add(field(line, position));
        }
        return joined.toString();
    }

    private static long number(String line, int position) {
        return Long.parseLong(field(line, position));
    }
}

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.BitSet;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The load that mod.rs describes, in its plain style, on the Java client. Times are nanoseconds. */
public class Everyday {
    static final int PRODUCERS = 20, GROUPS = 2, MEMBERS = 3, VALUE_BYTES = 1000;
    static final long MILLISECOND = 1_000_000, SECOND = 1000 * MILLISECOND, BEGAN = System.nanoTime();
    static final AtomicInteger sent = new AtomicInteger();
    static final List<Long> waits = Collections.synchronizedList(new ArrayList<>());
    static String servers, topic;

    public static void main(String[] args) throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        servers = args[0];
        topic = args[1];
        var joining = new CountDownLatch(GROUPS * MEMBERS);
        var groups = Stream.generate(BitSet::new).limit(GROUPS).toList();
        for (int member = 0; member < GROUPS * MEMBERS; member++) {
            int group = member % GROUPS;
            new Thread(() -> consume(topic + "-" + group, groups.get(group), joining)).start();
        }
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "linger.ms", 5);
        var producers = Stream.generate(() -> new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer()))
                .limit(PRODUCERS).toList();
        joining.await();
        System.out.println("ready");
        for (var orders = new Scanner(System.in); orders.hasNext(); waits.clear()) {
            long interval = PRODUCERS * SECOND / orders.nextLong();
            long counted = now() + orders.nextLong() * MILLISECOND, end = counted + orders.nextLong() * MILLISECOND;
            var threads = producers.stream().map(producer -> new Thread(() -> produce(producer, interval, counted, end))).toList();
            threads.forEach(Thread::start);
            for (var thread : threads) thread.join();
            for (var seen : groups) drain(seen);
            Collections.sort(waits);
            System.out.println(waits.get(waits.size() / 2) / 1e6 + " " + waits.get(waits.size() * 99 / 100) / 1e6);
        }
        System.exit(0);
    }

    static void consume(String group, BitSet seen, CountDownLatch joining) {
        Map<String, Object> settings = Map.of("bootstrap.servers", servers, "group.id", group, "auto.offset.reset", "earliest");
        var consumer = new KafkaConsumer<>(settings, new ByteArrayDeserializer(), new ByteArrayDeserializer());
        consumer.subscribe(List.of(topic));
        for (boolean hasJoined = false; ; ) {
            for (var record : consumer.poll(Duration.ofMillis(500))) {
                if (record.key() != null) take(ByteBuffer.wrap(record.value()), seen);
            }
            if (!hasJoined && !consumer.assignment().isEmpty()) {
                hasJoined = true;
                joining.countDown();
            }
        }
    }

    /** A value begins with the record's number and the time when it was due, which is 0 if it is not counted. */
    static void take(ByteBuffer value, BitSet seen) {
        int number = value.getInt();
        long due = value.getLong();
        synchronized (seen) {
            if (!seen.get(number) && due != 0) waits.add(now() - due);
            seen.set(number);
        }
    }

    static void produce(KafkaProducer<byte[], byte[]> producer, long interval, long counted, long end) {
        var random = ThreadLocalRandom.current();
        for (long due = now() + random.nextLong(interval); due < end; due += interval) {
            while (now() < due) LockSupport.parkNanos(due - now());
            if (now() > end + SECOND) {
                waits.addAll(Collections.nCopies(GROUPS, now() - due));
                continue;
            }
            var value = ByteBuffer.allocate(VALUE_BYTES).putInt(sent.getAndIncrement()).putLong(due < counted ? 0 : due);
            var key = Integer.toString(random.nextInt(1_000_000)).getBytes();
            producer.send(new ProducerRecord<>(topic, key, value.array()), (stored, error) -> {
                if (error != null) fail(error);
            });
        }
        producer.flush();
    }

    static void drain(BitSet seen) throws InterruptedException {
        for (long deadline = now() + 60 * SECOND; ; Thread.sleep(5)) {
            synchronized (seen) {
                if (seen.nextClearBit(0) >= sent.get()) return;
                if (now() > deadline) throw new IllegalStateException("a group has " + seen.cardinality() + " of " + sent + " records");
            }
        }
    }

    static long now() {
        return System.nanoTime() - BEGAN;
    }

    static void fail(Throwable error) {
        error.printStackTrace();
        System.exit(1);
    }
}

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.Properties;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** The load that mod.rs describes, on the Java client. */
public record ClientLoad(
        String topic, int count, byte[] value, KafkaProducer<byte[], byte[]> producer, KafkaConsumer<byte[], byte[]> consumer) {

    public static void main(String[] args) throws IOException {
        byte[] value = "v".repeat(Integer.parseInt(args[2])).getBytes();
        for (String topic : Arrays.copyOfRange(args, 6, args.length)) {
            var partitions = IntStream.range(0, Integer.parseInt(args[3])).mapToObj(i -> new TopicPartition(topic, i)).toList();
            try (var producer = new KafkaProducer<>(settings(args[4]), new ByteArraySerializer(), new ByteArraySerializer());
                 var consumer = new KafkaConsumer<>(settings(args[5]), new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
                consumer.assign(partitions);
                partitions.forEach(partition -> consumer.seek(partition, 0));
                var load = new ClientLoad(topic, Integer.parseInt(args[1]), value, producer, consumer);
                Arrays.stream(args[0].equals("latency") ? load.latency() : load.throughput()).forEach(System.out::println);
            }
        }
    }

    double[] throughput() throws IOException {
        double began = cpuSeconds();
        for (int number = 0; number < count; number++) send(number);
        producer.flush();
        double produced = cpuSeconds();
        receive(count);
        return new double[] {produced - began, cpuSeconds() - produced};
    }

    double[] latency() {
        double[] seconds = new double[count];
        for (int number = 0; number < count; number++) {
            long began = System.nanoTime();
            send(number);
            receive(1);
            seconds[number] = (System.nanoTime() - began) / 1e9;
        }
        return seconds;
    }

    void send(long number) {
        producer.send(new ProducerRecord<>(topic, ByteBuffer.allocate(8).putLong(number).array(), value), (stored, error) -> {
            if (error != null) {
                error.printStackTrace();
                System.exit(1);
            }
        });
    }

    void receive(int missing) {
        while (missing > 0) {
            var records = consumer.poll(Duration.ofMinutes(1));
            if (records.isEmpty()) throw new IllegalStateException("no record arrived");
            for (var record : records) {
                if (record.value().length != value.length) throw new IllegalStateException("a record has another size");
                missing--;
            }
        }
    }

    /** Leaves out the JVM's compilers, which a long run would not notice. */
    static double cpuSeconds() throws IOException {
        long nanos = ProcessHandle.current().info().totalCpuDuration().orElseThrow().toNanos();
        try (var threads = Files.newDirectoryStream(Path.of("/proc/self/task"))) {
            for (Path thread : threads) {
                if (Files.readString(thread.resolve("comm")).contains("Compiler")) {
                    nanos -= Long.parseLong(Files.readString(thread.resolve("schedstat")).split(" ")[0]);
                }
            }
        }
        return nanos / 1e9;
    }

    static Properties settings(String text) {
        var settings = new Properties();
        for (String setting : text.split(",")) settings.put(setting.split("=")[0], setting.split("=")[1]);
        return settings;
    }
}

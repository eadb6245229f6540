// Copies a topic with Flink's exactly-once sink, and recovers from checkpoints on the way: BOOTSTRAP INPUT COUNT NAMING..
// Each strategy for naming transactions finds and aborts the open ones with other requests.

import java.nio.file.Path;
import java.util.Arrays;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.functions.RichMapFunction;
import org.apache.flink.api.common.serialization.SerializationSchema;
import org.apache.flink.api.common.typeinfo.TypeInformation;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.sink.TransactionNamingStrategy;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.connector.kafka.source.reader.deserializer.KafkaRecordDeserializationSchema;
import org.apache.flink.runtime.state.FunctionInitializationContext;
import org.apache.flink.runtime.state.FunctionSnapshotContext;
import org.apache.flink.streaming.api.checkpoint.CheckpointedFunction;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.util.Collector;
import org.apache.kafka.clients.consumer.ConsumerRecord;

public class FlinkCopy {
    private static final int FAILURES = 2;
    /** The tasks run in this JVM, so the count outlives their restarts. */
    private static final AtomicInteger failuresLeft = new AtomicInteger();

    public static void main(String[] args) throws Exception {
        for (String naming : Arrays.copyOfRange(args, 3, args.length)) {
            failuresLeft.set(FAILURES);
            copy(args[0], args[1], args[1] + "-" + naming, TransactionNamingStrategy.valueOf(naming));
            if (failuresLeft.get() > 0) {
                throw new IllegalStateException("the job ended before its planned failures");
            }
        }
    }

    private static void copy(String bootstrap, String input, String output, TransactionNamingStrategy naming) throws Exception {
        Configuration settings = Configuration.fromMap(Map.of(
            "execution.checkpointing.interval", "300ms",
            "execution.checkpointing.dir", Path.of(output).toUri().toString(),
            // Any failure beyond the planned ones ends the job.
            "restart-strategy.type", "fixed-delay",
            "restart-strategy.fixed-delay.attempts", String.valueOf(FAILURES),
            "jobmanager.execution.failover-strategy", "full",
            "jobmanager.bind-host", "127.0.0.1",
            "taskmanager.bind-host", "127.0.0.1",
            "rest.bind-address", "127.0.0.1"));
        var flink = StreamExecutionEnvironment.createLocalEnvironment(2, settings);
        var source = KafkaSource.<String>builder()
            .setBootstrapServers(bootstrap)
            .setTopics(input)
            .setGroupId(output)
            .setProperty("isolation.level", "read_committed")
            .setBounded(OffsetsInitializer.latest())
            .setDeserializer(new Reader())
            .build();
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(bootstrap)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix(output)
            .setTransactionNamingStrategy(naming)
            // Brokers allow 15 minutes, and Flink asks for an hour unless told otherwise.
            .setProperty("transaction.timeout.ms", "900000")
            .setRecordSerializer(writer(output))
            .build();
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), input).map(new Saboteur()).sinkTo(sink);
        flink.execute(output);
    }

    /** Records travel through the job as "PARTITION KEY VALUE". */
    private static final class Reader implements KafkaRecordDeserializationSchema<String> {
        @Override
        public void deserialize(ConsumerRecord<byte[], byte[]> record, Collector<String> lines) {
            lines.collect(record.partition() + " " + new String(record.key()) + " " + new String(record.value()));
        }

        @Override
        public TypeInformation<String> getProducedType() {
            return Types.STRING;
        }
    }

    /** POOLING asks the schema for its topics, which only the builder's schemas can tell. */
    private static KafkaRecordSerializationSchema<String> writer(String topic) {
        return KafkaRecordSerializationSchema.<String>builder()
            .setTopic(topic)
            .<String>setPartitioner((line, key, value, name, partitions) -> Integer.parseInt(line.split(" ")[0]))
            .setKeySerializationSchema(new Word(1))
            .setValueSerializationSchema(new Word(2))
            .build();
    }

    private record Word(int index) implements SerializationSchema<String> {
        @Override
        public byte[] serialize(String line) {
            return line.split(" ")[index].getBytes();
        }
    }

    /**
     * Fails the third checkpoint that has new records. The sink has flushed them by then, so the broker holds an open
     * transaction that the recovery must abort.
     */
    private static final class Saboteur extends RichMapFunction<String, String> implements CheckpointedFunction {
        private boolean hasNewRecords;
        private int checkpoints;

        @Override
        public String map(String line) throws InterruptedException {
            hasNewRecords = true;
            if (failuresLeft.get() > 0) {
                // The input must last until the last failure.
                Thread.sleep(10);
            }
            return line;
        }

        @Override
        public void snapshotState(FunctionSnapshotContext context) {
            boolean isDue = hasNewRecords && ++checkpoints == 3;
            hasNewRecords = false;
            if (isDue && getRuntimeContext().getTaskInfo().getIndexOfThisSubtask() == 0 && failuresLeft.getAndDecrement() > 0) {
                throw new IllegalStateException("this checkpoint fails on purpose");
            }
        }

        @Override
        public void initializeState(FunctionInitializationContext context) {}
    }
}

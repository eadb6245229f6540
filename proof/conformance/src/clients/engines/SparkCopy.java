// Streams a topic into files with Spark, fails on the way and resumes at its checkpoint: BOOTSTRAP INPUT COUNT VARIANT.
// Spark promises exactly-once for files, and only at-least-once for topics. So one batch job then copies the files to the output.

import static org.apache.spark.sql.functions.col;
import static org.apache.spark.sql.functions.udf;

import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.api.java.UDF1;
import org.apache.spark.sql.streaming.StreamingQuery;
import org.apache.spark.sql.streaming.StreamingQueryException;
import org.apache.spark.sql.streaming.Trigger;
import org.apache.spark.sql.types.DataTypes;

public class SparkCopy {
    /** The tasks run in this JVM, so the flag outlives the query. */
    private static final AtomicBoolean hasFailed = new AtomicBoolean();

    public static void main(String[] args) throws Exception {
        String bootstrap = args[0], input = args[1];
        int count = Integer.parseInt(args[2]);
        SparkSession.Builder builder = SparkSession.builder()
            .master("local[2]")
            .config("spark.driver.host", "127.0.0.1")
            .config("spark.log.level", "WARN")
            .config("spark.ui.enabled", false);
        try (SparkSession spark = builder.getOrCreate()) {
            try {
                stream(spark, bootstrap, input, count).awaitTermination();
                throw new IllegalStateException("the query ended before its planned failure");
            } catch (StreamingQueryException error) {
                if (!hasFailed.get()) {
                    throw error;
                }
            }
            stream(spark, bootstrap, input, count).awaitTermination();
            spark.read().parquet("files")
                .coalesce(1)
                .sortWithinPartitions("offset")
                .write()
                .format("kafka")
                .option("kafka.bootstrap.servers", bootstrap)
                .option("topic", input + "-" + args[3])
                .save();
        }
    }

    /** Reads the input in about four batches. The first attempt fails in the middle of them. */
    private static StreamingQuery stream(SparkSession spark, String bootstrap, String input, int count) throws Exception {
        UDF1<byte[], byte[]> failOnce = key -> {
            if (Integer.parseInt(new String(key)) == count * 5 / 8 && !hasFailed.getAndSet(true)) {
                throw new IllegalStateException("this task fails on purpose");
            }
            return key;
        };
        return spark.readStream()
            .format("kafka")
            .option("kafka.bootstrap.servers", bootstrap)
            .option("kafka.isolation.level", "read_committed")
            .option("subscribe", input)
            .option("startingOffsets", "earliest")
            .option("maxOffsetsPerTrigger", count * 3 / 10)
            .load()
            .select(udf(failOnce, DataTypes.BinaryType).apply(col("key")).as("key"), col("value"), col("partition"), col("offset"))
            .writeStream()
            .format("parquet")
            .option("checkpointLocation", "checkpoint")
            .trigger(Trigger.AvailableNow())
            .start("files");
    }
}

package io.github.pegasuskv.spark;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.sun.management.OperatingSystemMXBean;
import java.lang.management.ManagementFactory;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** How fast rows of 100 bytes are read and written: by second of CPU, which other processes on the machine do not change much. */
@Tag("speed")
class SpeedTest {
    private static final int ROUNDS = 4; // the first ones are compiled meanwhile

    private interface Action {
        void run() throws Exception;
    }

    private static long cpuNanos() {
        return ((OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean()).getProcessCpuTime();
    }

    private static void measure(String what, long rows, Action action) throws Exception {
        double best = Double.MAX_VALUE;
        for (int i = 0; i < ROUNDS; i++) {
            long start = cpuNanos();
            action.run();
            best = Math.min(best, (cpuNanos() - start) / 1e9);
        }
        System.out.printf("report: %s: %.0f rows per second and core%n", what, rows / best);
    }

    @Test
    void speed() throws Exception {
        String root = "file://" + Stage.DATA.resolve("speed");
        Dataset<Row> events = Stage.SPARK.read().format("pegasus").load(root); // one partition, so one task
        long rows = events.count();
        assertEquals(1, events.select("value").rdd().getNumPartitions());
        measure("read keys and values", rows, () -> events.select("hash_key", "sort_key", "value").write().format("noop").mode("overwrite")
            .save());
        measure("read all columns", rows, () -> events.write().format("noop").mode("overwrite").save());
        measure("count keys", rows, () -> events.where("sort_key >= X'00'").count());
        measure("write a set", rows, () -> events.write().format("pegasus").option("table", "events").option("partitions", 1)
            .mode("overwrite")
            .save("file://" + Stage.DATA.resolve("speed-set")));
    }
}

package io.github.pegasuskv.spark.cluster;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeoutException;
import org.apache.spark.ExecutorLostFailure;
import org.apache.spark.TaskContext;
import org.apache.spark.api.java.function.MapFunction;
import org.apache.spark.scheduler.SparkListener;
import org.apache.spark.scheduler.SparkListenerTaskEnd;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Encoders;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;

/** The job that cluster_test.go submits. That test kills the executors, and checks the rows and the dataset. */
public final class ClusterJob extends SparkListener {
    private static final long LIMIT_MILLIS = 600_000;

    private final SparkSession spark;
    private final JsonNode expected;
    private final Path out;
    private final Set<String> lost = ConcurrentHashMap.newKeySet(); // executors that died in a task

    private ClusterJob(SparkSession spark, JsonNode expected, Path out) {
        this.spark = spark;
        this.expected = expected;
        this.out = out;
    }

    /** Takes expected.json and a folder for results. */
    public static void main(String[] args) throws IOException, TimeoutException, InterruptedException {
        Path out = Path.of(args[1]);
        try (SparkSession spark = SparkSession.builder().appName("cluster test")
                .config("spark.hadoop.fs.hdfs.impl", PausingHdfs.class.getName())
                .config("spark.hadoop." + PausingHdfs.PID_FILE, out.resolve("write.pid").toString()).getOrCreate()) {
            spark.sparkContext().setLogLevel("WARN");
            ClusterJob job = new ClusterJob(spark, new ObjectMapper().readTree(new File(args[0])), out);
            spark.sparkContext().addSparkListener(job);
            job.readAndWrite();
            job.queryCatalog();
            System.out.println("report: a standalone cluster of Spark " + spark.version() + " with Scala "
                + scala.util.Properties.versionNumberString());
        }
    }

    @Override
    public void onTaskEnd(SparkListenerTaskEnd task) {
        if (task.reason() instanceof ExecutorLostFailure) {
            lost.add(task.taskInfo().executorId());
        }
    }

    private void readAndWrite() throws IOException, TimeoutException, InterruptedException {
        // The key is given with --files, and the default file system is HDFS.
        Dataset<Row> users = spark.read().format("pegasus").option("table", "users").option("keyFile", "backup.key")
            .option("splitSize", "48k").load(backup(2).get("root").asText());
        int tasks = users.rdd().getNumPartitions();
        require(tasks > 12, "12 partitions are read in " + tasks + " tasks");

        awaitTwoExecutors();
        String pidFile = out.resolve("read.pid").toString();
        List<String> rows = users.selectExpr("concat_ws(' ', hex(hash_key), hex(sort_key), hex(value))")
            .map((MapFunction<Row, String>) row -> {
                if (TaskContext.getPartitionId() >= tasks / 2) {
                    Victim.offer(pidFile);
                }
                return row.getString(0);
            }, Encoders.STRING()).collectAsList();
        Files.write(out.resolve("rows"), rows);
        requireLost(1);

        awaitTwoExecutors();
        users.write().format("pegasus").option("table", "users").option("partitions", 6)
            .save(expected.get("remote").asText() + "/sets/cluster");
        requireLost(2);
    }

    private void awaitTwoExecutors() throws InterruptedException {
        long limit = System.currentTimeMillis() + LIMIT_MILLIS;
        while (spark.sparkContext().statusTracker().getExecutorInfos().length != 3) { // with the driver
            require(System.currentTimeMillis() < limit, "the cluster has not started two executors");
            Thread.sleep(50);
        }
    }

    private void requireLost(int executors) throws TimeoutException {
        spark.sparkContext().listenerBus().waitUntilEmpty(LIMIT_MILLIS);
        require(lost.size() == executors, "executors " + lost + " died in a task, want " + executors);
    }

    /** On Spark 3.5 these take other paths than in the local tests. */
    private void queryCatalog() {
        String first = backup(0).get("id").asText();
        String cut = first.replaceFirst("(....)(..)(..)T(..)(..)(..)(.*Z).*", "$1-$2-$3T$4:$5:$6$7");
        String added = "hash_key = cast('new' as binary)"; // only in the second backup
        requireRows(2, spark.sql("SHOW TABLES IN east"));
        requireRows(30, spark.table("east.users").where(added));
        requireRows(0, spark.sql("SELECT * FROM east.users VERSION AS OF '" + first + "'").where(added));
        requireRows(0, spark.sql("SELECT * FROM east.users TIMESTAMP AS OF '" + cut + "'").where(added));
        requireRows(0, spark.read().option("asOf", cut).table("east.users").where(added));
        requireRows(30, spark.read().option("hashKeyPrefix", "new").table("east.users"));
        requireRows(30, spark.read().format("pegasus").option("table", "users").option("strings", true)
            .load(backup(1).get("root").asText()).where("hash_key LIKE 'ne%'"));
        requireRefusal("unknown option as_of", () -> spark.read().option("as_of", cut).table("east.users").count());
        if (spark.version().startsWith("3.")) {
            requireRefusal("change the columns", () -> spark.read().option("strings", true).table("east.users").count());
            spark.sql("CREATE TABLE old USING pegasus OPTIONS (table 'users', path '" + backup(0).get("root").asText() + "')");
            requireRefusal("needs Spark 4", () -> spark.read().option("backup", first).table("old").count());
        } else { // the extension is found in a jar of --jars
            requireRows(30, spark.sql("SELECT * FROM east.users WITH ('hashKeyPrefix' = 'new') UNION ALL "
                + "SELECT * FROM east.users WITH ('hashKeyPrefix' = 'nobody')"));
        }
    }

    private JsonNode backup(int i) {
        return expected.get("backups").get(i);
    }

    private static void requireRows(int want, Dataset<Row> data) {
        int got = data.collectAsList().size();
        require(got == want, got + " rows, want " + want + ": " + data.queryExecution().logical());
    }

    private static void requireRefusal(String message, Runnable query) {
        try {
            query.run();
        } catch (RuntimeException e) {
            require(String.valueOf(e.getMessage()).contains(message), "want \"" + message + "\", got " + e);
            return;
        }
        throw new AssertionError("a query succeeded, want \"" + message + "\"");
    }

    private static void require(boolean holds, String message) {
        if (!holds) {
            throw new AssertionError(message);
        }
    }
}

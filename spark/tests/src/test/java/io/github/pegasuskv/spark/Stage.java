package io.github.pegasuskv.spark;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.pegasuskv.spark.format.Hex;
import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeMap;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.spark.sql.DataFrameReader;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;

/** A real Spark in this process, and the data that the Go side has made. */
final class Stage {
    static final Path DATA = Path.of(required("pegasus.data"));
    static final JsonNode EXPECTED = read(DATA.resolve("expected.json"));
    static final int CONNECT_PORT = freePort();
    /** Whether tests repeat themselves in full, as in make soak. */
    static final boolean SOAK = System.getenv("PEGASUS_SOAK") != null;
    static final SparkSession SPARK = SparkSession.builder().master("local[2, 2]").appName("tests")
        .config("spark.plugins", hasConnect() ? "org.apache.spark.sql.connect.SparkConnectPlugin" : "")
        .config("spark.connect.grpc.binding.address", "127.0.0.1").config("spark.connect.grpc.binding.port", String.valueOf(CONNECT_PORT))
        .config("spark.hadoop.pegasus.keyFile", "file://" + DATA.resolve("backup.key"))
        .config("spark.hadoop.fs.failing.impl", FailingFileSystem.class.getName())
        .config("spark.sql.sources.v2.bucketing.enabled", "true") // as it is in Spark 4
        .config("spark.ui.enabled", "false").config("spark.sql.shuffle.partitions", "2").config("spark.driver.host", "127.0.0.1")
        .config("spark.driver.bindAddress", "127.0.0.1").config("spark.sql.session.timeZone", "UTC")
        .config("spark.sql.warehouse.dir", DATA.resolve("warehouse").toString()).getOrCreate();

    private Stage() {}

    private static String required(String name) {
        String value = System.getProperty(name);
        if (value == null) {
            throw new IllegalStateException("-D" + name + " is missing: run these tests with `go test ./spark`, which makes their data");
        }
        return value;
    }

    /** Whether the server for Python is there: it is not published for each release of Spark. */
    private static boolean hasConnect() {
        return Stage.class.getClassLoader().getResource("org/apache/spark/sql/connect/SparkConnectPlugin.class") != null;
    }

    private static int freePort() {
        try (ServerSocket socket = new ServerSocket(0, 1, InetAddress.getLoopbackAddress())) {
            return socket.getLocalPort();
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    private static JsonNode read(Path path) {
        try {
            return new ObjectMapper().readTree(path.toFile());
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** The backups that were made: 0 and 1 of one cluster, 2 of another. */
    static JsonNode backup(int i) {
        return EXPECTED.get("backups").get(i);
    }

    static String root(int i) {
        return backup(i).get("root").asText();
    }

    static String id(int i) {
        return backup(i).get("id").asText();
    }

    /** When a backup was cut. */
    static String cut(int i) {
        return id(i).replaceFirst("(....)(..)(..)T(..)(..)(..)(.*Z).*", "$1-$2-$3T$4:$5:$6$7");
    }

    /** The expiry of rows that have expired, seconds since 2016. */
    private static final long PAST = 86400;

    /** The table users of a backup. */
    static DataFrameReader users(int i) {
        return SPARK.read().format("pegasus").option("table", "users").option("backup", id(i)).option("path", root(i));
    }

    /** Expected rows of a backup by "hash key/sort key" in hex. */
    static TreeMap<String, JsonNode> rows(int i, boolean expired, boolean tombstones) {
        TreeMap<String, JsonNode> rows = rows(backup(i));
        rows.values().removeIf(row -> !expired && row.get("expiry").asLong() == PAST
            || !tombstones && row.get("timetag").asLong() % 2 == 1);
        return rows;
    }

    static TreeMap<String, JsonNode> rows(JsonNode backup) {
        TreeMap<String, JsonNode> rows = new TreeMap<>();
        backup.get("rows").forEach(row -> rows.put(row.get("hash_key").asText() + "/" + row.get("sort_key").asText(), row));
        return rows;
    }

    /** The keys of rows, sorted, as {@link #rows} has them. */
    static List<String> keys(Dataset<Row> rows) {
        return rows.select("hash_key", "sort_key").collectAsList().stream().map(Stage::key).sorted().collect(Collectors.toList());
    }

    static String key(Row row) {
        return hex(row, "hash_key") + "/" + hex(row, "sort_key");
    }

    static String hex(Row row, String column) {
        byte[] data = row.getAs(column);
        return data == null ? null : Hex.of(data);
    }

    static String plan(Dataset<Row> data) {
        return data.queryExecution().executedPlan().toString();
    }

    /** A copy of a folder of backups on this machine that a test may damage. */
    static Path copy(int i, String name) throws IOException {
        return copy(Path.of(URI.create(root(i))), name);
    }

    static Path copy(Path from, String name) throws IOException {
        Path to = DATA.resolve(name);
        try (Stream<Path> walk = Files.walk(from)) {
            for (Path path : walk.collect(Collectors.toList())) {
                Files.copy(path, to.resolve(from.relativize(path)));
            }
        }
        return to;
    }

    static List<File> files(Path folder, String suffix) throws IOException {
        try (Stream<Path> walk = Files.walk(folder)) {
            return new ArrayList<>(walk.filter(p -> Files.isRegularFile(p) && p.toString().endsWith(suffix)).map(Path::toFile).sorted()
                .collect(Collectors.toList()));
        }
    }

    /** All messages of an error and its causes. */
    static String messages(Throwable e) {
        StringBuilder text = new StringBuilder();
        for (Throwable t = e; t != null; t = t.getCause()) {
            text.append(t.getMessage()).append('\n');
        }
        return text.toString();
    }
}

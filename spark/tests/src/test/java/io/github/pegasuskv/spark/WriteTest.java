package io.github.pegasuskv.spark;

import static io.github.pegasuskv.spark.ReadTest.assertContains;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.apache.hadoop.fs.FileSystem;
import org.apache.spark.sql.DataFrameWriter;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SaveMode;
import org.junit.jupiter.api.Test;

/** DataFrames as sets. */
class WriteTest {
    private static final Path SETS = Stage.DATA.resolve("sets");

    private static DataFrameWriter<Row> writer(Dataset<Row> rows) {
        return rows.write().format("pegasus").option("table", "users");
    }

    private static JsonNode set(String name) throws Exception {
        return new ObjectMapper().readTree(SETS.resolve(name).resolve("set.json").toFile());
    }

    private static String failure(DataFrameWriter<Row> writer, String name) {
        return Stage.messages(assertThrows(Exception.class, () -> writer.save(SETS.resolve(name).toString())));
    }

    /** On a real HDFS; the server's code reads this set afterwards. */
    @Test
    void aBackupBecomesASet() throws Exception {
        org.apache.hadoop.fs.Path folder = new org.apache.hadoop.fs.Path(Stage.EXPECTED.get("remote").asText(), "sets/copy");
        writer(Stage.users(0).load()).option("partitions", 5).option("loadId", "load-1").save(folder.toString());
        FileSystem files = folder.getFileSystem(Stage.SPARK.sparkContext().hadoopConfiguration());
        JsonNode set;
        try (InputStream in = files.open(new org.apache.hadoop.fs.Path(folder, "set.json"))) {
            set = new ObjectMapper().readTree(in);
        }
        String content = Stage.backup(0).get("content").asText();
        assertEquals(content, set.get("content_digest").asText() + " rows=" + set.get("rows") + " bytes=" + set.get("bytes"));
        assertEquals("load-1", set.get("load_id").asText());
        assertEquals(5, set.get("partitions").size());
        assertEquals(2, files.listStatus(folder).length, "more than data and set.json is left");
    }

    @Test
    void saveModes() throws Exception {
        Dataset<Row> one = Stage.SPARK.sql("select 'h' as hash_key, 's' as sort_key, 'v' as value");
        String path = SETS.resolve("modes").toString();
        writer(one).option("partitions", 3).save(path);
        assertContains(failure(writer(one).option("partitions", 3), "modes"), "it already has a bulk-load dataset");
        assertContains(failure(writer(one).option("partitions", 3).mode(SaveMode.Append), "modes"), "a bulk-load dataset is written once");
        String before = set("modes").get("load_id").asText();
        writer(one).option("partitions", 3).mode(SaveMode.Ignore).save(path);
        assertEquals(before, set("modes").get("load_id").asText());
        Files.createDirectory(SETS.resolve("modes/.tmp"));
        Dataset<Row> two = one.union(Stage.SPARK.sql("select 'h', 's2', 'v'"));
        writer(two).option("shapeFrom", Stage.root(0)).mode(SaveMode.Overwrite).save(path);
        assertEquals(2, set("modes").get("rows").asInt());
        assertEquals(8, set("modes").get("table").get("partition_count").asInt());
        assertEquals(1, Stage.files(SETS.resolve("modes"), ".sst").size());
        Files.writeString(SETS.resolve("modes/notes.txt"), "mine");
        assertContains(failure(writer(one).option("partitions", 3).mode(SaveMode.Overwrite), "modes"), "notes.txt: this is not part of a bulk-load dataset");
    }

    /** A folder called data may be anybody's; what a write has left that was interrupted between its last steps is not. */
    @Test
    void dataOfOthersStays() throws Exception {
        Dataset<Row> one = Stage.SPARK.sql("select 'h' as hash_key, 'v' as value");
        Path rest = Files.createDirectories(SETS.resolve("project/data/00002"));
        Files.writeString(rest.resolve("000001.sst"), "the rest of a set");
        for (String name : List.of("project/data/users.csv", "project/data/00002/users.csv")) {
            Files.writeString(SETS.resolve(name), "mine");
            for (SaveMode mode : List.of(SaveMode.ErrorIfExists, SaveMode.Ignore, SaveMode.Overwrite)) {
                assertContains(failure(writer(one).option("partitions", 3).mode(mode), "project"), "users.csv: this is not part of a bulk-load dataset");
            }
            Files.delete(SETS.resolve(name)); // fails if it is gone
        }
        writer(one).option("partitions", 3).save(SETS.resolve("project").toString());
        assertEquals(1, Stage.files(SETS.resolve("project"), ".sst").size());
    }

    /** Nothing but null and 0 means never. */
    @Test
    void ttlsAreWholeSeconds() throws Exception {
        for (String ttl : List.of("0.5", "-1", "cast('NaN' as double)", "cast(1e30 as double)", "cast(1e30 as decimal(38, 0))")) {
            Dataset<Row> rows = Stage.SPARK.sql("select 'h' as hash_key, 'v' as value, " + ttl + " as ttl");
            String failure = failure(writer(rows).option("partitions", 1), "ttl");
            assertTrue(failure.contains("a row's ttl is ") || failure.contains("OVERFLOW"), ttl + ": " + failure);
        }
        assertContains(failure(writer(Stage.SPARK.sql("select 'h' as hash_key, 'v' as value, 9223372036854775807 as ttl"))
            .option("partitions", 1), "ttl"), "expires after 2084");
        assertContains(failure(writer(Stage.SPARK.sql("select 'h' as hash_key, 'v' as value, '36h' as ttl")).option("partitions", 1), "ttl"),
            "column ttl is string: want a number of seconds");
        writer(Stage.SPARK.sql("select concat('h', id) as hash_key, 'v' as value, if(id = 0, null, 3600.0) as ttl from range(3)"))
            .option("partitions", 1).save(SETS.resolve("ttl").toString());
        assertEquals(3, set("ttl").get("rows").asInt());
    }

    @Test
    void duplicatesFollowTheRule() throws Exception {
        Dataset<Row> rows = Stage.SPARK.sql("select 'h' as hash_key, concat('v', id) as value, id as version from range(20)");
        assertContains(failure(writer(rows.drop("version")).option("partitions", 3), "twice"),
            "two rows have the same key, hash key X'68' and sort key X''");
        assertTrue(Files.notExists(SETS.resolve("twice/set.json")));
        writer(rows).option("partitions", 3).option("orderBy", "version").save(SETS.resolve("last").toString());
        writer(rows).option("partitions", 3).option("orderBy", "version").option("onDuplicate", "first")
            .save(SETS.resolve("first").toString());
        writer(rows.where("version = 19").drop("version")).option("partitions", 3).save(SETS.resolve("only19").toString());
        writer(rows.where("version = 0").drop("version")).option("partitions", 3).save(SETS.resolve("only0").toString());
        assertEquals(set("only19").get("content_digest"), set("last").get("content_digest"));
        assertEquals(set("only0").get("content_digest"), set("first").get("content_digest"));
    }

    @Test
    void badRowsAndOptionsAreNamed() {
        Dataset<Row> one = Stage.SPARK.sql("select 'h' as hash_key, 'v' as value");
        assertContains(failure(writer(one), "bad"), "options partitions", "shapeFrom");
        assertContains(failure(one.write().format("pegasus").option("partitions", 1), "bad"), "option table is missing");
        assertContains(failure(writer(one.drop("value")).option("partitions", 1), "bad"), "column value is missing");
        assertContains(failure(writer(one.withColumnRenamed("value", "data")).option("partitions", 1), "bad"),
            "column data is not a column of a bulk-load dataset");
        assertContains(failure(writer(one.withColumn("expires_at", org.apache.spark.sql.functions.lit(5))).option("partitions", 1), "bad"),
            "column expires_at is int: want timestamp");
        assertContains(failure(writer(Stage.SPARK.sql("select 'h' as hash_key, cast(null as binary) as value")).option("partitions", 1),
            "bad"),
            "the value of the row with hash key X'68'");
        assertContains(failure(writer(Stage.SPARK.sql("select cast(null as binary) as hash_key, 'v' as value")).option("partitions", 1),
            "bad"),
            "hash_key is null");
        assertContains(failure(writer(Stage.SPARK.sql("select 'h' as hash_key, 'v' as value, -1 as ttl")).option("partitions", 1), "bad"),
            "a row's ttl is -1: want whole seconds");
        assertContains(failure(writer(Stage.SPARK.sql("select repeat('h', 65535) as hash_key, 'v' as value")).option("partitions", 1),
            "bad"),
            "a hash key of 65535 bytes");
    }

    /** Each task writes all of its rows twice; one of its attempts counts. */
    @Test
    void attemptsThatBothFinishCountOnce() throws Exception {
        Dataset<Row> rows = Stage.SPARK.sql("select concat('h', id) as hash_key, concat('v', id) as value from range(2000)");
        writer(rows).option("partitions", 3).save(SETS.resolve("once").toString());
        FailingFileSystem.firstResultsAreLost = true;
        writer(rows).option("partitions", 3).save("failing://" + SETS.resolve("finished-twice"));
        FailingFileSystem.firstResultsAreLost = false;
        assertEquals(2000, set("finished-twice").get("rows").asInt());
        assertEquals(set("once").get("content_digest"), set("finished-twice").get("content_digest"));
        assertEquals(3, Stage.files(SETS.resolve("finished-twice"), ".sst").size());
    }

    /** One that nobody waits for any more finds its folder gone, and does not make it again. */
    @Test
    void lateAttemptsLeaveNothing() throws Exception {
        Dataset<Row> rows = Stage.SPARK.sql("select concat('h', id) as hash_key, 'v' as value from range(2000)");
        CompletableFuture<Boolean> wrote = new CompletableFuture<>();
        FailingFileSystem.LATE.set(wrote);
        FailingFileSystem.FAILURES.set(100);
        assertThrows(Exception.class, () -> writer(rows).option("partitions", 3).save("failing://" + SETS.resolve("late")));
        assertFalse(wrote.get(1, TimeUnit.MINUTES), "a late attempt has written a table");
        FailingFileSystem.FAILURES.set(0);
        assertEquals(List.of(), Stage.files(SETS.resolve("late"), ""));
    }

    /** Attempts that fail leave nothing that counts, nor do jobs. */
    @Test
    void whatFailsLeavesNothing() throws Exception {
        Dataset<Row> rows = Stage.SPARK.sql(
            "select concat('h', id) as hash_key, concat('v', id) as value, id as ttl from range(2000)");
        String path = "failing://" + SETS.resolve("repeated");
        FailingFileSystem.FAILURES.set(1);
        writer(rows).option("partitions", 3).save(path);
        assertEquals(2000, set("repeated").get("rows").asInt());
        assertEquals(3, Stage.files(SETS.resolve("repeated"), ".sst").size());
        String before = set("repeated").get("load_id").asText();
        FailingFileSystem.FAILURES.set(100);
        String failure = Stage.messages(assertThrows(Exception.class, () -> writer(rows).option("partitions", 3).mode(SaveMode.Overwrite)
            .save(path)));
        FailingFileSystem.FAILURES.set(0);
        assertContains(failure, "the connection broke");
        assertEquals(before, set("repeated").get("load_id").asText(), "the older set is gone");
        assertEquals(3, Stage.files(SETS.resolve("repeated"), ".sst").size());
    }
}

package io.github.pegasuskv.spark;

import static io.github.pegasuskv.spark.CatalogTest.assertRefused;
import static io.github.pegasuskv.spark.ReadTest.assertRows;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.fasterxml.jackson.databind.JsonNode;
import io.github.pegasuskv.spark.backup.KeyRanges;
import io.github.pegasuskv.spark.backup.Rows;
import io.github.pegasuskv.spark.backup.Snapshot;
import io.github.pegasuskv.spark.backup.State;
import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import java.io.File;
import java.io.IOException;
import java.nio.file.Path;
import java.util.List;
import java.util.TreeMap;
import org.apache.hadoop.conf.Configuration;
import org.apache.spark.sql.DataFrameReader;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Partitions that are read in key ranges. layered_test.go makes their files. */
class RangesTest {
    private static final JsonNode JUST_SPLIT = Stage.EXPECTED.get("splits").get(0);

    private static TreeMap<String, JsonNode> liveRows() {
        TreeMap<String, JsonNode> rows = Stage.rows(JUST_SPLIT);
        rows.keySet().retainAll(Stage.rows(0, false, false).keySet());
        return rows;
    }

    /** The smallest size makes a range of every file. */
    private static DataFrameReader divided(JsonNode state, String option) {
        return Stage.SPARK.read().format("pegasus").option("table", "users").option("path", state.get("root").asText())
            .option(option, state.get("id").asText()).option("exact", state.get("exact").asBoolean()).option("splitSize", "1");
    }

    @Test
    void everyRowIsInOneRange() {
        Dataset<Row> users = divided(JUST_SPLIT, "backup").load();
        assertTrue(users.rdd().getNumPartitions() >= 4 * 6, () -> Stage.plan(users));
        assertRows(liveRows(), users);
        assertEquals(1000, users.where("sort_key = X'7332'").count());
        assertEquals(3, users.where("hash_key = cast('user00500' as binary)").collectAsList().size());
        assertEquals(4, users.groupBy("partition").count().collectAsList().size());
        assertEquals(7, users.limit(7).collectAsList().size());
    }

    @Test
    void rangesReplayTheLog() {
        for (JsonNode moment : List.of(Stage.EXPECTED.get("moments").get(2), Stage.EXPECTED.get("splits").get(5))) {
            assertRows(Stage.rows(moment), divided(moment, "asOf").load());
        }
    }

    @Test
    void changesAreDivided() {
        Dataset<Row> changes = Stage.users(2).option("changesFromPath", Stage.root(1)).option("changesFrom", "latest")
            .option("splitSize", "200k").load();
        assertTrue(changes.rdd().getNumPartitions() > 4, () -> Stage.plan(changes));
        assertEquals(ChangesTest.expected(Stage.rows(1, false, false), Stage.rows(2, false, false), true),
            ChangesTest.changes(changes));
    }

    @Test
    void oneTaskMayReadAllRanges() {
        Dataset<Row> users = divided(JUST_SPLIT, "backup").option("taskPerPartition", true).load();
        assertEquals(4, users.rdd().getNumPartitions());
        assertRows(liveRows(), users);
        assertEquals(1000, users.where("sort_key = X'7332'").count());
        assertFalse(Stage.plan(users.groupBy("partition", "hash_key").count()).contains("Exchange"));
    }

    @Test
    void aRangeFetchesOnlyItsFiles(@TempDir Path local) throws IOException {
        Configuration conf = new Configuration();
        Rows.Source source = Snapshot.find(JUST_SPLIT.get("root").asText(), conf, "users", State.NEWEST_BACKUP)
            .open(null, false, conf).source(0);
        long whole = fetchedBytes(source, KeySelection.ALL, local);
        for (Range range : KeyRanges.of(List.of(List.of(source)), KeySelection.ALL, whole / 8, conf).get(0)) {
            long bytes = fetchedBytes(source, KeySelection.ALL.within(range), local);
            assertTrue(bytes < whole * 2 / 3, range + " fetches " + bytes + " of " + whole + " bytes");
        }
        assertTrue(fetchedBytes(source, KeySelection.ALL.withHashKeys(List.of(new byte[] {'a'})), local) < whole * 2 / 3);
        assertEquals(List.of(), Stage.files(local, ""));
    }

    private static long fetchedBytes(Rows.Source source, KeySelection selection, Path local) throws IOException {
        try (Rows rows = Rows.open(source, new Configuration(), local, selection, new Rows.Visibility(1, true, true), false)) {
            rows.next();
            return Stage.files(local, ".sst").stream().mapToLong(File::length).sum();
        }
    }

    @Test
    void badSizesAreNamed() {
        for (String size : List.of("0", "-1", "big", "1.5g")) {
            assertRefused(() -> Stage.users(0).option("splitSize", size).load(), "option splitSize is \"" + size + "\"");
        }
        assertEquals(8, Stage.users(0).option("splitSize", "1GiB").load().rdd().getNumPartitions());
    }
}

package io.github.pegasuskv.spark;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.File;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.TreeMap;
import org.apache.spark.sql.DataFrameReader;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.junit.jupiter.api.Test;

/** A backup whose partitions hold foreign rows, and moments before, during and after two more splits. */
class SplitTest {
    private static final JsonNode STATES = Stage.EXPECTED.get("splits");
    private static final String ROOT = STATES.get(0).get("root").asText();

    private static String id(int i) {
        return STATES.get(i).get("id").asText();
    }

    private static DataFrameReader users(int i) {
        return Stage.SPARK.read().format("pegasus").option("table", "users").option(i == 0 ? "backup" : "asOf", id(i))
            .option("exact", STATES.get(i).get("exact").asBoolean());
    }

    @Test
    void foreignRowsAreSkipped() throws Exception {
        assertEquals(STATES.get(0).get("full").asText(), Verify.of(Stage.SPARK, "users", ROOT, ROOT, true).left().toString());
        assertEquals(Stage.rows(0, false, false).size(), users(0).load(ROOT).collectAsList().size());
    }

    @Test
    void momentsFollowSplits() {
        for (int i = 1; i < STATES.size(); i++) {
            TreeMap<String, JsonNode> want = Stage.rows(STATES.get(i));
            Dataset<Row> users = users(i).load(ROOT);
            ReadTest.assertRows(want, users);
            if (!Stage.SOAK && i % 3 != 1) { // the queries below take longer than the read
                continue;
            }
            assertEquals(want.size(), users.count());
            String some = want.lastKey().substring(0, want.lastKey().indexOf('/'));
            long ofKey = want.keySet().stream().filter(key -> key.startsWith(some + "/")).count();
            assertEquals(ofKey, users.where("hash_key = X'" + some + "'").count());
        }
    }

    @Test
    void changesAcrossASplit() {
        assertEquals(ChangesTest.expected(Stage.rows(STATES.get(1)), Stage.rows(STATES.get(3)), true),
            ChangesTest.changes(users(3).option("changesFrom", id(1)).load(ROOT)));
    }

    @Test
    void segmentsMayBeMergedMeanwhile() throws Exception {
        Path merged = Stage.copy(Path.of(URI.create(ROOT)), "merged-splits");
        Dataset<Row> users = users(5).load(merged.toString());
        for (File segment : Stage.files(merged.resolve("archive"), ".log")) {
            Path path = segment.toPath();
            Files.move(path, path.resolveSibling(segment.getName().replaceFirst("-n\\d+-", "-n0-")));
        }
        ReadTest.assertRows(Stage.rows(STATES.get(5)), users);
    }
}

package io.github.pegasuskv.spark;

import static io.github.pegasuskv.spark.ReadTest.assertContains;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.databind.JsonNode;
import java.io.File;
import java.nio.file.Files;
import java.nio.file.Path;
import org.apache.spark.sql.DataFrameReader;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.junit.jupiter.api.Test;

/** A folder whose cluster went back to a disk image, and changed its key then. A read follows one history. */
class ForkTest {
    private static final JsonNode FORKS = Stage.EXPECTED.get("forks");
    private static final String ROOT = FORKS.get("root").asText();
    private static final String DURING_LOST = FORKS.get("lost").get("id").asText();

    private static DataFrameReader asOf(String time) {
        return Stage.SPARK.read().format("pegasus").option("table", "users").option("asOf", time)
            .option("keyFile", FORKS.get("key_files").asText());
    }

    private static void assertRows(String state, Dataset<Row> rows) {
        ReadTest.assertRows(Stage.rows(FORKS.get(state)), rows);
    }

    private static String failure(DataFrameReader reader, String root) {
        return Stage.messages(assertThrows(Exception.class, () -> reader.load(root).collectAsList()));
    }

    /** The newest backup is of the abandoned history. */
    @Test
    void latestIsTheHistoryThatWentOn() {
        assertRows("kept", asOf("latest").load(ROOT));
        assertRows("kept", asOf(FORKS.get("kept").get("id").asText()).option("exact", true).load(ROOT));
    }

    @Test
    void aBackupOfAShorterHistoryIsPassedOver() {
        assertRows("returned", asOf("latest").load(FORKS.get("returned_root").asText()));
    }

    @Test
    void aTimeThatTwoHistoriesCoverNeedsAChoice() {
        String lost = FORKS.get("lost_id").asText();
        assertContains(failure(asOf(DURING_LOST), ROOT), "2 histories of partition 0", lost, "option history");
        assertRows("lost", asOf(DURING_LOST).option("history", lost).load(ROOT));
        assertRows("image", asOf(DURING_LOST).option("history", FORKS.get("kept_id").asText()).load(ROOT));
        assertContains(failure(asOf(DURING_LOST).option("history", "0123456789abcdef"), ROOT), "no history 0123456789abcdef");
        assertContains(failure(asOf(DURING_LOST).option("history", "newest"), ROOT), "16 hex digits");
    }

    @Test
    void tasksStayWithTheHistoryOfTheirDriver() throws Exception {
        Path merged = Stage.copy(Path.of(ROOT), "merged-forks");
        Dataset<Row> users = asOf("latest").load(merged.toString());
        for (File segment : Stage.files(merged.resolve("archive"), ".log")) {
            Files.move(segment.toPath(), segment.toPath().resolveSibling(segment.getName().replaceFirst("-n\\d+-", "-n0-")));
        }
        assertRows("kept", users);
    }

    @Test
    void anArchiveWithoutTimelinesIsRefusedWhereItContradictsItself() {
        assertContains(failure(asOf("latest"), FORKS.get("legacy").asText()), "continues in two histories");
    }

    @Test
    void aMissingKeyIsNamed() {
        String oldKey = FORKS.get("key_files").asText().split(",")[1];
        assertContains(failure(asOf("latest").option("keyFile", oldKey), ROOT), ".log is encrypted with key", "option keyFile");
    }
}

package io.github.pegasuskv.spark;

import static io.github.pegasuskv.spark.ReadTest.assertContains;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.databind.JsonNode;
import io.github.pegasuskv.spark.format.Seal;
import java.io.File;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.function.UnaryOperator;
import org.apache.spark.sql.DataFrameReader;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.junit.jupiter.api.Test;

/** A folder whose cluster went back to a disk image, and changed its key then. A read follows one history. */
class ForkTest {
    private static final JsonNode FORKS = Stage.EXPECTED.get("forks");
    private static final String MAC = ",\"mac\":\"[0-9a-f]{64}\"";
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
        Files.move(merged.resolve("archive"), merged.resolve("replaced"));
        Files.move(Stage.copy(Path.of(FORKS.get("renamed").asText()), "renamed-forks").resolve("archive"), merged.resolve("archive"));
        assertRows("kept", users);
    }

    @Test
    void aRenamedSegmentIsRefused() throws Exception {
        Path copy = Stage.copy(Path.of(ROOT), "swapped-forks");
        for (File segment : Stage.files(copy.resolve("archive"), ".log")) {
            Files.move(segment.toPath(), segment.toPath().resolveSibling(segment.getName().replaceFirst("-n\\d+-", "-n0-")));
        }
        assertContains(failure(asOf("latest"), copy.toString()), ".log fails authentication");
    }

    @Test
    void aForgedManifestIsRefused() throws Exception {
        assertContains(failureAfter("altered", text -> text.replace("\"replica_count\":", "\"replica_count\":1")), "fails authentication");
        assertContains(failureAfter("unsigned", text -> text.replaceFirst(MAC, "")), "its authentication was altered");
        assertContains(failureAfter("stripped", text -> text.replaceFirst(MAC, "").replace("\"format\":5", "\"format\":4")), "decrypt");
    }

    /** Changes the manifests of a copy, with valid checksums, and says why it cannot be read. */
    private static String failureAfter(String name, UnaryOperator<String> change) throws Exception {
        Path copy = Stage.copy(Path.of(ROOT), name + "-forks");
        for (File manifest : Stage.files(copy.resolve("backups"), ".json")) {
            String text = Files.readString(manifest.toPath());
            String object = change.apply(text.substring(0, text.length() - Seal.BYTES) + "}");
            Files.delete(manifest.toPath());
            Files.write(manifest.toPath(), Seal.add(object.getBytes(StandardCharsets.UTF_8)));
        }
        return failure(asOf("latest"), copy.toString());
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

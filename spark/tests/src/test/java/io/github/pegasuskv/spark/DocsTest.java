package io.github.pegasuskv.spark;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Runs the examples of docs/guides/spark.md, with the addresses of the tests' data. */
class DocsTest {
    private static List<String> examples(String language) throws IOException {
        String text = Files.readString(Path.of("../../docs/guides/spark.md"));
        Matcher m = Pattern.compile("```" + language + "\n(.*?)```", Pattern.DOTALL).matcher(text);
        List<String> examples = new ArrayList<>();
        while (m.find()) {
            examples.add(m.group(1).replace("hdfs://namenode/backups/east", Stage.root(0))
                .replace("hdfs://namenode/backups/west", Stage.root(2))
                .replace("20261201T101500.123456Z-7f3a", Stage.id(0))
                .replace("2026-12-01T10:15:00Z", Stage.cut(0))
                .replace("hdfs://namenode/sets", "file://" + Stage.DATA.resolve("sets/docs-" + language)));
        }
        return examples;
    }

    @Test
    void sql() throws Exception {
        List<Long> rows = new ArrayList<>();
        for (String example : examples("sql")) {
            for (String statement : example.split(";\\s*\n")) {
                rows.add(Stage.SPARK.sql(statement.replaceAll(";\\s*$", "")).count());
            }
        }
        assertEquals(List.of(0L, 10L, 1L, 1L, 1L, 2L, 3L, 1L, 1L), rows, "the rows of each statement");
    }

    /** Python speaks to this process, as it would to a cluster. */
    @Test
    @Tag("connect")
    void python() throws Exception {
        Path script = Stage.DATA.resolve("examples.py");
        Files.writeString(script, String.join("\n", examples("python")));
        ProcessBuilder builder = new ProcessBuilder(System.getProperty("pegasus.python"), script.toString()).redirectErrorStream(true);
        builder.environment().put("SPARK_REMOTE", "sc://127.0.0.1:" + Stage.CONNECT_PORT);
        Process process = builder.start();
        String output = new String(process.getInputStream().readAllBytes(), StandardCharsets.UTF_8);
        assertEquals(0, process.waitFor(), output);
        ReadTest.assertContains(output, Stage.rows(1, false, false).size() + " rows",
            Stage.rows(0, false, false).size() + " rows then", "insert|", "|delete");
        assertTrue(Files.exists(Stage.DATA.resolve("sets/docs-python/users/set.json")), output);
    }
}

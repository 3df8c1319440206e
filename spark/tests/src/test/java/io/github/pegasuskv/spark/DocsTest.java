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

    /** A reset has seen 4 of one site's 10 increments, and 9 of the other's, of which only 5 have arrived. */
    @Test
    void counters() throws Exception {
        Stage.SPARK.sql("CREATE OR REPLACE TEMPORARY VIEW stats AS SELECT hash_key, sort_key, cast(value AS binary) AS value FROM VALUES"
            + " ('a', 'counter/0/+1.3.x', '10'), ('a', 'counter/0/+2.7.y', '5'), ('a', 'counter/0/-2.7.y', '2'),"
            + " ('a', 'counter/0/=1.3.x', '{\"+1.3.x\":4,\"+2.7.y\":9}'), ('a', 'counter/0/=2.7.y', '{\"+1.3.x\":1}'),"
            + " ('a', 'counter/1800000000/+1.3.x', '7'), ('a', 'name', 'text'), ('b', 'counter/0/-1.3.x', '1')"
            + " AS t(hash_key, sort_key, value)");
        String query = Files.readString(Path.of("../../docs/formats/counter.md")).split("```sql\n")[1].split(";\n```")[0];
        assertEquals("[[a,0,4], [a,1800000000,7], [b,0,-1]]", Stage.SPARK.sql(query).orderBy("hash_key", "expiry").collectAsList().toString());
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

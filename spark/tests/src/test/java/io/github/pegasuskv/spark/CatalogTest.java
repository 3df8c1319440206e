package io.github.pegasuskv.spark;

import static io.github.pegasuskv.spark.ReadTest.assertContains;
import static io.github.pegasuskv.spark.ReadTest.assertRows;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.databind.JsonNode;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.List;
import java.util.Map;
import java.util.stream.Collectors;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** Tables that are read by name: in the catalog over a backup folder, in the session catalog, and as views. */
class CatalogTest {
    private static final SparkSession SPARK = Stage.SPARK;
    private static final JsonNode MOMENT = Stage.EXPECTED.get("moments").get(3); // a cut
    private static final Map<String, JsonNode> FIRST = Stage.rows(0, false, false);
    private static final Map<String, JsonNode> SECOND = Stage.rows(1, false, false);

    @BeforeAll
    static void define() {
        catalog("backups", Stage.root(0));
        catalog("history", MOMENT.get("root").asText());
        String options = " USING pegasus OPTIONS (table 'users', path '" + Stage.root(0) + "')";
        SPARK.sql("CREATE TABLE in_session" + options);
        SPARK.sql("CREATE TEMPORARY VIEW in_view" + options);
    }

    private static void catalog(String name, String path) {
        SPARK.conf().set("spark.sql.catalog." + name, PegasusCatalog.class.getName());
        SPARK.conf().set("spark.sql.catalog." + name + ".path", path);
    }

    static void assertRefused(Executable query, String... parts) {
        assertContains(Stage.messages(assertThrows(Exception.class, query)), parts);
    }

    private static void assertRefused(String sql, String... parts) {
        assertRefused(() -> SPARK.sql(sql).collectAsList(), parts);
    }

    private static List<String> tables(String sql) {
        return SPARK.sql(sql).collectAsList().stream().map(row -> row.<String>getAs("tableName")).collect(Collectors.toList());
    }

    @Test
    void listsTables() {
        assertEquals(List.of("small", "users"), tables("SHOW TABLES IN backups"));
        assertEquals(List.of("users"), tables("SHOW TABLES IN backups LIKE 'u*'"));
        assertEquals(0, SPARK.sql("SHOW NAMESPACES IN backups").count());
        assertFalse(SPARK.catalog().tableExists("backups.nobody"));
        assertRefused("SELECT * FROM backups.nobody", "TABLE_OR_VIEW_NOT_FOUND");
        assertRefused("SHOW TABLES IN backups.other", "SCHEMA_NOT_FOUND");
        SparkSession other = SPARK.newSession();
        other.conf().set("spark.sql.catalog.backups", PegasusCatalog.class.getName());
        other.conf().set("spark.sql.catalog.backups.path", Stage.root(0));
        other.sql("USE backups");
        assertEquals(SECOND.size(), other.sql("SELECT * FROM Users").count());
    }

    /** A newer backup of other tables hides none, and a catalog sees backups that come and go. */
    @Test
    void followsTheFolder() throws Exception {
        Path folder = Stage.copy(0, "catalog");
        catalog("growing", folder.toString());
        Path newest = folder.resolve("backups/" + Stage.id(1) + ".json");
        Path aside = Files.move(newest, folder.resolve("aside"));
        assertEquals(FIRST.size(), SPARK.table("growing.users").count());
        Files.move(aside, newest, StandardCopyOption.ATOMIC_MOVE);
        assertEquals(SECOND.size(), SPARK.table("growing.users").count());
        Path onlyUsers = Stage.files(Stage.DATA.resolve("history/backups"), ".json").get(0).toPath();
        Files.copy(onlyUsers, folder.resolve("backups").resolve(onlyUsers.getFileName()));
        assertEquals(List.of("small", "users"), tables("SHOW TABLES IN growing"));
        assertEquals(3, SPARK.table("growing.small").count());
    }

    @Test
    void travelsInTime() {
        assertRows(SECOND, SPARK.table("backups.users"));
        assertRows(FIRST, SPARK.sql("SELECT * FROM backups.users VERSION AS OF '" + Stage.id(0) + "'"));
        assertRows(FIRST, SPARK.sql("SELECT * FROM backups.users TIMESTAMP AS OF '" + Stage.cut(0) + "'"));
        assertRows(Stage.rows(MOMENT), SPARK.sql("SELECT * FROM history.users TIMESTAMP AS OF '" + MOMENT.get("id").asText() + "'"));
        assertEquals(SECOND.size(), SPARK.sql("SELECT * FROM backups.users VERSION AS OF 'latest'").count());
        assertEquals(FIRST.size(), SPARK.sql("SELECT * FROM backups.users VERSION AS OF '" + Stage.id(0).substring(0, 23) + "'").count());
        assertRefused("SELECT * FROM backups.users VERSION AS OF '2'", "begins the IDs of 2 backups");
        assertRefused("SELECT * FROM backups.users VERSION AS OF 7", "\"7\" is not a backup ID");
        assertRefused("SELECT * FROM backups.users TIMESTAMP AS OF '2000-01-01'", "no backup from 2000-01-01T00:00:00Z or before");
    }

    private static void assertHonoursOptions(String table) {
        assertRows(FIRST, SPARK.read().option("asOf", Stage.cut(0)).table(table));
        Map.of("backup", Stage.id(0), "ASOF", Stage.cut(0)).forEach((option, value) ->
            assertEquals(FIRST.size(), SPARK.read().option(option, value).table(table).count(), option));
        assertEquals(30, SPARK.read().option("hashKeyPrefix", "new").table(table).count());
        assertEquals(1, SPARK.read().option("hashKeyPrefix", "new").option("sortKeyPrefix", "7").table(table).count());
        assertEquals(Stage.rows(1, true, true).size(), SPARK.read().option("expired", true).option("tombstones", true).table(table).count());
        assertEquals(Stage.rows(1, true, false).size(), SPARK.read().option("liveAt", "2016-01-01").table(table).count());
        assertEquals(SECOND.size(), SPARK.table(table).count());
        for (String option : List.of("as_of", "location", "option.asof", "partitions")) {
            assertRefused(() -> SPARK.read().option(option, "x").table(table).count(), "unknown option " + option);
        }
        assertRefused(() -> SPARK.read().option("exact", "yes").table(table).count(), "option exact is \"yes\"");
    }

    @Test
    void honoursOptionsInTheCatalog() {
        assertHonoursOptions("backups.users");
        assertEquals(FIRST.size(), SPARK.read().option("versionAsOf", Stage.id(0)).table("backups.users").count());
        assertEquals(FIRST.size(), SPARK.read().option("timestampAsOf", Stage.cut(0)).table("backups.users").count());
    }

    @Test
    @Tag("spark4")
    void honoursOptionsOnSessionTablesAndViews() {
        assertHonoursOptions("in_session");
        assertHonoursOptions("in_view");
        SPARK.sql("CREATE TEMPORARY VIEW filtered AS SELECT * FROM in_view WHERE partition = 1");
        assertRefused("SELECT * FROM filtered WITH ('hashKeyPrefix' = 'new')", "view filtered is a query");
        SPARK.sql("CREATE TEMPORARY VIEW older AS SELECT * FROM in_view WITH ('backup' = '" + Stage.id(0) + "')");
        assertEquals(FIRST.size(), SPARK.table("older").count());
        SPARK.range(3).createOrReplaceTempView("unrelated");
        assertEquals(3, SPARK.sql("SELECT * FROM unrelated WITH ('asOf' = 'x')").count());
    }

    @Test
    @Tag("spark4")
    void eachMentionHasItsOwnOptions() {
        for (String table : List.of("backups.users", "in_session", "in_view")) {
            String old = "SELECT hash_key, sort_key FROM " + table + " WITH ('backup' = '" + Stage.id(0) + "')";
            String now = "SELECT hash_key, sort_key FROM " + table;
            assertEquals(30, SPARK.sql(now + " EXCEPT " + old).count(), table);
            Row counts = SPARK.sql("WITH a AS (" + old + ") SELECT count(*), (SELECT count(*) FROM " + table
                + "), (SELECT count(*) FROM " + table + " WITH ('hashKeyPrefix' = 'new')) FROM a").first();
            assertEquals(List.of((long) FIRST.size(), (long) SECOND.size(), 30L),
                List.of(counts.get(0), counts.get(1), counts.get(2)), table);
            assertRefused(now + " UNION " + now + " WITH ('asOff' = 'latest')", "unknown option asoff");
        }
        String version = "SELECT * FROM backups.users VERSION AS OF '" + Stage.id(1) + "'";
        assertEquals(SECOND.size() + 30, SPARK.sql(version + " UNION ALL " + version + " WITH ('hashKeyPrefix' = 'new')").count());
        assertRefused(version + " WITH ('asOf' = 'latest')", "cannot be combined with AS OF");
    }

    @Test
    @Tag("spark4")
    void optionsMayChangeTheColumns() {
        for (String table : List.of("backups.users", "in_session", "in_view")) {
            Dataset<Row> inserted = SPARK.sql("SELECT c.value FROM " + table + " WITH ('strings' = 'true', 'changesFrom' = '"
                + Stage.id(0) + "') c WHERE hash_key = 'new' AND sort_key = '7' AND change = 'insert'");
            assertEquals("new", inserted.first().getString(0), table);
        }
    }

    @Test
    void aCachedTableDoesNotAnswerForOtherOptions() {
        SPARK.sql("CACHE TABLE backups.users");
        try {
            assertEquals(FIRST.size(), SPARK.read().option("backup", Stage.id(0)).table("backups.users").count());
            assertEquals(FIRST.size(), SPARK.sql("SELECT * FROM backups.users VERSION AS OF '" + Stage.id(0) + "'").count());
        } finally {
            SPARK.catalog().clearCache();
        }
    }

    @Test
    void aQueryOverridesTheDefaultsOfACatalog() {
        catalog("pinned", Stage.root(0));
        SPARK.conf().set("spark.sql.catalog.pinned.backup", Stage.id(1));
        SPARK.conf().set("spark.sql.catalog.pinned.strings", "keys");
        assertEquals(30, SPARK.table("pinned.users").where("hash_key = 'new'").count());
        assertEquals(0, SPARK.read().option("asOf", Stage.cut(0)).table("pinned.users").where("hash_key = 'new'").count());
        SPARK.conf().set("spark.sql.catalog.pinned.backup", Stage.id(0)); // after its first use
        assertEquals(FIRST.size(), SPARK.table("pinned.users").count());
        catalog("misspelt", Stage.root(0));
        SPARK.conf().set("spark.sql.catalog.misspelt.keyFiles", "x");
        assertRefused("SHOW TABLES IN misspelt", "spark.sql.catalog.misspelt: unknown option keyfiles");
    }

    @Test
    void writesAreRefused() {
        assertRefused("DROP TABLE backups.users", "catalog backups is read-only");
        assertRefused("CREATE TABLE backups.copy AS SELECT 1 AS a", "catalog backups is read-only");
        assertRefused("INSERT INTO backups.users SELECT * FROM backups.users", "does not support append");
        Dataset<Row> one = SPARK.sql("SELECT 'h' AS hash_key, 'v' AS value");
        String folder = Stage.DATA.resolve("refused").toString();
        Map.of("partitons", "unknown option partitons", "asOf", "unknown option asof", "partitions", "option partitions is \"x\"")
            .forEach((option, message) ->
                assertRefused(() -> one.write().format("pegasus").option("table", "t").option(option, "x").save(folder), message));
        assertRefused(() -> one.write().format("pegasus").option("table", "t").option("partitions", 1).partitionBy("value")
            .save(folder), "__partition_columns");
        assertFalse(Files.exists(Path.of(folder)));
    }

    @Test
    @Tag("spark4")
    void writesToSessionTablesAreRefused() {
        assertRefused("INSERT INTO in_session WITH ('partitions' = '1') SELECT * FROM in_view", "does not support append");
        assertRefused(() -> SPARK.table("in_view").write().format("pegasus").option("table", "t").option("partitions", 1)
            .saveAsTable("saved"), "does not support");
        assertFalse(SPARK.catalog().tableExists("saved"));
    }
}

package io.github.pegasuskv.spark;

import static io.github.pegasuskv.spark.CatalogTest.assertRefused;
import static io.github.pegasuskv.spark.ReadTest.assertContains;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import java.util.List;
import java.util.Map;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** Option strings. */
class StringsTest {
    private static Dataset<Row> users(String strings) {
        return Stage.users(0).option("strings", strings).load();
    }

    @Test
    void selectsColumns() {
        Map.of("true", "string,sort_key:string,value:string", "keys", "string,sort_key:string,value:binary",
            "values", "binary,sort_key:binary,value:string", "false", "binary,sort_key:binary,value:binary")
            .forEach((option, types) -> assertContains(users(option).schema().catalogString(), "hash_key:" + types));
        assertRefused(() -> users("utf8"), "option strings is \"utf8\"");
    }

    /** Each filter is pushed down, and selects what Spark selects when it compares the strings itself. */
    @Test
    void keepsPushDown() {
        Dataset<Row> cast = Stage.users(0).load()
            .selectExpr("cast(hash_key as string) as hash_key", "cast(sort_key as string) as sort_key", "timetag").cache();
        for (String filter : List.of("hash_key = 'user00007'", "hash_key IN ('a', '\u00e9t\u00e9')", "hash_key LIKE 'user001%'",
                "hash_key LIKE '\u00e9%'", "hash_key > 'a' AND hash_key <= 'user00002' AND sort_key >= 's1'",
                "hash_key > '\uff5e'", "sort_key LIKE 'only-1%'", "sort_key = 's2'")) {
            Dataset<Row> read = users("keys").where(filter);
            List<Row> want = cast.where(filter).select("timetag").sort("timetag").collectAsList();
            assertFalse(want.isEmpty(), filter);
            assertEquals(want, read.select("timetag").sort("timetag").collectAsList(), filter);
            assertFalse(read.queryExecution().optimizedPlan().toString().contains("Filter"), filter);
        }
        cast.unpersist();
        assertContains(Stage.plan(users("true").where("hash_key = 'a'")), "1 of 8 partitions");
    }

    @Test
    void refusesBytesThatAreNotUtf8() {
        Row text = users("true").where("hash_key = '\u00e9t\u00e9' AND sort_key = 's'").first();
        assertEquals("\u00e9t\u00e9s", text.getAs("value"));
        assertRefused(() -> users("keys").where("hash_key = 'a'").collectAsList(),
            "column sort_key is not valid UTF-8 in the row with hash key X'61' and sort key X'ff'");
        assertRefused(() -> users("true").where("hash_key = 'user00007'").collectAsList(), "column value is not valid UTF-8");
        // Pushed down, this literal would turn into U+FFFD and match nothing.
        assertRefused(() -> users("keys").where("hash_key = cast(X'ff' as string)").collectAsList(), "is not valid UTF-8");
    }

    @Test
    @Tag("spark4")
    void leavesCollationsToSpark() {
        Dataset<Row> users = users("keys").where("hash_key LIKE 'user%'");
        assertEquals(3, users.where("hash_key = 'USER00007' COLLATE UTF8_LCASE").count());
    }
}

package io.github.pegasuskv.spark;

import static org.junit.jupiter.api.Assertions.assertEquals;

import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;

/** The last step of `make drill`: Spark must find the same rows at a point in time as the restore did. */
@Tag("drill")
class DrillTest {
    @Test
    void countAtPointInTime() {
        SparkSession spark = SparkSession.builder().master("local[2]").config("spark.ui.enabled", "false")
            .config("spark.driver.host", "127.0.0.1").config("spark.driver.bindAddress", "127.0.0.1").getOrCreate();
        Row found = spark.read().format("pegasus").option("asOf", System.getProperty("pegasus.at")).option("exact", true)
            .option("keyFile", System.getProperty("pegasus.keys"))
            .load(System.getProperty("pegasus.from")).selectExpr("count(*)", "sum(crc32(value))").first();
        spark.stop();
        assertEquals(Long.getLong("pegasus.rows"), found.getLong(0), "rows");
        assertEquals(Long.getLong("pegasus.checksum"), found.getLong(1), "sum of the CRC-32 of all values");
        System.out.printf("counted %d rows%n", found.getLong(0));
    }
}

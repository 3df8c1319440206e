package io.github.pegasuskv.examples;

import java.io.IOException;
import java.io.OutputStream;
import java.time.Instant;
import java.util.concurrent.TimeoutException;
import org.apache.spark.sql.Dataset;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.SparkSession;
import org.apache.spark.sql.streaming.StreamingQuery;
import org.apache.spark.sql.streaming.StreamingQueryException;
import org.apache.spark.sql.streaming.Trigger;

/**
 * Rebuilds a table from its change feed, with nothing but Spark's Kafka source.
 *
 * <p>Arguments: BROKERS TOPIC OUTPUT. The job follows the topic until its standard input ends, and
 * then writes the rows to the folder OUTPUT as JSON Lines. It keeps the table in memory; for a large
 * one, use the output mode "update" and merge each batch into your store.
 */
public final class RebuildTable {
  private RebuildTable() {}

  // All records of a key are in one partition of the topic, so the highest offset is the newest.
  private static final String NEWEST =
      "SELECT string(key) AS key, max_by(string(value), offset) AS event FROM feed GROUP BY 1";

  // Deletes, tombstones and resolved timestamps have no "after". The delete of an expired row
  // comes later than its expiry.
  private static final String ROWS =
      "SELECT e.after.* FROM (SELECT from_json(event, 'after STRUCT<hash_key: STRING,"
          + " sort_key: STRING, value: STRING, expire_at: BIGINT>') AS e FROM newest)"
          + " WHERE e.after IS NOT NULL"
          + " AND (e.after.expire_at IS NULL OR e.after.expire_at > unix_timestamp())";

  public static void main(String[] args)
      throws IOException, StreamingQueryException, TimeoutException {
    if (args.length != 3) {
      System.err.println("usage: RebuildTable BROKERS TOPIC OUTPUT");
      System.exit(2);
    }
    SparkSession spark = SparkSession.builder().appName("rebuild " + args[1]).getOrCreate();
    Dataset<Row> feed =
        spark
            .readStream()
            .format("kafka")
            .option("kafka.bootstrap.servers", args[0])
            .option("subscribe", args[1])
            .option("startingOffsets", "earliest")
            .load();
    feed.createOrReplaceTempView("feed");
    StreamingQuery query =
        spark
            .sql(NEWEST)
            .writeStream()
            .outputMode("complete")
            .format("memory")
            .queryName("newest")
            .trigger(Trigger.ProcessingTime("3 seconds"))
            .start();

    catchUp(query);
    System.out.println("following " + args[1]);
    System.in.transferTo(OutputStream.nullOutputStream());
    catchUp(query);
    query.stop();
    spark.sql(ROWS).coalesce(1).write().json(args[2]);
    System.out.println("batches: " + (query.lastProgress().batchId() + 1));
    spark.stop();
  }

  /** Waits for a batch that begins later. With resolved timestamps, the topic is never idle. */
  private static void catchUp(StreamingQuery query) throws StreamingQueryException {
    Instant now = Instant.now();
    while (query.lastProgress() == null
        || Instant.parse(query.lastProgress().timestamp()).isBefore(now)) {
      query.awaitTermination(200);
    }
  }
}

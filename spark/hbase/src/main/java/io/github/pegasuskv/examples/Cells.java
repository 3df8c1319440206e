package io.github.pegasuskv.examples;

import java.sql.Timestamp;
import java.time.Instant;
import java.util.AbstractMap;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import org.apache.hadoop.hbase.Cell;
import org.apache.hadoop.hbase.CellUtil;
import org.apache.hadoop.hbase.HConstants;
import org.apache.hadoop.hbase.PrivateCellUtil;
import org.apache.hadoop.hbase.Tag;
import org.apache.hadoop.hbase.TagType;
import org.apache.hadoop.hbase.client.Result;
import org.apache.hadoop.hbase.util.Bytes;
import org.apache.spark.TaskContext;
import org.apache.spark.api.java.function.FlatMapFunction;
import org.apache.spark.sql.Row;
import org.apache.spark.sql.RowFactory;
import org.apache.spark.sql.types.StructType;
import org.apache.spark.util.CollectionAccumulator;

/** Turns each HBase cell into a Pegasus row, and counts. Each task has its own copy. */
final class Cells implements FlatMapFunction<Result, Row> {
    static final StructType SCHEMA = StructType.fromDDL("hash_key BINARY, sort_key BINARY, value BINARY, expire_ts TIMESTAMP");

    // The limits of Pegasus: keys and value of a row in a dataset, the same in a write by default, and the latest expiry.
    private static final int MAX_ROW_BYTES = (8 << 20) - 2;
    private static final int MAX_WRITE_BYTES = 1 << 20;
    private static final long MAX_EXPIRY_MS = Instant.parse("2016-01-01T00:00:00Z").plusSeconds(Integer.MAX_VALUE).toEpochMilli();

    private static final String ROWS = "HBase rows (hash keys)";
    private static final String CELLS = "HBase cells (Pegasus rows)";

    private final Map<String, Integer> ttls; // seconds, by family
    private final boolean withFamily;
    private final CollectionAccumulator<Map.Entry<Integer, Map<String, Long>>> tasks;
    private final Map<String, Long> counts = new TreeMap<>();
    private byte[] lastRow;

    Cells(Map<String, Integer> ttls, boolean withFamily, CollectionAccumulator<Map.Entry<Integer, Map<String, Long>>> tasks) {
        this.ttls = ttls;
        this.withFamily = withFamily;
        this.tasks = tasks;
    }

    @Override
    public Iterator<Row> call(Result batch) {
        if (lastRow == null) {
            tasks.add(new AbstractMap.SimpleEntry<>(TaskContext.getPartitionId(), counts)); // sent when the task ends
        }
        count(ROWS, !Arrays.equals(batch.getRow(), lastRow));
        lastRow = batch.getRow();
        List<Row> rows = new ArrayList<>();
        for (Cell cell : batch.rawCells()) {
            byte[] family = CellUtil.cloneFamily(cell);
            byte[] qualifier = CellUtil.cloneQualifier(cell);
            // The name of a family cannot contain a colon, so no two columns get the same sort key.
            byte[] sortKey = withFamily ? CellUtil.makeColumn(family, qualifier) : qualifier;
            int bytes = lastRow.length + sortKey.length + cell.getValueLength();
            if (bytes > MAX_ROW_BYTES) {
                throw new IllegalArgumentException("row " + Bytes.toStringBinary(lastRow) + ", column " + Bytes.toStringBinary(sortKey)
                    + " has " + bytes + " bytes, and Pegasus stores at most " + MAX_ROW_BYTES + ": delete or divide that cell");
            }
            count(CELLS, true);
            count("warning: cells over 1 MiB, which clients can write only with a higher limits.write_request_bytes",
                bytes > MAX_WRITE_BYTES);
            count("warning: cells that lose their ACL or visibility label", PrivateCellUtil.getTag(cell, TagType.ACL_TAG_TYPE).isPresent()
                || PrivateCellUtil.getTag(cell, TagType.VISIBILITY_TAG_TYPE).isPresent());
            rows.add(RowFactory.create(lastRow, sortKey, CellUtil.cloneValue(cell), expiry(cell, ttls.get(Bytes.toString(family)))));
        }
        return rows.iterator();
    }

    /** When the shorter of the family's and the cell's TTL ends, rounded up to a second; null is never. */
    private Timestamp expiry(Cell cell, int familyTtl) {
        long ttl = Math.min(familyTtl == HConstants.FOREVER ? Long.MAX_VALUE : familyTtl * 1000L,
            PrivateCellUtil.getTag(cell, TagType.TTL_TAG_TYPE).map(Tag::getValueAsLong).orElse(Long.MAX_VALUE));
        if (ttl == Long.MAX_VALUE) {
            return null;
        }
        boolean tooLate = ttl > MAX_EXPIRY_MS - cell.getTimestamp();
        count("warning: cells that expire after 2084 in HBase, and never in Pegasus", tooLate);
        count("cells that expire", !tooLate);
        return tooLate ? null : new Timestamp((cell.getTimestamp() + ttl + 999) / 1000 * 1000);
    }

    private void count(String what, boolean applies) {
        if (applies) {
            counts.merge(what, 1L, Long::sum);
        }
    }

    /** Prints the totals on the driver. A task that Spark ran again counts once. */
    void printCounts() {
        Map<Integer, Map<String, Long>> byTask = new TreeMap<>();
        tasks.value().forEach(task -> byTask.put(task.getKey(), task.getValue()));
        Map<String, Long> totals = new TreeMap<>(Map.of(ROWS, 0L, CELLS, 0L));
        byTask.values().forEach(task -> task.forEach((what, n) -> totals.merge(what, n, Long::sum)));
        totals.forEach((what, n) -> System.out.println(what + ": " + n));
    }
}

package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.backup.Rows.Source;
import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import io.github.pegasuskv.spark.format.Keys;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import org.apache.hadoop.conf.Configuration;

/**
 * Divides partitions into ranges of encoded keys that can be read one at a time. The SSTables that begin within a range
 * add up to the split size at most, unless a single one is larger. A reader also needs those that reach into the range
 * from below: level 0, and at most one of each other level.
 */
public final class KeyRanges {
    /** Selects 512 MiB, or the size of the log to replay if that is larger, since each range reads the whole log. */
    public static final long DEFAULT_SIZE = 0;

    private static final long DEFAULT_BYTES = 512L << 20;
    private static final int GROUPS_AT_ONCE = 8;

    private KeyRanges() {}

    /** Returns the ranges of each group of partitions that are read together. They are in order and cover all keys. */
    public static List<List<Range>> of(List<List<Source>> groups, KeySelection selection, long splitBytes,
            Configuration conf) throws IOException {
        List<List<Range>> all = new ArrayList<>();
        try (ReadAhead<List<Source>, List<Range>> planned =
                new ReadAhead<>(groups, GROUPS_AT_ONCE, group -> ofGroup(group, selection, splitBytes, conf))) {
            while (all.size() < groups.size()) {
                all.add(planned.next());
            }
        }
        return all;
    }

    private static List<Range> ofGroup(List<Source> group, KeySelection selection, long splitBytes, Configuration conf)
            throws IOException {
        long limit = splitBytes != DEFAULT_SIZE ? splitBytes
            : Math.max(DEFAULT_BYTES, group.stream().mapToLong(s -> s.log.bytes()).sum());
        if (group.stream().flatMap(s -> s.partition.files.stream()).mapToLong(f -> f.bytes).sum() <= limit) {
            return List.of(Range.ALL);
        }
        List<Version.Table> tables = new ArrayList<>();
        for (Source source : group) {
            tables.addAll(Version.read(source, conf).tables());
        }
        tables.removeIf(t -> !Keys.isRow(t.smallest) || !selection.overlaps(t.smallest, t.largest));
        tables.sort(Comparator.comparing(t -> t.smallest, Arrays::compareUnsigned));
        return divide(tables, limit);
    }

    private static List<Range> divide(List<Version.Table> tables, long limit) {
        List<Range> ranges = new ArrayList<>();
        byte[] lower = new byte[0];
        byte[] previous = null;
        long bytes = 0;
        for (Version.Table table : tables) {
            if (previous != null && bytes + table.bytes > limit && !Arrays.equals(previous, table.smallest)) {
                ranges.add(new Range(lower, table.smallest));
                lower = table.smallest;
                bytes = 0;
            }
            bytes += table.bytes;
            previous = table.smallest;
        }
        ranges.add(new Range(lower, null));
        return ranges;
    }
}

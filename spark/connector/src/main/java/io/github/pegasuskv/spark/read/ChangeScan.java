package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Rows;
import io.github.pegasuskv.spark.backup.Rows.Source;
import io.github.pegasuskv.spark.backup.Rows.Visibility;
import io.github.pegasuskv.spark.backup.Snapshot;
import io.github.pegasuskv.spark.format.Digest;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import java.io.IOException;
import java.math.BigInteger;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.BitSet;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.spark.sql.connector.read.InputPartition;
import org.apache.spark.sql.types.StructType;

/**
 * Compares two states of a table, which may have different partition counts. A row's partition is its hash modulo the count, so with g the
 * greatest common divisor of both counts, partitions that are equal modulo g hold the same keys on both sides. Each key range of these g
 * classes is one task, which reads both sides in the order of keys. Classes whose digests are equal are not read.
 */
final class ChangeScan {
    private ChangeScan() {}

    static TableScan<Part> of(BackupTable.Resolved table, Task task, StructType columns) {
        Side before = new Side(table, table.from);
        Side after = new Side(table, table.snapshot);
        boolean timetags = table.request.timetags;
        int classes = BigInteger.valueOf(before.count()).gcd(BigInteger.valueOf(after.count())).intValue();
        List<Part> parts = new ArrayList<>();
        BitSet wanted = task.selection().partitions(classes);
        for (int i = wanted.nextSetBit(0); i >= 0; i = wanted.nextSetBit(i + 1)) {
            Part part = new Part(before.ofClass(i, classes), after.ofClass(i, classes), Range.ALL);
            if (!part.isEqual(before.visibility, after.visibility, !timetags)) {
                parts.add(part);
            }
        }
        String description = "changes from " + table.from + ": " + parts.size() + " of " + classes + " parts differ, " + task.selection();
        Visibility atBefore = before.visibility;
        Visibility atAfter = after.visibility;
        Text text = table.request.text;
        return new TableScan<>(divide(table, parts, task), description, columns,
            part -> new Changes(part, task, atBefore, atAfter, ChangeColumn.of(columns), text, timetags));
    }

    private static List<Part> divide(BackupTable.Resolved table, List<Part> classes, Task task) {
        List<List<Source>> groups = new ArrayList<>();
        for (Part part : classes) {
            groups.add(Stream.concat(part.before.stream(), part.after.stream()).collect(Collectors.toList()));
        }
        List<List<Range>> ranges = table.ranges(groups, task.selection());
        List<Part> parts = new ArrayList<>();
        for (int i = 0; i < classes.size(); i++) {
            for (Range range : ranges.get(i)) {
                parts.add(new Part(classes.get(i).before, classes.get(i).after, range));
            }
        }
        return parts;
    }

    /** One state of the table. Unless a time was asked for, it is as it was then. */
    private static final class Side {
        final Snapshot snapshot;
        final Visibility visibility;

        Side(BackupTable.Resolved table, Snapshot snapshot) {
            this.snapshot = snapshot;
            this.visibility = new Visibility(table.request.liveSeconds(snapshot.seconds(), snapshot.seconds()), false, false);
        }

        int count() {
            return snapshot.table.partitionCount;
        }

        List<Source> ofClass(int index, int classes) {
            List<Source> sources = new ArrayList<>();
            for (int i = index; i < count(); i += classes) {
                sources.add(snapshot.source(i));
            }
            return sources;
        }
    }

    /** Partitions that hold the same keys on both sides. */
    static final class Part implements InputPartition {
        private static final long serialVersionUID = 1;

        private final List<Source> before;
        private final List<Source> after;
        private final Range range;

        Part(List<Source> before, List<Source> after, Range range) {
            this.before = before;
            this.after = after;
            this.range = range;
        }

        boolean isEqual(Visibility atBefore, Visibility atAfter, boolean withoutTimetags) {
            return isKnown(before, atBefore) && isKnown(after, atAfter)
                && digest(before, withoutTimetags).equals(digest(after, withoutTimetags));
        }

        private static boolean isKnown(List<Source> sources, Visibility visibility) {
            return sources.stream().allMatch(s -> s.isKnownAt(visibility.atSeconds));
        }

        private static Digest digest(List<Source> sources, boolean withoutTimetags) {
            Digest sum = new Digest(withoutTimetags);
            sources.forEach(s -> sum.merge(s.partition.digest.digest(withoutTimetags)));
            return sum;
        }
    }

    /** Walks both sides at once. */
    private static final class Changes implements TableScan.Cursor {
        private final MergedRows before;
        private final MergedRows after;
        private final ChangeColumn[] columns;
        private final Text text;
        private final boolean timetags;
        private int order; // of the rows that were seen last: which sides have to go on

        Changes(Part part, Task task, Visibility atBefore, Visibility atAfter, ChangeColumn[] columns, Text text,
                boolean timetags) throws IOException {
            this.columns = columns;
            this.text = text;
            this.timetags = timetags;
            before = new MergedRows(task, part.before, part.range, atBefore);
            try {
                after = new MergedRows(task, part.after, part.range, atAfter);
            } catch (IOException | RuntimeException e) {
                before.close();
                throw e;
            }
        }

        @Override
        public boolean next(Object[] row) throws IOException {
            do {
                if (order <= 0) {
                    before.next();
                }
                if (order >= 0) {
                    after.next();
                }
                if (before.row() == null && after.row() == null) {
                    return false;
                }
                order = before.row() == null ? 1 : after.row() == null ? -1 : MergedRows.compare(before.row(), after.row());
            } while (order == 0 && same(before.row(), after.row()));
            for (int i = 0; i < columns.length; i++) {
                row[i] = columns[i].of(order <= 0 ? before : null, order >= 0 ? after : null, text);
            }
            return true;
        }

        private boolean same(Rows a, Rows b) {
            return a.expiry() == b.expiry() && (!timetags || a.timetag() == b.timetag()) && Arrays.equals(a.data(), b.data());
        }

        @Override
        public void close() throws IOException {
            try (before; after) { // both, whatever becomes of one
                order = 0;
            }
        }
    }
}

package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Rows;
import io.github.pegasuskv.spark.backup.Rows.Source;
import io.github.pegasuskv.spark.backup.Rows.Visibility;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import org.apache.spark.sql.connector.read.InputPartition;
import org.apache.spark.sql.types.DataTypes;
import org.apache.spark.sql.types.StructType;

/**
 * Answers count(*) with one number for each part of the table. What the manifest knows is not read: the number of live rows, as long as
 * none of them has expired since the cut.
 */
final class CountScan {
    private static final StructType COLUMNS = new StructType().add("count(*)", DataTypes.LongType, false);

    private CountScan() {}

    static TableScan<Part> of(BackupTable.Resolved table, List<Source> sources, Task task, Visibility visibility) {
        List<Source> unknown = new ArrayList<>();
        long known = 0;
        for (Source source : sources) {
            if (task.selection().isAll() && visibility.isLive() && source.isKnownAt(visibility.atSeconds)) {
                known += source.partition.digest.rows;
            } else {
                unknown.add(source);
            }
        }
        List<Part> parts = new ArrayList<>();
        Slice.of(table, unknown, task.selection()).forEach(slice -> parts.add(new Part(0, slice)));
        String description = "count: " + unknown.size() + " partitions are read, " + known + " rows are known";
        parts.add(new Part(known, null));
        return new TableScan<>(parts, description, COLUMNS, part -> new Counted(part.count(task, visibility)));
    }

    /** A number that is known, or a slice whose rows have to be counted. */
    static final class Part implements InputPartition {
        private static final long serialVersionUID = 1;

        private final long known;
        private final Slice slice;

        Part(long known, Slice slice) {
            this.known = known;
            this.slice = slice;
        }

        long count(Task task, Visibility visibility) throws IOException {
            if (slice == null) {
                return known;
            }
            long n = 0;
            for (Range range : slice.ranges) {
                try (Rows rows = task.open(slice.source, range, visibility, false)) {
                    while (rows.next()) {
                        n++;
                    }
                }
            }
            return n;
        }
    }

    /** One row with one number. */
    private static final class Counted implements TableScan.Cursor {
        private final long count;
        private boolean told;

        Counted(long count) {
            this.count = count;
        }

        @Override
        public boolean next(Object[] row) {
            row[0] = count;
            boolean first = !told;
            told = true;
            return first;
        }

        @Override
        public void close() {}
    }
}

package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Rows.Source;
import io.github.pegasuskv.spark.format.KeySelection;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Collectors;
import org.apache.spark.sql.catalyst.InternalRow;
import org.apache.spark.sql.catalyst.expressions.GenericInternalRow;
import org.apache.spark.sql.connector.read.HasPartitionKey;

/** The work of one task: key ranges of one partition, which it fetches, reads and removes one after the other. */
final class Slice implements HasPartitionKey {
    private static final long serialVersionUID = 1;

    final Source source;
    final List<Range> ranges;

    private Slice(Source source, List<Range> ranges) {
        this.source = source;
        this.ranges = ranges;
    }

    /** Divides partitions into tasks: one for each key range, unless option taskPerPartition is set. */
    static List<Slice> of(BackupTable.Resolved table, List<Source> sources, KeySelection selection) {
        List<List<Range>> ranges = table.ranges(sources.stream().map(List::of).collect(Collectors.toList()), selection);
        List<Slice> slices = new ArrayList<>();
        for (int i = 0; i < sources.size(); i++) {
            Source source = sources.get(i);
            if (table.request.taskPerPartition) {
                slices.add(new Slice(source, ranges.get(i)));
            } else {
                ranges.get(i).forEach(range -> slices.add(new Slice(source, List.of(range))));
            }
        }
        return slices;
    }

    @Override
    public InternalRow partitionKey() {
        return new GenericInternalRow(new Object[] {source.partition.index});
    }
}

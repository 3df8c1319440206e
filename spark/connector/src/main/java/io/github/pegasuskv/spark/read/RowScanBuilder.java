package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Rows.Source;
import io.github.pegasuskv.spark.backup.Rows.Visibility;
import io.github.pegasuskv.spark.backup.Snapshot;
import java.util.List;
import org.apache.spark.sql.connector.expressions.aggregate.AggregateFunc;
import org.apache.spark.sql.connector.expressions.aggregate.Aggregation;
import org.apache.spark.sql.connector.expressions.aggregate.CountStar;
import org.apache.spark.sql.connector.read.Scan;
import org.apache.spark.sql.connector.read.SupportsPushDownAggregates;
import org.apache.spark.sql.connector.read.SupportsPushDownLimit;

/** Takes from Spark what can be done while rows are read: filters on keys and partitions, columns, a limit, and count(*). */
final class RowScanBuilder extends TableScanBuilder implements SupportsPushDownLimit, SupportsPushDownAggregates {
    private int limit = RowScan.NO_LIMIT;
    private boolean count;

    RowScanBuilder(BackupTable.Resolved table) {
        super(table, RowColumn.schema(table.request.text));
    }

    @Override
    public boolean pushLimit(int rows) {
        limit = rows;
        return true; // for each partition: Spark limits their union
    }

    @Override
    public boolean pushAggregation(Aggregation aggregation) {
        AggregateFunc[] functions = aggregation.aggregateExpressions();
        count = aggregation.groupByExpressions().length == 0 && functions.length == 1 && functions[0] instanceof CountStar;
        return count; // for each partition: Spark adds them up
    }

    @Override
    public Scan build() {
        Snapshot snapshot = table.snapshot;
        int partitions = snapshot.table.partitionCount;
        List<Source> sources = snapshot.sources();
        sources.removeIf(s -> !filters.wants(s.partition.index, partitions));
        Visibility visibility = new Visibility(table.liveSeconds(), table.request.expired, table.request.tombstones);
        if (count) {
            return CountScan.of(table, sources, task(), visibility);
        }
        List<Slice> slices = Slice.of(table, sources, filters.selection());
        String description = sources.size() + " of " + partitions + " partitions in " + slices.size() + " tasks, "
            + filters.selection();
        return new RowScan(slices, sources, description, task(), visibility, columns, table.request.text, limit);
    }
}

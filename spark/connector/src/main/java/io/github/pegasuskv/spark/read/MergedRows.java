package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Rows;
import io.github.pegasuskv.spark.backup.Rows.Source;
import io.github.pegasuskv.spark.backup.Rows.Visibility;
import io.github.pegasuskv.spark.format.KeySelection.Range;
import java.io.Closeable;
import java.io.IOException;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import java.util.PriorityQueue;

/** The rows of several partitions of one table in the order of their keys. */
final class MergedRows implements Closeable {
    private final List<Rows> all = new ArrayList<>();
    private final PriorityQueue<Rows> queue = new PriorityQueue<>(MergedRows::compare);
    private Rows current;

    MergedRows(Task task, List<Source> sources, Range range, Visibility visibility) throws IOException {
        try {
            for (Source source : sources) {
                Rows rows = task.open(source, range, visibility, true);
                all.add(rows);
                if (rows.next()) {
                    queue.add(rows);
                }
            }
        } catch (IOException | RuntimeException e) {
            close();
            throw e;
        }
    }

    /** Goes to the next row; false when there is none. */
    boolean next() throws IOException {
        if (current != null && current.next()) {
            queue.add(current);
        }
        current = queue.poll();
        return current != null;
    }

    /** The row that it stands at. */
    Rows row() {
        return current;
    }

    static int compare(Rows a, Rows b) {
        return Arrays.compareUnsigned(a.key(), 0, a.keyLength(), b.key(), 0, b.keyLength());
    }

    @Override
    public void close() throws IOException {
        for (Rows rows : all) {
            rows.close();
        }
    }
}

package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.format.Place;
import java.io.Serializable;
import java.util.Arrays;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;

/**
 * The cuts that a log archive has of a table. A cut is one moment of all its partitions: what each of them has before its barrier in the
 * log. It counts if one partition says so behind it.
 */
final class Cuts {
    private final Map<String, Cut> byId = new HashMap<>();

    /** What the index of a segment says of a cut in one partition. Fields are named as in it. */
    static final class Mark implements Serializable {
        private static final long serialVersionUID = 1;

        public String id;
        public Place place; // of the barrier
        public long atMicros;
        public boolean counted; // it is no barrier: the cut counts
        public int partitions; // the count under which it was logged, 0: that of its segment
    }

    /** A cut, as far as it is known. */
    static final class Cut {
        Place[] barriers; // by partition; null: none was seen
        long atMicros; // the stamp of the last barrier
        private boolean counted;

        private boolean isWhole() {
            return counted && barriers != null && Arrays.stream(barriers).allMatch(b -> b != null);
        }
    }

    /** Takes what the log of a partition says. The same may be said twice. */
    void add(int partition, int partitions, Mark mark) {
        Cut cut = byId.computeIfAbsent(mark.id, id -> new Cut());
        if (mark.counted) { // a split may lie between a barrier and its release
            cut.counted = true;
            return;
        }
        int count = mark.partitions > 0 ? Math.min(mark.partitions, partitions) : partitions;
        if (cut.barriers == null) {
            cut.barriers = new Place[count];
        }
        if (count == cut.barriers.length && partition < count) {
            cut.barriers[partition] = mark.place;
            cut.atMicros = Math.max(cut.atMicros, mark.atMicros);
        }
    }

    /** The newest one that counts, of those that are not later than a time; null if there is none. */
    Cut newest(long atMicros) {
        return byId.values().stream().filter(c -> c.isWhole() && c.atMicros <= atMicros).max(Comparator.comparingLong(c -> c.atMicros))
            .orElse(null);
    }
}

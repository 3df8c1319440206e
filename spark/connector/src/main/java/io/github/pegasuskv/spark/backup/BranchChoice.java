package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.backup.LogArchive.Log;
import io.github.pegasuskv.spark.backup.LogArchive.Run;
import io.github.pegasuskv.spark.format.Timelines;
import io.github.pegasuskv.spark.format.Values;
import java.io.IOException;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.function.ToLongFunction;
import java.util.stream.Collectors;

/**
 * Decides which history of a table is read. The connector cannot ask a cluster which one is live,
 * so it takes the only one that covers the time, or the one that option history names.
 */
final class BranchChoice {
    /** Two histories that end within this time of each other may both still be written. */
    private static final long CONCURRENT_MICROS = 60_000_000;

    private final Long wanted; // a timeline of the history that was named; null: none was
    private long during; // a stamp within that history, by which other partitions find it; 0: not found

    /** The backup is not the start of the history that is meant. An older one may be. */
    static final class OtherHistoryException extends IOException {
        private static final long serialVersionUID = 1;

        OtherHistoryException(String message) {
            super(message);
        }
    }

    BranchChoice(Long wanted) {
        this.wanted = wanted;
    }

    /** Looks for the named history among the branches of one partition. */
    void locate(List<Run> runs, Log log) {
        if (wanted == null || during != 0) {
            return;
        }
        List<Branch> all = Branch.of(runs, log);
        List<Branch> named = named(all);
        if (named.size() == 1) {
            during = (named.get(0).since(all) + named.get(0).toMicros) / 2;
        }
    }

    /** Fails unless {@link #locate} has found the named history. */
    void requireLocated() throws OtherHistoryException {
        if (wanted != null && during == 0) {
            throw new OtherHistoryException("the log archive has no history " + Timelines.idText(wanted)
                + " of the table near that time: leave option history out to list them");
        }
    }

    private List<Branch> named(List<Branch> all) {
        List<Branch> ending = all.stream().filter(b -> b.tip() == wanted).collect(Collectors.toList());
        return !ending.isEmpty() ? ending : all.stream().filter(b -> b.passes(wanted)).collect(Collectors.toList());
    }

    /** Picks the branch of a log that is followed to a time. It need not reach the time. */
    Branch choose(List<Run> runs, Log log, long at) throws IOException {
        List<Branch> all = Branch.of(runs, log);
        List<Branch> meant = wanted == null ? all : named(all);
        if (meant.isEmpty()) {
            ToLongFunction<Branch> away = b -> Math.max(0, Math.max(b.since(all) - during, during - b.toMicros));
            long nearest = all.stream().mapToLong(away).min().orElse(0);
            meant = all.stream().filter(b -> away.applyAsLong(b) == nearest).collect(Collectors.toList());
        }
        Branch best = Collections.max(meant, Comparator.comparingLong(b -> b.toMicros));
        if (wanted == null && runs.stream().anyMatch(r -> bypasses(r, log))) {
            throw new OtherHistoryException("the log archive also has a history of partition " + log.partition
                + " that lacks the backup, as after a disk rollback: take a backup, or set option history to "
                + best.describe(all));
        }
        if (meant.stream().anyMatch(b -> b != best && competes(b, best, Math.min(at, best.toMicros)))) {
            throw new IOException("the log archive has " + all.size() + " histories of partition " + log.partition
                + ", as after a disk rollback or from a cloned data directory: "
                + all.stream().map(b -> b.describe(all)).collect(Collectors.joining(", ")) + "; choose one with option history");
        }
        if (best.contradicted && best.toMicros < at) {
            throw new IOException("the log of partition " + log.partition + " continues in two histories after "
                + Values.instant(best.toMicros) + ", as after a disk rollback: choose an earlier time, or a later backup");
        }
        return best;
    }

    /** Whether a run that was written after a backup proves that its log did not pass through it. */
    private static boolean bypasses(Run r, Log log) {
        if (r.last.epoch != log.start.epoch || r.toMicros <= log.startMicros) {
            return false;
        }
        long theirs = r.timelines.at(log.start.index);
        boolean known = theirs != 0 || r.prev.index <= log.start.index; // a later run may still name that timeline
        return r.last.index < log.start.index || log.timeline != 0 && known && theirs != log.timeline;
    }

    /** Whether a branch may be meant as well as the one that reaches furthest. */
    private static boolean competes(Branch b, Branch best, long at) {
        long ownWrites = best.leavesAt(b);
        boolean differ = Math.min(b.leavesAt(best), ownWrites) <= at;
        boolean concurrent = b.toMicros > ownWrites && at - b.toMicros < CONCURRENT_MICROS;
        return differ && (b.toMicros >= at || at < ownWrites || concurrent);
    }
}

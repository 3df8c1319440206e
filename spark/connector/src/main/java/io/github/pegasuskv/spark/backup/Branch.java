package io.github.pegasuskv.spark.backup;

import io.github.pegasuskv.spark.backup.LogArchive.Log;
import io.github.pegasuskv.spark.backup.LogArchive.Run;
import io.github.pegasuskv.spark.format.Place;
import io.github.pegasuskv.spark.format.Timelines;
import io.github.pegasuskv.spark.format.Values;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;

/**
 * One history of a partition, from the start of a log as far as the archive has it without a break.
 * After a disk rollback the same indexes are used again, so the runs of a partition form a tree.
 */
final class Branch {
    final Timelines timelines;
    final List<Run> runs = new ArrayList<>();
    long toMicros; // entries up to this stamp are known
    /** Whether it ends at a run that contradicts it, although no timeline tells the two apart. */
    boolean contradicted;
    private final Log log;
    private Place last;

    /** Follows one history through runs that are sorted by {@link #sort}. */
    Branch(List<Run> all, Log log, Timelines timelines) {
        this.log = log;
        this.timelines = timelines;
        last = log.start;
        toMicros = log.startMicros;
        for (Run whole : all) {
            Run r = whole.within(timelines);
            if (r == null || r.last.compareTo(log.start) <= 0 || r.toMicros != 0 && r.toMicros + 1 < log.startMicros) {
                continue;
            }
            contradicted = !runs.isEmpty() && r.toMicros != 0 && runs.get(runs.size() - 1).contradicts(r);
            if (!contradicted && r.last.compareTo(last) <= 0) {
                continue; // it was stored twice
            }
            // Only a hand-over names a predecessor of another epoch: nothing was lost between the two.
            if (contradicted || r.prev.compareTo(last) > 0 || r.prev.epoch != last.epoch && r.last.epoch != last.epoch) {
                break;
            }
            runs.add(r);
            last = r.last;
            toMicros = Math.max(toMicros, r.toMicros);
        }
    }

    /** Sorts runs by what they follow. */
    static void sort(List<Run> all) {
        all.sort(Comparator.<Run, Place>comparing(r -> r.prev).thenComparing(r -> r.last, Comparator.reverseOrder()));
    }

    /** The histories that lead on from the start of a log. There is at least one, which may be empty. */
    static List<Branch> of(List<Run> all, Log log) {
        List<Branch> found = new ArrayList<>(List.of(new Branch(List.of(), log, Timelines.NONE)));
        for (Timelines history : histories(all)) {
            if (log.timeline != 0 && history.at(log.start.index) != log.timeline) {
                continue;
            }
            Branch b = new Branch(all, log, history);
            if (found.stream().noneMatch(b::isBeginningOf)) {
                found.removeIf(old -> old.isBeginningOf(b));
                found.add(b);
            }
        }
        return found;
    }

    /** A timeline in the tree. */
    private static final class Node {
        long from;
        long parent;
        long last; // the highest index at which a run ends in it
        long left; // the highest index at which another timeline begins after it
    }

    /** The timelines that lead to each end of the tree. */
    private static List<Timelines> histories(List<Run> all) {
        Map<Long, Node> tree = new TreeMap<>(Map.of(0L, new Node()));
        for (Run r : all) {
            long before = 0;
            for (Map.Entry<Long, Long> timeline : r.timelines.all().entrySet()) {
                Node node = tree.computeIfAbsent(timeline.getValue(), id -> new Node());
                node.from = timeline.getKey();
                if (node.from > r.prev.index) { // else the run does not say what came before
                    node.parent = before;
                    tree.get(before).left = Math.max(tree.get(before).left, node.from);
                }
                before = timeline.getValue();
            }
            tree.get(before).last = Math.max(tree.get(before).last, r.last.index);
        }
        List<Timelines> histories = new ArrayList<>();
        tree.forEach((end, node) -> {
            Map<Long, Long> path = new HashMap<>();
            long id = end;
            while (id != 0 && path.put(tree.get(id).from, id) == null) { // a forged index may have a cycle
                id = tree.get(id).parent;
            }
            if (node.last > 0 && node.last >= node.left) {
                histories.add(new Timelines(path));
            }
        });
        return histories;
    }

    /** The timeline that it ends in, which names it. */
    long tip() {
        return runs.isEmpty() ? log.timeline : timelines.at(last.index);
    }

    private boolean has(long timeline, long index) {
        return index <= last.index && timelines.at(index) == timeline;
    }

    private boolean isBeginningOf(Branch other) {
        return runs.isEmpty() || other.has(tip(), last.index) && last.compareTo(other.last) <= 0;
    }

    /** Whether it has entries of a timeline. */
    boolean passes(long timeline) {
        return timelines.all().headMap(last.index, true).containsValue(timeline);
    }

    /** The stamp at which its first run begins that another branch lacks some of. */
    long leavesAt(Branch other) {
        return runs.stream().filter(r -> !other.has(timelines.at(r.last.index), r.last.index))
            .mapToLong(r -> r.fromMicros).findFirst().orElse(Long.MAX_VALUE);
    }

    /** The stamp from which on it differs from all others. */
    long since(List<Branch> all) {
        return all.stream().mapToLong(this::leavesAt).filter(micros -> micros != Long.MAX_VALUE)
            .reduce(log.startMicros, Math::max);
    }

    /** Describes it among others, for a user who has to choose. */
    String describe(List<Branch> all) {
        return Timelines.idText(tip()) + " (writes from " + Values.instant(since(all)) + " to " + Values.instant(toMicros) + ")";
    }
}

package io.github.pegasuskv.spark.format;

import com.fasterxml.jackson.annotation.JsonCreator;
import java.io.Serializable;
import java.util.Collections;
import java.util.Map;
import java.util.NavigableMap;
import java.util.TreeMap;

/**
 * Consecutive timelines of a partition's log. Two logs whose entries at one index are in the same
 * timeline are identical up to there. The id 0 stands for log without a timeline.
 */
public final class Timelines implements Serializable {
    private static final long serialVersionUID = 1;
    public static final Timelines NONE = new Timelines(Map.of());

    private final TreeMap<Long, Long> ids; // by the index at which each begins

    /** Takes the ids by the index at which each begins. */
    public Timelines(Map<Long, Long> ids) {
        this.ids = new TreeMap<>(ids);
    }

    /** Reads the text form: ID@FROM for each timeline, separated by commas. */
    @JsonCreator(mode = JsonCreator.Mode.DELEGATING)
    public static Timelines parse(String text) {
        Map<Long, Long> ids = new TreeMap<>();
        for (String part : text.split(",")) {
            String[] fields = part.split("@", -1);
            if (fields.length != 2) {
                throw new IllegalArgumentException("timeline \"" + part + "\": want ID@INDEX");
            }
            ids.put(Long.parseLong(fields[1]), parseId(fields[0]));
        }
        return new Timelines(ids);
    }

    /** Reads an id of 16 hex digits. */
    public static long parseId(String text) {
        if (!text.matches("[0-9a-fA-F]{16}")) {
            throw new IllegalArgumentException("\"" + text + "\" is not the id of a timeline: want 16 hex digits");
        }
        return Long.parseUnsignedLong(text, 16);
    }

    /** Writes an id as {@link #parseId} reads it. */
    public static String idText(long id) {
        return String.format("%016x", id);
    }

    /** The timeline of an entry, 0 if it is before the first one. */
    public long at(long index) {
        Map.Entry<Long, Long> timeline = ids.floorEntry(index);
        return timeline == null ? 0 : timeline.getValue();
    }

    /** The index at which the timeline of an entry begins, 0 if it has none. */
    public long start(long index) {
        Long from = ids.floorKey(index);
        return from == null ? 0 : from;
    }

    /** The ids by the index at which each begins. */
    public NavigableMap<Long, Long> all() {
        return Collections.unmodifiableNavigableMap(ids);
    }
}
